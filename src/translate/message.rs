//! Translates logical decoding messages into records.

mod computed;
mod selected;

use std::borrow::Cow;
use std::sync::Arc;

use super::envelope::{EnvelopeMember, build_envelope};
use super::numeric::validate_partition;
use super::payload::{TranslationState, is_blank, warn_expansion_failed, write, write_part};
use super::problem::{EventProblem, MessageProblem, TranslationFailure};
use super::record::{EncodedRecord, Headers};
use super::transform::{TransformResult, transform};
use crate::convert::{
    self, Column, Converter, Data, Expansion, ExpansionError, Field, Kind, Piece, Schema,
};
use crate::model::{JsonPath, MatchError, NameFilter, Outbox, TopicName};
use crate::router::{
    self, Chain, MessageOptions, MissingColumn, Place, Router, Selector, SelectorError,
    TransformRecord,
};

/// A logical decoding message whose content is an event encoded as a JSON object.
pub(crate) struct EventMessage<'a> {
    /// The message prefix, which identifies the intended consumer.
    pub(crate) prefix: &'a str,
    pub(crate) content: &'a [u8],
}

/// An outbox without a table. Its messages are written by `pg_logical_emit_message` and decoded by
/// `DecodeLogicalDecodingMessageContent` before they are routed.
pub(crate) struct MessageOutbox {
    pub(crate) filter: NameFilter,
    /// Decodes the message content into the event's fields.
    pub(crate) decoder: Expansion,
    /// Expands a string payload into a struct.
    pub(crate) expansion: Option<Expansion>,
    pub(crate) router: router::RouterSettings,
    pub(crate) converters: convert::Options,
    pub(crate) chain: Arc<Chain>,
    /// The topic before routing.
    pub(crate) source_topic: String,
}

/// The schema and value of an event field, equivalent to a Kafka Connect struct field.
type TypedValue<'f> = (&'f Schema, &'f Data);

impl MessageOutbox {
    /// Returns whether messages with this prefix are events.
    pub(crate) fn accepts_prefix(&self, prefix: &str) -> Result<bool, MatchError> {
        self.filter.includes(prefix)
    }

    /// Returns the event ID for use in error messages, if the event has one.
    pub(crate) fn event_id(&self, message: &EventMessage<'_>) -> Option<String> {
        let event = self.decode(message).ok()?;
        let (schema, data) = event.get(&self.router.id_column)?;
        let mut id = Vec::new();
        let is_present = Converter::String.write(Some(schema), data, &mut id).ok()?;
        is_present.then(|| String::from_utf8_lossy(&id).into_owned())
    }

    /// Returns the routing key, if that is computed and the message has its fields.
    pub(super) fn raw_routing_key(&self, message: &EventMessage<'_>) -> Option<Vec<u8>> {
        let mut event = self.decode(message).ok()?;
        let computed = &self.router.message().computed;
        event.add_computed(computed, message).ok()?;
        event.property(MessageOptions::ROUTING_KEY).map(Vec::from)
    }

    /// Encodes the parts of a message's record, appending any converted bytes to `arena`.
    ///
    /// # Errors
    /// Fails if the event is invalid and cannot be sent.
    pub(crate) fn encode<'a>(
        &'a self,
        message: &EventMessage<'_>,
        router: &mut Router,
        state: &mut TranslationState,
        arena: &mut Vec<u8>,
    ) -> Result<EncodedRecord<'a>, TranslationFailure> {
        let options = &self.router;
        let mut event = self.decode(message)?;
        event.add_computed(&options.message().computed, message)?;
        let parts = options.part_columns();
        let selected_value = self.select_value(message)?;
        let payload = event.require(parts.payload.0, parts.payload.1)?;
        let payload = selected_value
            .as_ref()
            .map_or(payload, |(schema, data)| (schema, data));
        let route = match parts.route {
            None => Cow::Owned(options.topic_pattern()),
            Some((field, option)) => match event.require(field, option)? {
                (_, Data::Text(route)) => Cow::Borrowed(route.as_str()),
                (_, Data::Null) if options.message().accepts_null_route() => Cow::Borrowed(""),
                (_, Data::Integer(route)) if options.message().topic.is_some() => {
                    Cow::Owned(route.to_string())
                }
                _ => {
                    let field = field.to_owned();
                    return Err(MessageProblem::RouteNotText { field }.into());
                }
            },
        };
        if let Some(field) = &options.timestamp_column {
            event.require(field, "table.field.event.timestamp")?;
            let field = field.clone();
            return Err(MessageProblem::NotATimestamp { field }.into());
        }
        let selected_key = self.select_key(message)?;
        let key = match parts.key {
            Some((field, option)) if options.message().key_field().is_none() => {
                Some(event.require(field, option)?)
            }
            _ => selected_key.as_ref().map(|(schema, data)| (schema, data)),
        };
        let id = event.require(&options.id_column, "table.field.event.id")?;

        let (mut headers, partition, members) = self.apply_placements(&event, id, arena)?;
        headers.retain(|(name, _)| !options.message().names_header(name));
        let selected = &mut state.selected_headers;
        selected.clear();
        for (name, field) in &options.message().named_headers {
            if let Some((_, Data::Text(text))) = field.as_ref().and_then(|it| event.get(it)) {
                selected.add(name, Some(text.as_bytes()), &self.converters.header, arena)?;
            }
        }
        if let Some(selector) = &options.message().headers {
            let json = message.field_text(selector)?;
            let source = (selector, json.as_deref().map(str::as_bytes));
            selected.select(source, &headers, &self.converters.header, arena)?;
        }
        let topic = router.resolve_topic(&route)?;
        let has_envelope = options.has_envelope();
        let is_omitted = options.tombstone_on_empty
            && match payload.1 {
                Data::Text(text) => is_blank(text.as_bytes()),
                data => data.is_null(),
            };
        let is_tombstone = is_omitted || payload.1.is_null() && !has_envelope;
        let added_headers = headers.iter().map(|(name, _)| *name);
        let added_headers = added_headers.chain(state.selected_headers.names());
        let transform_result = self.apply_transforms(&topic, added_headers, is_tombstone)?;
        let metadata = transform_result.as_ref().map(|it| &it.metadata);
        let key_metadata = metadata.and_then(|it| it.key.as_ref());
        let metadata = metadata.and_then(|it| it.value.as_ref());
        let key = match (key.zip(parts.key), state.avro.key.as_deref_mut()) {
            (None, _) => Piece::Null,
            (Some((key, (field, _))), Some(avro))
                if avro.selects_schema() && avro.accepts(key.0) =>
            {
                let input = self.field_input(message, field, key, avro.needs_exact_schema(false));
                avro.set_input(input.with_metadata(key_metadata))?;
                Piece::Null
            }
            (Some(((schema, data), _)), avro) => {
                let schema = schema.clone().with_metadata(key_metadata);
                write_part((&self.converters.key, avro), (&schema, data), arena)?
            }
        };
        let selects_schema = (state.avro.value.as_deref())
            .is_some_and(|avro| avro.selects_schema() && (has_envelope || avro.accepts(payload.0)));
        let value = if is_omitted {
            Piece::Null
        } else if selects_schema {
            self.set_selected_value((message, &event), (&route, payload), metadata, state)?;
            Piece::Null
        } else {
            let mut value = self.payload(message, payload, state);
            if has_envelope {
                let version = self.version(&event)?;
                let name = (state.names).get_or_insert(version, &value.0, || route.into_owned());
                value = build_envelope(name, version, value, members);
            }
            let converter = (&self.converters.value, state.avro.value.as_deref_mut());
            write_part(
                converter,
                (&value.0.with_metadata(metadata), &value.1),
                arena,
            )?
        };
        for column in &self.router.message().computed {
            if let Some(property) = MessageOptions::property(&column.name) {
                state.properties.set(property, event.property(&column.name));
            }
        }
        Ok(EncodedRecord {
            topic: transform_result.as_ref().map_or(topic, |transform_result| {
                Arc::clone(&transform_result.topic)
            }),
            partition,
            timestamp: None,
            key,
            value,
            headers,
            has_context: false,
            transform_result,
        })
    }

    /// Returns the key if it is selected from a field's JSON, and present there.
    fn select_key(
        &self,
        message: &EventMessage<'_>,
    ) -> Result<Option<(Schema, Data)>, SelectorError> {
        let Some(selector) = self.router.message().key_field() else {
            return Ok(None);
        };
        let json = message.field_text(selector)?;
        let key = selector.key(json.as_deref().map(str::as_bytes))?;
        Ok(key.map(|key| {
            (
                Column::text().schema().clone(),
                Data::Text(key.into_owned()),
            )
        }))
    }

    /// Returns the payload if it is selected from a field's JSON.
    fn select_value(
        &self,
        message: &EventMessage<'_>,
    ) -> Result<Option<(Schema, Data)>, SelectorError> {
        let Some(selector) = self.router.message().value_field() else {
            return Ok(None);
        };
        let json = message.field_text(selector)?;
        let value = selector.value(json.as_deref().map(str::as_bytes))?;
        let data = value.map_or(Data::Null, |json| Data::Text(json.to_owned()));
        Ok(Some((Column::json().schema().clone(), data)))
    }

    fn decode(&self, message: &EventMessage<'_>) -> Result<DecodedEvent, MessageProblem> {
        match self.decoder.decode(message.content) {
            Ok((
                Schema {
                    kind: Kind::Struct(fields),
                    ..
                },
                Data::Struct(values),
            )) => Ok(DecodedEvent { fields, values }),
            Ok(_) => Err(MessageProblem::NoEvent(ExpansionError::NoStructure)),
            Err(reason) => Err(MessageProblem::NoEvent(reason)),
        }
    }

    /// Returns the headers (including `id`), partition and envelope fields set by field placements.
    fn apply_placements<'a>(
        &'a self,
        event: &DecodedEvent,
        id: TypedValue<'_>,
        arena: &mut Vec<u8>,
    ) -> Result<(Headers<'a>, Option<i32>, Vec<EnvelopeMember>), EventProblem> {
        const OPTION: &str = "table.fields.additional.placement";
        let converter = &self.converters.header;
        let mut headers = Headers::new();
        headers.push((router::ID_HEADER, write(converter, id, arena)?));
        let (mut partition, mut members) = (None, Vec::new());
        for placement in &self.router.placements {
            let name = placement.name.as_str();
            let (schema, data) = match event.require(&placement.column, OPTION) {
                Ok(value) => value,
                Err(_) if self.router.missing_column == MissingColumn::Ignore => continue,
                Err(error) => return Err(error.into()),
            };
            match placement.place {
                Place::Header => headers.push((name, write(converter, (schema, data), arena)?)),
                Place::Envelope => members.push((name.into(), schema.clone(), data.clone())),
                Place::Partition => {
                    partition = event
                        .integer(&placement.column, "the partition placement")?
                        .map(validate_partition)
                        .transpose()?;
                }
            }
        }
        Ok((headers, partition, members))
    }

    /// Returns the payload, expanded if configured and possible.
    fn payload(
        &self,
        message: &EventMessage<'_>,
        (schema, data): TypedValue<'_>,
        state: &mut TranslationState,
    ) -> (Schema, Data) {
        let text = match data {
            Data::Text(text) => Some(text.as_str()),
            _ => None,
        };
        if let (Some(expansion), Some(text)) = (&self.expansion, text) {
            match expansion.expand_named(self.router.part_columns().payload.0, text) {
                Ok(expanded_payload) => return expanded_payload,
                Err(reason) => warn_expansion_failed(
                    || message.outbox(),
                    &reason,
                    &mut state.expansion_warnings,
                ),
            }
        }
        (schema.clone(), data.clone())
    }

    fn version(&self, event: &DecodedEvent) -> Result<Option<i64>, MessageProblem> {
        const OPTION: &str = "table.field.event.schema.version";
        match &self.router.version_column {
            Some(field) => event.integer(field, OPTION),
            None => Ok(None),
        }
    }

    /// Applies the transforms before and after the router. Returns `None` if there are none.
    fn apply_transforms<'a>(
        &'a self,
        topic: &TopicName,
        added_headers: impl Iterator<Item = &'a str>,
        is_tombstone: bool,
    ) -> Result<Option<Arc<TransformResult>>, EventProblem> {
        if self.chain.is_router_only() {
            return Ok(None);
        }
        let record = TransformRecord::bare(self.source_topic.clone());
        let result = transform(&self.chain, record, added_headers, topic, is_tombstone)?;
        Ok(Some(Arc::new(result)))
    }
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

    fn require(&self, name: &str, option: &'static str) -> Result<TypedValue<'_>, MessageProblem> {
        self.get(name).ok_or_else(|| MessageProblem::MissingField {
            field: name.to_owned(),
            option,
        })
    }

    /// Returns the value of a nullable 32-bit integer field.
    fn integer(&self, name: &str, option: &'static str) -> Result<Option<i64>, MessageProblem> {
        match self.require(name, option)? {
            (
                Schema {
                    kind: Kind::Int32, ..
                },
                Data::Integer(number),
            ) => Ok(Some(*number)),
            (_, Data::Null) => Ok(None),
            _ => Err(MessageProblem::NotAnInteger {
                field: name.to_owned(),
                option,
            }),
        }
    }
}
