//! Describes a table by the PostgreSQL types for which Debezium emits the same schemas.

use super::{CatalogDefault, ColumnDefinition, DataType, TableDefinition};
use crate::model::{Column, ColumnFacts, ColumnType, RelationId, TableFacts, TypeOid, TypeVariant};
use crate::source::mysql::options::{MySqlOptions, UnsignedMode};
use crate::source::table::{CapturedTable, OutboxColumn, OutboxFacts, RowSecurity, Table};

/// The OID of the types that the facts describe, because PostgreSQL has no built-in equivalent.
const DESCRIBED_BY_FACTS: TypeOid = TypeOid(16_384);

impl TableDefinition {
    pub(crate) fn to_table(&self, id: RelationId, options: &MySqlOptions) -> Table {
        self.to_facts(id, options).to_table()
    }

    pub(crate) fn to_facts(&self, id: RelationId, options: &MySqlOptions) -> OutboxFacts {
        let (mut facts, mut columns) = (TableFacts::default(), Vec::new());
        for definition in &self.columns {
            let (name, data_type) = (&definition.name, definition.data_type());
            let (oid, modifier) = equivalent(&data_type);
            let default = definition.schema_default();
            if let Some(default) = &default {
                facts.default_values.insert(name.clone(), default.clone());
            }
            if let Some(variant) = variant(definition, &data_type, options) {
                facts.variants.insert(name.clone(), variant);
            }
            let is_key = definition.key_position.is_some();
            let is_constant = matches!(definition.default, Some(CatalogDefault::Constant(_)));
            let column_facts = ColumnFacts {
                column_type: match data_type {
                    // The schema lists the labels with commas between them.
                    DataType::Enum(labels) | DataType::Set(labels) => ColumnType::Enum {
                        labels: labels.iter().map(|it| it.replace(',', "\\,")).collect(),
                    },
                    _ => ColumnType::from_oid(oid, modifier),
                },
                not_null: !definition.is_nullable,
                in_primary_key: is_key,
                constant_default: default.filter(|_| is_constant),
            };
            facts.insert(name.clone(), column_facts);
            columns.push(OutboxColumn {
                column: Column {
                    name: name.clone(),
                    type_oid: oid,
                    type_modifier: modifier,
                    is_key,
                },
                // The binlog has the values of generated columns, even of virtual ones.
                generated: None,
                published: true,
            });
        }

        let key = self.primary_key().into_iter();
        facts.primary_key = key.map(|column| column.name.clone()).collect();
        OutboxFacts {
            table: CapturedTable {
                id,
                name: self.name.clone(),
                usable_identity: true,
                partitioned: false,
                logged: true,
            },
            primary_key: !self.primary_key().is_empty(),
            partitions: Vec::new(),
            roots: Vec::new(),
            children: Vec::new(),
            identity: None,
            columns,
            facts,
            may_use_schema: true,
            may_select: true,
            row_security: RowSecurity::Off,
            owned: false,
        }
    }
}

/// Returns the PostgreSQL type and modifier in whose text format rows hold the values.
fn equivalent(data_type: &DataType) -> (TypeOid, i32) {
    match *data_type {
        DataType::Integer { bytes, is_unsigned } => match (bytes, is_unsigned) {
            (1, _) | (2, false) => (TypeOid::INT2, -1),
            (2 | 3, _) | (4, false) => (TypeOid::INT4, -1),
            _ => (TypeOid::INT8, -1),
        },
        DataType::Decimal { precision, scale } => {
            let modifier = (i32::from(precision) << 16 | i32::from(scale)) + 4;
            (TypeOid::NUMERIC, modifier)
        }
        DataType::Float { has_scale: false } => (TypeOid::FLOAT4, -1),
        DataType::Float { has_scale: true } | DataType::Double => (TypeOid::FLOAT8, -1),
        DataType::Bit(1) => (TypeOid::BOOL, -1),
        DataType::Bit(bits) => (TypeOid::BIT, bits.into()),
        DataType::Year => (TypeOid::INT4, -1),
        DataType::Date => (TypeOid::DATE, -1),
        DataType::Time(digits) => (TypeOid::TIME, digits.into()),
        DataType::DateTime(digits) => (TypeOid::TIMESTAMP, digits.into()),
        // This type keeps the fraction as it is written, which differs between SELECT and binlog.
        DataType::Timestamp(digits) => (TypeOid::DATETIMEOFFSET, digits.into()),
        DataType::Char(length) | DataType::VarChar(length) => {
            let modifier = i32::try_from(length).map_or(-1, |it| it.saturating_add(4));
            (TypeOid::VARCHAR, modifier)
        }
        DataType::Text(_) | DataType::Inet => (TypeOid::TEXT, -1),
        DataType::Binary(length) | DataType::VarBinary(length) => {
            (TypeOid::BYTEA, length.try_into().unwrap_or(-1))
        }
        DataType::Blob(_) => (TypeOid::BYTEA, -1),
        DataType::Json => (TypeOid::JSON, -1),
        DataType::Uuid => (TypeOid::UUID, -1),
        DataType::Enum(_) | DataType::Set(_) | DataType::Other => (DESCRIBED_BY_FACTS, -1),
    }
}

fn variant(
    column: &ColumnDefinition,
    data_type: &DataType,
    options: &MySqlOptions,
) -> Option<TypeVariant> {
    Some(match *data_type {
        DataType::Integer {
            bytes: 8,
            is_unsigned: true,
        } => match options.unsigned {
            UnsignedMode::Unchanged => return None,
            UnsignedMode::Wrapped => TypeVariant::UnsignedAsLong,
            UnsignedMode::Decimal => TypeVariant::UnsignedAsDecimal,
        },
        DataType::Integer {
            bytes: 1,
            is_unsigned: false,
        } if options.has_int8 => TypeVariant::Int8,
        DataType::Bit(bits @ 2..) => TypeVariant::PaddedBits(bits),
        DataType::Year => TypeVariant::Year,
        DataType::Time(_) => TypeVariant::Duration,
        DataType::Date | DataType::DateTime(_) if options.adjusts_years => {
            TypeVariant::TwoDigitYears
        }
        DataType::Set(_) => TypeVariant::Set,
        DataType::Json | DataType::Timestamp(1..) => TypeVariant::TwoTexts,
        DataType::Other => TypeVariant::Unsupported(column.sql_type.clone()),
        _ => return None,
    })
}

impl ColumnDefinition {
    /// Returns the default of Debezium's schema, in the text format of rows. It also replaces NULL.
    pub(in crate::source::mysql) fn schema_default(&self) -> Option<String> {
        let (data_type, default) = (self.data_type(), self.default.as_ref()?);
        let text = match default {
            CatalogDefault::Constant(text) => text.as_str(),
            CatalogDefault::CurrentTime => "",
            CatalogDefault::Expression => return None,
        };
        let is_zero_date = text.starts_with("0000") || text.contains("-00");
        Some(match data_type {
            DataType::Date | DataType::DateTime(_) | DataType::Timestamp(_)
                if is_zero_date || text.is_empty() =>
            {
                let is_timestamp = matches!(data_type, DataType::Timestamp(_));
                if self.is_nullable && (is_zero_date || is_timestamp) {
                    return None;
                }
                data_type.epoch()?.to_owned()
            }
            // Debezium reads it in the zone of its own process, which is usually UTC.
            DataType::Timestamp(_) => format!("{text}+00:00"),
            DataType::Integer { .. } | DataType::Year => text.parse::<i128>().ok()?.to_string(),
            DataType::Decimal { .. } => without_zerofill(text).to_owned(),
            DataType::Bit(bits) => {
                let digits = text.strip_prefix("b'")?.strip_suffix('\'')?;
                match bits {
                    1 => if digits == "1" { "t" } else { "f" }.to_owned(),
                    _ => format!("{digits:0>width$}", width = usize::from(bits)),
                }
            }
            DataType::Binary(_) | DataType::VarBinary(_) | DataType::Blob(_) => {
                let mut bytes = match text.strip_prefix("0x") {
                    Some(digits) => hex::decode(digits).ok()?,
                    None => text.as_bytes().to_vec(),
                };
                if let DataType::Binary(length) = data_type {
                    bytes.resize(usize::try_from(length).ok()?, 0);
                }
                format!("\\x{}", hex::encode(bytes))
            }
            _ => text.to_owned(),
        })
    }
}

impl DataType {
    /// Returns the text of the Unix epoch, if the type has dates.
    pub(in crate::source::mysql) const fn epoch(&self) -> Option<&'static str> {
        match self {
            Self::Date => Some("1970-01-01"),
            Self::DateTime(_) => Some("1970-01-01 00:00:00"),
            Self::Timestamp(_) => Some("1970-01-01 00:00:00+00:00"),
            _ => None,
        }
    }
}

/// Removes the zeros with which the server pads the numbers of a `ZEROFILL` column.
pub(in crate::source::mysql) fn without_zerofill(mut number: &str) -> &str {
    while let Some(rest) = number.strip_prefix('0')
        && rest.starts_with(|c: char| c.is_ascii_digit())
    {
        number = rest;
    }
    number
}
