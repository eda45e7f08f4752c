//! Kafka's `ExtractField`, which replaces a key or value with one of its fields.

use std::sync::Arc;

use super::cache::SchemaCache;
use super::error::ReshapeError;
use super::fields::{NullFields, RecordSide, require_field, take_value};
use crate::convert::{Data, Schema};
use crate::router::outline::{Outline, ValueKind};
use crate::router::record::{ConnectRecord, Part};

#[derive(Debug, Clone)]
pub(crate) struct ExtractField {
    side: RecordSide,
    /// The names that lead to the field, outermost first.
    path: Vec<String>,
    nulls: NullFields,
    /// The indexes along the path, and the field's schema.
    cache: SchemaCache<(Vec<usize>, Arc<Schema>)>,
}

impl ExtractField {
    pub(crate) fn new(side: RecordSide, path: Vec<String>, nulls: NullFields) -> Self {
        Self {
            side,
            path,
            nulls,
            cache: SchemaCache::default(),
        }
    }

    pub(super) fn apply(&mut self, record: &mut ConnectRecord) -> Result<(), ReshapeError> {
        let part = self.side.select(record);
        if part.schema.is_some() && !part.data.is_null() {
            self.side.require_struct(part)?;
        }
        let Some(schema) = &part.schema else {
            return self.extract_entry(part);
        };

        let (indexes, field) = (self.cache).get_or_derive(schema, || locate(schema, &self.path))?;
        part.schema = Some(Arc::clone(field));
        for index in indexes.iter() {
            // The field of a null struct is null, whatever its default.
            let Data::Struct(values) = &mut part.data else {
                return Ok(());
            };
            part.data = take_value(values, *index);
        }

        if part.data.is_null() {
            part.data = self.nulls.read(field, None).clone();
        }
        Ok(())
    }

    /// Follows the path through a part without a schema, in which a missing entry is null.
    fn extract_entry(&self, part: &mut Part) -> Result<(), ReshapeError> {
        for name in &self.path {
            part.data = match &part.data {
                Data::Null => Data::Null,
                Data::Map(entries) => {
                    let entry = entries.iter().find(|(key, _)| key == name);
                    entry.map_or(Data::Null, |(_, value)| value.clone())
                }
                _ => return Err(ReshapeError::NotStruct(self.side.name())),
            };
        }
        Ok(())
    }

    pub(super) fn predict(&self, outline: &mut Outline) {
        if self.side == RecordSide::Key {
            return;
        }

        let is_in_new_row = self.path.first().is_some_and(|name| name == "after");
        outline.value = match outline.value {
            ValueKind::Null => ValueKind::Null,
            ValueKind::Delete if is_in_new_row => ValueKind::Null,
            ValueKind::Change if is_in_new_row && self.path.len() == 1 => ValueKind::Other,
            _ => {
                outline.is_uncertain = true;
                ValueKind::Other
            }
        };
    }
}

fn locate(mut schema: &Schema, path: &[String]) -> Result<(Vec<usize>, Arc<Schema>), ReshapeError> {
    let mut indexes = Vec::new();
    for name in path {
        let (index, field) = require_field(schema, name)?;
        indexes.push(index);
        schema = field;
    }
    Ok((indexes, Arc::new(schema.clone())))
}
