//! Translates logical decoding messages into records.

mod computed;
mod selected;

use std::borrow::Cow;
use std::sync::Arc;

use super::avro::AvroSerializer;
use super::envelope::{EnvelopeMember, build_envelope};
use super::numeric::validate_partition;
use super::payload::{TranslationState, is_blank, warn_expansion_failed, write, write_part};
use super::problem::{EventProblem, MessageProblem, TranslationFailure};
use super::record::{EncodedRecord, Headers};
use super::selected::SelectedHeaders;
use super::transform::{TransformResult, transform};
use crate::convert::{
    self, Column, Converter, Data, Expansion, ExpansionError, Field, Kind, Piece, Schema,
};
use crate::model::{JsonPath, MatchError, NameFilter, Outbox, SchemaMetadata, TopicName};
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
        let parts = options.part_columns();
        let mut event = self.decode(message)?;
        event.add_computed(&options.message().computed, message)?;

        // A message has no fixed schema, so each one must be searched for the configured fields.
        let selected_value = self.select_value(message)?;
        let (field, option) = parts.payload;
        let whole_payload = event.require(field, option)?;
        let payload = selected_value.as_ref().map_or(whole_payload, as_typed);
        let route = match parts.route {
            Some((field, option)) => self.read_route(&event, field, option)?,
            None => Cow::Owned(options.topic_pattern()),
        };
        self.refuse_timestamp(&event)?;
        let selected_key = self.select_key(message)?;
        let key = match parts.key {
            Some((field, option)) if options.message().key_field().is_none() => {
                Some(event.require(field, option)?)
            }
            _ => selected_key.as_ref().map(as_typed),
        };
        let id = event.require(&options.id_column, "table.field.event.id")?;

        let (mut headers, partition, members) = self.apply_placements(&event, id, arena)?;
        headers.retain(|(name, _)| !options.message().names_header(name));
        let selected = &mut state.selected_headers;
        self.select_headers(message, &event, &headers, selected, arena)?;

        // The transforms come before the key and the value, whose schemas they can rename.
        let topic = router.resolve_topic(&route)?;
        let (_, payload_data) = payload;
        let is_omitted = options.tombstone_on_empty && is_empty(payload_data);
        let is_tombstone = is_omitted || payload_data.is_null() && !options.has_envelope();
        let header_names = headers.iter().map(|(name, _)| *name);
        let header_names = header_names.chain(selected.names());
        let transform_result = self.apply_transforms(&topic, header_names, is_tombstone)?;
        let metadata = transform_result.as_ref().map(|result| &result.metadata);
        let key_metadata = metadata.and_then(|metadata| metadata.key.as_ref());
        let value_metadata = metadata.and_then(|metadata| metadata.value.as_ref());

        let key = match (key, parts.key) {
            (Some(key), Some((field, _))) => {
                let avro = state.avro.key.as_deref_mut();
                self.encode_key(message, field, key, key_metadata, avro, arena)?
            }
            _ => Piece::Null,
        };

        let value = if is_omitted {
            Piece::Null
        } else if self.selects_value_schema(payload, state) {
            self.set_selected_value(message, &event, &route, payload, value_metadata, state)?;
            Piece::Null
        } else {
            let mut value = self.payload(message, payload, state);
            if options.has_envelope() {
                let version = self.version(&event)?;
                let name = state
                    .names
                    .get_or_insert(version, &value.0, || route.into_owned());
                value = build_envelope(name, version, value, members);
            }

            let (schema, data) = value;
            let converter = (&self.converters.value, state.avro.value.as_deref_mut());
            write_part(
                converter,
                (&schema.with_metadata(value_metadata), &data),
                arena,
            )?
        };

        for column in &options.message().computed {
            if let Some(property) = MessageOptions::property(&column.name) {
                state.properties.set(property, event.property(&column.name));
            }
        }

        Ok(EncodedRecord {
            topic: transform_result
                .as_ref()
                .map_or(topic, |result| Arc::clone(&result.topic)),
            partition,
            timestamp: None,
            key,
            value,
            headers,
            has_context: false,
            transform_result,
        })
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

    /// Collects the headers that the message options add to the event's `own`.
    fn select_headers(
        &self,
        message: &EventMessage<'_>,
        event: &DecodedEvent,
        own: &Headers<'_>,
        selected: &mut SelectedHeaders,
        arena: &mut Vec<u8>,
    ) -> Result<(), TranslationFailure> {
        let options = self.router.message();
        let converter = &self.converters.header;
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
            selected.select((selector, json), own, converter, arena)?;
        }
        Ok(())
    }

    /// Encodes the key, which was read from `field`. An Avro key is completed later.
    fn encode_key<'a>(
        &self,
        message: &EventMessage<'_>,
        field: &str,
        key: TypedValue<'_>,
        metadata: Option<&SchemaMetadata>,
        avro: Option<&mut AvroSerializer>,
        arena: &mut Vec<u8>,
    ) -> Result<Piece<'a>, TranslationFailure> {
        let (schema, data) = key;
        match avro {
            Some(avro) if avro.selects_schema() && avro.accepts(schema) => {
                let input = self.field_input(message, field, key, avro.needs_exact_schema(false));
                avro.set_input(input.with_metadata(metadata))?;
                Ok(Piece::Null)
            }
            avro => {
                let schema = schema.clone().with_metadata(metadata);
                write_part((&self.converters.key, avro), (&schema, data), arena)
            }
        }
    }

    /// Returns whether the value is written with an Avro schema that is selected from the registry.
    fn selects_value_schema(&self, (schema, _): TypedValue<'_>, state: &TranslationState) -> bool {
        state.avro.value.as_ref().is_some_and(|avro| {
            avro.selects_schema() && (self.router.has_envelope() || avro.accepts(schema))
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

    /// Decodes the message's content, which must be a JSON object.
    fn decode(&self, message: &EventMessage<'_>) -> Result<DecodedEvent, MessageProblem> {
        let decoded = self.decoder.decode(message.content);
        let (schema, data) = decoded.map_err(MessageProblem::NoEvent)?;
        match (schema.kind, data) {
            (Kind::Struct(fields), Data::Struct(values)) => Ok(DecodedEvent { fields, values }),
            _ => Err(MessageProblem::NoEvent(ExpansionError::NoStructure)),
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

        let mut partition = None;
        let mut members = Vec::new();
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
        if let (Some(expansion), Data::Text(text)) = (&self.expansion, data) {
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

    /// Returns the version of the envelope's schema, if the options name a field for it.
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

fn as_typed((schema, data): &(Schema, Data)) -> TypedValue<'_> {
    (schema, data)
}

/// Returns whether a payload is null or a blank string.
fn is_empty(payload: &Data) -> bool {
    match payload {
        Data::Text(text) => is_blank(text.as_bytes()),
        data => data.is_null(),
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
