//! Confluent's and Aiven's `ExtractTopic`, which take the topic from the key, the value or a header.

use super::error::ReshapeError;
use super::fields::{NullFields, RecordSide, find_field};
use crate::convert::Data;
use crate::router::outline::{Outline, ValueKind};
use crate::router::record::{ConnectRecord, Part};

#[derive(Debug, Clone)]
pub(crate) struct ExtractTopic {
    pub(crate) source: TopicSource,
    /// Whether a record without such a value keeps its topic (`skip.missing.or.null`).
    pub(crate) is_optional: bool,
}

#[derive(Debug, Clone)]
pub(crate) enum TopicSource {
    /// The field at the end of a path. An empty path selects the whole key or value.
    Field(RecordSide, Vec<String>),
    /// The last header with this name.
    Header(String),
}

impl ExtractTopic {
    pub(super) fn apply(&self, record: &mut ConnectRecord) -> Result<(), ReshapeError> {
        let value = match &self.source {
            TopicSource::Field(side, path) => {
                let value = follow(side.select(record), path);
                value.ok_or(ReshapeError::NotStruct(side.name()))?
            }
            TopicSource::Header(name) => {
                let header = record.headers.iter().rfind(|header| *header.name == **name);
                header.map_or(&Data::Null, |header| &header.value.data)
            }
        };

        record.topic = match value {
            Data::Text(text) if !text.is_empty() => text.as_str().into(),
            Data::Integer(number) => number.to_string().into(),
            Data::Boolean(flag) => flag.to_string().into(),
            Data::Text(_) | Data::Null if self.is_optional => return Ok(()),
            Data::Text(_) | Data::Null => return Err(ReshapeError::NoTopic),
            _ => return Err(ReshapeError::TopicType),
        };
        Ok(())
    }

    pub(super) fn predict(&self, outline: &mut Outline) {
        outline.topic = None;
        outline.is_uncertain |=
            !self.is_optional && matches!(outline.value, ValueKind::Delete | ValueKind::Null);
    }
}

/// Returns the value at the end of a path, which is null if a field is missing. Returns `None` if
/// the path leads through something other than structs.
fn follow<'p>(part: &'p Part, path: &[String]) -> Option<&'p Data> {
    let mut schema = part.schema.as_deref();
    let mut data = &part.data;
    for name in path {
        let Data::Struct(values) = data else {
            return data.is_null().then_some(data);
        };
        let Some((index, field)) = find_field(schema?, name) else {
            return Some(&Data::Null);
        };
        schema = Some(field);
        data = NullFields::Default.read(field, values.get(index));
    }
    Some(data)
}
