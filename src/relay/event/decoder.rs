//! Decodes the Avro keys and values of records, so that they can be shown or compared with rows.
//!
//! Audit and cleanup need no schema ID for a row: they compare its value with the decoded one.

use std::borrow::Cow;
use std::collections::HashMap;
use std::sync::Arc;

use super::change_reader::{ChangeReader, ChangeRecord};
use crate::convert::avro::{Flavour, ParsedSchema};
use crate::convert::to_neutral_text;
use crate::model::{AvroConverter, AvroConverters, Header, Record};
use crate::registry::{RegistryClient, RegistryError};
use crate::relay::error::Failure;
use crate::router::MessageOptions;
use crate::translate::EventTranslator;
use crate::translate::avro::{split_frame, to_readable};

/// The cache of a decoder is cleared when the texts of its schemas exceed this size.
const MAX_CACHE_BYTES: usize = 4 * 1024 * 1024;
const ENTRY_BYTES: usize = 128;

/// A decoder that fetches schemas by their IDs. It blocks while it does, and registers nothing.
///
/// A key or value that it cannot decode is returned unchanged, and so never equals the readable
/// form of a row.
#[derive(Default)]
pub(crate) struct RecordDecoder {
    key: Option<PartDecoder>,
    value: Option<PartDecoder>,
    value_form: ValueForm,
    changes: Arc<ChangeReader>,
}

/// The form in which the values of a row and a record are compared.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum ValueForm {
    #[default]
    Exact,
    /// See [`to_neutral_text`].
    Neutral,
    /// The value has `now()` or `uuid()`, so it differs each time.
    Ignored,
}

impl ValueForm {
    pub(crate) fn of(translator: &EventTranslator) -> Self {
        let value = translator.expression(MessageOptions::VALUE);
        if value.is_some_and(|value| value.fresh_values() > 0) {
            Self::Ignored
        } else if translator.has_two_texts() {
            Self::Neutral
        } else {
            Self::Exact
        }
    }

    pub(crate) fn apply(self, value: Cow<'_, [u8]>) -> Cow<'_, [u8]> {
        match self {
            Self::Exact => value,
            Self::Neutral => to_neutral_text(&value).into(),
            Self::Ignored => Cow::default(),
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Purpose {
    Comparison,
    Display,
}

struct PartDecoder {
    converter: Arc<AvroConverter>,
    client: Option<RegistryClient>,
    /// `None` for an ID that is unknown, or not that of an Avro schema.
    schemas: HashMap<i64, Option<ParsedSchema>>,
    cache_bytes: usize,
    /// The first failed request, after which no other is made.
    failure: Option<RegistryError>,
}

/// What it takes to compare records with the rows of a translator's tables.
#[derive(Default)]
pub(crate) struct RecordComparison {
    converters: AvroConverters,
    value_form: ValueForm,
    changes: Arc<ChangeReader>,
}

impl RecordComparison {
    pub(crate) fn of(translator: &EventTranslator, changes: &Arc<ChangeReader>) -> Self {
        Self {
            converters: translator.avro_in_use(),
            value_form: ValueForm::of(translator),
            changes: Arc::clone(changes),
        }
    }

    pub(crate) fn decoder(&self) -> RecordDecoder {
        RecordDecoder {
            value_form: self.value_form,
            ..RecordDecoder::new(&self.converters).with_changes(&self.changes)
        }
    }
}

impl RecordDecoder {
    pub(crate) fn new(converters: &AvroConverters) -> Self {
        let build = |converter: &Arc<_>| PartDecoder {
            converter: Arc::clone(converter),
            client: None,
            schemas: HashMap::new(),
            cache_bytes: 0,
            failure: None,
        };
        Self {
            key: converters.key.as_ref().map(build),
            value: converters.value.as_ref().map(build),
            value_form: ValueForm::Exact,
            changes: Arc::default(),
        }
    }

    /// Lets the decoder recognise the records of unrouted tables.
    pub(crate) fn with_changes(self, changes: &Arc<ChangeReader>) -> Self {
        Self {
            changes: Arc::clone(changes),
            ..self
        }
    }

    /// Returns what a record says about a row, if it is from an unrouted table.
    pub(crate) fn read_change<'h, H>(
        &mut self,
        topic: &str,
        parts: [Option<&[u8]>; 2],
        headers: impl Fn() -> H,
    ) -> Option<ChangeRecord>
    where
        H: Iterator<Item = (&'h str, Option<&'h [u8]>)>,
    {
        if !self.changes.covers(topic) {
            return None;
        }

        let [key, value] = self.decode_for(Purpose::Comparison, parts, &headers);
        let headers = Vec::from_iter(headers().map(|(name, value)| Header { name, value }));
        self.changes.read(&Record {
            topic,
            key: key.as_deref(),
            value: value.as_deref(),
            headers: &headers,
            ..Record::EMPTY
        })
    }

    /// Returns a record's key and value, in the readable form of its row if they are Avro.
    pub(crate) fn decode<'b, 'h, H>(
        &mut self,
        parts: [Option<&'b [u8]>; 2],
        headers: impl Fn() -> H,
    ) -> [Option<Cow<'b, [u8]>>; 2]
    where
        H: Iterator<Item = (&'h str, Option<&'h [u8]>)>,
    {
        let [key, value] = self.decode_for(Purpose::Comparison, parts, headers);
        [key, value.map(|value| self.value_form.apply(value))]
    }

    /// Like [`Self::decode`], with every field of a selected schema in its place.
    pub(crate) fn decode_for_display<'b, 'h, H>(
        &mut self,
        parts: [Option<&'b [u8]>; 2],
        headers: impl Fn() -> H,
    ) -> [Option<Cow<'b, [u8]>>; 2]
    where
        H: Iterator<Item = (&'h str, Option<&'h [u8]>)>,
    {
        self.decode_for(Purpose::Display, parts, headers)
    }

    fn decode_for<'b, 'h, H>(
        &mut self,
        purpose: Purpose,
        [key, value]: [Option<&'b [u8]>; 2],
        headers: impl Fn() -> H,
    ) -> [Option<Cow<'b, [u8]>>; 2]
    where
        H: Iterator<Item = (&'h str, Option<&'h [u8]>)>,
    {
        [(&mut self.key, key), (&mut self.value, value)].map(|(decoder, bytes)| {
            let bytes = bytes?;
            let readable = decoder
                .as_mut()
                .and_then(|it| it.decode(purpose, bytes, headers()));
            Some(readable.map_or(Cow::Borrowed(bytes), Cow::Owned))
        })
    }

    /// Checks that every schema could be requested.
    ///
    /// # Errors
    /// Fails if the registry could not be used, so that records may have been left undecoded.
    pub(in crate::relay) fn check(&self) -> Result<(), Failure> {
        let mut parts = self.key.iter().chain(&self.value);
        match parts.find_map(|part| part.failure.as_ref()) {
            Some(error) => {
                let message = format!("cannot compare the records with their rows: {error}");
                Err(Failure::NotYet(message))
            }
            None => Ok(()),
        }
    }
}

impl PartDecoder {
    fn decode<'h>(
        &mut self,
        purpose: Purpose,
        bytes: &[u8],
        headers: impl Iterator<Item = (&'h str, Option<&'h [u8]>)>,
    ) -> Option<Vec<u8>> {
        let (id, body) = split_frame(&self.converter, bytes, headers)?;
        if !self.schemas.contains_key(&id) && self.failure.is_none() {
            self.failure = self.fetch(id).err();
        }
        let schema = self.schemas.get(&id)?.as_ref()?;
        let flavour = Flavour::of(&self.converter);
        let value = match purpose == Purpose::Display || self.converter.selection.uses_own_schema()
        {
            true => schema.decode(body, flavour),
            false => schema.decode_comparable(body, flavour),
        };
        Some(to_readable(&value.ok()?))
    }

    fn fetch(&mut self, id: i64) -> Result<(), RegistryError> {
        let client = (self.client).get_or_insert_with(|| RegistryClient::new(&self.converter));
        let definition = client.definition(id)?;
        if self.cache_bytes > MAX_CACHE_BYTES {
            (self.schemas, self.cache_bytes) = (HashMap::new(), 0);
        }
        self.cache_bytes += ENTRY_BYTES + definition.as_ref().map_or(0, |it| it.size());
        let schema = definition.and_then(|definition| ParsedSchema::of(&definition).ok());
        self.schemas.insert(id, schema);
        Ok(())
    }
}
