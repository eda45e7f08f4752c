//! Mapping of column types to Kafka Connect schemas and values.
//!
//! Follows `PostgresValueConverter` in Debezium's PostgreSQL connector.

mod array;
mod decimal;
mod misc;
mod modes;
mod time;

pub use modes::{BinaryMode, DecimalMode, HstoreMode, IntervalMode, Modes, TimeMode};

use super::bytes::decode_bytea;
use super::{ConvertError, Data, Kind, Schema};
use crate::model::{ColumnType, TypeOid};

/// The schema of a column and the parser for its values.
#[derive(Debug, Clone)]
pub struct Column {
    schema: Schema,
    parser: ValueParser,
}

/// The parser for a value in PostgreSQL's text format.
#[derive(Debug, Clone)]
pub(super) enum ValueParser {
    /// Text that is used unchanged.
    Text,
    Boolean,
    Integer,
    Float32,
    Float64,
    /// A `bytea` in hex format.
    Bytes,
    /// A `bytea` that is encoded as a string.
    Encoded(BinaryMode),
    Decimal(decimal::NumericFormat),
    Money(DecimalMode),
    Time(time::TemporalFormat),
    Bits,
    /// `bit(1)`.
    Bit,
    Point,
    Hstore(HstoreMode),
    Array(Box<Column>),
}

/// The error returned for a column type that has no Kafka Connect schema.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "columns of type {type_name} are not supported (Debezium sends them as null); cast the value to text \
     or jsonb on insert"
)]
pub struct UnsupportedType {
    type_name: String,
}

impl Column {
    /// Creates a column of the given type. `default` is its constant default value in text format.
    ///
    /// # Errors
    /// Returns an error if Debezium has no schema for the type.
    pub fn new(
        column_type: &ColumnType,
        not_null: bool,
        default: Option<&str>,
        modes: &Modes,
    ) -> Result<Self, UnsupportedType> {
        let mut column = Self::new_optional(column_type, modes)?;
        column.schema.optional = !not_null;
        // Like Debezium (`TableSchemaBuilder`), omit a default that cannot be parsed.
        column.schema.default = default
            .filter(|_| !matches!(column.parser, ValueParser::Array(_)))
            .and_then(|text| column.read(text.as_bytes()).ok())
            .filter(|data| !data.is_null());
        Ok(column)
    }

    fn new_optional(column_type: &ColumnType, modes: &Modes) -> Result<Self, UnsupportedType> {
        let column = |kind, parser| Self {
            schema: Schema::optional(kind),
            parser,
        };
        let named_string = |name: &str| Self {
            schema: Schema::optional(Kind::String).named(name, 1),
            parser: ValueParser::Text,
        };
        Ok(match column_type {
            ColumnType::BuiltIn { oid, modifier } => {
                return Self::built_in(*oid, *modifier, modes);
            }
            ColumnType::Enum { labels } => {
                let mut column = named_string("io.debezium.data.Enum");
                let allowed_values = ("allowed".into(), labels.join(","));
                column.schema.parameters.push(allowed_values);
                column
            }
            ColumnType::Extension { name } => match name.as_str() {
                "citext" => column(Kind::String, ValueParser::Text),
                "ltree" => named_string("io.debezium.data.Ltree"),
                "hstore" => Self {
                    schema: misc::hstore_schema(modes.hstore),
                    parser: ValueParser::Hstore(modes.hstore),
                },
                name => return Err(unsupported_type_error(name)),
            },
            ColumnType::Array(element) => {
                let element = Self::new_optional(element, modes)?;
                let kind = Kind::Array(element.schema.clone().into());
                column(kind, ValueParser::Array(Box::new(element)))
            }
            // The column has been dropped, but earlier rows must still be sent.
            ColumnType::Unknown(_) => column(Kind::String, ValueParser::Text),
        })
    }

    fn built_in(oid: TypeOid, modifier: i32, modes: &Modes) -> Result<Self, UnsupportedType> {
        let column = |kind, parser| Self {
            schema: Schema::optional(kind),
            parser,
        };
        let text = |name: Option<&str>| {
            let schema = Schema::optional(Kind::String);
            Self {
                schema: match name {
                    Some(name) => schema.named(name, 1),
                    None => schema,
                },
                parser: ValueParser::Text,
            }
        };
        Ok(match oid {
            TypeOid::TEXT
            | TypeOid::VARCHAR
            | TypeOid::BPCHAR
            | TypeOid::CHAR
            | TypeOid::INET
            | TypeOid::CIDR
            | TypeOid::MACADDR
            | TypeOid::MACADDR8
            | TypeOid::INT4RANGE
            | TypeOid::INT8RANGE
            | TypeOid::NUMRANGE
            | TypeOid::TSRANGE
            | TypeOid::TSTZRANGE
            | TypeOid::DATERANGE => text(None),
            TypeOid::UUID => text(Some("io.debezium.data.Uuid")),
            TypeOid::JSON | TypeOid::JSONB => text(Some("io.debezium.data.Json")),
            TypeOid::XML => text(Some("io.debezium.data.Xml")),
            TypeOid::TSVECTOR => text(Some("io.debezium.data.Tsvector")),
            TypeOid::INT2 => column(Kind::Int16, ValueParser::Integer),
            TypeOid::INT4 => column(Kind::Int32, ValueParser::Integer),
            TypeOid::INT8 | TypeOid::OID => column(Kind::Int64, ValueParser::Integer),
            TypeOid::BOOL => column(Kind::Boolean, ValueParser::Boolean),
            TypeOid::FLOAT4 => column(Kind::Float32, ValueParser::Float32),
            TypeOid::FLOAT8 => column(Kind::Float64, ValueParser::Float64),
            TypeOid::BYTEA => match modes.binary {
                BinaryMode::Bytes => column(Kind::Bytes, ValueParser::Bytes),
                mode => column(Kind::String, ValueParser::Encoded(mode)),
            },
            TypeOid::NUMERIC => {
                let (schema, format) = decimal::numeric_schema(modifier, modes.decimal);
                Self {
                    schema,
                    parser: ValueParser::Decimal(format),
                }
            }
            TypeOid::MONEY => Self {
                schema: decimal::money_schema(modes.decimal),
                parser: ValueParser::Money(modes.decimal),
            },
            TypeOid::DATE
            | TypeOid::TIME
            | TypeOid::TIMETZ
            | TypeOid::TIMESTAMP
            | TypeOid::TIMESTAMPTZ
            | TypeOid::DATETIMEOFFSET
            | TypeOid::INTERVAL => {
                let (schema, format) = time::schema(oid, modifier, modes);
                Self {
                    schema,
                    parser: ValueParser::Time(format),
                }
            }
            TypeOid::BIT if modifier == 1 => column(Kind::Boolean, ValueParser::Bit),
            TypeOid::BIT | TypeOid::VARBIT => Self {
                schema: misc::bits_schema(modifier),
                parser: ValueParser::Bits,
            },
            TypeOid::POINT => Self {
                schema: misc::point_schema(),
                parser: ValueParser::Point,
            },
            TypeOid(oid) => return Err(unsupported_type_error(&format!("oid {oid}"))),
        })
    }

    /// Returns the schema of the column's values.
    pub fn schema(&self) -> &Schema {
        &self.schema
    }

    pub(super) fn parser(&self) -> &ValueParser {
        &self.parser
    }

    /// Parses a value in PostgreSQL's text format.
    ///
    /// # Errors
    /// Returns an error if `text` is not valid for the column's type.
    pub fn read(&self, text: &[u8]) -> Result<Data, ConvertError> {
        if let ValueParser::Bytes = self.parser {
            return decode_bytea(text).map(Data::Bytes);
        }
        let text = std::str::from_utf8(text).map_err(|_| ConvertError::NotUtf8)?;
        let invalid_number = || ConvertError::invalid_format("number");
        match &self.parser {
            ValueParser::Text => Ok(text.into()),
            ValueParser::Boolean => match text {
                "t" | "true" => Ok(Data::Boolean(true)),
                "f" | "false" => Ok(Data::Boolean(false)),
                _ => Err(ConvertError::NotBoolean),
            },
            ValueParser::Integer => text
                .parse()
                .map(Data::Integer)
                .map_err(|_| invalid_number()),
            // Rust's parser accepts PostgreSQL's spelling of `NaN` and `Infinity`.
            ValueParser::Float32 => text
                .parse()
                .map(Data::Float32)
                .map_err(|_| invalid_number()),
            ValueParser::Float64 => text
                .parse()
                .map(Data::Float64)
                .map_err(|_| invalid_number()),
            ValueParser::Bytes => decode_bytea(text.as_bytes()).map(Data::Bytes),
            ValueParser::Encoded(mode) => mode.encode(text),
            ValueParser::Decimal(format) => format.parse(text),
            ValueParser::Money(mode) => decimal::parse_money(text, *mode),
            ValueParser::Time(format) => match format.parse(text)? {
                Data::Null if !self.schema.optional => {
                    Err(ConvertError::invalid_format("nanosecond timestamp"))
                }
                data => Ok(data),
            },
            ValueParser::Bits => misc::parse_bits(text),
            ValueParser::Bit => match text {
                "1" => Ok(Data::Boolean(true)),
                "0" => Ok(Data::Boolean(false)),
                _ => Err(ConvertError::NotBoolean),
            },
            ValueParser::Point => misc::parse_point(text),
            ValueParser::Hstore(mode) => misc::parse_hstore(text, *mode),
            ValueParser::Array(element) => array::parse(text, element),
        }
    }
}

fn unsupported_type_error(type_name: &str) -> UnsupportedType {
    UnsupportedType {
        type_name: type_name.to_owned(),
    }
}

#[cfg(test)]
mod tests;
