//! Encodes an outbox row into the parts of a record.

use std::collections::HashMap;
use std::sync::Arc;

use smallvec::SmallVec;

use super::outbox_table::OutboxTable;
use super::payload::{Payload, TranslationState, read_or_default, write, write_part};
use super::problem::TranslationFailure;
use super::selected::column_text;
use super::transform::{HeaderValue, OLD_KEY_HEADER, TransformResult, TransformedHeader};
use crate::convert::{Converter, Piece};
use crate::model::{Header, Properties, Record, RelationId, Row, RowDefect, TopicName, Value};
use crate::router::{EventTrace, Router, SelectorError};

/// A row that represents an event if its table is an outbox.
pub(crate) struct EventRow<'a> {
    pub(crate) relation: RelationId,
    pub(crate) row: Row<'a>,
    /// The row's previous primary key. A primary key change also produces an event
    /// (`RelationalChangeRecordEmitter`).
    pub(crate) old_key_row: Option<Box<Row<'a>>>,
}

/// A record whose parts are borrowed from the row and from the translator.
pub(crate) struct TranslatedRecord<'a> {
    pub(crate) topic: Arc<TopicName>,
    pub(crate) partition: Option<i32>,
    pub(crate) timestamp: Option<i64>,
    pub(crate) key: Option<&'a [u8]>,
    pub(crate) value: Option<&'a [u8]>,
    pub(crate) headers: SmallVec<[Header<'a>; 12]>,
    pub(crate) properties: &'a Properties,
    /// The event's trace, if the connector is configured for tracing.
    pub(crate) trace: Option<&'a EventTrace>,
}

impl TranslatedRecord<'_> {
    pub(crate) fn record(&self) -> Record<'_> {
        Record {
            topic: self.topic.as_str(),
            partition: self.partition,
            timestamp: self.timestamp,
            key: self.key,
            value: self.value,
            headers: &self.headers,
            properties: self.properties,
        }
    }
}

/// A list of header names and encoded values.
pub(crate) type Headers<'a> = SmallVec<[(&'a str, Piece<'a>); 8]>;

/// The encoded parts of a record. Converted values are stored in the arena.
pub(crate) struct EncodedRecord<'a> {
    pub(crate) topic: Arc<TopicName>,
    pub(crate) partition: Option<i32>,
    pub(crate) timestamp: Option<i64>,
    pub(crate) key: Piece<'a>,
    pub(crate) value: Piece<'a>,
    pub(crate) headers: Headers<'a>,
    /// Whether the context headers precede these headers.
    pub(crate) has_context: bool,
    pub(crate) transform_result: Option<Arc<TransformResult>>,
}

/// Encodes the parts of an event's record, appending any converted bytes to `arena`.
///
/// # Errors
/// Fails if the event is invalid and cannot be sent.
pub(crate) fn encode<'a, 'r: 'a>(
    table: &'a mut OutboxTable,
    (row, old_key_row): (&Row<'r>, Option<&Row<'_>>),
    router: &mut Router,
    header_converter: &Converter,
    state: &mut TranslationState,
    arena: &mut Vec<u8>,
) -> Result<EncodedRecord<'a>, TranslationFailure> {
    for defect in row.defects() {
        match defect {
            RowDefect::MissingPayload(property) => {
                return Err(TranslationFailure::MissingPayload(property.to_string()));
            }
            RowDefect::Inconvertible {
                index,
                column,
                reason,
            } if table.plan.uses_column(*index) => {
                return Err(SelectorError::inconvertible(column, reason).into());
            }
            RowDefect::Inconvertible { .. } => {}
        }
    }
    // Borrow only this field, because `transforms` is mutated below.
    let plan = &table.plan;
    let routing = router.route(plan, row)?;
    // The schemas are needed before the value exists, so a tombstone is recognised by its column.
    let early_result = match table.transforms.as_mut().filter(|it| it.has_metadata()) {
        Some(transforms) => {
            let is_null = routing.value == Value::Null && plan.envelope().is_empty();
            Some(transforms.get_or_compute(&routing.topic, is_null, old_key_row.is_some())?)
        }
        None => None,
    };
    let metadata = early_result.as_ref().map(|it| &it.metadata);
    let avro_key = state.avro.key.as_deref_mut();
    let key = match (
        metadata.and_then(|it| it.key.as_ref()),
        table.key_with_schema.as_deref(),
    ) {
        (Some(metadata), Some((converter, column))) => {
            let schema = column.schema().clone().with_metadata(Some(metadata));
            write_part(
                (converter, avro_key),
                (&schema, &read_or_default(column, routing.key)?),
                arena,
            )?
        }
        _ => table.key.encode(routing.key, avro_key, arena)?,
    };
    let metadata = metadata.and_then(|it| it.value.as_ref());
    let payload = match &table.value_field {
        None => routing.value,
        Some(selector) => {
            let json = selector.value(column_text(routing.value)?)?;
            json.map_or(Value::Null, |json| Value::Text(json.as_bytes()))
        }
    };
    // The route value becomes part of an envelope's schema name.
    let values = match plan.has_fixed_topic() {
        true => (Value::Text(routing.topic.as_str().as_bytes()), payload),
        false => (routing.route, payload),
    };
    let (value, is_tombstone) = match &mut table.payload {
        Payload::Converted(encoder) => {
            encoder.write((&table.name, row), values, metadata, state, arena)?
        }
        Payload::Avro(encoder) => (
            Piece::Null,
            encoder.write((&table.name, row), values, metadata, state)?,
        ),
    };
    let mut headers = Headers::new();
    if let Some(old_key_row) = old_key_row {
        let (schema, data) = table.old_key(old_key_row)?;
        headers.push((
            OLD_KEY_HEADER,
            write(header_converter, (schema, &data), arena)?,
        ));
    }
    let value_at = |index| row.get(index).unwrap_or(Value::Unchanged);
    for (header, encoder) in plan.headers().iter().zip(&table.headers) {
        headers.push((
            &header.name,
            encoder.encode(value_at(header.column), arena)?,
        ));
    }
    let selected = &mut state.selected_headers;
    selected.clear();
    for (name, index) in table.computed.iter().flat_map(|it| &it.headers) {
        selected.add(
            name,
            column_text(value_at(*index))?,
            header_converter,
            arena,
        )?;
    }
    if let Some((index, selector)) = &table.selected_headers {
        let json = column_text(value_at(*index))?;
        selected.select((selector, json), &headers, header_converter, arena)?;
    }
    for (property, index) in table
        .computed
        .iter()
        .flat_map(|columns| &columns.properties)
    {
        state
            .properties
            .set(*property, column_text(value_at(*index))?);
    }
    let (partition, timestamp) = (table.partition(row)?, table.timestamp(row)?);
    let routing = routing.topic;
    let transform_result = match &mut table.transforms {
        None => None,
        Some(transforms) => {
            let has_old_key = old_key_row.is_some();
            Some(match selected.is_empty() {
                true => transforms.get_or_compute(&routing, is_tombstone, has_old_key)?,
                false => {
                    transforms.compute(&routing, is_tombstone, has_old_key, selected.names())?
                }
            })
        }
    };
    Ok(EncodedRecord {
        topic: transform_result
            .as_ref()
            .map_or(routing, |transform_result| {
                Arc::clone(&transform_result.topic)
            }),
        partition,
        timestamp,
        key,
        value,
        headers,
        has_context: true,
        transform_result,
    })
}

/// Returns the headers that remain after the transforms, including those they add.
pub(crate) fn transformed_headers<'a>(
    transform_result: &'a TransformResult,
    input: &[Header<'a>],
    literals: &'a HashMap<String, Option<Vec<u8>>>,
) -> SmallVec<[Header<'a>; 12]> {
    let header = |header: &'a TransformedHeader| Header {
        name: &header.name,
        value: match &header.source {
            HeaderValue::Input(index) => input.get(*index).and_then(|input| input.value),
            HeaderValue::Literal(text) => literals.get(text).and_then(|value| value.as_deref()),
        },
    };
    transform_result.headers.iter().map(header).collect()
}
