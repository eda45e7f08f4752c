//! Errors that prevent a table from being polled.

use crate::model::TableName;
use crate::source::table::Table;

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
    /// No key identifies a row.
    #[error("Table {table} has no primary key or unique index that identifies its rows.")]
    NoOrder { table: TableName },
    /// The order column is not unique, so marking one row could mark others.
    #[error("Order column {column} of table {table} has no single-column unique index.")]
    NotUnique { table: TableName, column: String },
    /// Delivered rows cannot be distinguished from pending rows.
    #[error("Table {table} has no column that marks rows as delivered.")]
    NoProcessed { table: TableName },
}

/// The reason a table has no mapping.
#[derive(Debug, Clone)]
pub enum MappingProblem {
    /// A column or an index is missing.
    Columns(QueueProblem),
    /// A setting does not fit the table.
    Setting { message: String, fix: String },
}

impl MappingProblem {
    pub(super) fn unknown_column(table: &Table, option: &str, column: &str) -> Self {
        let names = table.relation.columns.iter().map(|it| it.name.as_str());
        Self::Setting {
            message: format!(
                "Column '{column}' (specified by {option}) does not exist in table {}; available columns: {}.",
                table.name(),
                names.collect::<Vec<_>>().join(", ")
            ),
            fix: "correct the name; in SQL, quote a name that contains capital letters".to_owned(),
        }
    }
}

impl From<QueueProblem> for MappingProblem {
    fn from(problem: QueueProblem) -> Self {
        Self::Columns(problem)
    }
}
