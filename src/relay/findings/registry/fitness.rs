//! Findings about an Avro converter that can send no event.

use crate::config::Settings;
use crate::convert::avro::{AvroEncodingOptions, Outline, ParsedSchema};
use crate::model::finding::{Finding, Severity};
use crate::model::{
    AvroConverter, Cause, Column, KeySource, SchemaDefinition, SchemaSelection, TypeOid, advice,
};
use crate::router::{self, CommonColumns, Place};

/// The settings that determine the form of keys and values.
#[derive(Clone)]
pub(super) struct EventForm {
    router: router::RouterSettings,
    is_expanded: bool,
    /// Whether events can be logical decoding messages, whose fields can be objects.
    has_messages: bool,
    is_renamed: bool,
    /// Whether the converters get the router's keys and values. No others can be judged here.
    is_routers: bool,
}

impl EventForm {
    pub(super) fn of(config: &Settings) -> Self {
        let chain = &config.transforms;
        Self {
            is_routers: chain.has_router() && chain.reshapes().all(|step| step.is_unwrap()),
            router: config.router.clone(),
            is_expanded: config.expansion.is_some(),
            has_messages: config.transforms.decodes_messages(),
            is_renamed: config.transforms.has_metadata(),
        }
    }

    /// Reports a strategy that needs a record's name for keys or values that are never records.
    pub(super) fn check_strategy(&self, converter: &AvroConverter) -> Option<Finding> {
        // Confluent's converter wraps an object's record in a union, which has no name.
        let has_objects = self.has_messages || self.is_expanded && !converter.is_key;
        let can_be_record = !self.is_routers
            || self.has_envelope(converter)
            || has_objects && !converter.is_confluent();
        if can_be_record || !self.is_used(converter) || converter.subject("", None).is_some() {
            return None;
        }
        let part = converter.part();
        let (severity, effect) = match converter.is_delegate {
            true => (
                Severity::Warning,
                "can send only events whose payload is bytes",
            ),
            false => (Severity::Error, "can send no event"),
        };
        let message = format!(
            "The {part} converter {effect}: it names subjects after a record, but the {part}'s schema is not a \
             record."
        );
        let alternative = match (converter.is_key, converter.is_confluent()) {
            (true, _) => "",
            (false, true) => ", or place a column in an envelope",
            (false, false) => ", or set table.expand.json.payload=true",
        };
        let fix =
            format!("use the default strategy, which names them after the topic{alternative}");
        Some(Finding::with_fix(severity, message, advice(fix)))
    }

    /// Reports a selected schema, described by `source`, with which no event can be written.
    pub(super) fn check_schema(
        &self,
        converter: &AvroConverter,
        (source, definition): (&str, &SchemaDefinition),
        severity: Severity,
    ) -> Option<Finding> {
        let (part, options) = (converter.part(), AvroEncodingOptions::of(converter).ok()?);
        let is_payload_column = |name: &str| self.may_be_payload_column(name);
        let placements = self.router.placements.iter();
        let placed = placements.filter(|it| it.place == Place::Envelope && !converter.is_key);
        let outline = Outline {
            expanded_column: match self.is_expanded && !converter.is_key {
                true => Some(&is_payload_column),
                false => None,
            },
            envelope_fields: placed.map(|it| it.name.as_str()).collect(),
            is_strict: converter.is_strict,
            is_renamed: self.is_renamed,
            options: &options,
        };
        let relax = match (converter.is_strict, &converter.selection) {
            (false, _) => String::new(),
            (true, SchemaSelection::Id(_)) => {
                format!(", or set {part}.converter.id.compatibility.strict=false")
            }
            (true, _) => format!(", or set {part}.converter.latest.compatibility.strict=false"),
        };
        let (severity, message) = match ParsedSchema::of(definition) {
            _ if !self.is_used(converter) => return None,
            Err(error) => (
                severity,
                format!("can send no event with {source}: {error}"),
            ),
            Ok(_) if !self.is_routers => return None,
            Ok(schema) => match schema.find_obstacle(&outline) {
                Some(reason) if self.has_messages => (
                    Severity::Warning,
                    format!("can send no row of a table with {source}: {reason}"),
                ),
                Some(reason) => (
                    severity,
                    format!("can send no event with {source}: {reason}"),
                ),
                None if schema.needs_not_null(&outline) => (
                    Severity::Warning,
                    format!(
                        "can send events with {source} only if the {part}'s column is NOT NULL: the strict \
                         check otherwise needs a union with null"
                    ),
                ),
                None => return None,
            },
        };
        let message = format!("The {part} converter {message}.");
        let fix = advice(format!("use a schema that fits the events{relax}"));
        Some(Finding::with_fix(severity, message, fix).with_cause(Cause::SchemaRejected))
    }

    fn is_used(&self, converter: &AvroConverter) -> bool {
        !converter.is_key || self.router.message().key_source() != KeySource::None
    }

    fn has_envelope(&self, converter: &AvroConverter) -> bool {
        !converter.is_key && self.router.has_envelope()
    }

    /// Returns whether an expanded payload's record can have this name in some table.
    fn may_be_payload_column(&self, name: &str) -> bool {
        let configured = self.router.part_columns().payload.0;
        let column = Column {
            name: name.to_owned(),
            type_oid: TypeOid::JSONB,
            type_modifier: -1,
            is_key: false,
        };
        // Other characters are adjusted or scrubbed.
        let is_plain = |c: char| c.is_ascii_alphanumeric() || c == '_';
        name == configured
            || name == self.router.message().adjustments.columns.adjust(configured)
            || !configured.chars().all(is_plain)
            || self.router.unnamed.payload && CommonColumns::detect(&[column]).payload.is_some()
    }
}
