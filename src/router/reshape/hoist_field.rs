//! Kafka's `HoistField`, which wraps a key or value in a struct with one field.

use std::mem;
use std::sync::Arc;

use super::cache::SchemaCache;
use super::error::ReshapeError;
use super::fields::{RecordSide, new_field};
use crate::convert::{Data, Kind, Schema};
use crate::router::outline::{Outline, ValueKind};
use crate::router::record::{ConnectRecord, Part};

#[derive(Debug, Clone)]
pub(crate) struct HoistField {
    side: RecordSide,
    field: Arc<str>,
    cache: SchemaCache<Arc<Schema>>,
}

impl HoistField {
    pub(crate) fn new(side: RecordSide, field: Arc<str>) -> Self {
        Self {
            side,
            field,
            cache: SchemaCache::default(),
        }
    }

    pub(super) fn apply(&mut self, record: &mut ConnectRecord) -> Result<(), ReshapeError> {
        let part = self.side.select(record);
        let data = mem::replace(&mut part.data, Data::Null);

        let Some(schema) = &part.schema else {
            if matches!(data, Data::Bytes(_)) {
                return Err(ReshapeError::Converted(self.side.name()));
            }
            // Even a tombstone is wrapped. The result is a map without a schema.
            part.data = Data::Map(vec![(self.field.to_string(), data)]);
            return Ok(());
        };

        let wrapper = self.cache.get_or_derive(schema, || {
            let field = new_field(&self.field, Schema::clone(schema));
            Ok::<_, ReshapeError>(Arc::new(Schema::required(Kind::Struct([field].into()))))
        })?;
        *part = Part::new(Arc::clone(wrapper), Data::Struct(vec![data]));
        Ok(())
    }

    pub(super) fn predict(&self, outline: &mut Outline) {
        if self.side == RecordSide::Value {
            outline.value = ValueKind::Other;
        }
    }
}
