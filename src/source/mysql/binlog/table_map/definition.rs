//! Compares a table map with a definition, and derives a definition from a map.

use std::mem::discriminant;

use super::{MappedColumn, TableMap, ValueStorage};
use crate::model::TableName;
use crate::source::mysql::catalog::{ColumnDefinition, DataType, TableDefinition};
use crate::source::mysql::values::charset::max_width;

/// The prefixes of the `TEXT` and `BLOB` types, by the size of their length.
const BLOB_SIZES: [&str; 5] = ["", "tiny", "", "medium", "long"];
/// The type of a column whose sign or character set the map does not give.
const UNKNOWN_TYPE: &str = "unknown";

impl TableMap {
    /// Returns whether nothing in the map contradicts the definition.
    pub(crate) fn matches(&self, table: &TableDefinition) -> bool {
        let mut columns = self.columns.iter().zip(&table.columns);
        self.len() == table.columns.len() && columns.all(|(mapped, it)| mapped.matches(it))
    }

    /// Like [`Self::matches`], for one column.
    pub(crate) fn fits(&self, index: usize, column: &ColumnDefinition) -> bool {
        self.columns.get(index).is_some_and(|it| it.matches(column))
    }

    /// Returns the definition, if the map has names. `known` is a definition from another time, and
    /// supplies what no map has, such as defaults.
    pub(crate) fn full_definition(
        &self,
        table: &TableName,
        known: Option<&TableDefinition>,
    ) -> Option<TableDefinition> {
        let names = self.columns.iter().map(|column| column.name.clone());
        self.named_definition(table, &names.collect::<Option<Vec<_>>>()?, known)
    }

    /// Like [`Self::full_definition`], with the given names. Returns `None` if their number differs.
    /// An `ENUM` or `SET` has no labels if neither the map nor `known` has them.
    pub(crate) fn named_definition(
        &self,
        table: &TableName,
        names: &[String],
        known: Option<&TableDefinition>,
    ) -> Option<TableDefinition> {
        let columns = self.columns.iter().zip(names);
        let columns =
            columns.map(|(it, name)| it.define(name, known.and_then(|it| it.column(name))));
        (names.len() == self.len()).then(|| TableDefinition {
            name: table.clone(),
            columns: columns.collect(),
        })
    }
}

impl MappedColumn {
    fn matches(&self, column: &ColumnDefinition) -> bool {
        let has_name = self.name.as_ref().is_none_or(|name| *name == column.name);
        has_name && self.has_type_of(column)
    }

    fn has_type_of(&self, column: &ColumnDefinition) -> bool {
        if column.sql_type == UNKNOWN_TYPE {
            return self.sql_type() == UNKNOWN_TYPE;
        }
        let charset = column.charset.as_deref().unwrap_or("binary");
        let has_length = |bytes: u16, length: u32| {
            max_width(charset).is_none_or(|width| length.checked_mul(width) == Some(bytes.into()))
        };
        let has_type = match (self.storage, column.data_type()) {
            (ValueStorage::Integer(size), DataType::Integer { bytes, is_unsigned }) => {
                size == bytes && self.is_unsigned.is_none_or(|it| it == is_unsigned)
            }
            (ValueStorage::Decimal { precision, scale }, data_type) => {
                data_type == DataType::Decimal { precision, scale }
            }
            (ValueStorage::Bit(a), DataType::Bit(b))
            | (ValueStorage::Time(a), DataType::Time(b))
            | (ValueStorage::DateTime(a), DataType::DateTime(b))
            | (ValueStorage::Timestamp(a), DataType::Timestamp(b))
            | (ValueStorage::Blob(a), DataType::Text(b) | DataType::Blob(b)) => a == b,
            (ValueStorage::Char(bytes), DataType::Char(length) | DataType::Binary(length))
            | (
                ValueStorage::VarChar(bytes),
                DataType::VarChar(length) | DataType::VarBinary(length),
            ) => has_length(bytes, length),
            (ValueStorage::Enum(_), DataType::Enum(labels))
            | (ValueStorage::Set(_), DataType::Set(labels)) => self
                .labels()
                .is_none_or(|logged| logged == labels || as_listed(&logged) == labels),
            (ValueStorage::Float, DataType::Float { .. })
            | (ValueStorage::Double, DataType::Double)
            | (ValueStorage::Year, DataType::Year)
            | (ValueStorage::Date, DataType::Date)
            | (ValueStorage::OldTime, DataType::Time(0))
            | (ValueStorage::OldDateTime, DataType::DateTime(0))
            | (ValueStorage::OldTimestamp, DataType::Timestamp(0))
            | (ValueStorage::Json(_), DataType::Json)
            | (ValueStorage::Geometry(_) | ValueStorage::Vector(_), DataType::Other) => true,
            _ => false,
        };
        has_type && self.charset.is_none_or(|it| it == charset)
    }

    fn define(&self, name: &str, known: Option<&ColumnDefinition>) -> ColumnDefinition {
        let mut column = known.cloned().unwrap_or_default();
        if !known.is_some_and(|known| self.has_type_of(known)) {
            let known_type = column.data_type();
            column.sql_type = self.sql_type();
            column.charset = self.charset.filter(|it| *it != "binary").map(str::to_owned);
            if discriminant(&known_type) != discriminant(&column.data_type()) {
                column.default = None;
            }
        }
        name.clone_into(&mut column.name);
        column.is_nullable = self.is_nullable;
        if self.name.is_some() {
            column.key_position = self.key_position;
        }
        column
    }

    /// Returns the type as the catalog would print it. If the map does not determine the values, it
    /// is a type that events cannot use.
    fn sql_type(&self) -> String {
        let string = |text: &str, binary: &str, bytes: u16| match self.charset? {
            "binary" => Some(format!("{binary}({bytes})")),
            charset => Some(format!(
                "{text}({})",
                u32::from(bytes) / max_width(charset)?
            )),
        };
        let labelled = |name| DataType::with_labels(name, &self.labels().unwrap_or_default());
        let sql = || {
            Some(match self.storage {
                ValueStorage::Integer(bytes) => {
                    let size = match bytes {
                        1 => "tiny",
                        2 => "small",
                        3 => "medium",
                        4 => "",
                        _ => "big",
                    };
                    let sign = if self.is_unsigned? { " unsigned" } else { "" };
                    format!("{size}int{sign}")
                }
                ValueStorage::Decimal { precision, scale } => {
                    format!("decimal({precision},{scale})")
                }
                ValueStorage::Float => "float".to_owned(),
                ValueStorage::Double => "double".to_owned(),
                ValueStorage::Bit(bits) => format!("bit({bits})"),
                ValueStorage::Year => "year".to_owned(),
                ValueStorage::Date => "date".to_owned(),
                ValueStorage::Time(digits) => format!("time({digits})"),
                ValueStorage::DateTime(digits) => format!("datetime({digits})"),
                ValueStorage::Timestamp(digits) => format!("timestamp({digits})"),
                ValueStorage::OldTime => "time".to_owned(),
                ValueStorage::OldDateTime => "datetime".to_owned(),
                ValueStorage::OldTimestamp => "timestamp".to_owned(),
                ValueStorage::Char(bytes) => string("char", "binary", bytes)?,
                ValueStorage::VarChar(bytes) => string("varchar", "varbinary", bytes)?,
                ValueStorage::Blob(bytes) => {
                    let size = BLOB_SIZES.get(usize::from(bytes))?;
                    let is_binary = self.charset? == "binary";
                    format!("{size}{}", if is_binary { "blob" } else { "text" })
                }
                ValueStorage::Json(_) => "json".to_owned(),
                ValueStorage::Geometry(_) => "geometry".to_owned(),
                ValueStorage::Vector(_) => "vector".to_owned(),
                ValueStorage::Enum(_) => labelled("enum"),
                ValueStorage::Set(_) => labelled("set"),
            })
        };
        sql().unwrap_or_else(|| UNKNOWN_TYPE.to_owned())
    }
}

/// Returns labels as the catalog lists them: with `?` for each character beyond U+FFFF.
fn as_listed(labels: &[String]) -> Vec<String> {
    let labels = labels.iter();
    labels
        .map(|it| it.replace(|c: char| c > '\u{ffff}', "?"))
        .collect()
}
