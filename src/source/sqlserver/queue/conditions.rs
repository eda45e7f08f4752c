//! Builds SQL fragments for a polled table: quoted names, conditions and expressions.

use crate::model::TableName;
use crate::source::poll::{Keep, ProcessedColumn, ProcessedKind, TableMapping};
use crate::source::sqlserver::select_expression;
use crate::source::table::{DeliveredRows, RowCondition};

/// Table hints that skip rows locked by another transaction, with or without row versioning.
pub(super) const READ_HINTS: &str = "WITH (READPAST, ROWLOCK, READCOMMITTEDLOCK)";
/// Table hints that also lock the returned rows until the transaction ends.
pub(super) const LOCK_HINTS: &str = "WITH (UPDLOCK, READPAST, ROWLOCK, READCOMMITTEDLOCK)";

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

/// Returns the statement that creates a filtered index on pending rows, or `None` if delivered rows
/// are deleted. The index includes the filter column, because the optimiser may otherwise ignore
/// the index.
pub fn pending_index_sql(mapping: &TableMapping) -> Option<String> {
    let processed_column = mapping
        .processed
        .as_ref()
        .filter(|_| mapping.keep != Keep::NotAtAll)?;
    let condition = match processed_column.kind {
        ProcessedKind::Time { .. } => "IS NULL",
        ProcessedKind::Flag { .. } => "= 0",
    };
    let processed_column = requote(&processed_column.name);
    Some(format!(
        "CREATE INDEX [IX_Outbox_Pending] ON {} ({}) INCLUDE ({processed_column}) WHERE {processed_column} {condition};",
        quoted(&mapping.relation().table),
        requote(&mapping.order)
    ))
}

/// Returns a condition that selects rows marked as delivered.
pub fn delivered(mapping: &TableMapping) -> RowCondition {
    let condition = format!("NOT ({})", SqlBuilder(mapping).pending_condition());
    RowCondition::Delivered(DeliveredRows(condition))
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

    /// Returns the order column.
    pub(super) fn order_column(&self) -> String {
        requote(&self.0.order)
    }

    /// Returns the key column.
    pub(super) fn key_column(&self) -> String {
        requote(&self.0.key)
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

    /// Returns the last-error column and its maximum length.
    pub(super) fn error_column(&self) -> Option<(String, usize)> {
        let column = self.0.error.as_ref()?;
        Some((requote(&column.name), column.length))
    }

    /// Returns the condition for undelivered rows, including dead ones. It must match the filtered
    /// index's predicate exactly for the index to be used.
    pub(super) fn pending_condition(&self) -> String {
        match &self.0.processed {
            None => "1 = 1".to_owned(),
            Some(ProcessedColumn { name, kind }) => match (requote(name), kind) {
                (name, ProcessedKind::Time { .. }) => format!("{name} IS NULL"),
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

    /// Returns the condition for dead rows, or `None` if attempts are not counted.
    pub(super) fn dead_condition(&self) -> Option<String> {
        let attempts = self.attempts_column()?;
        Some(format!("{attempts} >= {}", self.0.max_attempts))
    }

    /// Returns the condition for pending rows that are not dead.
    pub(super) fn deliverable_condition(&self) -> String {
        match self.attempts_column() {
            None => self.pending_condition(),
            Some(attempts) => format!(
                "{} AND COALESCE({attempts}, 0) < {}",
                self.pending_condition(),
                self.0.max_attempts
            ),
        }
    }

    /// Returns the condition for rows not leased by a third-party worker, or `None` if there is no
    /// lease column.
    pub(super) fn unleased_condition(&self) -> Option<String> {
        let lease_column = self.0.lease_column.as_ref()?;
        let (name, now) = (requote(&lease_column.name), now(lease_column.is_utc));
        Some(format!("({name} IS NULL OR {name} < {now})"))
    }

    /// Returns the assignment that marks a row as delivered, or `None` if rows are deleted instead.
    pub(super) fn mark_assignment(&self) -> Option<String> {
        let ProcessedColumn { name, kind } = self.0.processed.as_ref()?;
        let value = match kind {
            ProcessedKind::Time { is_utc } => now(*is_utc),
            ProcessedKind::Flag { .. } => "1",
        };
        let assignment = format!("{} = {value}", requote(name));
        Some(assignment).filter(|_| self.0.keep != Keep::NotAtAll)
    }

    /// Returns the condition for rows delivered at least `days` days ago.
    fn processed_before_condition(&self, days: u32) -> Option<String> {
        let ProcessedColumn { name, kind } = self.0.processed.as_ref()?;
        let name = requote(name);
        Some(match (kind, &self.0.created) {
            (ProcessedKind::Time { is_utc }, _) => {
                format!("{name} < DATEADD(day, -{days}, {})", now(*is_utc))
            }
            // A flag has no timestamp, so use the creation time.
            (ProcessedKind::Flag { .. }, Some(created)) => format!(
                "{name} = 1 AND {} < DATEADD(day, -{days}, {})",
                requote(&created.name),
                now(created.is_utc)
            ),
            (ProcessedKind::Flag { .. }, None) => return None,
        })
    }

    /// Returns the expression for a row's age in milliseconds.
    pub(super) fn age_expression(&self) -> Option<String> {
        let created = self.0.created.as_ref()?;
        Some(format!(
            "DATEDIFF_BIG(millisecond, {}, {})",
            requote(&created.name),
            now(created.is_utc)
        ))
    }
}

/// Returns the SQL function for the current time that matches the column's time zone handling.
fn now(is_utc: bool) -> &'static str {
    match is_utc {
        true => "SYSUTCDATETIME()",
        false => "SYSDATETIMEOFFSET()",
    }
}
