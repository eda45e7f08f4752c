//! JsonConverter for one schema, with the text that all of its values share.

use super::json::{self, JsonStyle};
use super::{ConvertError, Converter, Data, Kind, Schema};

/// The JSON around the values of one schema.
#[derive(Debug)]
pub(crate) struct PreparedJson {
    root: Member,
    end: &'static [u8],
    style: JsonStyle,
}

#[derive(Debug)]
struct Member {
    /// The text before the value: the schema for the root, or else a separator and a name.
    start: Box<[u8]>,
    /// One for each field, if the value is a struct.
    members: Box<[Member]>,
}

impl PreparedJson {
    /// Returns `None` unless the converter writes this schema's values as JSON.
    pub(crate) fn new(converter: &Converter, schema: &Schema) -> Option<Self> {
        let style = converter.json_style(schema)?;
        let (start, end) = if converter.has_schemas() {
            (json::envelope_start(schema, style), json::ENVELOPE_END)
        } else {
            Default::default()
        };

        Some(Self {
            root: Member::new(start, schema),
            end,
            style,
        })
    }

    /// Appends the same bytes as [`Converter::write`]. The schema must be the prepared one.
    pub(crate) fn write(
        &self,
        schema: &Schema,
        data: &Data,
        out: &mut Vec<u8>,
    ) -> Result<(), ConvertError> {
        self.root.write(schema, data, self.style, out)?;
        out.extend_from_slice(self.end);
        Ok(())
    }
}

impl Member {
    fn new(start: Vec<u8>, schema: &Schema) -> Self {
        let mut members = Vec::new();
        if let Kind::Struct(fields) = &schema.kind {
            for (index, field) in fields.iter().enumerate() {
                let mut start = Vec::new();
                json::push_separator(&mut start, index);
                json::push_string(&mut start, &field.name);
                start.push(b':');
                members.push(Self::new(start, &field.schema));
            }
        }

        Self {
            start: start.into(),
            members: members.into(),
        }
    }

    fn write(
        &self,
        schema: &Schema,
        data: &Data,
        style: JsonStyle,
        out: &mut Vec<u8>,
    ) -> Result<(), ConvertError> {
        out.extend_from_slice(&self.start);
        let (Kind::Struct(fields), Data::Struct(values)) = (&schema.kind, data) else {
            return json::push_data(out, schema, data, style);
        };

        out.push(b'{');
        for ((member, field), value) in self.members.iter().zip(fields.iter()).zip(values) {
            member.write(&field.schema, value, style, out)?;
        }
        out.push(b'}');
        Ok(())
    }
}
