//! Per-column encoders that convert values to record bytes with minimal copying.

use std::ops::Range;

use super::bytes::{push_base64, push_bytes};
use super::column::ValueParser;
use super::json::JsonStyle;
use super::{Column, Converter, Data, json};
use crate::model::{ErrorClass, Value};

/// A converter bound to one column.
#[derive(Debug, Clone)]
pub struct Encoder {
    encoding: Encoding,
    /// The encoded default, which the event router substitutes for NULL before any converter runs.
    default: Option<Box<[u8]>>,
}

/// The strategy for encoding the values of a column.
#[derive(Debug, Clone)]
enum Encoding {
    Text,
    /// An unsigned 64-bit integer, as the signed one with the same bits.
    Unsigned,
    /// `true` or `false`.
    Boolean,
    /// The bytes of a `bytea`.
    Bytes,
    /// A `bytea` in base64.
    Base64,
    /// A JSON value, built directly from the text and enclosed in `start` and `end`.
    Json {
        start: Box<[u8]>,
        scalar: JsonScalar,
        /// The encoding of NULL, if the schema allows it.
        null: Option<Box<[u8]>>,
        end: &'static [u8],
    },
    /// The general case: the value is parsed and then passed to the converter.
    Data(Box<(Converter, Column)>),
}

/// A type that can be written as JSON without parsing the value.
#[derive(Debug, Clone, Copy)]
enum JsonScalar {
    Text,
    Boolean,
    Integer,
    Bytes,
}

/// The location of an encoded value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Piece<'a> {
    /// A null, which is distinct from an empty value.
    Null,
    /// Borrowed bytes, usually from the receive buffer.
    Borrowed(&'a [u8]),
    /// A range in the arena that was passed to [`Encoder::encode`].
    Arena(Range<usize>),
}

/// An error converting a value or column. The message never includes the value.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ConvertError {
    /// The converter accepts only bytes.
    #[error("{0} accepts only bytes, but the value has a different type")]
    OnlyBytes(&'static str),
    /// The value is not in the text format of its type.
    #[error("the value is not a valid {0}, or is outside the supported range")]
    NotInForm(&'static str),
    /// The replication stream omitted the value. Inserts always include all values.
    #[error(
        "the value is missing from the replication stream; this should never happen for an inserted row"
    )]
    Unchanged,
    /// The value is NULL, but the column was declared NOT NULL after the row was written.
    #[error(
        "the value is NULL but the column is now NOT NULL, which JsonConverter cannot represent; drop the \
         NOT NULL constraint until the row has been sent"
    )]
    NullInRequired,
    /// An unsigned number does not fit the schema that its smaller values have.
    #[error(
        "the unsigned number does not fit in Avro's long; set bigint.unsigned.handling.mode=precise, which \
         makes the column a decimal"
    )]
    ExceedsLong,
    /// The text is not valid UTF-8, which is possible in a SQL_ASCII database.
    #[error("the text is not valid UTF-8 and cannot be encoded as JSON")]
    NotUtf8,
    /// A `boolean` that is neither `t` nor `f`.
    #[error("the value is not a boolean in PostgreSQL's text format")]
    NotBoolean,
    /// A `bytea` that is not in hex format.
    #[error(
        "the value is not a hex-format bytea; bytea_output must be 'hex' on the replication connection"
    )]
    NotHex,
}

impl Encoder {
    pub(super) fn new(converter: &Converter, column: &Column) -> Result<Self, ConvertError> {
        converter.check(column.schema())?;
        let encoding = match (converter, column.parser()) {
            (
                Converter::Plain | Converter::Payload | Converter::String | Converter::SimpleHeader,
                ValueParser::Text | ValueParser::Integer,
            ) => Encoding::Text,
            (
                Converter::Plain | Converter::Payload | Converter::String | Converter::SimpleHeader,
                ValueParser::Unsigned,
            ) => Encoding::Unsigned,
            (
                Converter::Plain | Converter::Payload | Converter::String | Converter::SimpleHeader,
                ValueParser::Boolean,
            ) => Encoding::Boolean,
            (
                Converter::Plain
                | Converter::Payload
                | Converter::ByteArray
                | Converter::BinaryData { .. },
                ValueParser::Bytes,
            ) => Encoding::Bytes,
            (Converter::SimpleHeader, ValueParser::Bytes) => Encoding::Base64,
            (
                &Converter::Json {
                    schemas,
                    decimal,
                    replace_nulls,
                },
                ValueParser::Text
                | ValueParser::Boolean
                | ValueParser::Integer
                | ValueParser::Bytes,
            ) => {
                let style = JsonStyle {
                    decimal,
                    replace_nulls,
                    has_schemas: schemas,
                };
                let schema = column.schema();
                let mut null = Vec::new();
                let is_nullable = json::push_data(&mut null, schema, &Data::Null, style).is_ok();
                Encoding::Json {
                    start: match schemas {
                        true => json::envelope_start(schema, style).into(),
                        false => Box::default(),
                    },
                    scalar: JsonScalar::from_parser(column.parser()),
                    null: is_nullable.then(|| null.into()),
                    end: if schemas { json::ENVELOPE_END } else { b"" },
                }
            }
            (converter, _) => Encoding::Data(Box::new((converter.clone(), column.clone()))),
        };
        let default = match &column.schema().default {
            Some(default) => converter.bytes(column.schema(), default)?.map(Box::from),
            None => None,
        };
        Ok(Self { encoding, default })
    }

    /// Encodes `value`. Text that needs no conversion is borrowed. All other output is appended to
    /// `arena`, which the caller clears between events.
    ///
    /// NULL is encoded as the column's default. Without one it is a Kafka null, except that
    /// JsonConverter writes `null`.
    ///
    /// # Errors
    /// Returns an error if the value is invalid for the column's type or cannot be represented.
    pub fn encode<'a>(
        &self,
        value: Value<'a>,
        arena: &mut Vec<u8>,
    ) -> Result<Piece<'a>, ConvertError> {
        let text = match value {
            Value::Text(text) => Some(text),
            Value::Null => None,
            Value::Unchanged => return Err(ConvertError::Unchanged),
        };
        let offset = arena.len();
        if let (None, Some(default)) = (text, &self.default) {
            arena.extend_from_slice(default);
            return Ok(Piece::Arena(offset..arena.len()));
        }
        match (&self.encoding, text) {
            (
                Encoding::Json {
                    start,
                    scalar,
                    null,
                    end,
                },
                text,
            ) => {
                arena.extend_from_slice(start);
                match (text, null) {
                    (Some(text), _) => scalar.push(arena, text)?,
                    (None, Some(null)) => arena.extend_from_slice(null),
                    (None, None) => return Err(ConvertError::NullInRequired),
                }
                arena.extend_from_slice(end);
            }
            (Encoding::Data(binding), text) => {
                let (converter, column) = &**binding;
                let data = text.map_or(Ok(Data::Null), |text| column.read(text))?;
                if !converter.write(Some(column.schema()), &data, arena)? {
                    return Ok(Piece::Null);
                }
            }
            (_, None) => return Ok(Piece::Null),
            (Encoding::Text, Some(text)) => return Ok(Piece::Borrowed(text)),
            (Encoding::Unsigned, Some(text)) => match wrap_unsigned(text) {
                Some(negative) => arena.extend_from_slice(negative.to_string().as_bytes()),
                None => return Ok(Piece::Borrowed(text)),
            },
            (Encoding::Boolean, Some(text)) => return convert_boolean(text).map(Piece::Borrowed),
            (Encoding::Bytes, Some(text)) => push_bytes(arena, text)?,
            (Encoding::Base64, Some(text)) => push_base64(arena, text)?,
        }
        Ok(Piece::Arena(offset..arena.len()))
    }
}

impl<'a> Piece<'a> {
    /// Returns the bytes, or `None` for a null. `arena` must be the buffer used for encoding.
    ///
    /// # Panics
    /// Panics if the range is out of bounds for `arena`.
    #[expect(
        clippy::indexing_slicing,
        reason = "the range refers to this arena; an invalid range must not be mistaken for a null"
    )]
    pub fn bytes(&self, arena: &'a [u8]) -> Option<&'a [u8]> {
        match self {
            Self::Null => None,
            Self::Borrowed(bytes) => Some(bytes),
            Self::Arena(range) => Some(&arena[range.clone()]),
        }
    }
}

impl JsonScalar {
    /// Returns the scalar type for a text, boolean, integer or bytes parser.
    fn from_parser(parser: &ValueParser) -> Self {
        match parser {
            ValueParser::Boolean => Self::Boolean,
            ValueParser::Integer => Self::Integer,
            ValueParser::Bytes => Self::Bytes,
            _ => Self::Text,
        }
    }

    fn push(self, arena: &mut Vec<u8>, text: &[u8]) -> Result<(), ConvertError> {
        match self {
            Self::Text => {
                let text = std::str::from_utf8(text).map_err(|_| ConvertError::NotUtf8)?;
                json::push_string(arena, text);
            }
            Self::Boolean => arena.extend_from_slice(convert_boolean(text)?),
            Self::Integer => arena.extend_from_slice(text),
            Self::Bytes => {
                arena.push(b'"');
                push_base64(arena, text)?;
                arena.push(b'"');
            }
        }
        Ok(())
    }
}

/// Returns the negative number to which an unsigned integer wraps, if it does.
fn wrap_unsigned(text: &[u8]) -> Option<i64> {
    let number: u64 = str::from_utf8(text).ok()?.parse().ok()?;
    Some(number.cast_signed()).filter(|it| it.is_negative())
}

/// Converts a boolean from PostgreSQL's text format to Java's.
fn convert_boolean(text: &[u8]) -> Result<&'static [u8], ConvertError> {
    match text {
        b"t" => Ok(b"true"),
        b"f" => Ok(b"false"),
        _ => Err(ConvertError::NotBoolean),
    }
}

impl ConvertError {
    pub(super) const fn invalid_format(type_name: &'static str) -> Self {
        Self::NotInForm(type_name)
    }

    /// Returns the error class, which determines how the relay handles the error (rule R9).
    pub fn class(&self) -> ErrorClass {
        match self {
            Self::OnlyBytes(_) | Self::NotHex | Self::Unchanged => ErrorClass::Fatal,
            Self::NullInRequired
            | Self::ExceedsLong
            | Self::NotUtf8
            | Self::NotBoolean
            | Self::NotInForm(_) => ErrorClass::Poison,
        }
    }
}

#[cfg(test)]
mod tests;
