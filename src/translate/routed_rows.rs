//! Takes an outbox's rows through the whole chain, if a transform can touch their keys or values.

use std::sync::Arc;

use super::change::ChangeTable;
use super::envelope::Envelope;
use super::event_router::{EventField, EventRouter, OutboxEvent};
use super::event_row::EventRow;
use super::headers::OLD_KEY_HEADER;
use super::outbox_table::RoutedTable;
use super::payload::read_or_default;
use super::pipeline::Pipeline;
use super::position::Position;
use super::problem::{EventProblem, TranslationFailure};
use super::record::EncodedRecord;
use super::row_encoder::{RowEncoder, select_payload, value_at};
use super::selected::column_text;
use crate::convert::{Column, ConvertError, Converter, Data, Field, Kind, Schema};
use crate::model::{Outbox, Row, Value};
use crate::router::{ConnectRecord, ENVELOPE_SUFFIX, Part, RecordHeader};

pub(super) struct RoutedRows {
    pub(super) changes: ChangeRecords,
    pub(super) fields: RowFields,
    pub(super) router: EventRouter,
    pub(super) pipeline: Pipeline,
}

/// The records with which a table's rows enter the chain.
pub(super) enum ChangeRecords {
    Complete(Box<ChangeTable>),
    /// An envelope without content, if nothing reads it before the router replaces it.
    Empty(Box<ConnectRecord>),
}

/// The columns from which the router builds an event.
pub(super) struct RowFields {
    pub(super) key: Option<TypedColumn>,
    pub(super) payload: TypedColumn,
    /// The name that an expanded payload's schema takes.
    pub(super) payload_name: Arc<str>,
    /// The headers, in plan order.
    pub(super) headers: Vec<(Arc<str>, TypedColumn)>,
    pub(super) envelope: Option<Envelope>,
}

/// A column whose values share their schema.
pub(super) struct TypedColumn {
    column: Column,
    pub(super) schema: Arc<Schema>,
    /// Whether the column is computed for a converter that accepts only bytes.
    is_binary: bool,
    /// Whether the converter passes on text that is not UTF-8.
    accepts_any_text: bool,
}

impl RoutedRows {
    /// Encodes a change, whose `row` includes its computed columns. Returns `None` if it is dropped.
    pub(super) fn encode(
        &mut self,
        encoder: &mut RowEncoder<'_>,
        table: &RoutedTable,
        (change, position): (&EventRow<'_>, &Position),
        row: &Row<'_>,
        document: &mut Vec<u8>,
    ) -> Result<Option<EncodedRecord<'_>>, TranslationFailure> {
        let mut record = match &self.changes {
            ChangeRecords::Complete(changes) => changes.record(change, *position)?,
            ChangeRecords::Empty(record) => ConnectRecord::clone(record),
        };
        record.headers = encoder.context_headers.to_vec();
        if change.old_row.is_some() {
            let (schema, data) = table.change_key.read_old(change)?;
            let old_key = RecordHeader::new(OLD_KEY_HEADER, Part::new(Arc::clone(schema), data));
            record.headers.insert(0, old_key);
        }

        let transformed = self.pipeline.transform_event(record, |record| {
            let event = self.fields.read(encoder, table, row, document)?;
            let outbox = || Outbox::Table(table.name.clone());
            self.router.apply(record, event, outbox, encoder.state)
        })?;
        let Some(record) = transformed else {
            return Ok(None);
        };

        let avro = &mut encoder.state.avro;
        self.pipeline.convert(record, avro, encoder.arena).map(Some)
    }
}

impl ChangeRecords {
    /// Creates the empty envelope of a table whose schemas' names begin with `source`.
    pub(super) fn empty(topic: &str, source: &str) -> Self {
        let named = |suffix: &str, fields: Vec<Field>| Schema {
            name: Some(format!("{source}{suffix}").into()),
            ..Schema::optional(Kind::Struct(fields.into()))
        };
        let after = Field {
            name: "after".into(),
            schema: named(".Value", Vec::new()),
        };

        let value = Part::new(
            named(ENVELOPE_SUFFIX, vec![after]),
            Data::Struct(Vec::new()),
        );
        Self::Empty(Box::new(ConnectRecord::new(
            topic.into(),
            Part::NULL,
            value,
        )))
    }
}

impl RowFields {
    fn read<'e, 'r: 'e>(
        &'e self,
        encoder: &mut RowEncoder<'_>,
        table: &RoutedTable,
        row: &Row<'r>,
        document: &mut Vec<u8>,
    ) -> Result<OutboxEvent<'e>, TranslationFailure> {
        let routed = encoder.router.route(&table.plan, row)?;
        let route = match routed.route {
            Value::Text(text) if !table.plan.has_fixed_topic() => String::from_utf8_lossy(text),
            _ => routed.topic.as_str().to_owned().into(),
        };

        let key = match (&self.key, &table.key_field) {
            (None, _) => Part::NULL,
            (Some(column), None) => column.read(routed.key)?,
            (Some(column), Some(selector)) => match selector.key(column_text(routed.key)?)? {
                Some(key) => column.read(Value::Text(key.as_bytes()))?,
                None => Part::NULL,
            },
        };
        let payload = self
            .payload
            .read(select_payload(table, routed.value, document)?)?;

        let mut headers = Vec::with_capacity(self.headers.len());
        for ((name, column), (_, value)) in self.headers.iter().zip(routed.headers()) {
            headers.push(RecordHeader::new(Arc::clone(name), column.read(value)?));
        }
        encoder.select_headers(table, row)?;
        encoder
            .state
            .selected_headers
            .move_to(&mut headers, encoder.arena);
        encoder.set_properties(table, row)?;

        let mut members = Vec::new();
        for field in self.envelope.iter().flat_map(|envelope| &envelope.fields) {
            let data = read_or_default(&field.column, value_at(row, field.index))?;
            let part = Part::new(field.column.schema().clone(), data);
            let name = &field.name;
            members.push((Arc::clone(name), EventField { name, part }));
        }

        Ok(OutboxEvent {
            topic: routed.topic,
            route,
            partition: table.partition(row)?,
            timestamp: table.timestamp(row)?,
            key: EventField {
                name: "",
                part: key,
            },
            payload: EventField {
                name: &self.payload_name,
                part: payload,
            },
            headers,
            members,
            version: (self.envelope.as_ref()).map_or(Ok(None), |envelope| envelope.version(row)),
            json: None,
        })
    }
}

impl TypedColumn {
    pub(super) fn new(column: Column, converter: &Converter, is_computed: bool) -> Self {
        Self {
            schema: Arc::new(column.schema().clone()),
            is_binary: is_computed && converter.check(column.schema()).is_err(),
            accepts_any_text: matches!(
                converter,
                Converter::Plain | Converter::Payload | Converter::String | Converter::SimpleHeader
            ),
            column,
        }
    }

    fn read(&self, value: Value<'_>) -> Result<Part, EventProblem> {
        if self.is_binary {
            return Ok(Part::converted(column_text(value)?));
        }

        match read_or_default(&self.column, value) {
            Err(EventProblem::Convert(ConvertError::NotUtf8)) if self.accepts_any_text => {
                Ok(Part::converted(column_text(value)?))
            }
            data => Ok(Part::new(Arc::clone(&self.schema), data?)),
        }
    }
}
