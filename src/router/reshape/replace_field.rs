//! Kafka's `ReplaceField`, which removes and renames fields.

use std::sync::Arc;

use super::cache::SchemaCache;
use super::error::ReshapeError;
use super::fields::{NullFields, Projection, RecordSide};
use crate::convert::{Data, sort_like_sized_hash_map};
use crate::router::outline::{Outline, ValueKind};
use crate::router::record::ConnectRecord;

#[derive(Debug, Clone)]
pub(crate) struct ReplaceField {
    side: RecordSide,
    selection: FieldSelection,
    nulls: NullFields,
    cache: SchemaCache<Projection>,
}

/// The options of `ReplaceField`. A name that no field has is ignored.
#[derive(Debug, Clone)]
pub(crate) struct FieldSelection {
    /// The fields to keep. An empty list means all.
    pub(crate) include: Vec<Arc<str>>,
    pub(crate) exclude: Vec<Arc<str>>,
    /// Old and new names.
    pub(crate) renames: Vec<(Arc<str>, Arc<str>)>,
}

impl ReplaceField {
    pub(crate) fn new(side: RecordSide, selection: FieldSelection, nulls: NullFields) -> Self {
        Self {
            side,
            selection,
            nulls,
            cache: SchemaCache::default(),
        }
    }

    pub(super) fn apply(&mut self, record: &mut ConnectRecord) -> Result<(), ReshapeError> {
        let part = self.side.select(record);
        if part.data.is_null() {
            return Ok(());
        }
        if let (None, Data::Map(entries)) = (&part.schema, &mut part.data) {
            self.replace_entries(entries);
            return Ok(());
        }

        let (schema, values) = self.side.require_struct(part)?;
        let derive = || Projection::new(schema, |name| self.selection.new_name(name));
        let projection = self.cache.get_or_derive(schema, derive)?;
        projection.apply(values, self.nulls);
        *schema = Arc::clone(&projection.schema);
        Ok(())
    }

    fn replace_entries(&self, entries: &mut Vec<(String, Data)>) {
        let capacity = entries.len();
        let kept = entries.drain(..).filter_map(|(name, value)| {
            Some((self.selection.new_name(&name.into())?.to_string(), value))
        });
        let kept = Vec::from_iter(kept);
        *entries = sort_like_sized_hash_map(kept, capacity, |(name, _)| name.as_str());
    }

    pub(super) fn predict(&self, outline: &mut Outline) {
        // With other names for its rows, a delete's envelope can pass for an insert's.
        outline.is_uncertain |= self.side == RecordSide::Value
            && matches!(outline.value, ValueKind::Change | ValueKind::Delete)
            && !self.selection.renames.is_empty();
    }
}

impl FieldSelection {
    /// Returns a field's name in the result, or `None` if it is removed.
    fn new_name(&self, name: &Arc<str>) -> Option<Arc<str>> {
        let is_included = self.include.is_empty() || self.include.contains(name);
        if !is_included || self.exclude.contains(name) {
            return None;
        }

        let rename = self.renames.iter().rfind(|(old, _)| old == name);
        Some(Arc::clone(rename.map_or(name, |(_, new)| new)))
    }
}
