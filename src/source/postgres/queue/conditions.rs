//! SQL conditions and assignments derived from a table's mapping.

use postgres_protocol::escape::{escape_identifier, escape_literal};

use super::time_zones::now_in;
use crate::model::{KeySource, TypeOid};
use crate::source::poll::{
    GuardSyntax, Keep, ProcessedColumn, ProcessedKind, TableMapping, Transition,
};
use crate::source::table::{DeliveredRows, RowCondition};

pub(super) const GUARD_SYNTAX: GuardSyntax = GuardSyntax {
    quote: escape_identifier,
    literal: escape_literal,
    lower_text: |name| {
        format!(
            "pg_catalog.lower({}::text COLLATE \"C\")",
            escape_identifier(name)
        )
    },
    now_for: TableMapping::now_for,
};

impl Transition {
    /// Returns the SET list, or `None` if there are no assignments.
    pub(super) fn set_list(&self, reason: &str) -> Option<String> {
        self.to_sql(reason, escape_identifier, escape_literal)
    }
}

impl TableMapping {
    /// Returns the assignment that stores `reason` in the error column.
    pub(super) fn error_assignment(&self, reason: &str) -> Option<String> {
        let column = self.error.as_ref()?;
        let reason = escape_literal(&column.truncate(reason));
        Some(format!("{} = {reason}", column.name))
    }

    /// Returns the processed column, or `None` if delivered rows are deleted instead.
    pub(super) fn processed(&self) -> Option<&str> {
        let processed = self.processed.as_ref();
        processed
            .filter(|_| self.keep != Keep::NotAtAll)
            .map(|column| column.name.as_str())
    }

    /// Returns the conventional state columns that outboxd updates.
    pub fn updated_columns(&self) -> Vec<&str> {
        let columns = [self.processed(), self.attempts(), self.error()];
        columns.into_iter().flatten().collect()
    }

    /// Returns all columns on which the role needs the UPDATE privilege, quoted.
    pub(crate) fn assigned_columns(&self, locks_rows: bool) -> Vec<String> {
        let mut columns: Vec<String> = match &self.states {
            None => self.updated_columns().into_iter().map(Into::into).collect(),
            Some(states) => {
                let transitions = states.transitions().into_iter();
                let transitions = transitions.skip(usize::from(self.keep == Keep::NotAtAll));
                let columns = transitions.flat_map(Transition::columns);
                let columns = columns.map(|column| escape_identifier(&column.name));
                let mut columns: Vec<_> = columns.chain(self.error().map(Into::into)).collect();
                columns.sort();
                columns.dedup();
                columns
            }
        };
        // `FOR UPDATE` requires the privilege on any one column.
        if locks_rows && columns.is_empty() {
            columns.push(self.order.clone());
        }
        columns
    }

    /// Returns the condition for pending rows, which may include dead ones.
    pub(super) fn pending_condition(&self) -> String {
        match (&self.states, &self.processed) {
            (Some(states), _) => states.pending.to_string(),
            (None, None) => "true".to_owned(),
            (None, Some(ProcessedColumn { name, kind })) => match kind {
                ProcessedKind::Time => format!("{name} IS NULL"),
                ProcessedKind::Flag { is_nullable: false } => format!("NOT {name}"),
                ProcessedKind::Flag { is_nullable: true } => format!("{name} IS NOT TRUE"),
            },
        }
    }

    /// Returns the condition for rows that are pending or dead.
    pub(super) fn undelivered_condition(&self) -> String {
        match self.states.as_ref().and_then(|states| states.dead.as_ref()) {
            Some(dead) => format!("({} OR {dead})", self.pending_condition()),
            None => self.pending_condition(),
        }
    }

    /// Returns the condition for delivered rows.
    pub fn delivered(&self) -> RowCondition {
        RowCondition::Delivered(DeliveredRows(self.delivered_condition()))
    }

    /// Returns the condition for rows that are delivered, dead or ready to be sent.
    pub(in crate::source::postgres) fn sendable(&self) -> RowCondition {
        let undelivered = [self.ready_condition()]
            .into_iter()
            .chain(self.dead_condition());
        let undelivered = undelivered.map(|rows| self.without_doubt(rows, &GUARD_SYNTAX, false));
        RowCondition::any_of([self.delivered_condition()].into_iter().chain(undelivered))
    }

    pub(super) fn delivered_condition(&self) -> String {
        let condition = format!("({}) IS NOT TRUE", self.undelivered_condition());
        match &self.states {
            Some(states) => format!(
                "({} AND {condition})",
                states.delivered_condition(escape_identifier)
            ),
            None => self.without_doubt(condition, &GUARD_SYNTAX, true),
        }
    }

    /// Returns the condition for dead rows, or `None` if no row can be dead.
    pub(super) fn dead_condition(&self) -> Option<String> {
        if let Some(states) = &self.states {
            return states.dead.as_ref().map(ToString::to_string);
        }
        let (pending, attempts) = (self.pending_condition(), self.attempts.as_ref()?);
        Some(format!("{pending} AND {attempts} >= {}", self.max_attempts))
    }

    /// Returns the condition for pending rows that are not dead.
    pub(super) fn deliverable_condition(&self) -> String {
        let pending = self.pending_condition();
        match (&self.states, &self.attempts) {
            (Some(states), _) => match &states.dead {
                Some(dead) => format!("{pending} AND {dead} IS NOT TRUE"),
                None => pending,
            },
            (None, Some(attempts)) => format!(
                "{pending} AND coalesce({attempts}, 0) < {}",
                self.max_attempts
            ),
            (None, None) => pending,
        }
    }

    /// Returns the condition for deliverable rows that are due and not leased by another worker.
    pub(super) fn ready_condition(&self) -> String {
        let unleased = self.lease_column.as_ref().map(|column| {
            let (name, now) = (&column.name, self.now_for(&column.name));
            format!("({name} IS NULL OR {name} < {now})")
        });
        let due = self.due.as_ref().map(ToString::to_string).or(unleased);
        self.deliverable_condition() + &due.map_or(String::new(), |due| format!(" AND {due}"))
    }

    /// Returns the assignments that mark a row as delivered, or `None` if it is deleted instead.
    pub(super) fn mark_assignments(&self) -> Option<String> {
        if self.keep == Keep::NotAtAll {
            return None;
        }
        if let Some(states) = &self.states {
            return states.on_delivered.set_list("");
        }
        let ProcessedColumn { name, kind } = self.processed.as_ref()?;
        Some(match kind {
            ProcessedKind::Time => format!("{name} = {}", self.now_for(name)),
            ProcessedKind::Flag { .. } => format!("{name} = true"),
        })
    }

    /// Returns the condition for rows delivered more than `days` days ago. If the time of delivery
    /// is not recorded, the creation time is used.
    pub(super) fn processed_before_condition(&self, days: u32) -> Option<String> {
        let name = self.retention_column()?;
        let clocks = match self.zone_of(name) {
            Some(zone) => zone.retention_zones().into_iter().map(now_in).collect(),
            None => vec![self.now_for(name)],
        };
        let is_older = format!(
            "{name} < least({}) - interval '{days} days'",
            clocks.join(", ")
        );
        Some(
            match self.processed.as_ref().is_some_and(|it| it.name == name) {
                true => self.without_doubt(is_older, &GUARD_SYNTAX, true),
                false => format!("{} AND {is_older}", self.delivered_condition()),
            },
        )
    }

    /// Returns the expression for a row's age in seconds.
    pub(super) fn age_expression(&self) -> Option<String> {
        let created_at = self.created_instant()?;
        Some(format!(
            "extract(epoch FROM clock_timestamp() - ({created_at}))::float8"
        ))
    }

    /// Returns the expression for the record key as text.
    pub(super) fn key_expression(&self) -> String {
        let column = &self.key;
        match &self.events.key_source {
            KeySource::Column => format!("{column}::text"),
            KeySource::None => "NULL::text".to_owned(),
            KeySource::Field(path) => self.field_expression(&array_literal(path.fields())),
        }
    }

    /// Returns the expression for a field of the JSON in the key column. Only PostgreSQL 16 and
    /// later can tolerate all malformed JSON in a text column.
    fn field_expression(&self, path: &str) -> String {
        let (name, column) = (
            &self.key,
            self.relation().columns.get(self.events.key_index),
        );
        if column.is_some_and(|column| column.type_oid == TypeOid::JSONB) {
            return format!("({name} #>> {path})");
        }
        // The server cannot extract any field from a document that contains an escaped NUL.
        let text = format!(r"pg_catalog.replace({name}::text, '\u0000', '\u0020')");
        let is_valid = match self.can_validate_json {
            true => format!("pg_catalog.pg_input_is_valid({text}, 'jsonb')"),
            false => format!(r"{name}::text ~ '^\s*\{{.*\}}\s*$'"),
        };
        format!("CASE WHEN {is_valid} THEN {text}::json #>> {path} END")
    }

    /// Returns the order columns, separated by commas.
    pub(super) fn order_list(&self) -> String {
        column_list(self.order_columns())
    }

    /// Returns the identity columns, separated by commas.
    pub(super) fn identity_list(&self) -> String {
        column_list(self.identity_columns())
    }
}

fn column_list(names: Vec<&str>) -> String {
    let names: Vec<String> = names.into_iter().map(escape_identifier).collect();
    names.join(", ")
}

/// Returns an untyped array constant with these elements.
pub(super) fn array_literal(elements: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    let mut array = String::from("{");
    for element in elements {
        array.push_str(if array.len() > 1 { ",\"" } else { "\"" });
        let element = element.as_ref();
        match element.contains(['"', '\\']) {
            true => array.push_str(&element.replace('\\', "\\\\").replace('"', "\\\"")),
            false => array.push_str(element),
        }
        array.push('"');
    }
    array.push('}');
    escape_literal(&array)
}
