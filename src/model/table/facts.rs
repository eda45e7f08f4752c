//! Column metadata read from the catalog.

use std::collections::HashMap;

use super::LaterColumns;
use crate::model::{ColumnType, ColumnZones, ComputedValue, TypeOid};

/// Table metadata that is available from the catalog but not from the stream (rule R6).
///
/// As in Debezium (`PgOutputMessageDecoder.handleRelationMessage`), this reflects the catalog at
/// the time the Relation message is handled, not at the time the row was written.
#[derive(Debug, Clone, Default)]
pub struct TableFacts {
    columns: HashMap<String, ColumnFacts>,
    /// The columns of a PostgreSQL table's primary key, in the key's order.
    pub(crate) primary_key: Vec<String>,
    /// Without a primary key, the columns of the unique index that Debezium uses in its place. The
    /// index can be partial and allow NULL, so they need not identify a row.
    pub(crate) unique_key: Vec<String>,
    /// The default expressions as `pg_get_expr` prints them, by column name.
    pub(crate) defaults: HashMap<String, String>,
    /// The schema defaults that the source has derived itself, in text format, by column name.
    pub(crate) default_values: HashMap<String, String>,
    /// The user-defined types of the columns, including those that only the stream still uses.
    pub(crate) types: HashMap<TypeOid, UserType>,
    /// The distinct replica identities of an inspected outbox's partitions. `None` is FULL.
    pub(crate) partition_identities: Vec<Option<Vec<String>>>,
    /// Whether the connector's publication may include a whole schema. It is read only if updates or
    /// deletes are wanted.
    pub(crate) has_schema_in_publication: bool,
    /// The columns that the table has gained since the log described it.
    pub(crate) later_columns: LaterColumns,
    /// The values that follow the columns in each row of a polled table.
    pub(crate) computed: Vec<ComputedValue>,
    /// The columns that are not converted as their PostgreSQL type is, by name.
    pub(crate) variants: HashMap<String, TypeVariant>,
    /// The columns whose local times outboxd's own mapping converts to UTC.
    pub(crate) zones: ColumnZones,
}

/// How another database's type differs from the PostgreSQL type whose text format it shares.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum TypeVariant {
    /// An integer of one byte.
    Int8,
    /// An unsigned 64-bit integer, whose upper half wraps to negative numbers.
    UnsignedAsLong,
    /// An unsigned 64-bit integer that is sent as a decimal.
    UnsignedAsDecimal,
    /// An integer that is a year.
    Year,
    /// An enumeration whose values are comma-separated lists of labels.
    Set,
    /// A bit string of this length, which keeps its high zero bytes.
    PaddedBits(u8),
    /// A time that can be negative, or longer than a day.
    Duration,
    /// A date or timestamp whose years below 100 stand for 1970 to 2069.
    TwoDigitYears,
    /// A document or a time whose text in the log differs from the one that SELECT returns.
    TwoTexts,
    /// A type with this name, which events cannot use.
    Unsupported(String),
}

/// A domain, an enum, an extension's type, or an array of one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct UserType {
    /// The type with domains resolved.
    pub(crate) column_type: ColumnType,
    pub(crate) is_domain: bool,
    /// Set if the type has been dropped. `column_type` is then derived from this name, and lacks a
    /// domain's type modifier.
    pub(crate) dropped: Option<TypeName>,
}

impl UserType {
    /// Returns the name of a type that an operator can create to describe a dropped type.
    pub(crate) fn substitute_name(dropped: TypeOid) -> String {
        format!("outboxd_type_{}", dropped.0)
    }
}

/// The name that the stream reports for a type. For a domain, it is the name of the base type.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct TypeName {
    pub(crate) schema: String,
    pub(crate) name: String,
}

/// The latest names that the stream has reported for user-defined types.
pub(crate) type TypeNames = HashMap<TypeOid, TypeName>;

/// Catalog metadata for one column.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ColumnFacts {
    /// The data type, with domains resolved and enum labels included.
    pub column_type: ColumnType,
    /// Whether the column or its domain is declared NOT NULL, or it is part of the primary key.
    pub not_null: bool,
    /// Whether the column is part of the primary key.
    pub in_primary_key: bool,
    /// The default value in text format, if it is a constant.
    pub constant_default: Option<String>,
}

impl FromIterator<(String, ColumnFacts)> for TableFacts {
    fn from_iter<I: IntoIterator<Item = (String, ColumnFacts)>>(columns: I) -> Self {
        let mut facts = Self::default();
        for (name, column) in columns {
            facts.insert(name, column);
        }
        facts
    }
}

impl TableFacts {
    /// Returns the built-in type behind a domain, or else the type itself.
    pub(crate) fn base_type(&self, type_oid: TypeOid) -> TypeOid {
        match self
            .types
            .get(&type_oid)
            .map(|user_type| &user_type.column_type)
        {
            Some(ColumnType::BuiltIn { oid, .. }) => *oid,
            _ => type_oid,
        }
    }

    /// Returns the metadata of a column, or `None` if the column is not in the catalog.
    pub fn column(&self, name: &str) -> Option<&ColumnFacts> {
        self.columns.get(name)
    }

    /// Returns the names of the timestamp columns that store no time zone.
    pub(crate) fn local_time_columns(&self) -> Vec<String> {
        let mut names = Vec::new();
        for (name, column) in &self.columns {
            if matches!(column.column_type, ColumnType::BuiltIn { oid, .. } if oid == TypeOid::TIMESTAMP)
            {
                names.push(name.clone());
            }
        }
        names
    }

    /// Returns whether both give their columns the same schemas.
    pub(crate) fn has_same_schemas(&self, other: &Self) -> bool {
        self.columns == other.columns
            && self.default_values == other.default_values
            && self.variants == other.variants
            && self.zones == other.zones
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.columns.is_empty()
    }

    /// Adds a column. Those of the primary key must be added in the key's order.
    pub(crate) fn insert(&mut self, name: String, column: ColumnFacts) {
        if column.in_primary_key && !self.primary_key.contains(&name) {
            self.primary_key.push(name.clone());
        }
        self.columns.insert(name, column);
    }
}
