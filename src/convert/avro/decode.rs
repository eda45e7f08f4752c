//! Decodes an Avro body for display, or for a comparison with a row.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use num_bigint::BigInt;
use serde_json::{Map, Value};
use uuid::Uuid;

use super::binary::Reader;
use super::default::encode_default;
use super::logical::Logical;
use super::number::Number;
use super::parsed::{ParsedType, TypeId};
use super::{AvroError, Flavour, ParsedSchema};
use crate::convert::Decimal;

/// The limit on nesting, which a recursive schema does not bound.
const MAX_DEPTH: usize = 256;
/// The number of values that are allowed per byte of input, and in addition. Nulls and empty
/// records take no space, so the input's size alone does not bound the output's.
const MAX_VALUES_PER_BYTE: usize = 8;
const MAX_EXTRA_VALUES: usize = 10_000;
/// The size up to which a decimal is shown as a number, which takes quadratic time.
const MAX_DECIMAL_BYTES: usize = 4096;

impl ParsedSchema {
    /// Decodes the body of a key or value as JSON. A union is shown as its value, a decimal as a
    /// number, and other bytes in base64.
    ///
    /// # Errors
    /// Returns an error if `body` is not exactly one value of this schema.
    pub(crate) fn decode(&self, body: &[u8], flavour: Flavour) -> Result<Value, AvroError> {
        self.decode_as(body, flavour, false)
    }

    /// Like [`Self::decode`], in a form that is the same for an event in most versions of a schema:
    /// normalised, and without the fields that have their default, or are null and have none.
    ///
    /// # Errors
    /// Returns an error if `body` is not exactly one value of this schema.
    pub(crate) fn decode_comparable(
        &self,
        body: &[u8],
        flavour: Flavour,
    ) -> Result<Value, AvroError> {
        self.decode_as(body, flavour, true).map(normalize)
    }

    fn decode_as(
        &self,
        body: &[u8],
        flavour: Flavour,
        omits_defaults: bool,
    ) -> Result<Value, AvroError> {
        if self.has_raw_bytes(flavour) {
            return Ok(bytes_to_json(body, self.logical(self.root)));
        }
        let mut decoder = Decoder {
            schema: self,
            reader: Reader { rest: body },
            budget: body.len() * MAX_VALUES_PER_BYTE + MAX_EXTRA_VALUES,
            omits_defaults,
        };
        let value = decoder.decode(self.root, 0)?;
        match decoder.reader.rest {
            [] => Ok(value),
            _ => Err(AvroError::Malformed),
        }
    }

    /// Returns whether a body is the value's bytes without a length.
    pub(super) fn has_raw_bytes(&self, flavour: Flavour) -> bool {
        flavour == Flavour::Confluent && matches!(self.get(self.root), ParsedType::Bytes)
    }
}

struct Decoder<'d> {
    schema: &'d ParsedSchema,
    reader: Reader<'d>,
    /// The number of values that may still be decoded.
    budget: usize,
    omits_defaults: bool,
}

impl Decoder<'_> {
    fn decode(&mut self, id: TypeId, depth: usize) -> Result<Value, AvroError> {
        let budget = self.budget.checked_sub(1).filter(|_| depth < MAX_DEPTH);
        self.budget = budget.ok_or(AvroError::Malformed)?;
        let (reader, depth) = (&mut self.reader, depth + 1);
        Ok(match self.schema.get(id) {
            ParsedType::Null => Value::Null,
            ParsedType::Boolean => (reader.read_array()? != [0]).into(),
            ParsedType::Int | ParsedType::Long => reader.read_long()?.into(),
            ParsedType::Float => float_to_json(f32::from_le_bytes(reader.read_array()?)),
            ParsedType::Double => float_to_json(f64::from_le_bytes(reader.read_array()?)),
            ParsedType::Bytes => bytes_to_json(reader.read_bytes()?, self.schema.logical(id)),
            ParsedType::Fixed(size) => {
                bytes_to_json(reader.read_fixed(*size)?, self.schema.logical(id))
            }
            ParsedType::String => self.read_string()?.into(),
            ParsedType::Enum(symbols) => reader.read_choice(symbols)?.as_str().into(),
            ParsedType::Union(branches) => {
                let branch = *reader.read_choice(branches)?;
                self.decode(branch, depth)?
            }
            ParsedType::Array(element) => {
                let mut items = Vec::new();
                while let count @ 1.. = self.reader.read_block_count()? {
                    for _ in 0..count {
                        items.push(self.decode(*element, depth)?);
                    }
                }
                items.into()
            }
            ParsedType::Map(values) => {
                let mut entries = Map::new();
                while let count @ 1.. = self.reader.read_block_count()? {
                    for _ in 0..count {
                        entries.insert(self.read_string()?, self.decode(*values, depth)?);
                    }
                }
                entries.into()
            }
            ParsedType::Record(record) => {
                let mut members = Map::new();
                for field in &record.fields {
                    let mut start = self.reader;
                    let value = self.decode(field.type_id, depth)?;
                    let bytes = start.read_fixed(start.rest.len() - self.reader.rest.len())?;
                    let is_default = || match encode_default(self.schema, field) {
                        Some(default) => default == bytes,
                        None => value.is_null(),
                    };
                    if !(self.omits_defaults && is_default()) {
                        members.insert(field.name.clone(), value);
                    }
                }
                members.into()
            }
        })
    }

    fn read_string(&mut self) -> Result<String, AvroError> {
        let bytes = self.reader.read_bytes()?.to_vec();
        String::from_utf8(bytes).map_err(|_| AvroError::Malformed)
    }
}

/// Sorts the members of all objects, and gives equal numbers the same notation.
pub(crate) fn normalize(value: Value) -> Value {
    match value {
        Value::Number(number) => match Number::parse(number.as_str()) {
            Some(parsed) => number_to_json(&parsed.to_string()),
            None => Value::Number(number),
        },
        Value::Array(items) => items.into_iter().map(normalize).collect(),
        Value::Object(mut members) => {
            members.sort_keys();
            for member in members.values_mut() {
                *member = normalize(member.take());
            }
            Value::Object(members)
        }
        value => value,
    }
}

fn bytes_to_json(bytes: &[u8], logical: Option<Logical>) -> Value {
    match (logical, Uuid::from_slice(bytes)) {
        (Some(Logical::Decimal { scale, .. }), _) if bytes.len() <= MAX_DECIMAL_BYTES => {
            let decimal = Decimal {
                unscaled: BigInt::from_signed_bytes_be(bytes),
                scale: scale.into(),
            };
            number_to_json(&decimal.to_plain_string())
        }
        (Some(Logical::Uuid), Ok(uuid)) => uuid.to_string().into(),
        _ => BASE64.encode(bytes).into(),
    }
}

/// Returns a number with all the digits of `text`.
pub(super) fn number_to_json(text: &str) -> Value {
    text.parse().map_or_else(|_| text.into(), Value::Number)
}

/// Returns a number, or a string for NaN and the infinities.
pub(super) fn float_to_json<F: Into<Value> + ToString + Copy>(float: F) -> Value {
    match float.into() {
        Value::Null => float.to_string().into(),
        number => number,
    }
}
