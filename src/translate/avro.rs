//! Serialises keys and values with the Avro converters.
//!
//! A body is encoded first, and framed once the record's topic is known. If the converter selects a
//! schema in the registry, the encoding also waits for the topic. If the schema's ID is not cached,
//! translation fails with [`UnresolvedSchema`]; the caller asks the registry, stores the result and
//! translates the event again. This module therefore performs no I/O.

mod deviations;
mod frame;
mod ids;

use std::sync::Arc;

use super::outbox_table::RowPath;
use super::payload::Payload;
use super::problem::TranslationFailure;
use super::selected::KeyEncoder;
use super::{EventTranslator, StreamTable};
use crate::convert::avro::{
    AvroEncodingOptions, AvroError, AvroSchema, DataEncoder, Deviations, Input, ParsedSchema,
    SelectedSchema, normalize,
};
use crate::convert::{Data, Kind, Piece, Schema};
use crate::model::{
    AvroConverter, AvroConverters, ErrorClass, Header, RegisteredSchema, SchemaDefinition,
    SchemaRejection, SchemaRequest, SchemaSelection, TopicName,
};
use deviations::WarningLimits;
use frame::write_prefix;
pub(crate) use frame::{readable_text, split_frame, to_readable};
pub(crate) use ids::SchemaCache;
use ids::{Key, Resolution, SchemaIds};

/// A body buffer is freed if a large value has grown it beyond this size.
const MAX_RETAINED_BYTES: usize = 1024 * 1024;

/// The form in which Avro keys and values are produced.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Form {
    /// The bytes to send, which need a schema ID.
    Wire,
    /// The value as JSON (see [`to_readable`]), for a comparison with a decoded record. It needs
    /// the registry only for a selected schema (see [`AvroSerializers::compare_with`]).
    Readable,
}

/// A schema whose ID must be requested before a record can be built.
#[derive(Debug)]
pub(crate) struct UnresolvedSchema {
    pub(crate) request: SchemaRequest,
    pub(crate) topic: Arc<TopicName>,
    schema: Arc<AvroSchema>,
}

impl UnresolvedSchema {
    /// Returns whether one response resolves both.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        let is_key = |it: &Self| it.request.converter.is_key;
        self.topic == other.topic && self.schema == other.schema && is_key(self) == is_key(other)
    }
}

/// The serialisers of the parts that use Avro.
#[derive(Debug)]
pub(crate) struct AvroSerializers {
    pub(crate) key: Option<Box<AvroSerializer>>,
    pub(crate) value: Option<Box<AvroSerializer>>,
    /// Whether a preview has given up on the registry.
    pub(crate) is_offline: bool,
    cache: SchemaCache,
    limits: WarningLimits,
}

/// The serialiser for keys or for values, with the body of the current record.
#[derive(Debug)]
pub(crate) struct AvroSerializer {
    converter: Arc<AvroConverter>,
    options: AvroEncodingOptions,
    encoder: DataEncoder,
    body: Vec<u8>,
    /// The value in place of a body, if the converter selects its schema.
    input: Option<Input>,
    /// The value's own schema, or `None` if there is no value.
    schema: Option<Arc<AvroSchema>>,
    /// The current record's schema ID, if it is sent in a header.
    header_id: Option<[u8; 8]>,
    /// The schema that was last used for the readable form.
    parsed: Option<(Arc<AvroSchema>, ParsedSchema)>,
    /// The selected schemas for the readable form. They do not expire, so that a row keeps its form.
    compared: SchemaIds,
    /// The current record's deviations from its selected schema.
    deviations: Deviations,
}

impl EventTranslator {
    pub(crate) fn avro(&mut self) -> &mut AvroSerializers {
        &mut self.state.avro
    }

    /// Returns the Avro converters that the registered tables use. A delegate is not among them if
    /// the rows bypass it, even though their bytes may be Avro that the application wrote.
    pub(crate) fn avro_in_use(&self) -> AvroConverters {
        let configured = &self.settings.avro_converters;
        let mut converters = AvroConverters::default();
        for table in self.tables.described.values() {
            let (has_key, has_value) = match table {
                StreamTable::Outbox(table) => self.parts_in_avro(&table.path),
                StreamTable::Unrouted(_) => (true, true),
                _ => continue,
            };
            if has_key {
                converters.key.clone_from(&configured.key);
            }
            if has_value {
                converters.value.clone_from(&configured.value);
            }
        }
        converters
    }

    /// Returns whether the router's keys and values go to an Avro converter.
    fn parts_in_avro(&self, path: &RowPath) -> (bool, bool) {
        let fields = match path {
            RowPath::Chain(path) => &path.fields,
            RowPath::Shortcut(path) => {
                let has_key = matches!(path.key, KeyEncoder::Avro(..));
                return (has_key, matches!(path.payload, Payload::Avro(_)));
            }
        };

        let AvroSerializers { key, value, .. } = &self.state.avro;
        let key = key.as_ref().zip(fields.key.as_ref());
        let has_payload = value
            .as_ref()
            .is_some_and(|avro| avro.accepts(&fields.payload.schema));
        (
            key.is_some_and(|(avro, column)| avro.accepts(&column.schema)),
            has_payload || fields.envelope.is_some(),
        )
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
            limits: WarningLimits::default(),
        }
    }

    /// Uses `cache` from now on. Returns false if it was in use already.
    pub(crate) fn use_cache(&mut self, cache: &SchemaCache) -> bool {
        !std::mem::replace(&mut self.cache, cache.clone()).is_same(cache)
    }

    pub(crate) fn is_enabled(&self) -> bool {
        self.key.is_some() || self.value.is_some()
    }

    /// Discards the bodies of the previous record.
    pub(crate) fn clear(&mut self) {
        for part in self.key.iter_mut().chain(&mut self.value) {
            part.body.clear();
            part.body.shrink_to(MAX_RETAINED_BYTES);
            (part.input, part.schema, part.header_id) = (None, None, None);
            part.deviations = Deviations::default();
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
                let key = (Arc::clone(topic), schema);
                match (form, part.input.take()) {
                    (Form::Wire, input) => part.write_framed(ids, key, input.as_ref(), arena)?,
                    (Form::Readable, Some(input)) => part.write_comparable(key, &input, arena)?,
                    (Form::Readable, None) => part.write_readable(key.1, arena)?,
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

    /// Stores the selected schema for the readable form, or that the registry has none.
    pub(crate) fn compare_with(
        &mut self,
        unresolved: UnresolvedSchema,
        definition: Option<&SchemaDefinition>,
    ) {
        let part = match unresolved.request.converter.is_key {
            true => &mut self.key,
            false => &mut self.value,
        };
        let resolution = match definition.and_then(|it| ParsedSchema::of(it).ok()) {
            // The readable form has no ID.
            Some(schema) => Resolution::Id(0, Some(Box::new(SelectedSchema::new(schema, None)))),
            None => Resolution::Readable,
        };
        if let Some(part) = part {
            let key = (unresolved.topic, unresolved.schema);
            let size = definition.map_or(0, SchemaDefinition::size);
            part.compared.insert(key, resolution, size, None);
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
        let options =
            AvroEncodingOptions::of(converter).expect("the configuration has been validated");
        Self {
            converter: Arc::clone(converter),
            encoder: DataEncoder::new(&options),
            options,
            body: Vec::new(),
            input: None,
            schema: None,
            header_id: None,
            parsed: None,
            compared: SchemaIds::default(),
            deviations: Deviations::default(),
        }
    }

    pub(super) fn options(&self) -> &AvroEncodingOptions {
        &self.options
    }

    /// Returns whether values of this schema are written in Avro, and not passed through.
    pub(crate) fn accepts(&self, schema: &Schema) -> bool {
        !self.converter.is_delegate || schema.kind != Kind::Bytes
    }

    /// Returns whether values are written with a schema from the registry. They must then be
    /// passed to [`Self::set_input`], and not to [`Self::set_body`].
    pub(super) fn selects_schema(&self) -> bool {
        !self.converter.selection.uses_own_schema()
    }

    /// Returns whether the members of an expanded payload matter before it is written: to the
    /// strict check, or to the name of an envelope after which the subject is named.
    pub(super) fn needs_exact_schema(&self, has_envelope: bool) -> bool {
        self.converter.is_strict || has_envelope && self.converter.subject("", None).is_none()
    }

    /// Sets the value that is to be written with the selected schema.
    pub(super) fn set_input(&mut self, input: Input) -> Result<(), AvroError> {
        if !input.is_null()? {
            self.schema = Some(self.encoder.derive(input.schema())?);
            self.input = Some(input);
        }
        Ok(())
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
        if self.selects_schema() {
            return self.set_input(Input::from_data(schema, data.clone()));
        }
        self.schema = self.encoder.encode(schema, data, &mut self.body)?;
        Ok(())
    }

    /// Like [`Self::set_data`], for a caller that keeps the Avro form of `schema` in `derived`.
    pub(super) fn set_recurring_data(
        &mut self,
        schema: &Schema,
        data: &Data,
        derived: &mut Option<Arc<AvroSchema>>,
    ) -> Result<(), AvroError> {
        if derived.is_none() || self.selects_schema() {
            self.set_data(schema, data)?;
            derived.clone_from(&self.schema);
        } else if self.encoder.push_body(schema, data, &mut self.body)? {
            self.schema.clone_from(derived);
        }
        Ok(())
    }

    fn write_framed(
        &mut self,
        ids: &mut SchemaIds,
        key: Key,
        input: Option<&Input>,
        out: &mut Vec<u8>,
    ) -> Result<(), TranslationFailure> {
        match (ids.get(&key), input) {
            (Some(Resolution::Id(id, None)), None) => {
                self.header_id = write_prefix(&self.converter, *id, out);
                out.extend_from_slice(&self.body);
            }
            (Some(Resolution::Id(id, Some(selected))), Some(input)) => {
                self.header_id = write_prefix(&self.converter, *id, out);
                let result = selected.write(input, &self.options, out);
                if result.is_err() && matches!(self.converter.selection, SchemaSelection::Latest(_))
                {
                    ids.expire_soon(&key);
                }
                self.deviations = result?;
            }
            (Some(Resolution::Id(..)), _) => return Err(AvroError::Malformed.into()),
            (Some(Resolution::Readable), None) => self.write_readable(key.1, out)?,
            (Some(Resolution::Readable), Some(input)) => {
                out.extend(to_readable(&input.to_json(&self.options)));
            }
            (Some(Resolution::Rejected(rejection)), _) => return Err(rejection.clone().into()),
            (None, _) => return Err(self.unresolved(key)),
        }
        Ok(())
    }

    /// Writes what the value's record decodes to. A value that the selected schema does not hold in
    /// full is written as it is, so that only a record with all of it can match.
    fn write_comparable(
        &self,
        key: Key,
        input: &Input,
        out: &mut Vec<u8>,
    ) -> Result<(), TranslationFailure> {
        let decoded = match self.compared.get(&key) {
            Some(Resolution::Id(_, Some(selected))) => selected.read_back(input, &self.options),
            Some(_) => None,
            None => return Err(self.unresolved(key)),
        };
        let value = decoded.unwrap_or_else(|| normalize(input.to_json(&self.options)));
        out.extend(to_readable(&value));
        Ok(())
    }

    fn unresolved(&self, (topic, schema): Key) -> TranslationFailure {
        match self.build_request(&topic, &schema, false) {
            Ok(request) => TranslationFailure::Unresolved(Box::new(UnresolvedSchema {
                request,
                topic,
                schema,
            })),
            Err(rejection) => rejection.into(),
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
            let own = self.converter.is_strict.then_some(&*schema);
            let selected = SelectedSchema::new(ParsedSchema::of(&definition)?, own);
            Ok(Resolution::Id(id, Some(Box::new(selected))))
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
