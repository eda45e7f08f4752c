//! Debezium's `ExtractNewRecordState`, which replaces a change envelope with the flat row.

mod added;

use std::sync::Arc;

pub(crate) use added::AddedField;
use added::LocatedField;

use super::cache::SchemaCache;
use super::error::ReshapeError;
use super::fields::{
    NullFields, RecordSide, fields_of, find_field, new_field, require_field, take_value,
    with_fields,
};
use crate::convert::{Data, Kind, Schema};
use crate::router::outline::{Outline, ValueKind};
use crate::router::record::{ConnectRecord, Part, RecordHeader};

const DELETED_FIELD: &str = "__deleted";

#[derive(Debug, Clone)]
pub(crate) struct Unwrap {
    options: UnwrapOptions,
    cache: SchemaCache<FlatLayout>,
}

#[derive(Debug, Clone)]
pub(crate) struct UnwrapOptions {
    pub(crate) deletes: DeleteHandling,
    /// Whether records that arrive with a null value are passed on.
    pub(crate) keeps_tombstones: bool,
    /// The column that contains the topic (`route.by.field`).
    pub(crate) topic_column: Option<String>,
    pub(crate) fields: Vec<AddedField>,
    pub(crate) headers: Vec<AddedField>,
    /// How rows are copied with [`DeleteHandling::Rewrite`]. The other modes keep nulls.
    pub(crate) nulls: NullFields,
    /// Whether `__deleted` follows the added fields, and a rewritten delete keeps its topic, as
    /// before Debezium 2.5.
    pub(crate) has_old_rewrite: bool,
}

/// What becomes of a delete's envelope.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum DeleteHandling {
    Drop,
    /// A null with the row's schema, which JsonConverter does not write as a Kafka null.
    NullRow,
    /// A null without a schema.
    Tombstone,
    /// The old row. Every row then has the field `__deleted`.
    Rewrite,
}

/// The places in the envelopes of one schema, and the schemas of the results.
#[derive(Debug)]
struct FlatLayout {
    /// `None` if an earlier transform has removed the old row, which only deletes need.
    before: Option<usize>,
    after: usize,
    /// The schema of the envelope's rows, which allows null.
    row: Arc<Schema>,
    flat: Arc<Schema>,
    topic_column: Option<(usize, Schema)>,
    fields: Vec<LocatedField>,
    headers: Vec<LocatedField>,
    /// The index of `__deleted` in the flat row.
    deleted_index: Option<usize>,
}

impl Unwrap {
    pub(crate) fn new(options: UnwrapOptions) -> Self {
        Self {
            options,
            cache: SchemaCache::default(),
        }
    }

    /// Returns `false` if the record is dropped.
    pub(super) fn apply(&mut self, record: &mut ConnectRecord) -> Result<bool, ReshapeError> {
        let options = &self.options;
        if record.value.data.is_null() {
            return Ok(options.pass_tombstone(&mut record.headers));
        }
        if !record.value.is_envelope() {
            return Ok(true);
        }

        let (schema, envelope) = RecordSide::Value.require_struct(&mut record.value)?;
        let layout = (self.cache).get_or_derive(schema, || FlatLayout::new(schema, options))?;
        let is_delete = envelope.get(layout.after).is_none_or(Data::is_null);
        if is_delete && options.deletes == DeleteHandling::Drop {
            return Ok(false);
        }

        // These can be columns, so they are read before the row is moved.
        let added = Vec::from_iter(layout.fields.iter().map(|field| field.read(envelope)));
        record.headers.extend(layout.headers.iter().map(|field| {
            let value = Part::new(Arc::clone(&field.schema), field.read(envelope));
            RecordHeader::new(Arc::clone(&field.name), value)
        }));

        let index = if is_delete {
            layout
                .before
                .ok_or_else(|| ReshapeError::MissingField("before".into()))?
        } else {
            layout.after
        };
        let Data::Struct(mut row) = take_value(envelope, index) else {
            return Err(ReshapeError::NotStruct("row"));
        };
        if options.is_routed(is_delete)
            && let Some(topic) = layout.read_topic(&row)
        {
            record.topic = topic.into();
        }

        record.value = match options.deletes {
            DeleteHandling::NullRow if is_delete => Part::new(Arc::clone(&layout.row), Data::Null),
            DeleteHandling::Tombstone if is_delete => Part::NULL,
            _ => {
                row.extend(added);
                if let Some(index) = layout.deleted_index {
                    options.nulls.fill(&layout.row, &mut row);
                    row.insert(index, Data::Text(is_delete.to_string()));
                }
                Part::new(Arc::clone(&layout.flat), Data::Struct(row))
            }
        };
        Ok(true)
    }

    pub(super) fn changes_topic(&self) -> bool {
        self.options.topic_column.is_some()
    }

    pub(super) fn predict(&self, outline: &mut Outline) -> bool {
        let options = &self.options;
        let is_delete = outline.value == ValueKind::Delete;
        outline.value = match (outline.value, options.deletes) {
            (ValueKind::Null, _) => return options.pass_tombstone(&mut outline.headers),
            (ValueKind::Message | ValueKind::Other, _) => return true,
            (ValueKind::Delete, DeleteHandling::Drop) => return false,
            (ValueKind::Delete, DeleteHandling::NullRow | DeleteHandling::Tombstone) => {
                ValueKind::Null
            }
            (ValueKind::Delete, DeleteHandling::Rewrite) | (ValueKind::Change, _) => {
                ValueKind::Other
            }
        };

        outline.needs_content = true;
        if options.is_routed(is_delete) {
            outline.topic = None;
        }
        for field in &options.headers {
            outline
                .headers
                .push(RecordHeader::new(Arc::clone(&field.name), Part::NULL));
            // The header is left out if the envelope has no such field.
            outline.is_uncertain |= !field.is_operation();
        }
        true
    }
}

impl UnwrapOptions {
    /// Adds the headers of a record with a null value. Returns `false` if it is dropped.
    fn pass_tombstone(&self, headers: &mut Vec<RecordHeader>) -> bool {
        if !self.keeps_tombstones {
            return false;
        }

        for field in self.headers.iter().filter(|field| field.is_operation()) {
            let value = Part::new(Schema::text(), "d".into());
            headers.push(RecordHeader::new(Arc::clone(&field.name), value));
        }
        true
    }

    fn is_routed(&self, is_delete: bool) -> bool {
        let is_exempt =
            is_delete && self.deletes == DeleteHandling::Rewrite && self.has_old_rewrite;
        self.topic_column.is_some() && !is_exempt
    }
}

impl FlatLayout {
    fn new(envelope: &Schema, options: &UnwrapOptions) -> Result<Self, ReshapeError> {
        let (after, row) = require_field(envelope, "after")?;
        let before = find_field(envelope, "before").filter(|(_, old_row)| *old_row == row);
        let added = locate_all(&options.fields, envelope)?;

        let topic_column = options.topic_column.as_ref();
        let topic_column = topic_column
            .map(|name| require_field(row, name))
            .transpose()?;
        if topic_column.is_some_and(|(_, column)| column.kind != Kind::String) {
            return Err(ReshapeError::TopicType);
        }

        let mut fields = fields_of(row).to_vec();
        let columns = fields.len();
        fields.extend(
            added
                .iter()
                .map(|field| new_field(&field.name, Schema::clone(&field.schema))),
        );
        let deleted_index = match options.deletes {
            DeleteHandling::Rewrite if options.has_old_rewrite => Some(fields.len()),
            DeleteHandling::Rewrite => Some(columns),
            _ => None,
        };
        if let Some(index) = deleted_index {
            fields.insert(
                index,
                new_field(&DELETED_FIELD.into(), Schema::optional(Kind::String)),
            );
        }

        Ok(Self {
            before: before.map(|(index, _)| index),
            after,
            row: Arc::new(row.clone()),
            flat: Arc::new(with_fields(row, fields)?),
            topic_column: topic_column.map(|(index, column)| (index, column.clone())),
            fields: added,
            headers: locate_all(&options.headers, envelope)?,
            deleted_index,
        })
    }

    /// Returns the topic that a row names. A null or blank column names none.
    fn read_topic<'r>(&'r self, row: &'r [Data]) -> Option<&'r str> {
        let (index, column) = self.topic_column.as_ref()?;
        match NullFields::Default.read(column, row.get(*index)) {
            Data::Text(topic) if !topic.trim().is_empty() => Some(topic),
            _ => None,
        }
    }
}

fn locate_all(fields: &[AddedField], envelope: &Schema) -> Result<Vec<LocatedField>, ReshapeError> {
    let located = fields.iter().map(|field| field.locate(envelope));
    located.filter_map(Result::transpose).collect()
}
