//! The router's shortcut, which encodes a row's columns without building a Connect record.
//!
//! A table takes it if no transform can touch its keys or values. It gives the same bytes as the
//! chain, and needs no allocation.

mod effects;

use super::event_row::EventRow;
use super::headers::OLD_KEY_HEADER;
use super::outbox_table::RoutedTable;
use super::payload::{Payload, PayloadInput, write};
use super::problem::TranslationFailure;
use super::record::{EncodedRecord, Headers};
use super::row_encoder::{RowEncoder, select_payload, value_at};
use super::selected::KeyEncoder;
use crate::convert::{Encoder, Piece};
use crate::model::{Row, Value};
use crate::router::Routed;
use effects::RoutedEvent;
pub(super) use effects::{Effect, Effects};

/// A table's prepared encoders.
pub(super) struct Shortcut {
    pub(super) key: KeyEncoder,
    pub(super) payload: Payload,
    /// One encoder per header, in plan order: the ID first, then the additional fields.
    pub(super) headers: Vec<Encoder>,
    /// `None` if the router is the only transform.
    pub(super) effects: Option<Effects>,
}

impl Shortcut {
    /// Encodes a row that includes its computed columns. Returns `None` if a transform drops it.
    #[inline]
    pub(super) fn encode<'a, 'r: 'a>(
        &mut self,
        encoder: &mut RowEncoder<'_>,
        table: &'a RoutedTable,
        row: &Row<'r>,
        change: &EventRow<'_>,
        document: &'a mut Vec<u8>,
    ) -> Result<Option<EncodedRecord<'a>>, TranslationFailure> {
        let Routed {
            mut topic,
            key,
            value,
            route,
            ..
        } = encoder.router.route(&table.plan, row)?;
        let (state, arena) = (&mut *encoder.state, &mut *encoder.arena);
        let key = self.key.encode(key, state.avro.key.as_deref_mut(), arena)?;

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
        let (value, is_null) = match &mut self.payload {
            Payload::Converted(payload) => payload.write(&input, state, arena)?,
            Payload::Avro(payload) => (Piece::Null, payload.write(&input, state)?),
        };

        let mut headers = Headers::new();
        let has_old_key = change.old_row.is_some();
        if has_old_key {
            let (schema, data) = table.change_key.read_old(change)?;
            let old_key = write(encoder.header_converter, (schema, &data), arena)?;
            headers.push((OLD_KEY_HEADER, old_key));
        }
        for (header, column) in table.plan.headers().iter().zip(&self.headers) {
            let encoded = column.encode(value_at(row, header.column), arena)?;
            headers.push((&header.name, encoded));
        }
        encoder.select_headers(table, row)?;

        encoder.set_properties(table, row)?;
        let partition = table.partition(row)?;
        let timestamp = table.timestamp(row)?;

        if let Some(effects) = &mut self.effects {
            let event = RoutedEvent {
                topic,
                is_null,
                has_old_key,
            };
            let selected = &encoder.state.selected_headers;
            let effect = effects.get(event, selected, encoder.header_converter)?;
            let Some(destination) = effect.topic.clone() else {
                return Ok(None);
            };
            topic = destination;
            encoder.state.effect = Some(effect);
        }

        Ok(Some(EncodedRecord {
            topic,
            unmapped_topic: None,
            partition,
            timestamp,
            key,
            value,
            headers,
            context_index: Some(usize::from(has_old_key)),
        }))
    }
}
