//! The transforms that read or change a record's key or value, other than the event router.
//!
//! Each depends only on its options and the record. It moves data instead of copying it, and is
//! mutable only to remember what it has derived from a schema.

mod cache;
mod error;
mod extract_field;
mod extract_topic;
mod fields;
mod header_from;
mod hoist_field;
mod insert_field;
mod logical_table;
mod partition_routing;
mod replace_field;
mod unwrap;
mod value_to_key;

use super::outline::Outline;
use super::record::ConnectRecord;
use crate::model::MatchError;

pub(crate) use error::ReshapeError;
pub(crate) use extract_field::ExtractField;
pub(crate) use extract_topic::{ExtractTopic, TopicSource};
pub(crate) use fields::{NullFields, RecordSide};
pub(crate) use header_from::HeaderFrom;
pub(crate) use hoist_field::HoistField;
pub(crate) use insert_field::{InsertField, InsertedField, InsertedValue};
pub(crate) use logical_table::{LogicalTableOptions, LogicalTableRouter};
pub(crate) use partition_routing::{HashFunction, PartitionRouting};
pub(crate) use replace_field::{FieldSelection, ReplaceField};
pub(crate) use unwrap::{AddedField, DeleteHandling, Unwrap, UnwrapOptions};
pub(crate) use value_to_key::ValueToKey;

/// A configured transform.
#[derive(Debug, Clone)]
pub(crate) struct Reshape {
    kind: ReshapeKind,
    signature: String,
}

#[derive(Debug, Clone)]
pub(crate) enum ReshapeKind {
    Unwrap(Unwrap),
    ExtractField(ExtractField),
    ValueToKey(ValueToKey),
    ReplaceField(ReplaceField),
    HoistField(HoistField),
    HeaderFrom(HeaderFrom),
    InsertField(InsertField),
    LogicalTable(LogicalTableRouter),
    ExtractTopic(ExtractTopic),
    PartitionRouting(PartitionRouting),
}

impl Reshape {
    pub(crate) fn new(kind: ReshapeKind, signature: String) -> Self {
        Self { kind, signature }
    }

    /// Transforms a record. Returns `false` if it is dropped.
    ///
    /// # Errors
    /// Returns an error if the record lacks what the transform needs. It must then be discarded.
    pub(crate) fn apply(&mut self, record: &mut ConnectRecord) -> Result<bool, ReshapeError> {
        match &mut self.kind {
            ReshapeKind::Unwrap(transform) => return transform.apply(record),
            ReshapeKind::ExtractField(transform) => transform.apply(record)?,
            ReshapeKind::ValueToKey(transform) => transform.apply(record)?,
            ReshapeKind::ReplaceField(transform) => transform.apply(record)?,
            ReshapeKind::HoistField(transform) => transform.apply(record)?,
            ReshapeKind::HeaderFrom(transform) => transform.apply(record)?,
            ReshapeKind::InsertField(transform) => transform.apply(record)?,
            ReshapeKind::LogicalTable(transform) => transform.apply(record)?,
            ReshapeKind::ExtractTopic(transform) => transform.apply(record)?,
            ReshapeKind::PartitionRouting(transform) => transform.apply(record)?,
        }
        Ok(true)
    }

    /// Predicts [`Self::apply`] for every record with this outline. An outline also becomes
    /// uncertain if the transform can fail because of a null.
    ///
    /// # Errors
    /// Returns an error if matching the topic against a pattern fails.
    pub(crate) fn predict(&self, outline: &mut Outline) -> Result<bool, MatchError> {
        match &self.kind {
            ReshapeKind::Unwrap(transform) => return Ok(transform.predict(outline)),
            ReshapeKind::LogicalTable(transform) => {
                transform.predict(outline)?;
                return Ok(true);
            }
            ReshapeKind::ExtractField(transform) => transform.predict(outline),
            ReshapeKind::ValueToKey(_) => ValueToKey::predict(outline),
            ReshapeKind::ReplaceField(transform) => transform.predict(outline),
            ReshapeKind::HoistField(transform) => transform.predict(outline),
            ReshapeKind::HeaderFrom(transform) => transform.predict(outline),
            ReshapeKind::InsertField(_) | ReshapeKind::PartitionRouting(_) => {}
            ReshapeKind::ExtractTopic(transform) => transform.predict(outline),
        }
        outline.needs_content = true;
        Ok(true)
    }

    /// Returns whether this is `ExtractNewRecordState`.
    pub(crate) fn is_unwrap(&self) -> bool {
        matches!(self.kind, ReshapeKind::Unwrap(_))
    }

    /// Returns whether a record can get another topic.
    pub(crate) fn changes_topic(&self) -> bool {
        match &self.kind {
            ReshapeKind::Unwrap(transform) => transform.changes_topic(),
            ReshapeKind::LogicalTable(_) | ReshapeKind::ExtractTopic(_) => true,
            _ => false,
        }
    }

    /// Returns a text that differs between transforms with other classes or options.
    pub(crate) fn signature(&self) -> String {
        self.signature.clone()
    }
}
