//! Encodes an outbox row into the parts of a record.

use std::sync::Arc;

use smallvec::SmallVec;

use super::event_row::EventRow;
use super::headers::HeaderList;
use super::large_objects::warn_about_number;
use super::outbox_table::OutboxTable;
use super::payload::{Payload, PayloadInput, TranslationState, read_or_default, write, write_part};
use super::problem::{EventProblem, TranslationFailure};
use super::selected::column_text;
use super::transform::{OLD_KEY_HEADER, TransformResult};
use crate::convert::{Converter, Piece};
use crate::model::{Properties, Record, Row, RowDefect, SchemaMetadata, TopicName, Value, bytea};
use crate::router::{EventTrace, Plan, Routed, Router, SelectorError};

/// A record whose parts are borrowed from the row and from the translator.
pub(crate) struct TranslatedRecord<'a> {
    pub(crate) topic: Arc<TopicName>,
    pub(crate) partition: Option<i32>,
    pub(crate) timestamp: Option<i64>,
    pub(crate) key: Option<&'a [u8]>,
    pub(crate) value: Option<&'a [u8]>,
    pub(crate) headers: HeaderList<'a>,
    pub(crate) properties: &'a Properties,
    /// The event's trace, if the connector is configured for tracing.
    pub(crate) trace: Option<&'a EventTrace>,
}

impl TranslatedRecord<'_> {
    /// Returns the record in the form that a sink accepts.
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
    /// The effect of the transforms, unless the router is the only one.
    pub(crate) transform_result: Option<Arc<TransformResult>>,
}

/// The parts of the translator that encoding one row uses.
pub(super) struct RowEncoder<'t> {
    pub(super) router: &'t mut Router,
    pub(super) header_converter: &'t Converter,
    pub(super) state: &'t mut TranslationState,
    pub(super) arena: &'t mut Vec<u8>,
}

impl RowEncoder<'_> {
    /// Encodes the parts of an event's record. The text of any computed columns is appended to
    /// `computed_text`, the JSON of a binary payload to `document`, and any converted bytes to the arena.
    ///
    /// # Errors
    /// Fails if the event is invalid and cannot be sent.
    pub(super) fn encode<'a>(
        &mut self,
        table: &'a mut OutboxTable,
        event: &'a EventRow<'_>,
        computed_text: &'a mut Vec<u8>,
        document: &'a mut Vec<u8>,
    ) -> Result<EncodedRecord<'a>, TranslationFailure> {
        if let Some(column) = table.watch_payload(&event.row) {
            warn_about_number(&column);
        }

        let old_key_row = event.old_row.as_deref();
        match &table.computed {
            None => self.encode_row(table, &event.row, old_key_row, document),
            Some(computed) => {
                let row = computed.extend(&event.row, computed_text)?;
                self.encode_row(table, &row, old_key_row, document)
            }
        }
    }

    /// Encodes a row that includes its computed columns.
    fn encode_row<'a, 'r: 'a>(
        &mut self,
        table: &'a mut OutboxTable,
        row: &Row<'r>,
        old_key_row: Option<&Row<'_>>,
        document: &'a mut Vec<u8>,
    ) -> Result<EncodedRecord<'a>, TranslationFailure> {
        check_defects(&table.plan, row)?;
        let Routed {
            topic,
            key,
            value,
            route,
            ..
        } = self.router.route(&table.plan, row)?;

        let has_old_key = old_key_row.is_some();
        let early_result = transform_for_metadata(table, &topic, value, has_old_key)?;
        let metadata = early_result.as_ref().map(|result| &result.metadata);
        let key_metadata = metadata.and_then(|metadata| metadata.key.as_ref());
        let value_metadata = metadata.and_then(|metadata| metadata.value.as_ref());

        let key = self.encode_key(table, key, key_metadata)?;

        let input = PayloadInput {
            table: &table.name,
            row,
            route: if table.plan.has_fixed_topic() {
                Value::Text(topic.as_str().as_bytes())
            } else {
                route
            },
            payload: select_payload(table, value, document)?,
        };
        let (value, is_tombstone) = match &mut table.payload {
            Payload::Converted(encoder) => {
                encoder.write(&input, value_metadata, self.state, self.arena)?
            }
            Payload::Avro(encoder) => {
                let is_tombstone = encoder.write(&input, value_metadata, self.state)?;
                (Piece::Null, is_tombstone)
            }
        };

        let mut headers = Headers::new();
        if let Some(old_key_row) = old_key_row {
            let (schema, data) = table.old_key(old_key_row)?;
            let old_key = write(self.header_converter, (schema, &data), self.arena)?;
            headers.push((OLD_KEY_HEADER, old_key));
        }
        for (header, encoder) in table.plan.headers().iter().zip(&table.headers) {
            let encoded = encoder.encode(value_at(row, header.column), self.arena)?;
            headers.push((&header.name, encoded));
        }
        self.select_headers(table, row, &headers)?;

        self.set_properties(table, row)?;
        let partition = table.partition(row)?;
        let timestamp = table.timestamp(row)?;

        let selected = &self.state.selected_headers;
        let transform_result = match &mut table.transforms {
            None => None,
            Some(transforms) if selected.is_empty() => {
                Some(transforms.get_or_compute(&topic, is_tombstone, has_old_key)?)
            }
            Some(transforms) => {
                Some(transforms.compute(&topic, is_tombstone, has_old_key, selected.names())?)
            }
        };

        Ok(EncodedRecord {
            topic: transform_result
                .as_ref()
                .map_or(topic, |result| Arc::clone(&result.topic)),
            partition,
            timestamp,
            key,
            value,
            headers,
            has_context: true,
            transform_result,
        })
    }

    /// Encodes the key. The table's prepared encoder is bypassed only if a transform changes the
    /// key's schema, and the converter's output depends on that schema.
    fn encode_key<'r>(
        &mut self,
        table: &OutboxTable,
        key: Value<'r>,
        metadata: Option<&SchemaMetadata>,
    ) -> Result<Piece<'r>, TranslationFailure> {
        let avro = self.state.avro.key.as_deref_mut();
        if metadata.is_some()
            && let Some((converter, column)) = table.key_with_schema.as_deref()
        {
            let schema = column.schema().clone().with_metadata(metadata);
            let data = read_or_default(column, key)?;
            return write_part((converter, avro), (&schema, &data), self.arena);
        }
        table.key.encode(key, avro, self.arena)
    }

    /// Collects the headers that the message options add to the event's `own`.
    fn select_headers(
        &mut self,
        table: &OutboxTable,
        row: &Row<'_>,
        own: &Headers<'_>,
    ) -> Result<(), TranslationFailure> {
        let selected = &mut self.state.selected_headers;
        selected.clear();

        for (name, index) in table.computed.iter().flat_map(|columns| &columns.headers) {
            let text = column_text(value_at(row, *index))?;
            selected.add(name, text, self.header_converter, self.arena)?;
        }

        if let Some((index, selector)) = &table.selected_headers {
            let json = column_text(value_at(row, *index))?;
            let decoded = json.and_then(bytea::decode);
            let json = decoded.as_deref().or(json);
            selected.select((selector, json), own, self.header_converter, self.arena)?;
        }
        Ok(())
    }

    /// Sets the message properties that are computed from the row, such as its routing key.
    fn set_properties(
        &mut self,
        table: &OutboxTable,
        row: &Row<'_>,
    ) -> Result<(), TranslationFailure> {
        if let Some(computed) = &table.computed {
            for (property, index) in &computed.properties {
                let text = column_text(value_at(row, *index))?;
                self.state.properties.set(*property, text);
            }
        }
        Ok(())
    }
}

/// Fails if the source could not supply a value that the record needs.
fn check_defects(plan: &Plan, row: &Row<'_>) -> Result<(), TranslationFailure> {
    for defect in row.defects() {
        match defect {
            RowDefect::MissingPayload(property) => {
                return Err(TranslationFailure::MissingPayload(property.to_string()));
            }
            RowDefect::Inconvertible {
                index,
                column,
                reason,
            } if plan.uses_column(*index) => {
                return Err(SelectorError::inconvertible(column, reason).into());
            }
            RowDefect::Inconvertible { .. } => {}
        }
    }
    Ok(())
}

/// Applies the transforms ahead of time, if any of them sets a schema's name or version.
///
/// The schemas are needed before the value exists, so a tombstone is recognised by its column.
fn transform_for_metadata(
    table: &mut OutboxTable,
    topic: &Arc<TopicName>,
    payload: Value<'_>,
    has_old_key: bool,
) -> Result<Option<Arc<TransformResult>>, EventProblem> {
    match &mut table.transforms {
        Some(transforms) if transforms.has_metadata() => {
            let is_null = payload == Value::Null && table.plan.envelope().is_empty();
            Ok(Some(transforms.get_or_compute(
                topic,
                is_null,
                has_old_key,
            )?))
        }
        _ => Ok(None),
    }
}

/// Returns the payload, which is the whole column unless an option selects one of its JSON fields.
fn select_payload<'r>(
    table: &OutboxTable,
    column: Value<'r>,
    document: &'r mut Vec<u8>,
) -> Result<Value<'r>, TranslationFailure> {
    let Some(selector) = &table.value_field else {
        return Ok(column);
    };

    let mut text = column_text(column)?;
    if bytea::decode_into(document, text.unwrap_or_default()).is_some() {
        text = Some(document.as_slice());
    }
    let json = selector.value(text)?;
    Ok(json.map_or(Value::Null, |json| Value::Text(json.as_bytes())))
}

fn value_at<'r>(row: &Row<'r>, index: usize) -> Value<'r> {
    row.get(index).unwrap_or(Value::Unchanged)
}
