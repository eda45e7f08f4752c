//! Kafka's `HeaderFrom`, which copies or moves fields to headers.

use std::sync::Arc;

use super::cache::SchemaCache;
use super::error::ReshapeError;
use super::fields::{NullFields, Projection, RecordSide, require_field};
use crate::convert::Schema;
use crate::router::outline::{Outline, ValueKind};
use crate::router::record::{ConnectRecord, Part, RecordHeader};

#[derive(Debug, Clone)]
pub(crate) struct HeaderFrom {
    side: RecordSide,
    fields: Vec<Arc<str>>,
    /// The header's name for each of `fields`.
    headers: Vec<Arc<str>>,
    is_move: bool,
    nulls: NullFields,
    cache: SchemaCache<HeaderFields>,
}

#[derive(Debug)]
struct HeaderFields {
    /// The index and the schema of each header's field.
    sources: Vec<(usize, Arc<Schema>)>,
    remainder: Projection,
}

impl HeaderFrom {
    pub(crate) fn new(
        side: RecordSide,
        fields: Vec<Arc<str>>,
        headers: Vec<Arc<str>>,
        is_move: bool,
        nulls: NullFields,
    ) -> Self {
        Self {
            side,
            fields,
            headers,
            is_move,
            nulls,
            cache: SchemaCache::default(),
        }
    }

    pub(super) fn apply(&mut self, record: &mut ConnectRecord) -> Result<(), ReshapeError> {
        let (schema, values) = self.side.require_struct(match self.side {
            RecordSide::Key => &mut record.key,
            RecordSide::Value => &mut record.value,
        })?;
        let fields =
            (self.cache).get_or_derive(schema, || HeaderFields::new(schema, &self.fields))?;

        for (name, (index, field)) in self.headers.iter().zip(&fields.sources) {
            let data = self.nulls.read(field, values.get(*index)).clone();
            let value = Part::new(Arc::clone(field), data);
            record
                .headers
                .push(RecordHeader::new(Arc::clone(name), value));
        }

        if self.is_move {
            fields.remainder.apply(values, self.nulls);
            *schema = Arc::clone(&fields.remainder.schema);
        }
        Ok(())
    }

    pub(super) fn predict(&self, outline: &mut Outline) {
        let names = self.headers.iter().cloned();
        outline
            .headers
            .extend(names.map(|name| RecordHeader::new(name, Part::NULL)));
        outline.is_uncertain |= self.side == RecordSide::Value && outline.value == ValueKind::Null;
    }
}

impl HeaderFields {
    fn new(schema: &Schema, names: &[Arc<str>]) -> Result<Self, ReshapeError> {
        let mut sources = Vec::new();
        for name in names {
            let (index, field) = require_field(schema, name)?;
            sources.push((index, Arc::new(field.clone())));
        }

        let remainder = Projection::new(schema, |name| {
            (!names.contains(name)).then(|| Arc::clone(name))
        })?;
        Ok(Self { sources, remainder })
    }
}
