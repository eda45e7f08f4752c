//! Creates the Avro encoder's inputs from a converter's settings and a registry's schemas.

use super::ConverterError;
use super::avro::{AvroEncodingOptions, AvroError, Flavour, ParsedSchema};
use crate::model::{AvroConverter, SchemaDefinition};

impl Flavour {
    /// Returns the implementation that a converter reproduces.
    pub(crate) fn of(converter: &AvroConverter) -> Self {
        match (converter.is_confluent(), converter.is_apicurio_3) {
            (true, _) => Self::Confluent,
            (false, false) => Self::Apicurio2,
            (false, true) => Self::Apicurio3,
        }
    }
}

impl AvroEncodingOptions {
    /// Reads the options of a converter.
    ///
    /// # Errors
    /// Returns an error if the value of a property is invalid.
    pub(crate) fn of(converter: &AvroConverter) -> Result<Self, ConverterError> {
        let property = |name: &str| converter.schema_properties.get(name).cloned();
        Self::from_properties(Flavour::of(converter), &property)
    }
}

impl ParsedSchema {
    /// Parses a registry's schema.
    ///
    /// # Errors
    /// Returns an error if it is not an Avro schema.
    pub(crate) fn of(definition: &SchemaDefinition) -> Result<Self, AvroError> {
        let references: Vec<&str> = definition.references.iter().map(String::as_str).collect();
        Self::parse(&definition.text, &references)
    }
}
