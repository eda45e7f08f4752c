//! Mapping of column types to Kafka Connect schemas and values.
//!
//! Follows `PostgresValueConverter` in Debezium's PostgreSQL connector.

mod array;
mod captured;
mod decimal;
mod default;
mod misc;
mod modes;
mod time;
mod variant;

use std::sync::Arc;

pub(crate) use default::DefaultExpression;
pub use modes::{BinaryMode, DecimalMode, HstoreMode, IntervalMode, Modes, TimeMode};

use super::avro::AvroError;
use super::bytes::decode_bytea;
use super::{ConvertError, Converter, Data, Decimal, Kind, Schema};
use crate::model::{
    ColumnType, MatchError, TypeName, TypeOid, TypeVariant, UserType, Value, ZoneOffsets,
};

const JSON_SCHEMA_NAME: &str = "io.debezium.data.Json";

/// The schema of a column and the parser for its values.
#[derive(Debug, Clone, PartialEq)]
pub struct Column {
    schema: Schema,
    parser: ValueParser,
}

/// The parser for a value in PostgreSQL's text format.
#[derive(Debug, Clone, PartialEq)]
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
    /// A local time, which is converted to UTC before this column parses it.
    LocalTime(Arc<ZoneOffsets>, Box<Column>),
    Bits,
    /// `bit(1)` or `bit varying(1)`.
    Bit,
    Point,
    Hstore(HstoreMode),
    Array(Box<Column>),
    /// An unsigned 64-bit integer, which wraps.
    Unsigned,
    Variant(variant::VariantParser),
}

/// The error returned for a column type that has no Kafka Connect schema, or whose schema cannot be
/// determined.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(transparent)]
pub struct UnsupportedType(TypeProblem);

impl UnsupportedType {
    /// Creates the error for a column that has no Avro schema.
    pub(crate) fn in_avro(error: AvroError) -> Self {
        Self(TypeProblem::Avro(error))
    }

    /// Creates the error for a column whose name could not be matched against an option.
    pub(crate) fn unmatched(option: &'static str, error: &MatchError) -> Self {
        Self(TypeProblem::Unmatched(option, error.to_string()))
    }

    /// Creates the error for a column whose adjusted name is also that of another.
    pub(crate) fn duplicate_field(name: &str) -> Self {
        Self(TypeProblem::DuplicateField(name.to_owned()))
    }
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
enum TypeProblem {
    #[error(
        "columns of type {0} are not supported (Debezium sends them as null); cast the value to text \
         or jsonb on insert"
    )]
    NoSchema(String),
    #[error("columns of type {0} are not supported; store the value as text or JSON")]
    NoConversion(String),
    #[error(
        "Debezium's change events have columns of type {0}, which outboxd cannot send; if no consumer \
         reads the column, leave it out with column.exclude.list"
    )]
    NotReproduced(String),
    #[error(
        "include.unknown.datatypes=true makes Debezium send this column's type, which outboxd cannot; if \
         no consumer reads the column, leave it out with column.exclude.list"
    )]
    IncludedUnknown,
    #[error("could not match {0}: {1}")]
    Unmatched(&'static str, String),
    #[error(
        "field.name.adjustment.mode gives another column the name {0} too; leave one of them out with \
         column.exclude.list"
    )]
    DuplicateField(String),
    #[error(transparent)]
    Avro(AvroError),
    #[error("{option} requires a column of type {types}")]
    Unsuitable {
        option: &'static str,
        types: &'static str,
    },
    #[error(
        "pending events use a domain over {base} that has since been dropped, and their encoding depends on its \
         precision, which is no longer known; until they are sent, recreate it in any schema as: \
         CREATE DOMAIN {substitute} AS {base}(the former precision){brackets}"
    )]
    UnknownModifier {
        base: String,
        /// `[]` for a domain over an array.
        brackets: &'static str,
        substitute: String,
    },
    #[error(
        "pending events use type {schema}.{name}, which has since been dropped, so its schema is no longer \
         known; until they are sent, recreate it in any schema under the name {substitute}, for example: \
         CREATE TYPE {substitute} AS ENUM (the former labels){array_hint}"
    )]
    UnknownDefinition {
        schema: String,
        name: String,
        substitute: String,
        array_hint: &'static str,
    },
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
        Self::of_variant((column_type, None), not_null, default, modes)
    }

    /// Like [`Self::new`], for a type that may differ from PostgreSQL's.
    pub(crate) fn of_variant(
        (column_type, variant): (&ColumnType, Option<&TypeVariant>),
        not_null: bool,
        default: Option<&str>,
        modes: &Modes,
    ) -> Result<Self, UnsupportedType> {
        let mut column = Self::new_optional(column_type, modes)?;
        if let Some(variant) = variant {
            column.apply(variant)?;
        }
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
            // A dropped enum. No other unidentified type can have had a conversion.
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
            TypeOid::JSON | TypeOid::JSONB => Self::json(),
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
            TypeOid::BIT | TypeOid::VARBIT if modifier == 1 => {
                column(Kind::Boolean, ValueParser::Bit)
            }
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

    /// Creates a nullable column of type `text`.
    pub(crate) fn text() -> Self {
        Self {
            schema: Schema::optional(Kind::String),
            parser: ValueParser::Text,
        }
    }

    /// Creates a nullable column of type `json`.
    pub(crate) fn json() -> Self {
        Self {
            schema: Schema::optional(Kind::String).named(JSON_SCHEMA_NAME, 1),
            parser: ValueParser::Text,
        }
    }

    /// Returns a column that converts its local times from this zone to UTC.
    pub(crate) fn in_zone(self, zone: &Arc<ZoneOffsets>) -> Self {
        Self {
            schema: self.schema.clone(),
            parser: ValueParser::LocalTime(Arc::clone(zone), Box::new(self)),
        }
    }

    /// Checks that `option` can read JSON from the column's text format.
    pub(crate) fn require_json(&self, option: &'static str) -> Result<(), UnsupportedType> {
        let is_json = self.schema.name.is_none() || self.schema.is_named(JSON_SCHEMA_NAME);
        let types = "json, jsonb, text or binary";
        match self.parser {
            ValueParser::Text if is_json => Ok(()),
            ValueParser::Bytes | ValueParser::Encoded(_) => Ok(()),
            _ => Err(UnsupportedType(TypeProblem::Unsuitable { option, types })),
        }
    }

    /// Checks that `option` can use the column's text format as a name.
    pub(crate) fn require_name(&self, option: &'static str) -> Result<(), UnsupportedType> {
        let types = "text, varchar, char, enum, uuid or integer";
        match self.parser {
            ValueParser::Text | ValueParser::Integer | ValueParser::Unsigned => Ok(()),
            _ => Err(UnsupportedType(TypeProblem::Unsuitable { option, types })),
        }
    }

    /// Returns the schema of the column's values.
    pub fn schema(&self) -> &Schema {
        &self.schema
    }

    /// Returns the value that the event router reads for NULL (`Struct.get`): the default, if any.
    pub(crate) fn null_value(&self) -> Data {
        self.schema.default.clone().unwrap_or(Data::Null)
    }

    /// Returns a value as it is written, or the default for NULL. Returns `None` unless that is text.
    pub(crate) fn text_or_default<'t>(&'t self, value: Value<'t>) -> Option<&'t str> {
        match (value, &self.schema.default) {
            (Value::Text(text), _) => std::str::from_utf8(text).ok(),
            (Value::Null, Some(Data::Text(default))) => Some(default),
            _ => None,
        }
    }

    /// Checks that values of a dropped type can be encoded from what its name implies.
    pub(crate) fn check_dropped_type(
        (oid, TypeName { schema, name }): (TypeOid, &TypeName),
        column_type: &ColumnType,
        converter: &Converter,
        modes: &Modes,
    ) -> Result<(), UnsupportedType> {
        /// The modifiers of `timestamp(1)` and the like, and of `numeric(1, 1)`.
        const SAMPLE_MODIFIERS: [i32; 2] = [1, 0x1_0005];
        let scalar = match column_type {
            ColumnType::Array(element) => element,
            scalar => scalar,
        };
        let substitute = UserType::substitute_name(oid);
        let depends_on_modifier = |oid| {
            let column = |modifier| Self::built_in(oid, modifier, modes);
            let mut samples = SAMPLE_MODIFIERS.into_iter();
            samples.any(|modifier| column(modifier) != column(-1))
        };
        let problem = match scalar {
            ColumnType::BuiltIn { oid, .. } if depends_on_modifier(*oid) => {
                TypeProblem::UnknownModifier {
                    base: name.trim_start_matches('_').to_owned(),
                    brackets: if scalar == column_type { "" } else { "[]" },
                    substitute,
                }
            }
            ColumnType::Unknown(_) if converter.has_schemas() => TypeProblem::UnknownDefinition {
                schema: schema.clone(),
                name: name.clone(),
                substitute,
                array_hint: match scalar == column_type {
                    true => "",
                    false => {
                        "; because it is an array, create the element type under any other name, and then a domain over an array of it"
                    }
                },
            },
            _ => return Ok(()),
        };
        Err(UnsupportedType(problem))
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
                // Only a decimal can hold the upper half of MySQL's BIGINT UNSIGNED.
                .or_else(|_| {
                    text.parse::<u64>().map(|number| {
                        Data::Decimal(Decimal {
                            unscaled: number.into(),
                            scale: 0,
                        })
                    })
                })
                .map_err(|_| invalid_number()),
            ValueParser::Unsigned => text
                .parse()
                .map(|number: u64| Data::Integer(number.cast_signed()))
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
            ValueParser::LocalTime(zone, column) => {
                column.read(zone.to_utc(text).as_deref().unwrap_or(text).as_bytes())
            }
            ValueParser::Bits => misc::parse_bits(text),
            ValueParser::Bit => match text {
                "1" => Ok(Data::Boolean(true)),
                "0" | "" => Ok(Data::Boolean(false)),
                _ => Err(ConvertError::NotBoolean),
            },
            ValueParser::Point => misc::parse_point(text),
            ValueParser::Hstore(mode) => misc::parse_hstore(text, *mode),
            ValueParser::Array(element) => array::parse(text, element),
            ValueParser::Variant(parser) => parser.parse(text),
        }
    }
}

fn unsupported_type_error(type_name: &str) -> UnsupportedType {
    UnsupportedType(TypeProblem::NoSchema(type_name.to_owned()))
}

#[cfg(test)]
mod tests;
