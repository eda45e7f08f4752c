//! Event types and accessors for an event's ID, destinations and raw values.

use std::borrow::Cow;

use super::event_row::EventRow;
use super::message::EventMessage;
use super::outbox_table::OutboxTable;
use super::problem::TranslateError;
use super::{EventTranslator, StreamTable};
use crate::convert::{BinaryMode, Kind, Schema, to_neutral_text};
use crate::model::{KeySource, Outbox, RowChecksum, Value, key_id};
use crate::router::{Expression, RoutingKey};

/// A row or logical decoding message that may be an event.
#[expect(
    clippy::large_enum_variant,
    reason = "only one exists at a time, and boxing would allocate for each row"
)]
pub(crate) enum Event<'a> {
    Row(EventRow<'a>),
    Message(EventMessage<'a>),
}

/// A value before conversion, or `None` for NULL.
type RawValue<'r> = Option<Cow<'r, [u8]>>;

impl EventTranslator {
    /// Returns an event's display ID and outbox, or `None` if it is not from a configured outbox.
    pub(crate) fn identify(&self, event: &Event<'_>) -> Option<(String, Outbox)> {
        if let Some((table, change)) = self.as_change(event) {
            let id = String::from_utf8_lossy(&table.event_id(change)).into_owned();
            return Some((id, Outbox::Table(table.name.clone())));
        }

        let (id, outbox) = match event {
            _ if let Some((table, row)) = self.as_predating(event) => {
                let id = table.event_id(row).map(String::from_utf8_lossy);
                (id.map(Cow::into_owned), Outbox::Table(table.name.clone()))
            }
            Event::Row(row) => {
                let table = self.tables.outbox(row.relation)?;
                let id = event_id(table, row).map(|id| String::from_utf8_lossy(id).into_owned());
                (id, Outbox::Table(table.name.clone()))
            }
            Event::Message(message) if self.unrouted_messages.is_some() => (None, message.outbox()),
            Event::Message(message) => {
                let id = self.messages.as_ref()?.event_id(message);
                (id, message.outbox())
            }
        };
        Some((id.unwrap_or_else(|| key_id::NO_ID.to_owned()), outbox))
    }

    /// Returns the display ID and outbox of an event that must be from a configured outbox.
    ///
    /// # Errors
    /// Fails if the event is not from a configured outbox.
    pub(crate) fn try_identify(
        &self,
        event: &Event<'_>,
    ) -> Result<(String, Outbox), TranslateError> {
        self.identify(event).ok_or_else(|| match event {
            Event::Row(row) => TranslateError::Undescribed(row.relation),
            Event::Message(message) => TranslateError::UnreadPrefix(message.prefix.to_owned()),
        })
    }

    /// Returns the raw ID of an outbox row.
    pub(crate) fn row_id<'r>(&self, event: &Event<'r>) -> RawValue<'r> {
        if let Some((table, change)) = self.as_change(event) {
            return Some(table.event_id(change));
        }

        let Event::Row(row) = event else {
            return None;
        };
        let id = match self.tables.described.get(&row.relation)? {
            StreamTable::Outbox(table) => event_id(table, row),
            StreamTable::Predating(table) => table.event_id(row),
            _ => None,
        };
        id.map(Cow::Borrowed)
    }

    /// Returns whether a record's value depends on whether its row came from a log or from SELECT.
    pub(crate) fn has_two_texts(&self) -> bool {
        let mut tables = self.tables.described.values();
        tables.any(|table| matches!(table, StreamTable::Outbox(outbox) if outbox.has_two_texts))
    }

    /// Returns whether an `id` header holds the content of a binary id, not a placeholder.
    pub(crate) fn sends_binary_ids(&self) -> bool {
        let converters = &self.settings.converters;
        let has_text = converters.modes.binary != BinaryMode::Bytes;
        let bytes = Schema::required(Kind::Bytes);
        has_text || converters.header.placeholder(&bytes).is_none()
    }

    /// Returns how a record's key is derived from the key column.
    pub(crate) fn key_source(&self) -> KeySource {
        self.router.settings().message().key_source()
    }

    /// Returns the expression of a message option that needs a computed column.
    pub(crate) fn expression(&self, option: &str) -> Option<&Expression> {
        self.router.settings().message().expression(option)
    }

    /// Returns the option that states the topic.
    pub(crate) fn topic_option(&self) -> &'static str {
        self.router.settings().message().topic_option()
    }

    /// Returns the routing key of an event that has no record, if it does not depend on one.
    pub(crate) fn raw_routing_key(&self, event: &Event<'_>) -> Option<Vec<u8>> {
        match (self.addressing.routing_key.as_ref()?, event) {
            (RoutingKey::Constant(key), _) => Some(key.clone().into_bytes()),
            (RoutingKey::Computed, Event::Row(row)) => {
                let table = self.tables.outbox(row.relation)?;
                table.computed.as_ref()?.raw_routing_key(&row.row)
            }
            (RoutingKey::Computed, Event::Message(message)) => {
                self.messages.as_ref()?.raw_routing_key(message)
            }
            (RoutingKey::Topic | RoutingKey::RecordKey, _) => None,
        }
    }

    /// Returns the key and the whole payload column, before conversion.
    pub(crate) fn raw_key_and_payload<'r>(
        &self,
        event: &Event<'r>,
    ) -> (RawValue<'r>, RawValue<'r>) {
        if let Some((table, change)) = self.as_change(event) {
            return (table.raw_key(change), Some(table.raw_row(change).into()));
        }

        let row = match event {
            Event::Row(row) => row,
            Event::Message(message) => return (None, Some(message.content.into())),
        };
        let Some(table) = self.tables.outbox(row.relation) else {
            return (None, None);
        };

        let plan = &table.plan;
        let key = raw_value(table, row, plan.key_column(), |text| table.raw_key(text));
        let payload = raw_value(table, row, plan.payload_column(), |text| {
            text.map(Cow::from)
        });
        (key, payload)
    }

    /// Returns the checksum of an outbox row, which is the same in the log and in the table.
    pub(crate) fn row_checksum(&self, event: &Event<'_>) -> Option<RowChecksum> {
        if let Some((table, change)) = self.as_change(event) {
            return Some(table.checksum(change));
        }

        let Event::Row(row) = event else {
            return None;
        };
        let table = self.tables.outbox(row.relation)?;

        let used_columns = (0..row.row.len()).filter(|column| table.plan.uses_column(*column));
        let values = used_columns.map(|column| text(row, column));
        Some(if table.has_two_texts {
            RowChecksum::of(values.map(|value| value.map(to_neutral_text)))
        } else {
            RowChecksum::of(values)
        })
    }
}

/// Returns the event ID. It contains no payload data or secrets, so it is safe to log.
fn event_id<'r>(table: &OutboxTable, event: &EventRow<'r>) -> Option<&'r [u8]> {
    text(event, table.plan.id_column())
}

/// Returns the value of a computed column, or what `extract` makes of another.
fn raw_value<'r>(
    table: &OutboxTable,
    event: &EventRow<'r>,
    column: usize,
    extract: impl FnOnce(Option<&'r [u8]>) -> RawValue<'r>,
) -> RawValue<'r> {
    if let Some(computed) = &table.computed
        && let Some(expression) = computed.expression(column)
    {
        return computed.raw_value(expression, &event.row);
    }
    extract(text(event, column))
}

fn text<'r>(event: &EventRow<'r>, column: usize) -> Option<&'r [u8]> {
    match event.row.get(column) {
        Some(Value::Text(text)) => Some(text),
        _ => None,
    }
}
