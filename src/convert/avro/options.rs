//! The converter options that affect schemas and bodies.

use crate::convert::{BOOLEAN_HINT, ConverterError};

/// The implementation of `AvroConverter` to reproduce.
///
/// | | Confluent | Apicurio |
/// |---|---|---|
/// | Expanded payload without an envelope | `["null", record]` | `record` |
/// | NOT NULL `bytea` or `numeric(p,s)` as a whole key or value | No length prefix | Length prefix |
/// | Nested records | Inline | Inline or references, see [`AvroEncodingOptions::has_references`] |
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Flavour {
    Confluent,
    Apicurio2,
    /// Version 3.1 or later. Differs from version 2 in the order of a decimal's attributes, and in
    /// registering nested records separately by default.
    Apicurio3,
}

/// The options of one converter.
///
/// `enhanced.avro.schema.support`, `generalized.sum.type.support`, `allow.optional.map.keys` and
/// `flatten.singleton.unions` apply to schemas that Debezium does not produce.
/// `ignore.default.for.nullables` has no effect after the event router, which has already replaced
/// NULL with the default, and is refused without it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct AvroEncodingOptions {
    pub(crate) flavour: Flavour,
    /// Whether types have `connect.*` attributes (`connect.meta.data`).
    pub(super) has_connect_metadata: bool,
    /// Whether invalid characters in names are replaced (`scrub.invalid.names`).
    pub(super) is_scrubbing_names: bool,
    /// Whether a field repeats the description of its type (`discard.type.doc.default`).
    pub(super) has_field_docs: bool,
    /// Whether nested records are registered separately and referred to by name (the opposite of
    /// `apicurio.registry.dereference-schema`).
    pub(super) has_references: bool,
}

impl AvroEncodingOptions {
    /// Reads the options that this flavour honours. `property` looks up a converter property by
    /// its unprefixed name.
    ///
    /// # Errors
    /// Returns an error if the value of a property is invalid.
    pub(crate) fn from_properties(
        flavour: Flavour,
        property: &dyn Fn(&str) -> Option<String>,
    ) -> Result<Self, ConverterError> {
        let flag = |name: &'static str, default| match property(name) {
            None => Ok(default),
            Some(value) if value.trim().eq_ignore_ascii_case("true") => Ok(true),
            Some(value) if value.trim().eq_ignore_ascii_case("false") => Ok(false),
            Some(value) => Err(ConverterError::Property {
                class: "AvroConverter",
                property: name,
                value,
                instead: BOOLEAN_HINT,
            }),
        };
        let is_confluent = flavour == Flavour::Confluent;
        let is_version_2 = flavour == Flavour::Apicurio2;
        Ok(Self {
            flavour,
            has_connect_metadata: flag("connect.meta.data", true)?,
            is_scrubbing_names: is_confluent && flag("scrub.invalid.names", false)?,
            has_field_docs: is_confluent && flag("discard.type.doc.default", false)?,
            has_references: !is_confluent
                && !flag("apicurio.registry.dereference-schema", is_version_2)?,
        })
    }
}
