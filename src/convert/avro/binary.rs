//! Avro's binary encoding.

use super::number::parse_float;
use super::{AvroError, Flavour};
use crate::convert::{ConvertError, Data, Kind, Schema};

/// The union indexes 0 and 1, encoded.
pub(super) const FIRST_BRANCH: u8 = 0;
pub(super) const SECOND_BRANCH: u8 = 2;
/// The block count that ends an array or map.
pub(super) const END_OF_BLOCKS: u8 = 0;
const MAX_LONG_BYTES: usize = 10;

/// Appends an `int` or `long` as a variable-length zigzag number.
pub(super) fn push_long(out: &mut Vec<u8>, number: i64) {
    let mut rest = ((number << 1) ^ (number >> 63)).cast_unsigned();
    while rest >= 0x80 {
        out.push(rest as u8 | 0x80);
        rest >>= 7;
    }
    out.push(rest as u8);
}

pub(super) fn push_length(out: &mut Vec<u8>, length: usize) {
    push_long(out, i64::try_from(length).unwrap_or(i64::MAX));
}

/// Appends a `string` or `bytes`.
pub(super) fn push_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    push_length(out, bytes.len());
    out.extend_from_slice(bytes);
}

/// Inserts a length or count at `offset`, before the content that it describes.
pub(super) fn insert_length(out: &mut Vec<u8>, offset: usize, length: usize) {
    let end = out.len();
    push_length(out, length);
    let size = out.len() - end;
    if let Some(content) = out.get_mut(offset..) {
        content.rotate_right(size);
    }
}

/// Returns whether null is the first branch of an optional schema's union. A default must belong
/// to the first branch, but the converters do not apply that rule to structs.
pub(super) fn is_null_first(schema: &Schema) -> bool {
    schema.default.is_none() || matches!(schema.kind, Kind::Struct(_))
}

/// The way in which the values of a schema are written, which depends on its position.
#[derive(Debug, Clone, Copy)]
pub(super) struct Layout {
    /// The encoded union indexes of null and of a value, if the schema is a union.
    branches: Option<(u8, u8)>,
    /// Whether `bytes` are preceded by their length.
    pub(super) has_length: bool,
}

impl Layout {
    /// Returns the layout of a field or element.
    pub(super) fn nested(schema: &Schema) -> Self {
        let branches = match is_null_first(schema) {
            true => (FIRST_BRANCH, SECOND_BRANCH),
            false => (SECOND_BRANCH, FIRST_BRANCH),
        };
        Self {
            branches: schema.optional.then_some(branches),
            has_length: true,
        }
    }

    /// Returns the layout of a whole key or value. Apicurio's serializer takes a record's schema
    /// from the record, which omits the union around it. Confluent's writes plain `bytes` as they
    /// are.
    pub(super) fn root(schema: &Schema, flavour: Flavour) -> Self {
        let nested = Self::nested(schema);
        match (&schema.kind, flavour) {
            (Kind::Struct(_), Flavour::Apicurio2 | Flavour::Apicurio3) => Self {
                branches: None,
                ..nested
            },
            (Kind::Bytes, Flavour::Confluent) => Self {
                has_length: schema.optional,
                ..nested
            },
            _ => nested,
        }
    }

    pub(super) fn is_union(self) -> bool {
        self.branches.is_some()
    }

    /// Appends what precedes a value that is not null.
    pub(super) fn push_branch(self, out: &mut Vec<u8>) {
        if let Some((_, branch)) = self.branches {
            out.push(branch);
        }
    }

    /// Appends a value. Null is replaced with the schema's default.
    pub(super) fn push_data(
        self,
        out: &mut Vec<u8>,
        schema: &Schema,
        data: &Data,
    ) -> Result<(), AvroError> {
        let data = or_default(schema, data);
        if !data.is_null() {
            self.push_branch(out);
        }
        match (&schema.kind, data) {
            (_, Data::Null) => out.push(self.branches.ok_or(AvroError::NullInRequired)?.0),
            (_, Data::Boolean(value)) => out.push(u8::from(*value)),
            (_, Data::Integer(value)) => push_long(out, *value),
            (_, Data::Float32(value)) => out.extend_from_slice(&value.to_le_bytes()),
            (_, Data::Float64(value)) => out.extend_from_slice(&value.to_le_bytes()),
            (Kind::Float64, Data::Json(number)) => {
                let value: f64 = parse_float(number).ok_or(AvroError::RoundedNumber)?;
                out.extend_from_slice(&value.to_le_bytes());
            }
            (_, Data::Text(text) | Data::Json(text)) => push_bytes(out, text.as_bytes()),
            (_, Data::Bytes(bytes)) => self.push_bytes(out, bytes),
            (Kind::Int64, Data::Decimal(_)) => return Err(ConvertError::ExceedsLong.into()),
            (_, Data::Decimal(value)) => self.push_bytes(out, &value.unscaled.to_signed_bytes_be()),
            (Kind::Array(element), Data::Array(items)) => {
                push_block_count(out, items.len());
                for item in items {
                    Self::nested(element).push_data(out, element, item)?;
                }
                out.push(END_OF_BLOCKS);
            }
            (Kind::Map(_, values), Data::Map(entries)) => {
                push_block_count(out, entries.len());
                for (key, value) in entries {
                    push_bytes(out, key.as_bytes());
                    Self::nested(values).push_data(out, values, value)?;
                }
                out.push(END_OF_BLOCKS);
            }
            (Kind::Struct(fields), Data::Struct(values)) if fields.len() == values.len() => {
                for (field, value) in fields.iter().zip(values) {
                    Self::nested(&field.schema).push_data(out, &field.schema, value)?;
                }
            }
            (_, Data::Array(_) | Data::Map(_) | Data::Struct(_)) => {
                return Err(ConvertError::invalid_format("instance of its schema").into());
            }
        }
        Ok(())
    }

    fn push_bytes(self, out: &mut Vec<u8>, bytes: &[u8]) {
        if self.has_length {
            push_length(out, bytes.len());
        }
        out.extend_from_slice(bytes);
    }
}

/// Returns the value, or the schema's default if the value is null.
pub(super) fn or_default<'d>(schema: &'d Schema, data: &'d Data) -> &'d Data {
    match (data, &schema.default) {
        (Data::Null, Some(default)) => default,
        _ => data,
    }
}

/// Starts the only block of an array or map. An empty one has no block.
pub(super) fn push_block_count(out: &mut Vec<u8>, count: usize) {
    if count > 0 {
        push_length(out, count);
    }
}

/// A cursor over encoded values.
#[derive(Debug, Clone, Copy)]
pub(super) struct Reader<'b> {
    pub(super) rest: &'b [u8],
}

impl<'b> Reader<'b> {
    pub(super) fn read_long(&mut self) -> Result<i64, AvroError> {
        let mut zigzag = 0_u64;
        for index in 0..MAX_LONG_BYTES {
            let [byte] = self.read_array()?;
            zigzag |= u64::from(byte & 0x7f) << (7 * index);
            if byte < 0x80 {
                return Ok((zigzag >> 1).cast_signed() ^ -(zigzag & 1).cast_signed());
            }
        }
        Err(AvroError::Malformed)
    }

    /// Reads the index of a union's branch or an enum's symbol, and returns that item.
    pub(super) fn read_choice<'i, T>(&mut self, items: &'i [T]) -> Result<&'i T, AvroError> {
        items.get(self.read_length()?).ok_or(AvroError::Malformed)
    }

    /// Reads a `string` or `bytes`.
    pub(super) fn read_bytes(&mut self) -> Result<&'b [u8], AvroError> {
        let length = self.read_length()?;
        self.read_fixed(length)
    }

    /// Reads the number of items in the next block of an array or map, which is 0 at its end.
    pub(super) fn read_block_count(&mut self) -> Result<u64, AvroError> {
        let count = self.read_long()?;
        if count < 0 {
            // The block's size in bytes.
            self.read_long()?;
        }
        Ok(count.unsigned_abs())
    }

    pub(super) fn read_fixed(&mut self, length: usize) -> Result<&'b [u8], AvroError> {
        self.rest.split_off(..length).ok_or(AvroError::Malformed)
    }

    pub(super) fn read_array<const N: usize>(&mut self) -> Result<[u8; N], AvroError> {
        let (bytes, rest) = self.rest.split_first_chunk().ok_or(AvroError::Malformed)?;
        self.rest = rest;
        Ok(*bytes)
    }

    fn read_length(&mut self) -> Result<usize, AvroError> {
        usize::try_from(self.read_long()?).map_err(|_| AvroError::Malformed)
    }
}
