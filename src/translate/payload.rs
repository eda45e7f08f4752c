//! Encodes event payloads, with optional JSON expansion, envelopes and tombstones.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Instant;

use super::avro::{AvroSerializer, AvroSerializers};
use super::envelope::{Envelope, EnvelopeNames};
use super::problem::{EventProblem, TranslationFailure};
use super::selected::SelectedHeaders;
use crate::convert::avro::{self, AvroError, Input};
use crate::convert::{
    Column, ConvertError, Converter, Data, Encoder, Expansion, Kind, Piece, Schema,
};
use crate::model::RateLimit;
use crate::model::{Outbox, Properties, Row, SchemaMetadata, TableName, Value};

/// The way in which a table's record values are written.
pub(crate) enum Payload {
    Converted(PayloadEncoder),
    Avro(Box<AvroPayload>),
}

/// The encoder for an event's payload.
pub(crate) struct PayloadEncoder {
    /// The fast path, which encodes the column directly.
    encoder: Encoder,
    has_default: bool,
    processing: Option<Box<PayloadProcessing>>,
}

/// Optional payload processing. It has a per-event cost, so it is present only when configured.
struct PayloadProcessing {
    converter: Converter,
    column: Column,
    name: Arc<str>,
    tombstone_on_empty: bool,
    expansion: Option<Expansion>,
    envelope: Option<Envelope>,
}

/// The encoder for a payload that is written in Avro.
pub(crate) struct AvroPayload {
    encoder: avro::AvroPayloadEncoder,
    processing: PayloadProcessing,
}

/// Options for payload processing.
pub(crate) struct PayloadOptions {
    /// The name of the payload column, which an expanded payload's schema takes.
    pub(crate) name: Arc<str>,
    pub(crate) tombstone_on_empty: bool,
    pub(crate) expansion: Option<Expansion>,
    pub(crate) envelope: Option<Envelope>,
    /// Whether `SetSchemaMetadata` can apply.
    pub(crate) has_metadata: bool,
}

/// State that is carried across events.
#[derive(Debug)]
pub(crate) struct TranslationState {
    pub(crate) names: EnvelopeNames,
    pub(crate) expansion_warnings: RateLimit,
    pub(crate) selected_headers: SelectedHeaders,
    /// The properties of the current event.
    pub(crate) properties: Properties,
    pub(crate) avro: AvroSerializers,
}

impl PayloadEncoder {
    pub(crate) fn new(
        encoder: Encoder,
        converter: &Converter,
        column: Column,
        options: PayloadOptions,
    ) -> Self {
        let PayloadOptions {
            name,
            tombstone_on_empty,
            expansion,
            envelope,
            has_metadata,
        } = options;
        let has_default = column.schema().default.is_some();
        let is_plain =
            !tombstone_on_empty && expansion.is_none() && envelope.is_none() && !has_metadata;
        let processing = (!is_plain).then(|| PayloadProcessing {
            converter: converter.clone(),
            column,
            name,
            tombstone_on_empty,
            expansion,
            envelope,
        });
        Self {
            encoder,
            has_default,
            processing: processing.map(Box::new),
        }
    }

    /// Returns the record value, and whether Kafka Connect would treat it as null regardless of its
    /// encoded bytes.
    pub(crate) fn write<'a>(
        &self,
        (table, row): (&TableName, &Row<'a>),
        routed_values: (Value<'_>, Value<'a>),
        metadata: Option<&SchemaMetadata>,
        state: &mut TranslationState,
        arena: &mut Vec<u8>,
    ) -> Result<(Piece<'a>, bool), EventProblem> {
        let (_, payload) = routed_values;
        let is_null = payload == Value::Null && !self.has_default;
        let Some(processing) = &self.processing else {
            return Ok((self.encoder.encode(payload, arena)?, is_null));
        };
        if processing.tombstone_on_empty && processing.is_empty(payload)? {
            return Ok((Piece::Null, true));
        }
        let metadata = metadata.filter(|_| processing.converter.has_schemas());
        let value = processing.build((table, row), routed_values, metadata, state)?;
        let Some((schema, data)) = value else {
            return Ok((self.encoder.encode(payload, arena)?, is_null));
        };
        let piece = write(&processing.converter, (&schema, &data), arena)?;
        Ok((piece, data.is_null()))
    }
}

impl AvroPayload {
    pub(super) fn new(
        column: Column,
        (converter, avro): (&Converter, &AvroSerializer),
        options: PayloadOptions,
    ) -> Result<Self, AvroError> {
        let (expansion, fields) = (options.expansion, options.envelope.as_ref());
        let fields = fields.map(Envelope::avro_columns);
        Ok(Self {
            encoder: avro::AvroPayloadEncoder::new(
                (&column, &options.name),
                expansion,
                fields,
                avro.options(),
            )?,
            processing: PayloadProcessing {
                converter: converter.clone(),
                column,
                name: options.name,
                tombstone_on_empty: options.tombstone_on_empty,
                expansion,
                envelope: options.envelope,
            },
        })
    }

    /// Passes the record's value to the serialiser. Returns whether it is a tombstone.
    pub(super) fn write(
        &mut self,
        (table, row): (&TableName, &Row<'_>),
        (route, payload): (Value<'_>, Value<'_>),
        metadata: Option<&SchemaMetadata>,
        state: &mut TranslationState,
    ) -> Result<bool, TranslationFailure> {
        let processing = &self.processing;
        if processing.tombstone_on_empty && processing.is_empty(payload)? {
            return Ok(true);
        }
        let envelope = processing.envelope.as_ref();
        if let Some(avro) = (state.avro.value.as_mut()).filter(|avro| avro.selects_schema()) {
            let is_exact = avro.needs_exact_schema(envelope.is_some());
            let mut input = Input::from_column(&processing.column, payload)?;
            if let Some(expansion) = processing.expansion {
                input = input.expand(expansion, &processing.name, is_exact);
            }
            if let Some(envelope) = envelope {
                input =
                    envelope.wrap_input(row, route, input, is_exact.then_some(&mut state.names))?;
            }
            let is_null = input.is_null()?;
            avro.set_input(input.with_metadata(metadata))?;
            return Ok(is_null);
        }
        // The encoder's cache of shapes is independent of the topic, but the metadata is not.
        if metadata.is_some()
            && let Some((schema, data)) =
                processing.build((table, row), (route, payload), metadata, state)?
            && let Some(avro) = &mut state.avro.value
        {
            avro.set_data(&schema, &data)?;
            return Ok(data.is_null());
        }
        let names = &mut state.names;
        let version = envelope.map_or(Ok(None), |envelope| envelope.version(row))?;
        let mut name = |schema: &Schema| {
            envelope.map_or("".into(), |it| it.name(version, schema, route, names))
        };
        let version = version.and_then(|version| i32::try_from(version).ok());
        let (mut is_null, mut expansion_error) = (true, None);
        if let Some(avro) = &mut state.avro.value {
            avro.set_body(|body| {
                let encoded = (self.encoder).encode(payload, row, version, &mut name, body)?;
                (is_null, expansion_error) = (encoded.schema.is_none(), encoded.expansion_error);
                Ok(encoded.schema)
            })?;
        }
        if let Some(reason) = expansion_error {
            let outbox = || Outbox::Table(table.clone());
            warn_expansion_failed(outbox, &reason, &mut state.expansion_warnings);
        }
        Ok(is_null)
    }
}

impl PayloadProcessing {
    /// Returns the record's value, or `None` if it is the column as it is.
    fn build(
        &self,
        (table, row): (&TableName, &Row<'_>),
        (route, payload): (Value<'_>, Value<'_>),
        metadata: Option<&SchemaMetadata>,
        state: &mut TranslationState,
    ) -> Result<Option<(Schema, Data)>, EventProblem> {
        let mut value = match self.expand(table, payload, &mut state.expansion_warnings) {
            Some(expanded_payload) => expanded_payload,
            None if self.envelope.is_none() && metadata.is_none() => return Ok(None),
            None => (
                self.column.schema().clone(),
                read_or_default(&self.column, payload)?,
            ),
        };
        if let Some(envelope) = &self.envelope {
            value = envelope.wrap(row, route, value, &mut state.names)?;
        }
        Ok(Some((value.0.with_metadata(metadata), value.1)))
    }

    /// Returns whether the payload is null or a blank string
    /// (`EventRouterDelegate.eventValueIsEmpty`).
    fn is_empty(&self, payload: Value<'_>) -> Result<bool, EventProblem> {
        let Value::Text(text) = payload else {
            return Ok(match &self.column.schema().default {
                Some(Data::Text(default)) => is_blank(default.as_bytes()),
                Some(_) => false,
                None => payload == Value::Null,
            });
        };
        if self.column.schema().kind != Kind::String {
            return Ok(false);
        }
        // An empty `bytea` converts to an empty string.
        let may_be_bytea = text == br"\x";
        Ok(is_blank(text)
            || may_be_bytea
                && matches!(self.column.read(text)?, Data::Text(text) if text.is_empty()))
    }

    /// Returns the expanded payload, or `None` if expansion is disabled or fails.
    fn expand(
        &self,
        table: &TableName,
        payload: Value<'_>,
        expansion_warnings: &mut RateLimit,
    ) -> Option<(Schema, Data)> {
        let expansion = self.expansion.as_ref()?;
        let text = match (payload, &self.column.schema().default) {
            (Value::Text(text), _) => std::str::from_utf8(text).ok()?,
            (Value::Null, Some(Data::Text(default))) => default,
            _ => return None,
        };
        let reason = if self.column.schema().kind == Kind::String {
            match expansion.expand_named(&self.name, text) {
                Ok(expanded_payload) => return Some(expanded_payload),
                Err(reason) => reason.to_string(),
            }
        } else {
            "it is not a string".to_owned()
        };
        warn_expansion_failed(|| Outbox::Table(table.clone()), &reason, expansion_warnings);
        None
    }
}

/// Reads a column's value. NULL becomes the column's default.
pub(super) fn read_or_default(column: &Column, value: Value<'_>) -> Result<Data, EventProblem> {
    match value {
        Value::Text(text) => Ok(column.read(text)?),
        Value::Null => Ok(column.null_value()),
        Value::Unchanged => Err(ConvertError::Unchanged.into()),
    }
}

/// Encodes a value into the arena with a converter.
pub(crate) fn write<'a>(
    converter: &Converter,
    (schema, data): (&Schema, &Data),
    arena: &mut Vec<u8>,
) -> Result<Piece<'a>, EventProblem> {
    converter.check(schema)?;
    let start = arena.len();
    let is_present = converter.write(Some(schema), data, arena)?;
    Ok(match is_present {
        true => Piece::Arena(start..arena.len()),
        false => Piece::Null,
    })
}

/// Like [`write`], for a key or value. If it is Avro, the serialiser completes it later.
pub(crate) fn write_part<'a>(
    (converter, avro): (&Converter, Option<&mut AvroSerializer>),
    (schema, data): (&Schema, &Data),
    arena: &mut Vec<u8>,
) -> Result<Piece<'a>, TranslationFailure> {
    match avro.filter(|avro| avro.accepts(schema)) {
        Some(avro) => Ok(avro.set_data(schema, data).map(|()| Piece::Null)?),
        None => Ok(write(converter, (schema, data), arena)?),
    }
}

/// Returns whether Java's `trim` would reduce the text to an empty string.
pub(crate) fn is_blank(text: &[u8]) -> bool {
    text.iter().all(|byte| *byte <= b' ')
}

/// Logs a rate-limited warning about a payload that could not be expanded.
pub(crate) fn warn_expansion_failed(
    outbox: impl FnOnce() -> Outbox,
    reason: &dyn Display,
    expansion_warnings: &mut RateLimit,
) {
    if let Some(count) = expansion_warnings.check(Instant::now()) {
        tracing::warn!(
            "A payload from {} was sent without JSON expansion because {reason} (occurrences since the last warning: {count}).",
            outbox()
        );
    }
}
