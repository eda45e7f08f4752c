//! The definitions of tables.
//!
//! - `data_type` parses a column's type.
//! - `queries` reads the definitions from `information_schema`.
//! - `relation` describes them in the terms that all sources share.

mod data_type;
mod queries;
mod relation;
#[cfg(test)]
mod tests;

use serde::{Deserialize, Serialize};

pub(crate) use data_type::DataType;
pub(crate) use queries::{describe, ignores_case, outboxes, show_generated_keys, tables};
pub(super) use relation::without_zerofill;

use crate::model::TableName;

/// A table and its columns. It is stored with the position, so its serialised form must stay
/// readable.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TableDefinition {
    #[serde(with = "StoredName", flatten)]
    pub(crate) name: TableName,
    /// All columns in order, including invisible and generated ones.
    pub(crate) columns: Vec<ColumnDefinition>,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "TableName")]
struct StoredName {
    #[serde(rename = "database")]
    schema: String,
    #[serde(rename = "table")]
    name: String,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ColumnDefinition {
    pub(crate) name: String,
    /// The type as the catalog prints it, such as `bigint unsigned` or `enum('a','b')`.
    #[serde(rename = "type")]
    pub(crate) sql_type: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) charset: Option<String>,
    #[serde(rename = "null", default, skip_serializing_if = "is_false")]
    pub(crate) is_nullable: bool,
    /// The place in the primary key, from 1. In a table without one, the server lets the first
    /// unique index on NOT NULL columns stand in for it, and so does Debezium.
    #[serde(rename = "key", default, skip_serializing_if = "Option::is_none")]
    pub(crate) key_position: Option<u16>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) default: Option<CatalogDefault>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) generated: Option<Generation>,
    #[serde(rename = "auto_increment", default, skip_serializing_if = "is_false")]
    pub(crate) is_auto_increment: bool,
    /// Whether the column is declared `ON UPDATE CURRENT_TIMESTAMP`.
    #[serde(rename = "on_update", default, skip_serializing_if = "is_false")]
    pub(crate) has_on_update: bool,
}

/// A default other than NULL.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum CatalogDefault {
    /// A literal without its quotes. That of a `BIT` column has the form `b'101'`.
    Constant(String),
    CurrentTime,
    Expression,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Generation {
    Stored,
    Virtual,
}

const fn is_false(value: &bool) -> bool {
    !*value
}

impl TableDefinition {
    /// Finds a column. As in SQL, case makes no difference.
    pub(crate) fn column(&self, name: &str) -> Option<&ColumnDefinition> {
        self.columns.iter().find(|column| column.is_named(name))
    }

    /// Returns the columns of the primary key, in its order.
    pub(crate) fn primary_key(&self) -> Vec<&ColumnDefinition> {
        let mut key: Vec<_> = self.columns.iter().collect();
        key.retain(|column| column.key_position.is_some());
        key.sort_by_key(|column| column.key_position);
        key
    }
}

impl ColumnDefinition {
    pub(crate) fn data_type(&self) -> DataType {
        DataType::parse(&self.sql_type)
    }

    pub(crate) fn is_named(&self, name: &str) -> bool {
        self.name == name || self.name.to_lowercase() == name.to_lowercase()
    }
}
