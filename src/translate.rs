//! Translates events (outbox rows and logical decoding messages) into records.
//!
//! The router determines the topic and field placement, and the converters serialise the values.
//! This module is independent of both the source and the sink.

pub(crate) mod avro;
mod columns;
mod computed;
mod envelope;
mod event;
mod large_objects;
mod message;
mod message_id;
mod numeric;
mod omission;
mod outbox_table;
mod payload;
mod placeholders;
mod position;
mod problem;
mod record;
mod selected;
mod tables;
#[cfg(test)]
mod tests;
mod trace;
mod transform;

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use smallvec::SmallVec;

use crate::convert::{self, Expansion, Schema};
use crate::model::{
    AvroConverters, Header, MessageProperty, NameFilter, RelationId, TableName, TableSelection,
    TopicName, TypeNames,
};
use crate::router::{self, Chain, Router, RoutingKey};
use avro::{AvroSerializers, Form};
use message::MessageOutbox;
use message_id::MessageIds;
use omission::DiscardLog;
use payload::TranslationState;
use position::PositionHeaders;
use record::{encode, transformed_headers};
use selected::SelectedHeaders;
use tables::StreamTable;
use trace::TraceHeaders;
use transform::TransformResult;

pub(crate) use event::Event;
pub(crate) use large_objects::LargeObjectColumn;
pub(crate) use message::EventMessage;
pub(crate) use payload::write_part;
pub(crate) use position::Position;
pub(crate) use problem::TranslationFailure;
pub use problem::{
    EventProblem, MessageProblem, RecordError, TableError, TableProblem, TranslateError,
};
pub(crate) use record::{EventRow, TranslatedRecord};
pub(crate) use selected::HeaderEquivalence;

// Aliases for names from earlier releases.
#[doc(hidden)]
pub use self::RecordError as NoRecord;

/// The arena is freed if a large value has grown it beyond this size.
const MAX_RETAINED_ARENA_BYTES: usize = 1024 * 1024;

/// Translates events into records by using the router and the converters.
pub(crate) struct EventTranslator {
    router: Router,
    converters: convert::Options,
    avro_converters: AvroConverters,
    expansion: Option<Expansion>,
    chain: Arc<Chain>,
    topic_prefix: String,
    selection: TableSelection,
    /// Headers that are prepended to every record.
    context_headers: Vec<EncodedHeader>,
    /// The encoded header values that transforms insert, keyed by literal.
    literals: HashMap<String, Option<Vec<u8>>>,
    tables: foldhash::HashMap<RelationId, StreamTable>,
    discard_log: DiscardLog,
    /// The message outbox, if logical decoding messages are enabled.
    messages: Option<MessageOutbox>,
    /// The tables that are or were outboxes.
    outboxes: HashSet<RelationId>,
    /// The outboxes in which an event has had a NULL, so that their defaults are needed.
    tables_with_nulls: HashSet<RelationId>,
    type_names: TypeNames,
    /// Whether the source's database can have large objects.
    has_large_objects: bool,
    null_headers: bool,
    null_values: bool,
    state: TranslationState,
    arena: Vec<u8>,
    /// The text of the current row's computed columns.
    computed: Vec<u8>,
    /// The transform result for the most recent record.
    last_transform: Option<Arc<TransformResult>>,
    /// The position headers, if enabled.
    position: Option<PositionHeaders>,
    /// A topic that overrides the destination of all records.
    topic_override: Option<Arc<TopicName>>,
    /// The source of routing keys, if the sink has them.
    routing_key: Option<RoutingKey>,
    /// The message IDs, if the sink has them.
    message_ids: Option<Box<MessageIds>>,
    /// The trace headers, if the connector is configured for tracing.
    trace: Option<Box<TraceHeaders>>,
}

/// A header name and its nullable value.
type EncodedHeader = (String, Option<Vec<u8>>);

/// The configuration of a [`EventTranslator`].
pub(crate) struct TranslatorConfig<'c> {
    pub(crate) router: router::RouterSettings,
    pub(crate) converters: convert::Options,
    pub(crate) avro: AvroConverters,
    pub(crate) expansion: Option<Expansion>,
    pub(crate) chain: Arc<Chain>,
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
    pub(crate) fn new(config: TranslatorConfig<'_>) -> Result<Self, convert::ConvertError> {
        let converter = &config.converters.header;
        let mut context_headers = Vec::with_capacity(config.context_headers.len());
        for (name, text) in config.context_headers {
            let value = converter.bytes(&Schema::text(), &text.as_str().into())?;
            context_headers.push(((*name).to_owned(), value));
        }
        let mut literals = HashMap::new();
        for literal in config.chain.literals() {
            let (schema, data) = convert::literal(literal);
            literals.insert(literal.to_string(), converter.bytes(&schema, &data)?);
        }
        let messages = config.messages.map(|filter| MessageOutbox {
            filter,
            decoder: config.decoder,
            expansion: config.expansion,
            router: config.router.clone(),
            converters: config.converters.clone(),
            chain: Arc::clone(&config.chain),
            source_topic: Chain::message_topic(&config.topic_prefix),
        });
        let id_source = config.router.message().id;
        Ok(Self {
            message_ids: id_source.map(|it| Box::new(MessageIds::new(it, &config.topic_prefix))),
            trace: TraceHeaders::new(&config.router, &config.chain, &config.topic_prefix)
                .map(Box::new),
            routing_key: config.router.message().routing_key.clone(),
            router: Router::with_settings(config.router),
            converters: config.converters,
            expansion: config.expansion,
            topic_prefix: config.topic_prefix,
            selection: config.selection,
            context_headers,
            literals,
            tables: foldhash::HashMap::default(),
            discard_log: DiscardLog::default(),
            messages,
            outboxes: HashSet::new(),
            tables_with_nulls: HashSet::new(),
            type_names: TypeNames::new(),
            has_large_objects: false,
            null_headers: config.null_headers,
            null_values: config.null_values,
            state: TranslationState {
                names: Default::default(),
                properties: Default::default(),
                expansion_warnings: Default::default(),
                selected_headers: SelectedHeaders::new(config.is_same_header),
                avro: AvroSerializers::new(&config.avro),
            },
            avro_converters: config.avro,
            chain: config.chain,
            arena: Vec::new(),
            computed: Vec::new(),
            last_transform: None,
            position: config.position_headers.then(PositionHeaders::default),
            topic_override: None,
        })
    }

    /// Redirects all records to the given topic. `None` removes the redirect.
    pub(crate) fn redirect(&mut self, topic: Option<TopicName>) {
        self.topic_override = topic.map(Arc::new);
    }

    /// Returns whether this table's rows must be counted to compute position headers.
    pub(crate) fn should_count_rows(&self, relation: RelationId) -> bool {
        self.position.is_some()
            && matches!(self.tables.get(&relation), Some(StreamTable::Outbox(_)))
    }

    /// Returns whether messages with this prefix are events.
    pub(crate) fn accepts_prefix(&self, prefix: &str) -> Result<bool, TranslateError> {
        let Some(messages) = &self.messages else {
            return Ok(false);
        };
        let result = messages.accepts_prefix(prefix);
        result.map_err(|reason| TranslateError::Prefix {
            prefix: prefix.to_owned(),
            why: reason,
        })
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
        let has_avro = self.state.avro.is_enabled();
        if has_avro {
            self.state.avro.clear();
        }
        for buffer in [&mut self.arena, &mut self.computed] {
            buffer.clear();
            if buffer.capacity() > MAX_RETAINED_ARENA_BYTES {
                *buffer = Vec::new();
            }
        }
        self.state.properties.clear();
        self.set_digest(event);
        if self.is_tracing() {
            self.read_trace(event);
        }
        let mut encoded_record = match event {
            Event::Row(event) => {
                let table = match self.tables.get_mut(&event.relation) {
                    Some(StreamTable::Outbox(table)) => table,
                    Some(StreamTable::Foreign(_) | StreamTable::Ignored) => return Ok(None),
                    Some(StreamTable::PossiblyRenamed { current, known }) => {
                        return Err(TranslateError::from(renamed_error(current, known)).into());
                    }
                    None => return Err(TranslateError::Undescribed(event.relation).into()),
                };
                if let Some(column) = table.watch_payload(&event.row) {
                    large_objects::warn_about_number(&column);
                }
                let (router, converter) = (&mut self.router, &self.converters.header);
                let (state, arena) = (&mut self.state, &mut self.arena);
                let old_key_row = event.old_key_row.as_deref();
                match &table.computed {
                    None => encode(
                        table,
                        (&event.row, old_key_row),
                        router,
                        converter,
                        state,
                        arena,
                    )?,
                    Some(computed) => {
                        let row = computed.extend(&event.row, &mut self.computed)?;
                        encode(table, (&row, old_key_row), router, converter, state, arena)?
                    }
                }
            }
            Event::Message(message) => {
                let Some(messages) = &self.messages else {
                    return Ok(None);
                };
                let (state, arena) = (&mut self.state, &mut self.arena);
                messages.encode(message, &mut self.router, state, arena)?
            }
        };
        let transformed = encoded_record.transform_result.as_ref();
        if has_avro && !transformed.is_some_and(|transformed| transformed.is_dropped) {
            let topic = self
                .topic_override
                .as_ref()
                .unwrap_or(&encoded_record.topic);
            let parts = [&mut encoded_record.key, &mut encoded_record.value];
            (self.state.avro).finish((topic, form), parts, &mut self.arena)?;
        }
        if let Some(headers) = &mut self.position {
            headers.set(position);
        }
        // Nothing more is written to the arena, so its contents can now be borrowed.
        let arena = self.arena.as_slice();
        let context = match encoded_record.has_context {
            true => self.context_headers.as_slice(),
            false => &[],
        };
        let context = context.iter().map(|(name, value)| Header {
            name,
            value: value.as_deref(),
        });
        let event_headers = encoded_record.headers.iter().map(|(name, piece)| Header {
            name,
            value: piece.bytes(arena),
        });
        let positions = self.position.iter().flat_map(PositionHeaders::headers);
        let mut headers: SmallVec<[Header<'a>; 12]> = context.chain(event_headers).collect();
        if !self.state.selected_headers.is_empty() {
            headers.extend(self.state.selected_headers.headers(arena));
        }
        self.last_transform = encoded_record.transform_result;
        if let Some(transformed) = &self.last_transform {
            if transformed.is_dropped {
                return Ok(None);
            }
            headers = transformed_headers(transformed, &headers, &self.literals);
        }
        for header in self.state.selected_headers.displaced(arena) {
            headers.insert(0, header);
        }
        if !self.null_headers {
            headers.retain(|header| header.value.is_some());
        }
        if has_avro {
            headers.extend(self.state.avro.headers());
        }
        if let Some(trace) = &self.trace {
            trace.apply(&mut headers);
        }
        headers.extend(positions);
        let value = encoded_record.value.bytes(arena);
        if value.is_none() && !self.null_values {
            return Ok(None);
        }
        let key = encoded_record.key.bytes(arena);

        let properties = &mut self.state.properties;
        let routing_key = match (&self.routing_key, &self.last_transform) {
            (None | Some(RoutingKey::Computed), _) => None,
            (Some(RoutingKey::Constant(text)), _) => Some(text.as_bytes()),
            (Some(RoutingKey::RecordKey), _) => key,
            (Some(RoutingKey::Topic), Some(result)) => Some(result.routed_topic.as_bytes()),
            (Some(RoutingKey::Topic), None) => Some(encoded_record.topic.as_str().as_bytes()),
        };
        if routing_key.is_some() {
            properties.set(MessageProperty::RoutingKey, routing_key);
        }

        let topic_override = self.topic_override.as_ref().map(Arc::clone);
        let topic = topic_override.unwrap_or(encoded_record.topic);
        if let Some(ids) = &mut self.message_ids {
            properties.set(MessageProperty::MessageId, ids.current(&topic, &headers));
        }
        Ok(Some(TranslatedRecord {
            topic,
            partition: encoded_record.partition,
            timestamp: encoded_record.timestamp,
            key,
            value,
            headers,
            properties,
            trace: self.trace.as_ref().map(|trace| &trace.current),
        }))
    }
}

fn renamed_error(current_name: &TableName, previous_name: &TableName) -> Box<TableError> {
    Box::new(TableError {
        table: current_name.clone(),
        why: TableProblem::Renamed {
            known: previous_name.clone(),
        },
    })
}
