//! Translates logical decoding messages into records.

mod computed;

use std::borrow::Cow;
use std::sync::Arc;

use super::TranslatorConfig;
use super::event_router::{EventField, EventRouter, OutboxEvent};
use super::event_row::ReplicationOrigin;
use super::numeric::validate_partition;
use super::pipeline::Pipeline;
use super::problem::{EventProblem, MessageProblem, TranslationFailure};
use super::record::EncodedRecord;
use super::row_encoder::RowEncoder;
use crate::convert::{
    Column, Converter, Data, Expansion, ExpansionError, ExpansionFailure, ExpansionLimit, Field,
    Kind, Schema,
};
use crate::model::{JsonPath, MatchError, NameFilter, Outbox};
use crate::router::{
    self, ConnectRecord, MessageOptions, MissingColumn, Part, Place, RecordHeader, Selector,
    SelectorError, TransformChain, message_value,
};

/// A logical decoding message. For the router, its content is an event encoded as a JSON object.
pub(crate) struct EventMessage<'a> {
    /// The message prefix, which identifies the intended consumer.
    pub(crate) prefix: &'a str,
    pub(crate) content: &'a [u8],
    /// The node on which the transaction was first made, if it was replicated to this one.
    pub(crate) origin: Option<Arc<ReplicationOrigin>>,
}

/// An outbox without a table. Its messages are written by `pg_logical_emit_message` and decoded by
/// `DecodeLogicalDecodingMessageContent` before they are routed.
pub(crate) struct MessageOutbox {
    filter: NameFilter,
    /// The record with which each message enters the chain.
    record: ConnectRecord,
    fields: MessageFields,
    router: EventRouter,
    pipeline: Pipeline,
}

/// Finds an event's fields in a message.
struct MessageFields {
    /// Decodes the message content into the event's fields.
    decoder: Expansion,
    limit: ExpansionLimit,
    /// Whether a field that no schema fits becomes a string.
    needs_schema: bool,
    router: router::RouterSettings,
}

/// The schema and value of an event field, equivalent to a Kafka Connect struct field.
type TypedValue<'f> = (&'f Schema, &'f Data);

impl MessageOutbox {
    /// Returns `None` unless logical decoding messages are enabled.
    pub(super) fn new(config: &TranslatorConfig<'_>) -> Option<Self> {
        let filter = config.messages.clone()?;
        let topic = TransformChain::message_topic(&config.topic_prefix);
        let value = message_value(!config.chain.decodes_messages());

        Some(Self {
            filter,
            record: ConnectRecord::new(topic.into(), Part::NULL, value),
            fields: MessageFields {
                decoder: config.decoder,
                limit: config.expansion_limit,
                needs_schema: config.converters.value.needs_payload_schema(),
                router: config.router.clone(),
            },
            router: EventRouter::new(
                &config.router,
                config.expansion,
                config.expansion_limit,
                &config.converters.value,
            ),
            pipeline: Pipeline::new(TransformChain::clone(&config.chain), &config.converters),
        })
    }

    /// Returns whether messages with this prefix are events.
    pub(crate) fn accepts_prefix(&self, prefix: &str) -> Result<bool, MatchError> {
        self.filter.includes(prefix)
    }

    /// Returns the event ID for use in error messages, if the event has one.
    pub(crate) fn event_id(&self, message: &EventMessage<'_>) -> Option<String> {
        let name = &self.fields.router.id_column;
        let event = match self.fields.decode(message) {
            Ok(event) => event,
            Err(TranslationFailure::Event(_) | TranslationFailure::Other(_)) => return None,
            // A message that is too large to decode still needs its ID, by which it can be skipped.
            Err(_) => {
                let id = JsonPath::new(vec![name.clone()])
                    .find(message.content)
                    .ok()??;
                return id.to_text().ok()?.map(Cow::into_owned);
            }
        };

        let (schema, data) = event.get(name)?;
        let mut id = Vec::new();
        let is_present = Converter::String.write(Some(schema), data, &mut id).ok()?;
        is_present.then(|| String::from_utf8_lossy(&id).into_owned())
    }

    /// Returns the routing key, if that is computed and the message has its fields.
    pub(super) fn raw_routing_key(&self, message: &EventMessage<'_>) -> Option<Vec<u8>> {
        let mut event = self.fields.decode(message).ok()?;
        let computed = &self.fields.router.message().computed;
        event.add_computed(computed, message).ok()?;
        event.property(MessageOptions::ROUTING_KEY).map(Vec::from)
    }

    /// Encodes the parts of a message's record. Returns `None` if a transform drops it.
    ///
    /// # Errors
    /// Fails if the event is invalid and cannot be sent.
    pub(super) fn encode(
        &mut self,
        encoder: &mut RowEncoder<'_>,
        message: &EventMessage<'_>,
    ) -> Result<Option<EncodedRecord<'_>>, TranslationFailure> {
        let transformed = self
            .pipeline
            .transform_event(self.record.clone(), |record| {
                let mut decoded = self.fields.decode(message)?;
                decoded.add_computed(&self.fields.router.message().computed, message)?;

                let event = self.fields.read(encoder, message, &decoded)?;
                self.router
                    .apply(record, event, || message.outbox(), encoder.state)
            })?;
        let Some(record) = transformed else {
            return Ok(None);
        };

        let avro = &mut encoder.state.avro;
        self.pipeline.convert(record, avro, encoder.arena).map(Some)
    }
}

impl MessageFields {
    /// Searches a message for the configured fields, because it has no fixed schema.
    fn read<'e>(
        &'e self,
        encoder: &mut RowEncoder<'_>,
        message: &EventMessage<'e>,
        decoded: &'e DecodedEvent,
    ) -> Result<OutboxEvent<'e>, TranslationFailure> {
        let options = &self.router;
        let parts = options.part_columns();

        let selected_value = self.select_value(message)?;
        let (name, option) = parts.payload;
        let whole_payload = decoded.require(name, option)?;
        let part = selected_value.unwrap_or_else(|| to_part(whole_payload));
        let payload = EventField { name, part };

        let route = match parts.route {
            Some((field, option)) => self.read_route(decoded, field, option)?,
            None => Cow::Owned(options.topic_pattern()),
        };
        self.refuse_timestamp(decoded)?;

        let (name, part) = match parts.key {
            Some((name, option)) if options.message().key_field().is_none() => {
                (name, to_part(decoded.require(name, option)?))
            }
            _ => ("", self.select_key(message)?.unwrap_or(Part::NULL)),
        };
        let id = decoded.require(&options.id_column, "table.field.event.id")?;

        let mut event = OutboxEvent {
            topic: encoder.router.resolve_topic(&route)?,
            route,
            partition: None,
            timestamp: None,
            key: EventField { name, part },
            payload,
            headers: vec![RecordHeader::new(router::ID_HEADER, to_part(id))],
            members: Vec::new(),
            version: self.version(decoded).map_err(EventProblem::from),
            json: Some((message.content, self.decoder.field_names)),
        };
        self.apply_placements(decoded, &mut event)?;
        self.select_headers(encoder, message, decoded, &mut event.headers)?;

        for column in &options.message().computed {
            if let Some(property) = MessageOptions::property(&column.name) {
                encoder
                    .state
                    .properties
                    .set(property, decoded.property(&column.name));
            }
        }
        Ok(event)
    }

    /// Returns the text of the field that determines the topic.
    fn read_route<'e>(
        &self,
        event: &'e DecodedEvent,
        field: &str,
        option: &'static str,
    ) -> Result<Cow<'e, str>, MessageProblem> {
        let options = self.router.message();
        let (_, data) = event.require(field, option)?;
        match data {
            Data::Text(route) => Ok(Cow::Borrowed(route)),
            Data::Null if options.accepts_null_route() => Ok(Cow::Borrowed("")),
            Data::Integer(route) if options.topic.is_some() => Ok(Cow::Owned(route.to_string())),
            _ => Err(MessageProblem::RouteNotText {
                field: field.to_owned(),
            }),
        }
    }

    /// Fails if the options name a timestamp field, because decoded JSON has no timestamp type.
    fn refuse_timestamp(&self, event: &DecodedEvent) -> Result<(), MessageProblem> {
        let Some(field) = &self.router.timestamp_column else {
            return Ok(());
        };
        event.require(field, "table.field.event.timestamp")?;
        Err(MessageProblem::NotATimestamp {
            field: field.clone(),
        })
    }

    /// Applies the message options to the event's own `headers`.
    fn select_headers(
        &self,
        encoder: &mut RowEncoder<'_>,
        message: &EventMessage<'_>,
        event: &DecodedEvent,
        headers: &mut Vec<RecordHeader>,
    ) -> Result<(), TranslationFailure> {
        let options = self.router.message();
        headers.retain(|header| !options.names_header(&header.name));

        let (converter, arena) = (encoder.header_converter, &mut *encoder.arena);
        let selected = &mut encoder.state.selected_headers;
        selected.clear();

        for (name, field) in &options.named_headers {
            if let Some(field) = field
                && let Some((_, Data::Text(text))) = event.get(field)
            {
                selected.add(name, Some(text.as_bytes()), converter, arena)?;
            }
        }

        if let Some(selector) = &options.headers {
            let json = message.field_text(selector)?;
            let json = json.as_deref().map(str::as_bytes);
            let own = headers.iter().map(|header| &*header.name);
            selected.select((selector, json), own, converter, arena)?;
        }

        selected.move_to(headers, arena);
        Ok(())
    }

    /// Returns the key if it is selected from a field's JSON, and present there.
    fn select_key(&self, message: &EventMessage<'_>) -> Result<Option<Part>, SelectorError> {
        let Some(selector) = self.router.message().key_field() else {
            return Ok(None);
        };
        let json = message.field_text(selector)?;
        let key = selector.key(json.as_deref().map(str::as_bytes))?;
        Ok(key.map(|key| {
            Part::new(
                Column::text().schema().clone(),
                Data::Text(key.into_owned()),
            )
        }))
    }

    /// Returns the payload if it is selected from a field's JSON.
    fn select_value(&self, message: &EventMessage<'_>) -> Result<Option<Part>, SelectorError> {
        let Some(selector) = self.router.message().value_field() else {
            return Ok(None);
        };
        let json = message.field_text(selector)?;
        let value = selector.value(json.as_deref().map(str::as_bytes))?;
        let data = value.map_or(Data::Null, |json| Data::Text(json.to_owned()));
        Ok(Some(Part::new(Column::json().schema().clone(), data)))
    }

    /// Decodes the message's content, which must be a JSON object.
    fn decode(&self, message: &EventMessage<'_>) -> Result<DecodedEvent, TranslationFailure> {
        let text = String::from_utf8_lossy(message.content);
        let expanded = self
            .decoder
            .read_message(self.needs_schema, &text, self.limit);
        let (schema, data) = match expanded.and_then(|expanded| Ok(expanded.to_tree(None)?)) {
            Ok(tree) => tree,
            Err(ExpansionFailure::Unsuitable(reason)) => {
                return Err(MessageProblem::NoEvent(reason).into());
            }
            Err(ExpansionFailure::Oversized(error)) => return Err(error.into()),
        };

        match (schema.kind, data) {
            (Kind::Struct(fields), Data::Struct(values)) => Ok(DecodedEvent { fields, values }),
            _ => Err(MessageProblem::NoEvent(ExpansionError::NoStructure).into()),
        }
    }

    /// Gives the event the headers, partition and envelope fields of the field placements.
    fn apply_placements<'e>(
        &'e self,
        decoded: &DecodedEvent,
        event: &mut OutboxEvent<'e>,
    ) -> Result<(), EventProblem> {
        const OPTION: &str = "table.fields.additional.placement";
        for placement in &self.router.placements {
            let (name, alias) = (placement.column.as_str(), placement.name.as_str());
            let part = match decoded.require(name, OPTION) {
                Ok(value) => to_part(value),
                Err(_) if self.router.missing_column == MissingColumn::Ignore => continue,
                Err(error) => return Err(error.into()),
            };

            match placement.place {
                Place::Header => event.headers.push(RecordHeader::new(alias, part)),
                Place::Envelope => event
                    .members
                    .push((alias.into(), EventField { name, part })),
                Place::Partition => {
                    let partition = decoded.integer(name, "the partition placement")?;
                    event.partition = partition.map(validate_partition).transpose()?;
                }
            }
        }
        Ok(())
    }

    /// Returns the version of the envelope's schema, if the options name a field for it.
    fn version(&self, event: &DecodedEvent) -> Result<Option<i64>, MessageProblem> {
        const OPTION: &str = "table.field.event.schema.version";
        match &self.router.version_column {
            Some(field) => event.integer(field, OPTION),
            None => Ok(None),
        }
    }
}

fn to_part((schema, data): TypedValue<'_>) -> Part {
    Part::new(schema.clone(), data.clone())
}

impl EventMessage<'_> {
    /// Returns the field that takes the place of a selector's column. It can be JSON, or a string
    /// that contains JSON.
    pub(super) fn field_text(
        &self,
        selector: &Selector,
    ) -> Result<Option<Cow<'_, str>>, SelectorError> {
        let field = JsonPath::new(vec![selector.column.clone()]).find(self.content);
        let text = field.and_then(|field| field.map_or(Ok(None), |field| field.to_text()));
        text.map_err(|cause| selector.error(cause))
    }

    /// Returns the outbox that the message was written to.
    pub(crate) fn outbox(&self) -> Outbox {
        Outbox::Messages {
            prefix: self.prefix.to_owned(),
        }
    }
}

/// The decoded fields and values of an event.
struct DecodedEvent {
    fields: Arc<[Field]>,
    values: Vec<Data>,
}

impl DecodedEvent {
    fn get(&self, name: &str) -> Option<TypedValue<'_>> {
        let mut fields = self.fields.iter().zip(&self.values);
        let (field, value) = fields.find(|(field, _)| *field.name == *name)?;
        Some((&field.schema, value))
    }

    /// Returns a field that must exist. The error names the `option` that asks for it.
    fn require(&self, name: &str, option: &'static str) -> Result<TypedValue<'_>, MessageProblem> {
        self.get(name).ok_or_else(|| MessageProblem::MissingField {
            field: name.to_owned(),
            option,
        })
    }

    /// Returns the value of a nullable 32-bit integer field.
    fn integer(&self, name: &str, option: &'static str) -> Result<Option<i64>, MessageProblem> {
        match self.require(name, option)? {
            (schema, Data::Integer(number)) if schema.kind == Kind::Int32 => Ok(Some(*number)),
            (_, Data::Null) => Ok(None),
            _ => Err(MessageProblem::NotAnInteger {
                field: name.to_owned(),
                option,
            }),
        }
    }
}
