//! Encodes event payloads, with optional JSON expansion, envelopes and tombstones.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Instant;

use super::avro::{AvroSerializer, AvroSerializers};
use super::envelope::{Envelope, EnvelopeNames};
use super::problem::{EventProblem, TranslationFailure};
use super::selected::SelectedHeaders;
use super::shortcut::Effect;
use crate::convert::avro::{self, AvroError, Input};
use crate::convert::{
    Column, ConvertError, Converter, Data, Encoder, Expanded, Expansion, ExpansionFailure,
    ExpansionLimit, JsonWriter, Kind, Piece, Schema,
};
use crate::model::{Outbox, Properties, RateLimit, Row, TableName, Value};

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
    expansion_limit: ExpansionLimit,
    /// Whether a payload that no schema fits is sent as a string.
    needs_schema: bool,
    /// Present if an expanded payload can be written without building its value.
    json: Option<JsonWriter>,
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
    pub(crate) expansion_limit: ExpansionLimit,
    pub(crate) envelope: Option<Envelope>,
}

/// A row's payload, with the rest of what its record's value can be built from.
pub(super) struct PayloadInput<'i, 'r, 'p> {
    /// The table, which a warning names.
    pub(super) table: &'i TableName,
    /// The row, from which an envelope takes its other fields.
    pub(super) row: &'i Row<'r>,
    /// The value that determined the topic. It becomes part of an envelope's schema name.
    pub(super) route: Value<'i>,
    pub(super) payload: Value<'p>,
}

/// The caches and buffers that the encoders of all tables share, and keep between events.
pub(crate) struct TranslationState {
    pub(crate) names: EnvelopeNames,
    pub(crate) expansion_warnings: RateLimit,
    pub(crate) selected_headers: SelectedHeaders,
    /// The properties of the current event.
    pub(crate) properties: Properties,
    pub(crate) avro: AvroSerializers,
    /// What the transforms do to the current event, if it takes the shortcut.
    pub(super) effect: Option<Arc<Effect>>,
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
            expansion_limit,
            envelope,
        } = options;
        let has_default = column.schema().default.is_some();
        let is_plain = !tombstone_on_empty && expansion.is_none() && envelope.is_none();
        let processing = (!is_plain).then(|| PayloadProcessing {
            converter: converter.clone(),
            column,
            name,
            tombstone_on_empty,
            expansion,
            expansion_limit,
            needs_schema: converter.needs_payload_schema(),
            json: JsonWriter::new(converter),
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
    pub(super) fn write<'a>(
        &self,
        input: &PayloadInput<'_, '_, 'a>,
        state: &mut TranslationState,
        arena: &mut Vec<u8>,
    ) -> Result<(Piece<'a>, bool), TranslationFailure> {
        let payload = input.payload;
        let is_null = payload == Value::Null && !self.has_default;
        let Some(processing) = &self.processing else {
            return Ok((self.encoder.encode(payload, arena)?, is_null));
        };

        if processing.is_tombstone(payload)? {
            return Ok((Piece::Null, true));
        }

        if let Some(piece) = processing.write_expanded(input, state, arena)? {
            return Ok((piece, false));
        }
        if processing.envelope.is_none() {
            return Ok((self.encoder.encode(payload, arena)?, is_null));
        }

        let column = &processing.column;
        let value = (column.schema().clone(), read_or_default(column, payload)?);
        let (schema, data) = processing.wrap(input, value, &mut state.names)?;
        Ok((
            write(&processing.converter, (&schema, &data), arena)?,
            false,
        ))
    }
}

impl AvroPayload {
    pub(super) fn new(
        column: Column,
        converter: &Converter,
        avro: &AvroSerializer,
        options: PayloadOptions,
    ) -> Result<Self, AvroError> {
        let expansion = options.expansion;
        let fields = options.envelope.as_ref().map(Envelope::avro_columns);
        Ok(Self {
            encoder: avro::AvroPayloadEncoder::new(
                (&column, &options.name),
                expansion,
                fields,
                avro.options(),
            )?
            .with_limit(options.expansion_limit),
            processing: PayloadProcessing {
                converter: converter.clone(),
                column,
                name: options.name,
                tombstone_on_empty: options.tombstone_on_empty,
                expansion,
                expansion_limit: options.expansion_limit,
                needs_schema: true,
                json: None,
                envelope: options.envelope,
            },
        })
    }

    /// Passes the record's value to the serialiser. Returns whether it is a tombstone.
    pub(super) fn write(
        &mut self,
        input: &PayloadInput<'_, '_, '_>,
        state: &mut TranslationState,
    ) -> Result<bool, TranslationFailure> {
        let processing = &self.processing;
        if processing.is_tombstone(input.payload)? {
            return Ok(true);
        }

        // A schema that is selected from the registry is not known yet, so the serialiser keeps the
        // value and encodes it later.
        if let Some(avro) = &mut state.avro.value
            && avro.selects_schema()
        {
            let is_exact = avro.needs_exact_schema(processing.envelope.is_some());
            let value = processing.build_avro_input(input, is_exact, &mut state.names)?;
            let is_null = value.is_null()?;
            avro.set_input(value)?;
            return Ok(is_null);
        }

        self.write_body(input, state)
    }

    /// Encodes the value directly from the row. Returns whether it is a tombstone.
    fn write_body(
        &mut self,
        input: &PayloadInput<'_, '_, '_>,
        state: &mut TranslationState,
    ) -> Result<bool, TranslationFailure> {
        let envelope = self.processing.envelope.as_ref();
        let version = envelope.map_or(Ok(None), |envelope| envelope.version(input.row))?;
        let mut name = |schema: &Schema| {
            envelope.map_or("".into(), |envelope| {
                envelope.name(version, schema, input.route, &mut state.names)
            })
        };
        let version = version.and_then(|version| i32::try_from(version).ok());

        let mut is_null = true;
        let mut expansion_error = None;
        if let Some(avro) = &mut state.avro.value {
            avro.set_body(|body| {
                let encoder = &mut self.encoder;
                let encoded = encoder.encode(input.payload, input.row, version, &mut name, body)?;
                is_null = encoded.schema.is_none();
                expansion_error = encoded.expansion_error;
                Ok(encoded.schema)
            })?;
        }

        if let Some(reason) = expansion_error {
            let outbox = || Outbox::Table(input.table.clone());
            warn_expansion_failed(outbox, &reason, &mut state.expansion_warnings);
        }
        Ok(is_null)
    }
}

impl PayloadProcessing {
    /// Writes the record's value with an expanded payload. Returns `None`, and writes nothing, if
    /// expansion is disabled or the payload is to be sent as a string.
    fn write_expanded(
        &self,
        input: &PayloadInput<'_, '_, '_>,
        state: &mut TranslationState,
        arena: &mut Vec<u8>,
    ) -> Result<Option<Piece<'static>>, TranslationFailure> {
        let Some(expansion) = self.expansion else {
            return Ok(None);
        };
        let Some(text) = self.column.text_or_default(input.payload) else {
            return Ok(None);
        };
        let outbox = || Outbox::Table(input.table.clone());
        if self.column.schema().kind != Kind::String {
            warn_expansion_failed(outbox, &"it is not a string", &mut state.expansion_warnings);
            return Ok(None);
        }

        let expanded = match expansion.read_for(self.needs_schema, text, self.expansion_limit) {
            Ok(expanded) => expanded,
            Err(ExpansionFailure::Oversized(error)) => return Err(error.into()),
            Err(ExpansionFailure::Unsuitable(reason)) => {
                warn_expansion_failed(outbox, &reason, &mut state.expansion_warnings);
                return Ok(None);
            }
        };

        let start = arena.len();
        self.convert(&expanded, input, &mut state.names, arena)?;
        Ok(Some(Piece::Arena(start..arena.len())))
    }

    /// Appends an expanded payload, in its envelope if there is one.
    fn convert(
        &self,
        expanded: &Expanded<'_>,
        input: &PayloadInput<'_, '_, '_>,
        names: &mut EnvelopeNames,
        arena: &mut Vec<u8>,
    ) -> Result<(), TranslationFailure> {
        let Some(json) = self.json else {
            let (schema, data) = self.wrap(input, expanded.to_tree(Some(&self.name))?, names)?;
            write(&self.converter, (&schema, &data), arena)?;
            return Ok(());
        };

        let placeholder = (json.schema(expanded, &self.name)?, Data::Null);
        let (schema, data) = self.wrap(input, placeholder, names)?;
        let envelope = self.envelope.is_some().then_some(&data);
        let converted = json.write(expanded, &schema, envelope, arena)?;
        Ok(converted?)
    }

    /// Puts a payload into its envelope, if there is one.
    fn wrap(
        &self,
        input: &PayloadInput<'_, '_, '_>,
        payload: (Schema, Data),
        names: &mut EnvelopeNames,
    ) -> Result<(Schema, Data), EventProblem> {
        match &self.envelope {
            Some(envelope) => envelope.wrap(input.row, input.route, payload, names),
            None => Ok(payload),
        }
    }

    /// Returns the record's value for a serialiser that selects its schema from the registry.
    fn build_avro_input(
        &self,
        input: &PayloadInput<'_, '_, '_>,
        is_exact: bool,
        names: &mut EnvelopeNames,
    ) -> Result<Input, TranslationFailure> {
        let mut value = Input::from_column(&self.column, input.payload)?;
        if let Some(expansion) = self.expansion {
            value = value.expand((expansion, self.expansion_limit), &self.name, is_exact)?;
        }
        if let Some(envelope) = &self.envelope {
            let names = is_exact.then_some(names);
            value = envelope.wrap_input(input.row, input.route, value, names)?;
        }
        Ok(value)
    }

    /// Returns whether the options turn this payload into a tombstone.
    fn is_tombstone(&self, payload: Value<'_>) -> Result<bool, EventProblem> {
        Ok(self.tombstone_on_empty && self.is_empty(payload)?)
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
    if converter.write(Some(schema), data, arena)? {
        Ok(Piece::Arena(start..arena.len()))
    } else {
        Ok(Piece::Null)
    }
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
