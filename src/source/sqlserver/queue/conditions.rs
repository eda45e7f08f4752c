//! Builds SQL fragments for a polled table: quoted names, conditions and expressions.

use super::parameters::Parameters;
use super::time_zones::now_in;
use crate::model::{KeySource, TableName};
use crate::source::poll::{
    GuardSyntax, Keep, ProcessedColumn, ProcessedKind, TableMapping, Transition,
};
use crate::source::sqlserver::select_expression;
use crate::source::table::{DeliveredRows, RowCondition};

/// Table hints that skip rows locked by another transaction, with or without row versioning.
pub(super) const READ_HINTS: &str = "WITH (READPAST, ROWLOCK, READCOMMITTEDLOCK)";
/// Table hints that also lock the returned rows until the transaction ends.
pub(super) const LOCK_HINTS: &str = "WITH (UPDLOCK, READPAST, ROWLOCK, READCOMMITTEDLOCK)";

pub(super) const GUARD_SYNTAX: GuardSyntax = GuardSyntax {
    quote: bracketed,
    literal,
    lower_text: |name| format!("LOWER(CAST({} AS nvarchar(4000)))", bracketed(name)),
    now_for: |mapping, name| SqlBuilder(mapping).now_for(name),
};

/// Quotes a schema-qualified table name.
pub fn quoted(table: &TableName) -> String {
    format!("{}.{}", bracketed(&table.schema), bracketed(&table.name))
}

/// Quotes an identifier in brackets, which works regardless of the session settings.
pub fn bracketed(name: &str) -> String {
    format!("[{}]", name.replace(']', "]]"))
}

/// Quotes a string as a Unicode literal.
pub fn literal(text: &str) -> String {
    format!("N'{}'", text.replace('\'', "''"))
}

/// Returns a condition that selects rows marked as delivered.
pub fn delivered(mapping: &TableMapping) -> RowCondition {
    RowCondition::Delivered(DeliveredRows(SqlBuilder(mapping).delivered_condition()))
}

/// Returns a condition that selects rows that are delivered, dead or ready to be sent.
pub(in crate::source::sqlserver) fn sendable(mapping: &TableMapping) -> RowCondition {
    let builder = SqlBuilder(mapping);
    let undelivered = [builder.ready_condition()]
        .into_iter()
        .chain(builder.dead_condition());
    let undelivered = undelivered.map(|rows| mapping.without_doubt(rows, &GUARD_SYNTAX, false));
    RowCondition::any_of(
        [builder.delivered_condition()]
            .into_iter()
            .chain(undelivered),
    )
}

/// Returns the condition that a predicate is false or unknown.
pub(super) fn is_not_true(predicate: &str) -> String {
    format!("CASE WHEN {predicate} THEN 1 ELSE 0 END = 0")
}

/// Converts a double-quoted identifier to a bracketed one.
pub(super) fn requote(identifier: &str) -> String {
    let inner = identifier
        .strip_prefix('"')
        .and_then(|rest| rest.strip_suffix('"'));
    bracketed(&inner.unwrap_or(identifier).replace("\"\"", "\""))
}

/// A builder of SQL fragments for a mapped table.
pub(super) struct SqlBuilder<'q>(pub(super) &'q TableMapping);

impl SqlBuilder<'_> {
    pub(super) fn table(&self) -> String {
        quoted(&self.0.relation().table)
    }

    /// Returns the first order column.
    pub(super) fn order_column(&self) -> String {
        requote(&self.0.order)
    }

    /// Returns all order columns, separated by commas.
    pub(super) fn order_list(&self) -> String {
        let columns: Vec<String> = self.0.order_columns().into_iter().map(bracketed).collect();
        columns.join(", ")
    }

    /// Returns the expression for the record key, or `None` if records have no key.
    pub(super) fn key_expression(&self) -> Option<String> {
        let column = requote(&self.0.key);
        match &self.0.events.key_source {
            KeySource::Column => Some(column),
            KeySource::None => None,
            KeySource::Field(path) => {
                let fields = path.fields().iter();
                let path: String = fields
                    .map(|field| format!(".{}", serde_json::Value::from(field.as_str())))
                    .collect();
                // `JSON_VALUE` fails on invalid JSON, so one such row would stop all reads.
                Some(format!(
                    "CASE WHEN ISJSON({column}) = 1 THEN JSON_VALUE({column}, {}) END",
                    literal(&format!("${path}"))
                ))
            }
        }
    }

    /// Returns the values of a row, with NULL for the columns that no event uses, the result of the
    /// table's guards if it has any, and the row's version.
    pub(super) fn select_list(&self) -> String {
        let columns = self.0.relation().columns.iter().enumerate();
        let columns = columns.map(
            |(index, column)| match self.0.unused_columns.contains(&index) {
                true => "NULL".to_owned(),
                false => select_expression(column),
            },
        );
        let columns = columns.chain(self.0.doubt_expression(&GUARD_SYNTAX, false));
        let columns: Vec<String> = columns.chain([self.version_expression()]).collect();
        columns.join(", ")
    }

    pub(super) fn attempts_column(&self) -> Option<String> {
        self.0.attempts.as_deref().map(requote)
    }

    /// Returns the creation time column.
    pub(super) fn created_column(&self) -> Option<String> {
        self.0
            .created
            .as_ref()
            .map(|created| requote(&created.name))
    }

    /// Returns the last-error column.
    pub(super) fn error_column(&self) -> Option<String> {
        self.0.error().map(requote)
    }

    /// Returns the assignment that stores `reason` in the error column.
    pub(super) fn error_assignment(
        &self,
        reason: &str,
        parameters: &mut Parameters,
    ) -> Option<String> {
        let column = self.0.error.as_ref()?;
        Some(format!(
            "{} = {}",
            requote(&column.name),
            parameters.add(column.truncate(reason))
        ))
    }

    /// Returns the columns that the configured assignments and a discard can change.
    pub(super) fn assigned_columns(&self) -> Vec<String> {
        let transitions = self.0.states.iter().flat_map(|states| states.transitions());
        // The first transition is the mark.
        let transitions = transitions.skip(usize::from(self.0.keep == Keep::NotAtAll));
        let columns = transitions
            .flat_map(Transition::columns)
            .map(|column| bracketed(&column.name));
        let mut columns: Vec<String> = columns.chain(self.error_column()).collect();
        columns.sort();
        columns.dedup();
        columns
    }

    /// Returns the condition for pending rows, which may include dead ones. It must contain the
    /// filtered index's predicate literally for the index to be used.
    pub(super) fn pending_condition(&self) -> String {
        if let Some(states) = &self.0.states {
            return states.pending.to_string();
        }
        match &self.0.processed {
            None => "1 = 1".to_owned(),
            Some(ProcessedColumn { name, kind }) => match (requote(name), kind) {
                (name, ProcessedKind::Time) => format!("{name} IS NULL"),
                (name, ProcessedKind::Flag { is_nullable: false }) => format!("{name} = 0"),
                (name, ProcessedKind::Flag { is_nullable: true }) => {
                    format!("({name} = 0 OR {name} IS NULL)")
                }
            },
        }
    }

    /// Returns the expression for a row's version: a hash of the columns that make up its event. A
    /// hash is used because few outbox tables have a `rowversion` column.
    pub(super) fn version_expression(&self) -> String {
        let columns = self.0.relation().columns.iter().enumerate();
        let columns: Vec<String> = columns
            .filter(|(index, _)| !self.0.unused_columns.contains(index))
            .map(|(index, column)| format!("{} AS c{index}", select_expression(column)))
            .collect();
        format!(
            "CONVERT(bigint, SUBSTRING(HASHBYTES('SHA2_256', (SELECT {} FOR JSON PATH)), 1, 8))",
            columns.join(", ")
        )
    }

    /// Returns the condition for rows due for deletion, or `None` if rows never expire.
    pub(super) fn expired_condition(&self) -> Option<String> {
        match self.0.keep {
            Keep::Days(days) => self.processed_before_condition(days),
            Keep::Forever | Keep::NotAtAll => None,
        }
    }

    /// Returns the condition for dead rows, or `None` if no row can be dead.
    pub(super) fn dead_condition(&self) -> Option<String> {
        if let Some(states) = &self.0.states {
            return states.dead.as_ref().map(ToString::to_string);
        }
        let (pending, attempts) = (self.pending_condition(), self.attempts_column()?);
        Some(format!(
            "{pending} AND {attempts} >= {}",
            self.0.max_attempts
        ))
    }

    /// Returns the condition for rows that are pending or dead.
    pub(super) fn undelivered_condition(&self) -> String {
        match self
            .0
            .states
            .as_ref()
            .and_then(|states| states.dead.as_ref())
        {
            Some(dead) => format!("({} OR {dead})", self.pending_condition()),
            None => self.pending_condition(),
        }
    }

    pub(super) fn delivered_condition(&self) -> String {
        let undelivered = self.undelivered_condition();
        match &self.0.states {
            Some(states) => format!(
                "({} AND {})",
                states.delivered_condition(bracketed),
                is_not_true(&undelivered)
            ),
            None => self
                .0
                .without_doubt(format!("NOT ({undelivered})"), &GUARD_SYNTAX, true),
        }
    }

    /// Returns the condition for pending rows that are not dead.
    pub(super) fn deliverable_condition(&self) -> String {
        let is_alive = match &self.0.states {
            Some(_) => self.dead_condition().map(|dead| is_not_true(&dead)),
            None => self
                .attempts_column()
                .map(|attempts| format!("COALESCE({attempts}, 0) < {}", self.0.max_attempts)),
        };
        self.pending_condition() + &is_alive.map_or(String::new(), |it| format!(" AND {it}"))
    }

    /// Returns the condition for deliverable rows that are due and not leased by another worker.
    pub(super) fn ready_condition(&self) -> String {
        let unleased = self.0.lease_column.as_ref().map(|column| {
            let (name, now) = (requote(&column.name), self.now_for(&column.name));
            format!("({name} IS NULL OR {name} < {now})")
        });
        let due = self.0.due.as_ref().map(ToString::to_string).or(unleased);
        self.deliverable_condition() + &due.map_or(String::new(), |due| format!(" AND {due}"))
    }

    /// Returns the assignments that mark a row as delivered, or `None` if it is deleted instead.
    pub(super) fn mark_assignments(&self) -> Option<String> {
        if self.0.keep == Keep::NotAtAll {
            return None;
        }
        if let Some(states) = &self.0.states {
            return states.on_delivered.to_sql("", bracketed, literal);
        }
        let ProcessedColumn { name, kind } = self.0.processed.as_ref()?;
        let value = match kind {
            ProcessedKind::Time => self.now_for(name),
            ProcessedKind::Flag { .. } => "1".to_owned(),
        };
        Some(format!("{} = {value}", requote(name)))
    }

    /// Returns the condition for rows delivered more than `days` days ago. If the time of delivery
    /// is not recorded, the creation time is used.
    fn processed_before_condition(&self, days: u32) -> Option<String> {
        let name = self.0.retention_column()?;
        let clocks = match self.0.zone_of(name) {
            Some(zone) => zone.retention_zones().into_iter().map(now_in).collect(),
            None => vec![self.now_for(name)],
        };
        let is_mark = self.0.processed.as_ref().is_some_and(|it| it.name == name);
        let is_delivered = (!is_mark || self.0.has_guards()).then(|| self.delivered_condition());
        let is_older = |now| format!("{} < DATEADD(day, -{days}, {now})", requote(name));
        let conditions = is_delivered.into_iter().chain(clocks.iter().map(is_older));
        Some(conditions.collect::<Vec<_>>().join(" AND "))
    }

    /// Returns the current time for comparison with, or assignment to, the quoted column.
    fn now_for(&self, name: &str) -> String {
        let zone = self.0.zone_of(name);
        zone.map_or("SYSDATETIMEOFFSET()".to_owned(), |it| now_in(&it.zone))
    }

    /// Returns the expression for a row's age in milliseconds.
    pub(super) fn age_expression(&self) -> Option<String> {
        let created = self.0.created.as_ref()?;
        Some(format!(
            "DATEDIFF_BIG(millisecond, {}, {})",
            requote(&created.name),
            self.now_for(&created.name)
        ))
    }
}
