//! Kafka Connect converters, which turn column values into Kafka record bytes.
//!
//! Input is in PostgreSQL's text format. This module performs no I/O.
//!
//! A [`Converter`] is selected by the configuration. An [`Encoder`] binds a converter to one column
//! and precomputes the output that is the same for every event.

pub(crate) mod avro;
mod bytes;
mod calendar;
mod column;
pub(crate) mod comparison;
mod data;
mod decimal;
mod digits;
mod encoder;
mod expand;
pub mod heartbeat;
mod java_float;
mod java_hash;
mod json;
mod literal;
mod neutral_text;
mod placeholder;
mod prepared;
mod registered;
mod schema;
mod text;
mod written_time;

use std::fmt;

pub use crate::model::name_adjustment::FieldNames;
pub use calendar::unix_micros;
pub(crate) use column::DefaultExpression;
pub use column::{
    BinaryMode, Column, DecimalMode, HstoreMode, IntervalMode, Modes, TimeMode, UnsupportedType,
};
pub use data::Data;
pub use decimal::Decimal;
pub(crate) use digits::push_integer;
pub use encoder::{ConvertError, Encoder, Piece};
pub use expand::{EmptyArrays, Expansion, ExpansionError, NullMembers};
pub(crate) use expand::{
    Expanded, ExpansionFailure, ExpansionLimit, JsonWriter, OversizedPayload, STACK_BYTES,
};
pub(crate) use java_hash::sort_like_sized_hash_map;
pub use literal::literal;
pub(crate) use neutral_text::to_neutral_text;
pub(crate) use placeholder::Placeholder;
pub(crate) use prepared::PreparedJson;
pub use schema::{Field, Kind, Schema};
pub(crate) use written_time::parse_written_time;

pub(crate) const STRING_CONVERTER: &str = "org.apache.kafka.connect.storage.StringConverter";
pub(crate) const JSON_CONVERTER: &str = "org.apache.kafka.connect.json.JsonConverter";
pub(crate) const SIMPLE_HEADER_CONVERTER: &str =
    "org.apache.kafka.connect.storage.SimpleHeaderConverter";
pub(crate) const BYTE_ARRAY_CONVERTER: &str =
    "org.apache.kafka.connect.converters.ByteArrayConverter";
const BINARY_DATA_CONVERTER: &str = "io.debezium.converters.BinaryDataConverter";
/// The BinaryDataConverter property that names the converter for non-binary values. It is also the
/// prefix of that converter's properties.
const DELEGATE_PROPERTY: &str = "delegate.converter.type";

/// The converters of a connector.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Options {
    /// The converter for record keys (`key.converter`).
    pub key: Converter,
    /// The converter for record values (`value.converter`).
    pub value: Converter,
    /// The converter for header values (`header.converter`).
    pub header: Converter,
    /// The representation of column values before conversion.
    pub modes: Modes,
}

/// The part of a record that a converter produces.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    Key,
    Value,
    /// A header's value.
    Header,
}

/// A converter from values to bytes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Converter {
    /// Passes text through unchanged and decodes `bytea` to raw bytes. This is the default without
    /// a Kafka Connect worker configuration.
    Plain,
    /// Like `Plain`, but writes a struct, an array or a map as JSON. It takes the place of `Plain` and
    /// `String` for an event's payload, which must never be a description of a Java object.
    Payload,
    /// `org.apache.kafka.connect.storage.StringConverter`: a value's `toString`.
    String,
    /// `org.apache.kafka.connect.json.JsonConverter`: a JSON value.
    Json {
        /// Whether the output includes the schema (`schemas.enable`, enabled by default).
        schemas: bool,
        /// The format of decimals (`decimal.format`).
        decimal: DecimalFormat,
        /// Whether null is replaced with the column's default (`replace.null.with.default`, enabled
        /// by default).
        replace_nulls: bool,
    },
    /// `org.apache.kafka.connect.storage.SimpleHeaderConverter`: text unchanged, `bytea` in base64,
    /// and other types in a JSON-like format.
    SimpleHeader,
    /// `org.apache.kafka.connect.converters.ByteArrayConverter`: accepts only bytes.
    ByteArray,
    /// `io.debezium.converters.BinaryDataConverter`: passes bytes through and delegates other types
    /// to another converter.
    BinaryData {
        /// The converter for non-binary values (`delegate.converter.type`).
        delegate: Option<Box<Converter>>,
    },
}

/// The JSON representation of decimals (`org.apache.kafka.connect.json.DecimalFormat`).
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum DecimalFormat {
    /// The bytes of the unscaled value, in base64.
    #[default]
    Base64,
    /// A JSON number.
    Numeric,
}

/// An invalid converter configuration.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ConverterError {
    /// The converter class is not supported.
    #[error(
        "the converter '{class}' is not supported; use StringConverter, JsonConverter, ByteArrayConverter or \
         BinaryDataConverter"
    )]
    UnknownClass {
        /// The class as configured.
        class: String,
    },
    /// SimpleHeaderConverter was configured for keys or values.
    #[error(
        "SimpleHeaderConverter supports headers only; use StringConverter or JsonConverter for keys and values"
    )]
    HeadersOnly,
    /// A converter property has an unsupported value.
    #[error("{class}: {property}={value} is not supported; {instead}")]
    Property {
        /// The converter's simple name.
        class: &'static str,
        /// The property, without the converter's prefix.
        property: &'static str,
        value: String,
        /// A hint that lists the supported values.
        instead: &'static str,
    },
}

impl Converter {
    /// Creates the converter for `key.converter`, `value.converter` or `header.converter`.
    ///
    /// `class` is a class name or one of Kafka Connect's aliases (`JsonConverter`, `Json`).
    /// `property` looks up a converter property by its unprefixed name, such as `schemas.enable`.
    ///
    /// # Errors
    /// Returns an error if the class or the value of a property is not supported.
    pub fn from_class(
        role: Role,
        class: &str,
        property: &dyn Fn(&str) -> Option<String>,
    ) -> Result<Self, ConverterError> {
        let class = class.trim();
        match class {
            STRING_CONVERTER | "StringConverter" | "String" => parse_string_converter(property),
            JSON_CONVERTER | "JsonConverter" | "Json" => json(property),
            SIMPLE_HEADER_CONVERTER | "SimpleHeaderConverter" | "Simple" => match role {
                Role::Header => Ok(Self::SimpleHeader),
                Role::Key | Role::Value => Err(ConverterError::HeadersOnly),
            },
            BYTE_ARRAY_CONVERTER | "ByteArrayConverter" | "ByteArray" => Ok(Self::ByteArray),
            BINARY_DATA_CONVERTER | "BinaryDataConverter" | "BinaryData" => {
                let delegate = property(DELEGATE_PROPERTY).filter(|class| !class.is_empty());
                let delegate_property =
                    |name: &str| property(&format!("{DELEGATE_PROPERTY}.{name}"));
                let delegate =
                    delegate.map(|class| Self::from_class(role, &class, &delegate_property));
                Ok(Self::BinaryData {
                    delegate: delegate.transpose()?.map(Box::new),
                })
            }
            _ => Err(ConverterError::UnknownClass {
                class: class.to_owned(),
            }),
        }
    }

    /// Returns the default converter when there is no Kafka Connect worker configuration. Keys and
    /// values are passed through, and headers use the worker's default, which also produces text.
    pub const fn plain(role: Role) -> Self {
        match role {
            Role::Key | Role::Value => Self::Plain,
            Role::Header => Self::SimpleHeader,
        }
    }

    /// Returns this converter with `replacement` wherever it would write a value's `toString`.
    pub(crate) fn with_text_converter(&self, replacement: Self) -> Self {
        match self {
            Self::Plain | Self::Payload | Self::String => replacement,
            Self::BinaryData {
                delegate: Some(delegate),
            } => Self::BinaryData {
                delegate: Some(Box::new(delegate.with_text_converter(replacement))),
            },
            other => other.clone(),
        }
    }

    /// Returns `true` if the converter itself uses a column's NOT NULL constraint or default, which
    /// must then be read from the catalog.
    pub fn needs_column_metadata(&self) -> bool {
        match self {
            Self::Json {
                schemas,
                replace_nulls,
                ..
            } => *schemas || *replace_nulls,
            Self::BinaryData { delegate } => delegate
                .as_ref()
                .is_some_and(|converter| converter.needs_column_metadata()),
            _ => false,
        }
    }

    /// Returns `true` if the output can include a value's schema.
    pub(crate) fn has_schemas(&self) -> bool {
        match self {
            Self::Json { schemas, .. } => *schemas,
            Self::BinaryData { delegate } => delegate.as_deref().is_some_and(Self::has_schemas),
            _ => false,
        }
    }

    /// Binds the converter to a column.
    ///
    /// # Errors
    /// Returns an error if the converter does not support the column's type.
    pub fn encoder(&self, column: &Column) -> Result<Encoder, ConvertError> {
        Encoder::new(self, column)
    }

    /// Checks that the converter supports values of `schema`.
    ///
    /// # Errors
    /// Returns an error if the converter accepts only bytes and the schema has a different type.
    pub fn check(&self, schema: &Schema) -> Result<(), ConvertError> {
        let is_bytes = schema.kind == Kind::Bytes;
        match self {
            Self::ByteArray if !is_bytes => Err(ConvertError::OnlyBytes("ByteArrayConverter")),
            Self::BinaryData { delegate: None } if !is_bytes => Err(ConvertError::OnlyBytes(
                "BinaryDataConverter without a supported delegate.converter.type",
            )),
            Self::BinaryData {
                delegate: Some(delegate),
            } if !is_bytes => delegate.check(schema),
            _ => Ok(()),
        }
    }

    /// Converts a value to bytes. Returns `None` for a Kafka null.
    ///
    /// # Errors
    /// Returns an error if the converter does not support the schema or cannot represent the value.
    pub fn bytes(&self, schema: &Schema, data: &Data) -> Result<Option<Vec<u8>>, ConvertError> {
        self.check(schema)?;
        let mut bytes = Vec::new();
        let is_present = self.write(Some(schema), data, &mut bytes)?;
        Ok(is_present.then_some(bytes))
    }

    /// Appends the converted value to `out`. Returns `false` for a Kafka null. A value without a
    /// schema is a tombstone.
    ///
    /// # Errors
    /// Returns an error if the value cannot be represented. Any partial output must be discarded.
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
                let style = json::JsonStyle {
                    decimal,
                    replace_nulls,
                    has_schemas: schemas,
                };
                if schemas {
                    json::push_envelope_start(out, schema, style);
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
            (Self::Payload, data) => {
                if let Some(style) = self.json_style(schema) {
                    json::push_data(out, schema, data, style)?;
                } else if let Some(number) = placeholder::to_decimal(data) {
                    out.extend_from_slice(number.to_plain_string().as_bytes());
                } else {
                    return Self::Plain.write(Some(schema), data, out);
                }
            }
            (Self::Plain | Self::ByteArray | Self::BinaryData { .. }, Data::Bytes(bytes)) => {
                out.extend_from_slice(bytes);
            }
            (Self::Plain | Self::String | Self::SimpleHeader, Data::Text(text)) => {
                out.extend_from_slice(text.as_bytes());
            }
            (Self::SimpleHeader, data) => {
                out.extend_from_slice(text::to_header(schema, data).as_bytes());
            }
            (Self::Plain | Self::String, data) => {
                out.extend_from_slice(text::to_string(schema, data).as_bytes());
            }
            (Self::ByteArray | Self::BinaryData { .. }, _) => {
                self.check(schema)?;
                return Err(ConvertError::invalid_format("byte string"));
            }
        }
        Ok(true)
    }

    /// Appends a value that has no schema, and consists of maps and scalars.
    pub(crate) fn write_schemaless(
        &self,
        data: &Data,
        out: &mut Vec<u8>,
    ) -> Result<(), ConvertError> {
        // Scalars and nulls are written alike under any optional schema.
        let mut schema = Schema::optional(Kind::String);
        for _ in 0..data.map_depth() {
            schema = Schema::optional(Kind::Map(Schema::text().into(), schema.into()));
        }

        let Some(style) = self.json_style(&schema).filter(|_| self.has_schemas()) else {
            return self.write(Some(&schema), data, out).map(drop);
        };
        out.extend_from_slice(br#"{"schema":null,"payload":"#);
        json::push_data(out, &schema, data, style)?;
        out.extend_from_slice(json::ENVELOPE_END);
        Ok(())
    }

    /// Returns the options of the JsonConverter that writes this schema's values, if one does.
    fn json_style(&self, schema: &Schema) -> Option<json::JsonStyle> {
        match self {
            &Self::Json {
                schemas,
                decimal,
                replace_nulls,
            } => Some(json::JsonStyle {
                decimal,
                replace_nulls,
                has_schemas: schemas,
            }),
            Self::Payload if placeholder::is_structure(schema) => Some(json::JsonStyle {
                decimal: DecimalFormat::Numeric,
                replace_nulls: false,
                has_schemas: false,
            }),
            Self::BinaryData { delegate } if schema.kind != Kind::Bytes => {
                delegate.as_ref()?.json_style(schema)
            }
            _ => None,
        }
    }
}

/// Prints the class name, or a description for [`Converter::Plain`].
impl fmt::Display for Converter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Plain | Self::Payload => f.write_str("plain text"),
            Self::String => f.write_str(STRING_CONVERTER),
            Self::Json { schemas, .. } => write!(f, "{JSON_CONVERTER} (schemas.enable={schemas})"),
            Self::SimpleHeader => f.write_str(SIMPLE_HEADER_CONVERTER),
            Self::ByteArray => f.write_str(BYTE_ARRAY_CONVERTER),
            Self::BinaryData { delegate } => match delegate {
                None => f.write_str(BINARY_DATA_CONVERTER),
                Some(delegate) => write!(f, "{BINARY_DATA_CONVERTER} (delegate: {delegate})"),
            },
        }
    }
}

fn parse_string_converter(
    property: &dyn Fn(&str) -> Option<String>,
) -> Result<Converter, ConverterError> {
    let encoding = property("converter.encoding").unwrap_or_default();
    match encoding.trim().to_ascii_uppercase().as_str() {
        "" | "UTF8" | "UTF-8" => Ok(Converter::String),
        _ => Err(ConverterError::Property {
            class: "StringConverter",
            property: "converter.encoding",
            value: encoding,
            instead: "use UTF-8",
        }),
    }
}

fn json(property: &dyn Fn(&str) -> Option<String>) -> Result<Converter, ConverterError> {
    let unsupported_value = |property, value, hint| ConverterError::Property {
        class: "JsonConverter",
        property,
        value,
        instead: hint,
    };
    let schemas = parse_flag(property, "schemas.enable")
        .map_err(|value| unsupported_value("schemas.enable", value, BOOLEAN_HINT))?;
    let nulls_property = "replace.null.with.default";
    let replace_nulls = parse_flag(property, nulls_property)
        .map_err(|value| unsupported_value(nulls_property, value, BOOLEAN_HINT))?;
    let decimal = match property("decimal.format") {
        None => DecimalFormat::Base64,
        Some(format) if format.trim().eq_ignore_ascii_case("BASE64") => DecimalFormat::Base64,
        Some(format) if format.trim().eq_ignore_ascii_case("NUMERIC") => DecimalFormat::Numeric,
        Some(format) => {
            return Err(unsupported_value(
                "decimal.format",
                format,
                "use BASE64 or NUMERIC",
            ));
        }
    };
    Ok(Converter::Json {
        schemas,
        decimal,
        replace_nulls,
    })
}

const BOOLEAN_HINT: &str = "use true or false";

/// Parses a boolean property that defaults to true. Returns the raw value as the error if it is
/// invalid.
fn parse_flag(property: &dyn Fn(&str) -> Option<String>, name: &str) -> Result<bool, String> {
    match property(name) {
        None => Ok(true),
        Some(value) if value.trim().eq_ignore_ascii_case("true") => Ok(true),
        Some(value) if value.trim().eq_ignore_ascii_case("false") => Ok(false),
        Some(value) => Err(value),
    }
}

#[cfg(test)]
mod tests;
