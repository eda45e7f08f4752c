//! Column metadata read from the catalog.

use std::collections::HashMap;

use crate::model::ColumnType;

/// Table metadata that is available from the catalog but not from the stream (rule R6).
///
/// As in Debezium (`PgOutputMessageDecoder.handleRelationMessage`), this reflects the catalog at
/// the time the Relation message is handled, not at the time the row was written.
#[derive(Debug, Clone, Default)]
pub struct TableFacts {
    columns: HashMap<String, ColumnFacts>,
}

/// Catalog metadata for one column.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ColumnFacts {
    /// The data type, with domains resolved and enum labels included.
    pub column_type: ColumnType,
    /// Whether the column is declared NOT NULL or is part of the primary key.
    pub not_null: bool,
    /// Whether the column is part of the primary key.
    pub in_primary_key: bool,
    /// The default value in text format, if it is a constant.
    pub constant_default: Option<String>,
}

impl FromIterator<(String, ColumnFacts)> for TableFacts {
    fn from_iter<I: IntoIterator<Item = (String, ColumnFacts)>>(columns: I) -> Self {
        Self {
            columns: columns.into_iter().collect(),
        }
    }
}

impl TableFacts {
    /// Returns the metadata of a column, or `None` if the column is not in the catalog.
    pub fn column(&self, name: &str) -> Option<&ColumnFacts> {
        self.columns.get(name)
    }
}
