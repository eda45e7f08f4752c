//! Kafka's `ValueToKey`, which replaces the key with a struct of some of the value's fields.

use std::sync::Arc;

use super::cache::SchemaCache;
use super::error::ReshapeError;
use super::fields::{NullFields, RecordSide, fields_of, new_field, require_field};
use crate::convert::{Data, Kind, Schema};
use crate::router::outline::{Outline, ValueKind};
use crate::router::record::{ConnectRecord, Part};

#[derive(Debug, Clone)]
pub(crate) struct ValueToKey {
    /// The names of the key's fields, which are distinct.
    fields: Vec<Arc<str>>,
    nulls: NullFields,
    /// The fields' indexes in the value, and the key's schema.
    cache: SchemaCache<(Vec<usize>, Arc<Schema>)>,
}

impl ValueToKey {
    pub(crate) fn new(fields: Vec<Arc<str>>, nulls: NullFields) -> Self {
        Self {
            fields,
            nulls,
            cache: SchemaCache::default(),
        }
    }

    pub(super) fn apply(&mut self, record: &mut ConnectRecord) -> Result<(), ReshapeError> {
        let (schema, values) = RecordSide::Value.require_struct(&mut record.value)?;
        let (indexes, key_schema) =
            (self.cache).get_or_derive(schema, || derive_key(schema, &self.fields))?;

        let key = (fields_of(key_schema).iter().zip(indexes.iter()))
            .map(|(field, index)| self.nulls.read(&field.schema, values.get(*index)).clone());
        record.key = Part::new(Arc::clone(key_schema), Data::Struct(key.collect()));
        Ok(())
    }

    pub(super) fn predict(outline: &mut Outline) {
        outline.is_uncertain |= outline.value == ValueKind::Null;
    }
}

fn derive_key(
    value: &Schema,
    names: &[Arc<str>],
) -> Result<(Vec<usize>, Arc<Schema>), ReshapeError> {
    let mut indexes = Vec::new();
    let mut fields = Vec::new();
    for name in names {
        let (index, schema) = require_field(value, name)?;
        indexes.push(index);
        fields.push(new_field(name, schema.clone()));
    }

    let schema = Schema::required(Kind::Struct(fields.into()));
    Ok((indexes, Arc::new(schema)))
}
