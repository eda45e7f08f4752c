//! Errors that prevent a table from being polled.

use crate::model::TableName;

/// The reason a table cannot be polled.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum QueueProblem {
    /// A setting names a column that does not exist or has the wrong type.
    #[error(
        "Column '{column}' (specified by {key}) does not exist in table {table} or has the wrong type: expected {takes}."
    )]
    Column {
        table: TableName,
        column: String,
        key: &'static str,
        takes: &'static str,
    },
    /// No column records the order in which rows were written.
    #[error("Table {table} has no integer column with a unique index to use as the order column.")]
    NoOrder { table: TableName },
    /// The order column is not unique, so marking one row could mark others.
    #[error("Order column {column} of table {table} has no single-column unique index.")]
    NotUnique { table: TableName, column: String },
    /// Delivered rows cannot be distinguished from pending rows.
    #[error("Table {table} has no column that marks rows as delivered.")]
    NoProcessed { table: TableName },
}
