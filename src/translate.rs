//! Translates events (outbox rows and logical decoding messages) into records.
//!
//! The router determines the topic and field placement, and the converters serialise the values.
//! This module is independent of both the source and the sink.
//!
//! [`EventTranslator::translate_as`] is the path of every event, and uses these modules in turn:
//!
//! 1. `tables` finds the row's table, for which a path has been prepared.
//! 2. `unrouted`, `unrouted_messages`, `routed_rows` or `message` builds a Connect record, which
//!    `pipeline` takes through the transforms and the converters. `event_router` is one of those
//!    transforms. Where no other touches keys or values, `shortcut` encodes the row's columns directly.
//! 3. `avro` adds the schema IDs, which depend on the topic.
//! 4. `headers` assembles the headers, and `address` adds the routing key and the message ID.
//!
//! Bytes that need no conversion stay borrowed from the event. All others are appended to one
//! buffer, the *arena*, which the next event reuses.

mod address;
pub(crate) mod avro;
mod change;
mod columns;
mod computed;
mod destinations;
mod envelope;
mod event;
mod event_router;
mod event_row;
mod headers;
mod identity;
mod large_objects;
pub(crate) mod layout;
mod message;
mod message_id;
mod numeric;
mod omission;
mod outbox_table;
mod part_writer;
mod payload;
mod pipeline;
mod placeholders;
mod position;
mod predating;
mod problem;
mod record;
mod routed_rows;
mod row_encoder;
mod selected;
mod shortcut;
mod tables;
#[cfg(test)]
mod tests;
mod trace;
mod unrouted;
mod unrouted_messages;
mod updates;
mod wanted;

use std::sync::Arc;

use crate::convert::{self, Expansion, ExpansionLimit};
use crate::model::{
    AvroConverters, ChangeOptions, LargeObjects, NameFilter, RelationId, TableSelection, TopicName,
};
use crate::router::{self, Router, TransformChain};
use address::Addressing;
use avro::{AvroSerializers, Form};
use headers::HeaderAssembler;
use message::MessageOutbox;
use message_id::MessageIds;
use payload::TranslationState;
use row_encoder::RowEncoder;
use selected::SelectedHeaders;
use tables::{StreamTable, StreamTables};
use unrouted_messages::UnroutedMessages;

pub(crate) use change::excluded_key_column;
pub(crate) use event::Event;
pub(crate) use event_row::{ChangePart, EventRow, Operation, ReplicationOrigin};
pub(crate) use large_objects::{LargeObjectColumn, SuspectedNumber};
pub(crate) use message::EventMessage;
pub(crate) use pipeline::Pipeline;
pub(crate) use position::{Position, SnapshotMarker};
#[cfg(test)]
pub(crate) use problem::TableProblem;
pub(crate) use problem::TranslationFailure;
pub use problem::{EventProblem, TableError, TranslateError};
pub(crate) use record::TranslatedRecord;
pub(crate) use selected::HeaderEquivalence;

/// The arena is shrunk if a large value has grown it beyond this size.
const MAX_RETAINED_ARENA_BYTES: usize = 1024 * 1024;

/// Translates events into records by using the router and the converters.
pub(crate) struct EventTranslator {
    router: Router,
    settings: TranslatorSettings,
    tables: StreamTables,
    /// The message outbox, if logical decoding messages are read for the router.
    messages: Option<MessageOutbox>,
    /// Present instead if they are sent as they are.
    unrouted_messages: Option<Box<UnroutedMessages>>,
    headers: HeaderAssembler,
    addressing: Addressing,
    state: TranslationState,
    /// The converted bytes of the current record.
    arena: Vec<u8>,
    /// The text of the current row's computed columns.
    computed_text: Vec<u8>,
    /// The JSON in the current row's binary payload, if a field of it is the value.
    document: Vec<u8>,
    /// Whether a transform has dropped the most recent record.
    is_dropped: bool,
}

/// The settings that apply to every table.
struct TranslatorSettings {
    converters: convert::Options,
    avro_converters: AvroConverters,
    expansion: Option<Expansion>,
    expansion_limit: ExpansionLimit,
    chain: Arc<TransformChain>,
    changes: Arc<ChangeOptions>,
    topic_prefix: String,
    selection: TableSelection,
    /// The source's large objects, if it can have any.
    large_objects: Option<Arc<dyn LargeObjects>>,
    /// Whether events with a null value are sent.
    sends_null_values: bool,
}

/// The configuration of an [`EventTranslator`].
#[derive(Clone)]
pub(crate) struct TranslatorConfig<'c> {
    pub(crate) router: router::RouterSettings,
    pub(crate) converters: convert::Options,
    pub(crate) avro: AvroConverters,
    pub(crate) expansion: Option<Expansion>,
    /// The limit for expanding a payload, and for decoding a message.
    pub(crate) expansion_limit: ExpansionLimit,
    pub(crate) chain: Arc<TransformChain>,
    pub(crate) changes: Arc<ChangeOptions>,
    pub(crate) topic_prefix: String,
    pub(crate) selection: TableSelection,
    pub(crate) messages: Option<NameFilter>,
    /// Decodes a message's content into an event's fields.
    pub(crate) decoder: Expansion,
    /// Whether headers with a null value are sent.
    pub(crate) null_headers: bool,
    /// Whether events with a null value are sent.
    pub(crate) null_values: bool,
    /// Whether position headers are added.
    pub(crate) position_headers: bool,
    /// The sink's comparison of header names.
    pub(crate) is_same_header: HeaderEquivalence,
    /// Context headers, which the header converter encodes like any other header.
    pub(crate) context_headers: &'c [(&'c str, String)],
}

impl EventTranslator {
    /// Creates a translator.
    ///
    /// # Errors
    /// Fails if the header converter cannot encode a context header or a transform's literal.
    pub(crate) fn new(mut config: TranslatorConfig<'_>) -> Result<Self, convert::ConvertError> {
        let value = &mut config.converters.value;
        *value = value.with_text_converter(convert::Converter::Payload);

        let headers = HeaderAssembler::new(&config)?;
        let unrouted_messages = UnroutedMessages::new(&config).map(Box::new);
        let messages = MessageOutbox::new(&config).filter(|_| unrouted_messages.is_none());

        let options = config.router.message();
        let new_ids = |source| Box::new(MessageIds::new(source, &config.topic_prefix));
        let addressing = Addressing {
            topic_override: None,
            routing_key: options.routing_key.clone(),
            message_ids: options.id.map(new_ids),
        };

        Ok(Self {
            router: Router::with_settings(config.router),
            tables: StreamTables::default(),
            messages,
            unrouted_messages,
            headers,
            addressing,
            state: TranslationState {
                names: Default::default(),
                properties: Default::default(),
                expansion_warnings: Default::default(),
                selected_headers: SelectedHeaders::new(config.is_same_header),
                avro: AvroSerializers::new(&config.avro),
                effect: None,
            },
            settings: TranslatorSettings {
                converters: config.converters,
                avro_converters: config.avro,
                expansion: config.expansion,
                expansion_limit: config.expansion_limit,
                chain: config.chain,
                changes: config.changes,
                topic_prefix: config.topic_prefix,
                selection: config.selection,
                large_objects: None,
                sends_null_values: config.null_values,
            },
            arena: Vec::new(),
            computed_text: Vec::new(),
            document: Vec::new(),
            is_dropped: false,
        })
    }

    /// Redirects all records to the given topic. `None` removes the redirect.
    pub(crate) fn redirect(&mut self, topic: Option<TopicName>) {
        self.addressing.topic_override = topic.map(Arc::new);
    }

    /// Returns whether this table's rows must be counted to compute position headers.
    pub(crate) fn should_count_rows(&self, relation: RelationId) -> bool {
        self.headers.position.is_some() && matches!(self.outbox_name(relation), Ok(Some(_)))
    }

    /// Returns whether messages with this prefix are events.
    pub(crate) fn accepts_prefix(&self, prefix: &str) -> Result<bool, TranslateError> {
        let result = match (&self.messages, &self.unrouted_messages) {
            (Some(outbox), _) => outbox.accepts_prefix(prefix),
            (None, Some(unrouted)) => unrouted.accepts_prefix(prefix),
            (None, None) => Ok(false),
        };
        result.map_err(|reason| TranslateError::Prefix {
            prefix: prefix.to_owned(),
            why: reason,
        })
    }

    /// Returns the reason why a sample message cannot be sent as it is, if the connector would do that.
    pub(crate) fn message_rejection(&self) -> Option<&str> {
        self.unrouted_messages.as_ref()?.rejection.as_deref()
    }

    /// Translates an event into a record. Returns `None` if the event is ignored or dropped.
    ///
    /// # Errors
    /// Fails if the event is invalid, its table may be a renamed outbox, the stream has not
    /// described the table, or a schema ID has yet to be requested.
    pub(crate) fn translate<'a>(
        &'a mut self,
        event: &'a Event<'_>,
        position: Position,
    ) -> Result<Option<TranslatedRecord<'a>>, TranslationFailure> {
        self.translate_as(Form::Wire, event, position)
    }

    /// Like [`Self::translate`], with Avro keys and values in the given form.
    pub(crate) fn translate_as<'a>(
        &'a mut self,
        form: Form,
        event: &'a Event<'_>,
        position: Position,
    ) -> Result<Option<TranslatedRecord<'a>>, TranslationFailure> {
        self.start_event(event, position);

        let encoder = &mut RowEncoder {
            router: &mut self.router,
            header_converter: &self.settings.converters.header,
            context_headers: &self.headers.context,
            state: &mut self.state,
            arena: &mut self.arena,
        };
        let encoded = match event {
            Event::Row(row) => match self.tables.table_to_encode(row.relation)? {
                StreamTable::Outbox(table) => encoder.encode(
                    table,
                    row,
                    &position,
                    &mut self.computed_text,
                    &mut self.document,
                )?,
                StreamTable::Unrouted(table) => table.encode(encoder, row, &position)?,
                StreamTable::Predating(table) => {
                    return Err(TranslationFailure::Predating(table.describe()));
                }
                _ => return Ok(None),
            },
            Event::Message(message) => match (&mut self.messages, &mut self.unrouted_messages) {
                (Some(outbox), _) => outbox.encode(encoder, message)?,
                (None, Some(unrouted)) => unrouted.encode(encoder, message, position)?,
                (None, None) => return Ok(None),
            },
        };
        self.is_dropped = encoded.is_none();
        let Some(mut encoded) = encoded else {
            return Ok(None);
        };

        // A schema's ID depends on the topic, so an Avro key or value can be completed only now.
        let avro = &mut self.state.avro;
        if avro.is_enabled() {
            let topic_override = self.addressing.topic_override.as_ref();
            let topic = topic_override.unwrap_or(&encoded.topic);
            let parts = [&mut encoded.key, &mut encoded.value];
            avro.finish((topic, form), parts, &mut self.arena)?;
        }

        // Nothing more is written to the arena, so its contents can now be borrowed.
        let arena = self.arena.as_slice();
        let key = encoded.key.bytes(arena);
        let value = encoded.value.bytes(arena);
        if value.is_none() && !self.settings.sends_null_values {
            return Ok(None);
        }

        if let Some(position_headers) = &mut self.headers.position {
            position_headers.set(position);
        }
        let effect = self.state.effect.as_deref();
        let selected = &self.state.selected_headers;
        let headers = self
            .headers
            .assemble(&encoded, effect, selected, avro, arena);

        let unmapped_topic =
            effect.map_or(encoded.unmapped_topic, |it| it.unmapped_topic.as_deref());
        let properties = &mut self.state.properties;
        let topic = self
            .addressing
            .apply(encoded.topic, unmapped_topic, key, &headers, properties);

        Ok(Some(TranslatedRecord {
            topic,
            partition: encoded.partition,
            timestamp: encoded.timestamp,
            key,
            value,
            headers,
            properties,
            trace: self.headers.trace.as_ref().map(|trace| &trace.current),
        }))
    }

    /// Discards the most recent record, and returns the memory that a large one has taken.
    pub(crate) fn discard_record(&mut self) {
        if self.state.avro.is_enabled() {
            self.state.avro.clear();
        }
        for buffer in [&mut self.arena, &mut self.computed_text, &mut self.document] {
            buffer.clear();
            if buffer.capacity() > MAX_RETAINED_ARENA_BYTES {
                // Unlike freeing a large block, this does not make glibc keep later ones.
                buffer.shrink_to(1);
            }
        }
    }

    /// Discards the previous record, and reads what is derived from the event before its conversion.
    fn start_event(&mut self, event: &Event<'_>, position: Position) {
        self.discard_record();
        self.state.properties.clear();
        self.state.effect = None;

        self.set_digest(event, position);
        if self.is_tracing() {
            self.read_trace(event);
        }
    }
}
