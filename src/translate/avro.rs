//! Serialises keys and values with the Avro converters.
//!
//! A body is encoded first, and framed once the record's topic is known. If its schema ID is not
//! cached, translation fails with [`UnresolvedSchema`]; the caller asks the registry, stores the
//! result and translates the event again. This module therefore performs no I/O.

mod frame;
mod ids;

use std::sync::Arc;

use super::payload::Payload;
use super::problem::TranslationFailure;
use super::selected::KeyEncoder;
use super::{EventTranslator, StreamTable};
use crate::convert::avro::{AvroError, AvroSchema, DataEncoder, Options, ParsedSchema, Transcoder};
use crate::convert::{Data, Kind, Piece, Schema};
use crate::model::{
    AvroConverter, AvroConverters, ErrorClass, Header, RegisteredSchema, SchemaRejection,
    SchemaRequest, SchemaSelection, TopicName,
};
use frame::write_prefix;
pub(crate) use frame::{readable_text, split_frame, to_readable};
pub(crate) use ids::SchemaCache;
use ids::{Resolution, SchemaIds};

/// A body buffer is freed if a large value has grown it beyond this size.
const MAX_RETAINED_BYTES: usize = 1024 * 1024;

/// The form in which Avro keys and values are produced.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Form {
    /// The bytes to send, which need a schema ID.
    Wire,
    /// The value as JSON (see [`to_readable`]), which needs no registry and is never sent.
    Readable,
}

/// A schema whose ID must be requested before a record can be built.
#[derive(Debug)]
pub(crate) struct UnresolvedSchema {
    pub(crate) request: SchemaRequest,
    pub(crate) topic: Arc<TopicName>,
    schema: Arc<AvroSchema>,
}

/// The serialisers of the parts that use Avro.
#[derive(Debug)]
pub(crate) struct AvroSerializers {
    pub(crate) key: Option<Box<AvroSerializer>>,
    pub(crate) value: Option<Box<AvroSerializer>>,
    /// Whether a preview has given up on the registry.
    pub(crate) is_offline: bool,
    cache: SchemaCache,
}

/// The serialiser for keys or for values, with the body of the current record.
#[derive(Debug)]
pub(crate) struct AvroSerializer {
    converter: Arc<AvroConverter>,
    options: Options,
    encoder: DataEncoder,
    body: Vec<u8>,
    /// The schema of the body, or `None` if there is no body.
    schema: Option<Arc<AvroSchema>>,
    /// The current record's schema ID, if it is sent in a header.
    header_id: Option<[u8; 8]>,
    /// The schema that was last used for the readable form.
    parsed: Option<(Arc<AvroSchema>, ParsedSchema)>,
}

impl EventTranslator {
    pub(crate) fn avro(&mut self) -> &mut AvroSerializers {
        &mut self.state.avro
    }

    /// Returns the Avro converters that the registered tables use. A delegate is not among them if
    /// the rows bypass it, even though their bytes may be Avro that the application wrote.
    pub(crate) fn avro_in_use(&self) -> AvroConverters {
        let mut converters = AvroConverters::default();
        for table in self.tables.values() {
            let StreamTable::Outbox(table) = table else {
                continue;
            };
            if matches!(table.key, KeyEncoder::Avro(..)) {
                converters.key.clone_from(&self.chain.avro.key);
            }
            if matches!(table.payload, Payload::Avro(_)) {
                converters.value.clone_from(&self.chain.avro.value);
            }
        }
        converters
    }
}

impl AvroSerializers {
    pub(crate) fn new(converters: &AvroConverters) -> Self {
        let build = |converter: &Arc<_>| Box::new(AvroSerializer::new(converter));
        Self {
            key: converters.key.as_ref().map(build),
            value: converters.value.as_ref().map(build),
            is_offline: false,
            cache: SchemaCache::default(),
        }
    }

    /// Uses `cache` from now on. Returns false if it was in use already.
    pub(crate) fn use_cache(&mut self, cache: &SchemaCache) -> bool {
        !std::mem::replace(&mut self.cache, cache.clone()).is_same(cache)
    }

    pub(super) fn is_enabled(&self) -> bool {
        self.key.is_some() || self.value.is_some()
    }

    /// Discards the bodies of the previous record.
    pub(crate) fn clear(&mut self) {
        for part in self.key.iter_mut().chain(&mut self.value) {
            part.body.clear();
            part.body.shrink_to(MAX_RETAINED_BYTES);
            (part.schema, part.header_id) = (None, None);
        }
    }

    /// Replaces the key and value with their finished form, if they have an Avro body.
    ///
    /// # Errors
    /// Fails if a schema ID is unknown, or a schema cannot be used.
    pub(crate) fn finish(
        &mut self,
        (topic, form): (&Arc<TopicName>, Form),
        [key, value]: [&mut Piece<'_>; 2],
        arena: &mut Vec<u8>,
    ) -> Result<(), TranslationFailure> {
        let [key_ids, value_ids] = &mut *self.cache.lock();
        let parts = [
            (&mut self.key, key_ids, key),
            (&mut self.value, value_ids, value),
        ];
        for (part, ids, piece) in parts {
            if let Some(part) = part
                && let Some(schema) = part.schema.take()
            {
                let start = arena.len();
                match form {
                    Form::Wire => part.write_framed(ids, topic, schema, arena)?,
                    Form::Readable => part.write_readable(schema, arena)?,
                }
                *piece = Piece::Arena(start..arena.len());
            }
        }
        Ok(())
    }

    /// Returns the headers that carry the current record's schema IDs.
    pub(crate) fn headers(&self) -> impl Iterator<Item = Header<'_>> {
        let parts = self.key.iter().chain(&self.value);
        parts
            .filter_map(|part| Some(frame::headers(&part.converter, part.header_id.as_ref()?)))
            .flatten()
    }

    /// Stores the registry's response.
    pub(crate) fn resolve(
        &mut self,
        unresolved: UnresolvedSchema,
        response: Result<RegisteredSchema, SchemaRejection>,
    ) {
        let [key_ids, value_ids] = &mut *self.cache.lock();
        let (part, ids) = match unresolved.request.converter.is_key {
            true => (&self.key, key_ids),
            false => (&self.value, value_ids),
        };
        if let Some(part) = part {
            part.resolve(ids, unresolved, response);
        }
    }

    /// Gives this schema's values the readable form from now on. Only for previews.
    pub(crate) fn leave_unresolved(&mut self, unresolved: UnresolvedSchema) {
        let [key_ids, value_ids] = &mut *self.cache.lock();
        let is_key = unresolved.request.converter.is_key;
        let ids = if is_key { key_ids } else { value_ids };
        let key = (unresolved.topic, unresolved.schema);
        ids.insert(key, Resolution::Readable, 0, None);
    }
}

impl AvroSerializer {
    fn new(converter: &Arc<AvroConverter>) -> Self {
        let options = Options::of(converter).expect("the configuration has been validated");
        Self {
            converter: Arc::clone(converter),
            encoder: DataEncoder::new(&options),
            options,
            body: Vec::new(),
            schema: None,
            header_id: None,
            parsed: None,
        }
    }

    pub(super) fn options(&self) -> &Options {
        &self.options
    }

    /// Returns whether values of this schema are written in Avro, and not passed through.
    pub(crate) fn accepts(&self, schema: &Schema) -> bool {
        !self.converter.is_delegate || schema.kind != Kind::Bytes
    }

    /// Sets the body to the output of `encode`, which returns its schema or `None` for a null.
    pub(super) fn set_body(
        &mut self,
        encode: impl FnOnce(&mut Vec<u8>) -> Result<Option<Arc<AvroSchema>>, AvroError>,
    ) -> Result<(), AvroError> {
        self.schema = encode(&mut self.body)?;
        Ok(())
    }

    /// Sets the body to a value of any schema.
    ///
    /// # Errors
    /// Fails if Avro cannot represent the value.
    pub(crate) fn set_data(&mut self, schema: &Schema, data: &Data) -> Result<(), AvroError> {
        self.schema = self.encoder.encode(schema, data, &mut self.body)?;
        Ok(())
    }

    fn write_framed(
        &mut self,
        ids: &mut SchemaIds,
        topic: &Arc<TopicName>,
        schema: Arc<AvroSchema>,
        out: &mut Vec<u8>,
    ) -> Result<(), TranslationFailure> {
        let key = (Arc::clone(topic), schema);
        match ids.get(&key) {
            Some(Resolution::Id(id, transcoder)) => {
                self.header_id = write_prefix(&self.converter, *id, out);
                let Some(transcoder) = transcoder else {
                    out.extend_from_slice(&self.body);
                    return Ok(());
                };
                let result = transcoder.transcode(&self.body, out);
                if result.is_err() && matches!(self.converter.selection, SchemaSelection::Latest(_))
                {
                    ids.expire_soon(&key);
                }
                Ok(result?)
            }
            Some(Resolution::Readable) => Ok(self.write_readable(key.1, out)?),
            Some(Resolution::Rejected(rejection)) => Err(rejection.clone().into()),
            None => {
                let (topic, schema) = key;
                let request = self.build_request(&topic, &schema, false)?;
                Err(TranslationFailure::Unresolved(Box::new(UnresolvedSchema {
                    request,
                    topic,
                    schema,
                })))
            }
        }
    }

    fn write_readable(
        &mut self,
        schema: Arc<AvroSchema>,
        out: &mut Vec<u8>,
    ) -> Result<(), AvroError> {
        let parsed = match self.parsed.take() {
            Some((previous, parsed)) if previous == schema => parsed,
            _ => ParsedSchema::parse(schema.standalone_text(), &[])?,
        };
        let json = parsed.decode(&self.body, self.options.flavour);
        self.parsed = Some((schema, parsed));
        out.extend(to_readable(&json?));
        Ok(())
    }

    fn build_request(
        &self,
        topic: &TopicName,
        schema: &AvroSchema,
        is_reference: bool,
    ) -> Result<SchemaRequest, SchemaRejection> {
        let subject = self.converter.subject(topic.as_str(), schema.record_name());
        let mut subject = subject.ok_or_else(|| SchemaRejection {
            reason: format!(
                "the {0} converter names subjects after a record, but the {0}'s schema is not a record; use \
                 the default strategy, which names them after the topic",
                self.converter.part()
            ),
            is_event_specific: !self.converter.is_key,
        })?;
        if let Some(name) = schema.record_name().filter(|_| is_reference) {
            name.clone_into(&mut subject.name);
        }
        let references = schema.references().iter();
        let references = references.map(|reference| self.build_request(topic, reference, true));
        Ok(SchemaRequest {
            converter: Arc::clone(&self.converter),
            subject,
            schema: schema.text().to_owned(),
            standalone_schema: schema.standalone_text().to_owned(),
            references: references.collect::<Result<_, _>>()?,
        })
    }

    fn resolve(
        &self,
        ids: &mut SchemaIds,
        UnresolvedSchema { topic, schema, .. }: UnresolvedSchema,
        response: Result<RegisteredSchema, SchemaRejection>,
    ) {
        let mut size = 0;
        let resolution = response.and_then(|RegisteredSchema { id, definition }| {
            let Some(definition) = definition else {
                return Ok(Resolution::Id(id, None));
            };
            size = definition.size();
            let target = ParsedSchema::of(&definition)?;
            let is_strict = self.converter.is_strict;
            let transcoder = Transcoder::new(&schema, &target, self.options.flavour, is_strict)?;
            Ok(Resolution::Id(id, Some(Box::new(transcoder))))
        });
        let resolution = resolution.unwrap_or_else(Resolution::Rejected);
        let lifetime = self.converter.selection.lifetime();
        ids.insert((topic, schema), resolution, size, lifetime);
    }
}

impl From<AvroError> for SchemaRejection {
    fn from(error: AvroError) -> Self {
        Self {
            is_event_specific: error.class() == ErrorClass::Poison,
            reason: error.to_string(),
        }
    }
}
