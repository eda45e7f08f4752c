//! Encodes the default of a field.

use serde_json::Value;

use super::ParsedSchema;
use super::binary::{END_OF_BLOCKS, push_bytes, push_length, push_long};
use super::parsed::{ParsedField, ParsedType, TypeId};

/// The limit on the values in one default. The defaults of a recursive record can be infinite.
const MAX_VALUES: usize = 1000;

/// Returns the encoded default, or `None` if the field has none or it is not of the field's type.
pub(super) fn encode_default(schema: &ParsedSchema, field: &ParsedField) -> Option<Vec<u8>> {
    let mut writer = Writer {
        schema,
        out: Vec::new(),
        budget: MAX_VALUES,
    };
    writer.push(field.type_id, field.default.as_ref()?)?;
    Some(writer.out)
}

struct Writer<'s> {
    schema: &'s ParsedSchema,
    out: Vec<u8>,
    /// The number of values that may still be written.
    budget: usize,
}

impl Writer<'_> {
    fn push(&mut self, id: TypeId, json: &Value) -> Option<()> {
        self.budget = self.budget.checked_sub(1)?;
        let out = &mut self.out;
        let latin1 = || -> Option<Vec<u8>> {
            let chars = json.as_str()?.chars();
            chars.map(|c| u8::try_from(c).ok()).collect()
        };
        match self.schema.get(id) {
            ParsedType::Null => json.as_null()?,
            ParsedType::Boolean => out.push(json.as_bool()?.into()),
            ParsedType::Int => push_long(out, i32::try_from(json.as_i64()?).ok()?.into()),
            ParsedType::Long => push_long(out, json.as_i64()?),
            ParsedType::Float => out.extend((json.as_f64()? as f32).to_le_bytes()),
            ParsedType::Double => out.extend(json.as_f64()?.to_le_bytes()),
            ParsedType::String => push_bytes(out, json.as_str()?.as_bytes()),
            ParsedType::Bytes => push_bytes(out, &latin1()?),
            ParsedType::Fixed(size) => out.extend(latin1().filter(|bytes| bytes.len() == *size)?),
            ParsedType::Enum(symbols) => {
                push_length(out, symbols.iter().position(|it| json == it)?)
            }
            ParsedType::Union(branches) => {
                let start = out.len();
                branches.iter().enumerate().find_map(|(index, branch)| {
                    self.out.truncate(start);
                    push_length(&mut self.out, index);
                    self.push(*branch, json)
                })?;
            }
            ParsedType::Array(element) => {
                for item in json.as_array()? {
                    push_length(&mut self.out, 1);
                    self.push(*element, item)?;
                }
                self.out.push(END_OF_BLOCKS);
            }
            ParsedType::Map(values) => {
                for (key, value) in json.as_object()? {
                    push_length(&mut self.out, 1);
                    push_bytes(&mut self.out, key.as_bytes());
                    self.push(*values, value)?;
                }
                self.out.push(END_OF_BLOCKS);
            }
            ParsedType::Record(record) => {
                let members = json.as_object()?;
                for field in &record.fields {
                    let value = members.get(&field.name).or(field.default.as_ref())?;
                    self.push(field.type_id, value)?;
                }
            }
        }
        Some(())
    }
}
