//! SQL conditions and assignments derived from a table's mapping.

use postgres_protocol::escape::escape_literal;

use crate::source::poll::{
    ErrorColumn, Keep, ProcessedColumn, ProcessedKind, TableMapping, TimeColumn,
};
use crate::source::table::{DeliveredRows, RowCondition};

impl TableMapping {
    /// Returns the assignment that stores `reason` in the error column.
    pub(super) fn error_assignment(&self, reason: &str) -> Option<String> {
        let ErrorColumn { name, length } = self.error.as_ref()?;
        let truncated_reason: String = reason.chars().take(*length).collect();
        Some(format!("{name} = {}", escape_literal(&truncated_reason)))
    }

    /// Returns the processed column, or `None` if delivered rows are deleted instead.
    pub(super) fn processed(&self) -> Option<&str> {
        let processed = self.processed.as_ref();
        processed
            .filter(|_| self.keep != Keep::NotAtAll)
            .map(|column| column.name.as_str())
    }

    /// Returns the statement that creates a partial index on pending rows, or `None` if delivered
    /// rows are deleted.
    pub fn pending_index(&self) -> Option<String> {
        self.processed()?;
        let concurrently = match self.table.is_partitioned {
            true => "",
            false => "CONCURRENTLY ",
        };
        Some(format!(
            "CREATE INDEX {concurrently}ON {} ({}) WHERE {};",
            self.table.quoted(),
            self.order,
            self.pending_condition()
        ))
    }

    /// Returns the columns that outboxd updates.
    pub fn updated_columns(&self) -> Vec<&str> {
        let columns = [self.processed(), self.attempts(), self.error()];
        columns.into_iter().flatten().collect()
    }

    /// Returns the condition for undelivered rows, including dead ones.
    pub(super) fn pending_condition(&self) -> String {
        match &self.processed {
            None => "true".to_owned(),
            Some(ProcessedColumn { name, kind }) => match kind {
                ProcessedKind::Time { .. } => format!("{name} IS NULL"),
                ProcessedKind::Flag { is_nullable: false } => format!("NOT {name}"),
                ProcessedKind::Flag { is_nullable: true } => format!("{name} IS NOT TRUE"),
            },
        }
    }

    /// Returns the condition for delivered rows.
    pub fn delivered(&self) -> RowCondition {
        let condition = format!("({}) IS NOT TRUE", self.pending_condition());
        RowCondition::Delivered(DeliveredRows(condition))
    }

    /// Returns the condition for dead rows, or `None` if attempts are not tracked.
    pub(super) fn dead_condition(&self) -> Option<String> {
        let attempts = self.attempts.as_ref()?;
        Some(format!("{attempts} >= {}", self.max_attempts))
    }

    /// Returns the condition for pending rows that are not dead.
    pub(super) fn deliverable_condition(&self) -> String {
        match &self.attempts {
            None => self.pending_condition(),
            Some(attempts) => format!(
                "{} AND coalesce({attempts}, 0) < {}",
                self.pending_condition(),
                self.max_attempts
            ),
        }
    }

    /// Returns the condition for rows not leased by a third-party worker, if there is a lease
    /// column.
    pub(super) fn unleased_condition(&self) -> Option<String> {
        let TimeColumn { name, is_utc, .. } = self.lease_column.as_ref()?;
        Some(format!(
            "({name} IS NULL OR {name} < {})",
            now_expression(*is_utc)
        ))
    }

    /// Returns the assignment that marks a row as delivered.
    pub(super) fn processed_assignment(&self) -> Option<String> {
        let ProcessedColumn { name, kind } = self.processed.as_ref()?;
        Some(match kind {
            ProcessedKind::Time { is_utc } => format!("{name} = {}", now_expression(*is_utc)),
            ProcessedKind::Flag { .. } => format!("{name} = true"),
        })
    }

    /// Returns the condition for rows delivered more than `days` days ago.
    pub(super) fn processed_before_condition(&self, days: u32) -> Option<String> {
        let ProcessedColumn { name, kind } = self.processed.as_ref()?;
        let time_column = match (kind, &self.created) {
            (ProcessedKind::Time { is_utc }, _) => (name, *is_utc),
            // A flag has no timestamp, so use the creation time.
            (ProcessedKind::Flag { .. }, Some(created)) => (&created.name, created.is_utc),
            (ProcessedKind::Flag { .. }, None) => return None,
        };
        let now_expression = now_expression(time_column.1);
        let flag_condition = match kind {
            ProcessedKind::Time { .. } => String::new(),
            ProcessedKind::Flag { .. } => format!("{name} AND "),
        };
        Some(format!(
            "{flag_condition}{} < {now_expression} - interval '{days} days'",
            time_column.0
        ))
    }

    /// Returns the expression for a row's age in seconds.
    pub(super) fn age_expression(&self) -> Option<String> {
        let TimeColumn { name, is_utc, .. } = self.created.as_ref()?;
        let created_at = match is_utc {
            true => format!("{name} AT TIME ZONE 'UTC'"),
            false => name.clone(),
        };
        Some(format!(
            "extract(epoch FROM clock_timestamp() - ({created_at}))::float8"
        ))
    }

    /// Returns the assignments that record a rejection. `error` renders the reason as SQL.
    pub(super) fn rejection_assignments(&self, error: &dyn Fn(usize) -> String) -> Option<String> {
        let attempts = self.attempts.as_ref();
        let attempts = attempts.map(|name| format!("{name} = coalesce({name}, 0) + 1"));
        let reason = self.error.as_ref();
        let reason = reason.map(|column| format!("{} = {}", column.name, error(column.length)));
        let assignments: Vec<String> = attempts.into_iter().chain(reason).collect();
        (!assignments.is_empty()).then(|| assignments.join(", "))
    }
}

/// Returns the SQL expression for the current time. `is_utc` selects the form for a column without
/// a time zone.
fn now_expression(is_utc: bool) -> &'static str {
    match is_utc {
        true => "(now() AT TIME ZONE 'UTC')",
        false => "now()",
    }
}
