//! Decodes an Avro body for display.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde_json::{Map, Value};

use super::binary::Reader;
use super::parsed::{Type, TypeId};
use super::{AvroError, Flavour, ParsedSchema};

/// The limit on nesting, which a recursive schema does not bound.
const MAX_DEPTH: usize = 256;
/// The number of values that are allowed per byte of input, and in addition. Nulls and empty
/// records take no space, so the input's size alone does not bound the output's.
const MAX_VALUES_PER_BYTE: usize = 8;
const MAX_EXTRA_VALUES: usize = 10_000;

impl ParsedSchema {
    /// Decodes the body of a key or value as JSON. A union is shown as its value, and bytes in
    /// base64.
    ///
    /// # Errors
    /// Returns an error if `body` is not exactly one value of this schema.
    pub(crate) fn decode(&self, body: &[u8], flavour: Flavour) -> Result<Value, AvroError> {
        if self.has_raw_bytes(flavour) {
            return Ok(BASE64.encode(body).into());
        }
        let mut decoder = Decoder {
            schema: self,
            reader: Reader { rest: body },
            budget: body.len() * MAX_VALUES_PER_BYTE + MAX_EXTRA_VALUES,
        };
        let value = decoder.decode(self.root, 0)?;
        match decoder.reader.rest {
            [] => Ok(value),
            _ => Err(AvroError::Malformed),
        }
    }

    /// Returns whether a body is the value's bytes without a length.
    pub(super) fn has_raw_bytes(&self, flavour: Flavour) -> bool {
        flavour == Flavour::Confluent && matches!(self.get(self.root), Type::Bytes)
    }
}

struct Decoder<'d> {
    schema: &'d ParsedSchema,
    reader: Reader<'d>,
    /// The number of values that may still be decoded.
    budget: usize,
}

impl Decoder<'_> {
    fn decode(&mut self, id: TypeId, depth: usize) -> Result<Value, AvroError> {
        let budget = self.budget.checked_sub(1).filter(|_| depth < MAX_DEPTH);
        self.budget = budget.ok_or(AvroError::Malformed)?;
        let (reader, depth) = (&mut self.reader, depth + 1);
        Ok(match self.schema.get(id) {
            Type::Null => Value::Null,
            Type::Boolean => (reader.read_array()? != [0]).into(),
            Type::Int | Type::Long => reader.read_long()?.into(),
            Type::Float => number(f32::from_le_bytes(reader.read_array()?)),
            Type::Double => number(f64::from_le_bytes(reader.read_array()?)),
            Type::Bytes => BASE64.encode(reader.read_bytes()?).into(),
            Type::Fixed(size) => BASE64.encode(reader.read_fixed(*size)?).into(),
            Type::String => self.read_string()?.into(),
            Type::Enum(symbols) => reader.read_choice(symbols)?.as_str().into(),
            Type::Union(branches) => {
                let branch = *reader.read_choice(branches)?;
                self.decode(branch, depth)?
            }
            Type::Array(element) => {
                let mut items = Vec::new();
                while let count @ 1.. = self.reader.read_block_count()? {
                    for _ in 0..count {
                        items.push(self.decode(*element, depth)?);
                    }
                }
                items.into()
            }
            Type::Map(values) => {
                let mut entries = Map::new();
                while let count @ 1.. = self.reader.read_block_count()? {
                    for _ in 0..count {
                        entries.insert(self.read_string()?, self.decode(*values, depth)?);
                    }
                }
                entries.into()
            }
            Type::Record(record) => {
                let mut members = Map::new();
                for field in &record.fields {
                    members.insert(field.name.clone(), self.decode(field.type_id, depth)?);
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

/// Returns a number, or a string for NaN and the infinities.
fn number<F: Into<Value> + ToString + Copy>(float: F) -> Value {
    match float.into() {
        Value::Null => float.to_string().into(),
        number => number,
    }
}
