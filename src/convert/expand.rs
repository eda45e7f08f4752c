//! Expansion of JSON payloads into Kafka Connect structs.
//!
//! Implements `table.expand.json.payload` like Debezium 3.8, except where that changes a value. The
//! time is linear in the payload and its expanded form:
//!
//! 1. `document` finds the values in the text, and `names` numbers the members' names.
//! 2. `shape` infers the types, and notes the values that none fits.
//! 3. `walk` passes the values to an output in the order of their fields. `json` and Avro's encoder
//!    write a record's bytes from that, and `tree` builds a value for transforms and other converters.
//!
//! The expanded form can be far larger than the payload, so `limit` bounds each step.

mod document;
mod json;
mod limit;
mod names;
mod number;
mod shape;
mod table;
mod tree;
mod walk;

use super::{Converter, FieldNames, Kind, Schema};
use document::Document;
pub(crate) use json::JsonWriter;
use limit::PayloadLimit;
pub(crate) use limit::{ExpansionLimit, OversizedPayload};
use names::Names;
pub(super) use number::{JsonNumber, is_short};
use shape::{ROOT_SHAPE, ShapeKind, Shapes};
pub(super) use walk::Output;

/// Options for JSON expansion. [`Default`] returns Debezium's defaults.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Expansion {
    /// The handling of null members (`table.json.payload.null.behavior`).
    pub null_members: NullMembers,
    /// The handling of empty arrays (`table.json.payload.empty.array.behavior`).
    pub empty_arrays: EmptyArrays,
    /// The adjustment applied to member names (`field.name.adjustment.mode`).
    pub field_names: FieldNames,
}

/// The handling of null members.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum NullMembers {
    /// The member is omitted.
    #[default]
    Ignore,
    /// The member becomes an optional bytes field with a null value.
    OptionalBytes,
}

/// The handling of empty arrays, configurable since Debezium 3.7.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum EmptyArrays {
    /// The member is omitted.
    #[default]
    Ignore,
    /// The member becomes an empty array of strings.
    OptionalString,
}

/// The reason a payload cannot be expanded and is sent as a string instead. The message never
/// includes the payload.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ExpansionError {
    /// The payload does not start with an object or an array.
    #[error("expected {{ or [ as the first character")]
    NoStructure,
    /// The payload is not valid JSON or exceeds the limits of Debezium's parser.
    #[error(
        "the JSON is invalid, is nested too deeply, or contains a name or number that is too long"
    )]
    NoJson,
    /// The payload is an array. Debezium's documentation specifies that arrays are not expanded.
    #[error("expected a JSON object, found an array")]
    TopLevelArray,
    /// A number is beyond the range of a 64-bit integer or, with an exponent or a fraction, a double.
    #[error("a number does not fit in 64 bits")]
    HugeInteger,
    /// The elements of an array have no common schema.
    #[error("an array has elements of mixed or unknown types")]
    MixedArray,
    /// A member has an empty name.
    #[error("an object member has an empty name")]
    NamelessMember,
}

/// The reason that a payload was not expanded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ExpansionFailure {
    /// The payload is sent as a string.
    Unsuitable(ExpansionError),
    /// The event cannot be sent.
    Oversized(OversizedPayload),
}

/// A JSON document with its inferred types.
pub(crate) struct Expanded<'t> {
    document: Document<'t>,
    names: Names,
    shapes: Shapes,
    limit: PayloadLimit,
}

/// The stack size for threads that convert events, matching the main thread's on Linux. Maximally
/// nested JSON needs about 4 MB in an unoptimised build, but new threads default to 2 MB.
pub(crate) const STACK_BYTES: usize = 8 * 1024 * 1024;

impl Expansion {
    /// Expands a JSON object into a schema and a value, without any limit.
    #[cfg(test)]
    pub(crate) fn expand(&self, text: &str) -> Result<(Schema, super::Data), ExpansionError> {
        let expanded = self.read(text, ExpansionLimit::for_records(Some(usize::MAX)));
        let tree = expanded.and_then(|expanded| Ok(expanded.to_tree(Some("payload"))?));
        tree.map_err(|failure| match failure {
            ExpansionFailure::Unsuitable(reason) => reason,
            ExpansionFailure::Oversized(_) => ExpansionError::NoJson,
        })
    }

    /// Like [`Self::read`], but accepts any valid JSON unless the converter needs a schema.
    pub(crate) fn read_for(
        self,
        needs_schema: bool,
        text: &str,
        limit: ExpansionLimit,
    ) -> Result<Expanded<'_>, ExpansionFailure> {
        if needs_schema {
            self.read(text, limit)
        } else {
            self.read_any(text, limit)
        }
    }

    /// Parses a JSON object and infers its schema.
    ///
    /// # Errors
    /// Fails if the text is not an object that a schema fits, or is longer than `limit` allows.
    pub(crate) fn read(
        self,
        text: &str,
        limit: ExpansionLimit,
    ) -> Result<Expanded<'_>, ExpansionFailure> {
        if !text.starts_with(['{', '[']) {
            return Err(ExpansionError::NoStructure.into());
        }

        let expanded = self.read_any(text, limit)?;
        match expanded.shapes.find_misfit(ROOT_SHAPE, &expanded.names) {
            Some(reason) => Err(reason.into()),
            None => Ok(expanded),
        }
    }

    /// Parses the content of a logical decoding message, whose members are the fields of an event
    /// (`DecodeLogicalDecodingMessageContent`). If the converter needs a schema, a field that none
    /// fits becomes text as a whole, like a payload in a column.
    ///
    /// # Errors
    /// Fails if the text is not a JSON object, or is longer than `limit` allows.
    pub(crate) fn read_message(
        self,
        needs_schema: bool,
        text: &str,
        limit: ExpansionLimit,
    ) -> Result<Expanded<'_>, ExpansionFailure> {
        if !text.trim_ascii_start().starts_with(['{', '[']) {
            return Err(ExpansionError::NoStructure.into());
        }

        let mut expanded = self.read_any(text, limit)?;
        let Expanded { shapes, names, .. } = &mut expanded;
        if let ShapeKind::Untyped(reason) = shapes.get(ROOT_SHAPE).kind {
            return Err(reason.into());
        }

        if needs_schema {
            let find_misfit = |field| Some((field, shapes.find_misfit(field, names)?));
            let misfits = Vec::from_iter(shapes.fields(ROOT_SHAPE).filter_map(find_misfit));
            for (field, reason) in misfits {
                shapes.set_untyped(field, reason);
            }
        }
        Ok(expanded)
    }

    fn read_any(self, text: &str, limit: ExpansionLimit) -> Result<Expanded<'_>, ExpansionFailure> {
        limit.check(text.as_bytes())?;

        let mut names = Names::new();
        let document = Document::parse(text, &mut names)?;
        let shapes = Shapes::infer(self, &document, &mut names);
        Ok(Expanded {
            document,
            names,
            shapes,
            limit: limit.for_payload(text.len()),
        })
    }
}

impl Converter {
    /// Returns whether the converter writes an expanded payload only if a schema fits it. All do,
    /// except for JsonConverter without schemas.
    pub(crate) fn needs_payload_schema(&self) -> bool {
        let style = self.json_style(&Schema::optional(Kind::String));
        style.is_none_or(|style| style.has_schemas)
    }
}

impl From<ExpansionError> for ExpansionFailure {
    fn from(reason: ExpansionError) -> Self {
        Self::Unsuitable(reason)
    }
}

impl From<OversizedPayload> for ExpansionFailure {
    fn from(payload: OversizedPayload) -> Self {
        Self::Oversized(payload)
    }
}

#[cfg(test)]
mod tests;
