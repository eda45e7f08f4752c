//! Suggested SQL for tables that cannot be polled.

use postgres_protocol::escape::escape_identifier;

use crate::source::poll::QueueProblem;
use crate::source::postgres::{Database, quoted};

impl Database {
    /// Returns a transaction in which `statements` fail instead of waiting long for a lock, because the
    /// application's writes would queue behind them.
    pub(crate) fn with_lock_timeout(statements: &str) -> String {
        let separator = if statements.contains('\n') { "\n" } else { " " };
        [
            "BEGIN; SET LOCAL lock_timeout = '2s';",
            statements,
            "COMMIT;",
        ]
        .join(separator)
    }
}

impl QueueProblem {
    /// Returns the SQL that fixes the problem, or `None` if a setting must be corrected instead.
    pub fn fix_sql(&self) -> Option<String> {
        let add_column = |table, definition: &str| {
            let sql = format!("ALTER TABLE {} ADD COLUMN {definition};", quoted(table));
            Database::with_lock_timeout(&sql)
        };

        match self {
            Self::Column { .. } => None,
            Self::NoOrder { table } => Some(format!(
                "{}  -- blocks writes while it rewrites the table, and numbers existing rows in storage order, so \
                 deliver them first; alternatively, add a primary key on existing columns",
                add_column(table, ORDER_COLUMN_DEFINITION)
            )),
            Self::NotUnique { table, column } => Some(format!(
                "CREATE UNIQUE INDEX CONCURRENTLY ON {} ({});",
                quoted(table),
                escape_identifier(column)
            )),
            // Delivered rows cannot be identified, and a duplicate is better than a lost event.
            Self::NoProcessed { table } => Some(format!(
                "{}  -- existing rows will be sent; `outboxd setup` explains how to skip those already delivered \
                 from the WAL",
                add_column(table, PROCESSED_COLUMN_DEFINITION)
            )),
        }
    }
}

/// Definitions of the columns to add to a table that lacks them.
pub(super) const ORDER_COLUMN_DEFINITION: &str =
    "position bigint GENERATED ALWAYS AS IDENTITY UNIQUE";
pub(super) const PROCESSED_COLUMN_DEFINITION: &str = "processed_on_utc timestamptz";
