//! Expansion of JSON payloads into Kafka Connect structs.
//!
//! Implements `table.expand.json.payload` like Debezium's `JsonSchemaData`, in time that is linear in
//! the payload and its expanded form:
//!
//! 1. `document` finds the values in the text, and `names` numbers the members' names.
//! 2. `shape` infers the types.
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

use super::{Data, FieldNames, Schema};
use document::{Document, ROOT, Written};
pub(crate) use json::JsonWriter;
use limit::PayloadLimit;
pub(crate) use limit::{ExpansionLimit, OversizedPayload};
use names::Names;
pub(super) use number::JsonNumber;
use shape::Shapes;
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
    /// An integer does not fit in 64 bits.
    #[error("an integer does not fit in 64 bits")]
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

/// A JSON object with its inferred types. Whether its values fit them shows when they are walked.
pub(crate) struct Expanded<'t> {
    document: Document<'t>,
    names: Names,
    shapes: Shapes,
    limit: PayloadLimit,
}

/// The stack size for threads that convert events, matching the main thread's on Linux. Maximally
/// nested JSON needs about 4 MB in an unoptimised build, but new threads default to 2 MB.
pub(crate) const STACK_BYTES: usize = 8 * 1024 * 1024;
/// The name of the outermost struct if the payload column has its default name.
const ROOT_SCHEMA_NAME: &str = "payload";

impl Expansion {
    /// Expands a JSON object into a schema and a value.
    ///
    /// # Errors
    /// Returns an error if the text cannot be expanded, including input that would crash Debezium's
    /// task. In every case, the payload is sent as a string instead.
    pub fn expand(&self, text: &str) -> Result<(Schema, Data), ExpansionError> {
        self.expand_without_limit(Some(ROOT_SCHEMA_NAME), text)
    }

    /// Expands the content of a logical decoding message, whose members are the fields of an event
    /// (`DecodeLogicalDecodingMessageContent`). Invalid UTF-8 is replaced, as in Java.
    ///
    /// # Errors
    /// Returns an error if the content cannot be expanded. Debezium's task fails in this case.
    pub fn decode(&self, content: &[u8]) -> Result<(Schema, Data), ExpansionError> {
        self.expand_without_limit(None, &String::from_utf8_lossy(content))
    }

    fn expand_without_limit(
        self,
        name: Option<&str>,
        text: &str,
    ) -> Result<(Schema, Data), ExpansionError> {
        let expanded = self.read(text, ExpansionLimit::for_records(Some(usize::MAX)));
        let tree = expanded.and_then(|expanded| expanded.to_tree(name));
        tree.map_err(|failure| match failure {
            ExpansionFailure::Unsuitable(reason) => reason,
            ExpansionFailure::Oversized(_) => ExpansionError::NoJson,
        })
    }

    /// Parses a JSON object and infers its types. Input after the object is ignored.
    ///
    /// # Errors
    /// Fails if the text cannot be expanded, or is longer than `limit` allows.
    pub(crate) fn read(
        self,
        text: &str,
        limit: ExpansionLimit,
    ) -> Result<Expanded<'_>, ExpansionFailure> {
        if !text.starts_with(['{', '[']) {
            return Err(ExpansionError::NoStructure.into());
        }
        limit.check(text.as_bytes())?;

        let mut names = Names::new();
        let document = Document::parse(text, &mut names)?;
        if !matches!(document.value(ROOT), Written::Object) {
            return Err(ExpansionError::TopLevelArray.into());
        }

        let shapes = Shapes::infer(self, &document, &mut names)?;
        Ok(Expanded {
            document,
            names,
            shapes,
            limit: limit.for_payload(text.len()),
        })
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
