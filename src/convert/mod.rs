//! Kafka Connect's converters: from a column's value, in PostgreSQL's text form, to the bytes
//! that stand in Kafka. Pure.
//!
//! A [`Converter`] is chosen once by configuration; an [`Encoder`] is it bound to one column,
//! with everything prepared that is the same for each event.

mod bytes;
mod calendar;
mod column;
mod data;
mod decimal;
mod encoder;
mod expand;
pub mod heartbeat;
mod java_float;
mod java_hash;
mod json;
mod literal;
mod schema;
mod text;

use std::fmt;

pub use calendar::unix_micros;
pub use column::{
    BinaryMode, Column, DecimalMode, HstoreMode, IntervalMode, Modes, TimeMode, UnsupportedType,
};
pub use data::Data;
pub use decimal::Decimal;
pub use encoder::{ConvertError, Encoder, Piece};
pub(crate) use expand::STACK_BYTES;
pub use expand::{EmptyArrays, Expansion, FieldNames, NullMembers, WhyNot};
pub use literal::literal;
pub use schema::{Field, Kind, Schema};

const STRING_CONVERTER: &str = "org.apache.kafka.connect.storage.StringConverter";
const JSON_CONVERTER: &str = "org.apache.kafka.connect.json.JsonConverter";
const SIMPLE_HEADER_CONVERTER: &str = "org.apache.kafka.connect.storage.SimpleHeaderConverter";
const BYTE_ARRAY_CONVERTER: &str = "org.apache.kafka.connect.converters.ByteArrayConverter";
const BINARY_DATA_CONVERTER: &str = "io.debezium.converters.BinaryDataConverter";
/// BinaryDataConverter's property for what is no bytes, and the prefix of that one's own.
const DELEGATE: &str = "delegate.converter.type";

/// The converters of a connector.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Options {
    /// For record keys (`key.converter`).
    pub key: Converter,
    /// For record values (`value.converter`).
    pub value: Converter,
    /// For header values (`header.converter`).
    pub header: Converter,
    /// What values are before they are converted.
    pub modes: Modes,
}

/// The part of a record that a converter makes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    Key,
    Value,
    /// A header's value.
    Header,
}

/// How values become bytes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Converter {
    /// Text as it is, `bytea` as its own bytes: what is done when no Connect worker says
    /// otherwise.
    Plain,
    /// `org.apache.kafka.connect.storage.StringConverter`: a value's `toString`.
    String,
    /// `org.apache.kafka.connect.json.JsonConverter`: a JSON value.
    Json {
        /// Whether the value stands beside its schema (`schemas.enable`, on by default).
        schemas: bool,
        /// How decimals are written (`decimal.format`).
        decimal: DecimalFormat,
        /// Whether a null becomes its column's default (`replace.null.with.default`, on by
        /// default).
        replace_nulls: bool,
    },
    /// `org.apache.kafka.connect.storage.SimpleHeaderConverter`: text as it is, `bytea` in
    /// base64, others like JSON.
    SimpleHeader,
    /// `org.apache.kafka.connect.converters.ByteArrayConverter`: bytes, and nothing else.
    ByteArray,
    /// `io.debezium.converters.BinaryDataConverter`: bytes as they are, and what is none by
    /// another converter.
    BinaryData {
        /// That one (`delegate.converter.type`).
        delegate: Option<Box<Converter>>,
    },
}

/// `decimal.format` (`org.apache.kafka.connect.json.DecimalFormat`).
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum DecimalFormat {
    /// The digits' bytes in base64.
    #[default]
    Base64,
    /// A JSON number.
    Numeric,
}

/// A converter that cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ConverterError {
    /// No converter by this name is known.
    #[error(
        "the converter '{class}' is not supported; StringConverter, JsonConverter, ByteArrayConverter and BinaryDataConverter are"
    )]
    UnknownClass {
        /// The class as configured.
        class: String,
    },
    /// SimpleHeaderConverter makes headers only.
    #[error(
        "SimpleHeaderConverter converts headers only; use StringConverter or JsonConverter here"
    )]
    HeadersOnly,
    /// A property of the converter that would change bytes in a way not built yet.
    #[error("{class}: {property}={value} is not supported; {instead}")]
    Property {
        /// The converter's simple name.
        class: &'static str,
        /// The property, without the converter's prefix.
        property: &'static str,
        value: String,
        /// What can be written.
        instead: &'static str,
    },
}

impl Converter {
    /// The converter for `key.converter`, `value.converter` or `header.converter`: a class name,
    /// or one of the short names Connect takes (`JsonConverter`, `Json`). `property` gives the
    /// converter's own properties by their names behind the prefix, like `schemas.enable`.
    ///
    /// # Errors
    /// When the class is not supported, or a property asks for other bytes than can be made.
    pub fn from_class(
        role: Role,
        class: &str,
        property: &dyn Fn(&str) -> Option<String>,
    ) -> Result<Self, ConverterError> {
        let class = class.trim();
        match class {
            STRING_CONVERTER | "StringConverter" | "String" => string(property),
            JSON_CONVERTER | "JsonConverter" | "Json" => json(property),
            SIMPLE_HEADER_CONVERTER | "SimpleHeaderConverter" | "Simple" => match role {
                Role::Header => Ok(Self::SimpleHeader),
                Role::Key | Role::Value => Err(ConverterError::HeadersOnly),
            },
            BYTE_ARRAY_CONVERTER | "ByteArrayConverter" | "ByteArray" => Ok(Self::ByteArray),
            BINARY_DATA_CONVERTER | "BinaryDataConverter" | "BinaryData" => {
                let delegate = property(DELEGATE).filter(|class| !class.is_empty());
                let below = |name: &str| property(&format!("{DELEGATE}.{name}"));
                let delegate = delegate.map(|class| Self::from_class(role, &class, &below));
                Ok(Self::BinaryData {
                    delegate: delegate.transpose()?.map(Box::new),
                })
            }
            _ => Err(ConverterError::UnknownClass {
                class: class.to_owned(),
            }),
        }
    }

    /// The converter when nothing is configured and there is no Connect worker: keys and values
    /// as they are, headers as a worker's default writes them, which is as text too.
    pub const fn plain(role: Role) -> Self {
        match role {
            Role::Key | Role::Value => Self::Plain,
            Role::Header => Self::SimpleHeader,
        }
    }

    /// Whether a column's NOT NULL or default shows in the bytes, so that they have to be looked
    /// up.
    pub fn needs_facts(&self) -> bool {
        match self {
            Self::Json {
                schemas,
                replace_nulls,
                ..
            } => *schemas || *replace_nulls,
            Self::BinaryData { delegate } => delegate.as_ref().is_some_and(|it| it.needs_facts()),
            _ => false,
        }
    }

    /// Binds the converter to a column.
    ///
    /// # Errors
    /// When the converter cannot make anything of the column's type.
    pub fn encoder(&self, column: &Column) -> Result<Encoder, ConvertError> {
        Encoder::new(self, column)
    }

    /// Whether it can write values of this schema.
    ///
    /// # Errors
    /// When it cannot.
    pub fn check(&self, schema: &Schema) -> Result<(), ConvertError> {
        let is_bytes = schema.kind == Kind::Bytes;
        match self {
            Self::ByteArray if !is_bytes => Err(ConvertError::OnlyBytes("ByteArrayConverter")),
            Self::BinaryData { delegate: None } if !is_bytes => Err(ConvertError::OnlyBytes(
                "BinaryDataConverter without delegate.converter.type",
            )),
            Self::BinaryData {
                delegate: Some(delegate),
            } if !is_bytes => delegate.check(schema),
            _ => Ok(()),
        }
    }

    /// A value's bytes; `None` for a Kafka null.
    ///
    /// # Errors
    /// When the converter cannot write values of this schema, or not this one.
    pub fn bytes(&self, schema: &Schema, data: &Data) -> Result<Option<Vec<u8>>, ConvertError> {
        self.check(schema)?;
        let mut bytes = Vec::new();
        let is_there = self.write(Some(schema), data, &mut bytes)?;
        Ok(is_there.then_some(bytes))
    }

    /// Appends a value's bytes to `out`; `false` for a Kafka null. Without a schema the value is
    /// a null that nothing is known of, which is a tombstone.
    ///
    /// # Errors
    /// When the value cannot be expressed. What was appended then is worth nothing.
    pub fn write(
        &self,
        schema: Option<&Schema>,
        data: &Data,
        out: &mut Vec<u8>,
    ) -> Result<bool, ConvertError> {
        let Some(schema) = schema else {
            return Ok(false);
        };
        match (self, data) {
            (
                &Self::Json {
                    schemas,
                    decimal,
                    replace_nulls,
                },
                data,
            ) => {
                let style = json::Style {
                    decimal,
                    replace_nulls,
                };
                if schemas {
                    out.extend_from_slice(&json::envelope_start(schema, style));
                }
                json::push_data(out, schema, data, style)?;
                if schemas {
                    out.extend_from_slice(json::ENVELOPE_END);
                }
            }
            (
                Self::BinaryData {
                    delegate: Some(delegate),
                },
                data,
            ) if schema.kind != Kind::Bytes => return delegate.write(Some(schema), data, out),
            (_, Data::Null) => return Ok(false),
            (Self::Plain | Self::ByteArray | Self::BinaryData { .. }, Data::Bytes(bytes)) => {
                out.extend_from_slice(bytes);
            }
            (Self::SimpleHeader, data) => {
                out.extend_from_slice(text::to_header(schema, data).as_bytes());
            }
            (Self::Plain | Self::String, data) => {
                out.extend_from_slice(text::to_string(schema, data).as_bytes());
            }
            (Self::ByteArray | Self::BinaryData { .. }, _) => {
                self.check(schema)?;
                return Err(ConvertError::not_in_form("value of bytes"));
            }
        }
        Ok(true)
    }
}

/// The class's name, or "text as it is".
impl fmt::Display for Converter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Plain => f.write_str("text as it is"),
            Self::String => f.write_str(STRING_CONVERTER),
            Self::Json { schemas, .. } => write!(f, "{JSON_CONVERTER} (schemas.enable={schemas})"),
            Self::SimpleHeader => f.write_str(SIMPLE_HEADER_CONVERTER),
            Self::ByteArray => f.write_str(BYTE_ARRAY_CONVERTER),
            Self::BinaryData { delegate } => match delegate {
                None => f.write_str(BINARY_DATA_CONVERTER),
                Some(delegate) => write!(f, "{BINARY_DATA_CONVERTER} (else {delegate})"),
            },
        }
    }
}

fn string(property: &dyn Fn(&str) -> Option<String>) -> Result<Converter, ConverterError> {
    let encoding = property("converter.encoding").unwrap_or_default();
    match encoding.trim().to_ascii_uppercase().as_str() {
        "" | "UTF8" | "UTF-8" => Ok(Converter::String),
        _ => Err(ConverterError::Property {
            class: "StringConverter",
            property: "converter.encoding",
            value: encoding,
            instead: "only UTF-8 is",
        }),
    }
}

fn json(property: &dyn Fn(&str) -> Option<String>) -> Result<Converter, ConverterError> {
    let refused = |property, value, instead| ConverterError::Property {
        class: "JsonConverter",
        property,
        value,
        instead,
    };
    let schemas = flag(property, "schemas.enable")
        .map_err(|value| refused("schemas.enable", value, TRUE_OR_FALSE))?;
    let nulls = "replace.null.with.default";
    let replace_nulls =
        flag(property, nulls).map_err(|value| refused(nulls, value, TRUE_OR_FALSE))?;
    let decimal = match property("decimal.format") {
        None => DecimalFormat::Base64,
        Some(format) if format.trim().eq_ignore_ascii_case("BASE64") => DecimalFormat::Base64,
        Some(format) if format.trim().eq_ignore_ascii_case("NUMERIC") => DecimalFormat::Numeric,
        Some(format) => return Err(refused("decimal.format", format, "write BASE64 or NUMERIC")),
    };
    Ok(Converter::Json {
        schemas,
        decimal,
        replace_nulls,
    })
}

const TRUE_OR_FALSE: &str = "write true or false";

/// A boolean property that is true by default; what was written, if it is neither word.
fn flag(property: &dyn Fn(&str) -> Option<String>, name: &str) -> Result<bool, String> {
    match property(name) {
        None => Ok(true),
        Some(value) if value.trim().eq_ignore_ascii_case("true") => Ok(true),
        Some(value) if value.trim().eq_ignore_ascii_case("false") => Ok(false),
        Some(value) => Err(value),
    }
}

#[cfg(test)]
mod tests;
