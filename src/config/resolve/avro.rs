//! Resolves the settings of Confluent's and Apicurio's Avro converters.
//!
//! - `confluent` and `apicurio` read the options of each converter.
//! - `access` reads URLs, credentials and certificates.

mod access;
mod apicurio;
mod confluent;

use std::collections::BTreeMap;
use std::sync::Arc;

use super::ConfigReader;
use crate::config::options::avro::{DELEGATE, Vendor};
use crate::convert::ConverterError;
use crate::convert::avro::Options;
use crate::model::{AvroConverter, AvroConverters};

/// The properties from which the schema of a value is derived.
const SCHEMA_PROPERTIES: [&str; 4] = [
    "connect.meta.data",
    "scrub.invalid.names",
    "discard.type.doc.default",
    "apicurio.registry.dereference-schema",
];

/// A reader for the options of one converter, which it takes without their prefix.
struct ConverterReader<'r, 'a> {
    reader: &'r mut ConfigReader<'a>,
    /// The key of the converter's class.
    prefix: String,
    is_key: bool,
}

/// Resolves the Avro converters, if there are any.
pub(super) fn converters(reader: &mut ConfigReader<'_>) -> Option<AvroConverters> {
    let (key, value) = (converter(reader, "key"), converter(reader, "value"));
    if matches!(key, Some(Some(_))) && super::servicebus::is_selected(reader) {
        let message =
            "Service Bus will use the key's Avro bytes as the session ID or partition key";
        reader.warning("key.converter", message, "use StringConverter for keys");
    }
    Some(AvroConverters {
        key: key?,
        value: value?,
    })
}

/// Returns the key that names the converter for values other than bytes: the delegate's, if
/// `key` names `BinaryDataConverter`.
pub(super) fn effective_key(reader: &ConfigReader<'_>, key: &str) -> String {
    let class = reader.text(key).unwrap_or_default();
    let name = class
        .strip_prefix("io.debezium.converters.")
        .unwrap_or(class);
    match ["BinaryDataConverter", "BinaryData", "ByteBufferConverter"].contains(&name) {
        true => format!("{key}{DELEGATE}"),
        false => key.to_owned(),
    }
}

/// Returns `Some(None)` if the role does not use Avro.
fn converter(reader: &mut ConfigReader<'_>, role: &str) -> Option<Option<Arc<AvroConverter>>> {
    let prefix = effective_key(reader, &format!("{role}.converter"));
    let Some(vendor) = Vendor::of_converter(reader.raw(), &prefix) else {
        return Some(None);
    };
    let reader = &mut ConverterReader {
        reader,
        prefix,
        is_key: role == "key",
    };
    let converter = match vendor {
        Vendor::Confluent => confluent::converter(reader),
        Vendor::Apicurio => apicurio::converter(reader),
    }?;
    match Options::of(&converter) {
        Ok(_) => Some(Some(Arc::new(converter))),
        Err(error) => {
            let key = match error {
                ConverterError::Property { property, .. } => reader.key(property),
                _ => reader.prefix.clone(),
            };
            (reader.reader).report_invalid(&key, &error, "or remove this option");
            None
        }
    }
}

impl<'a> ConverterReader<'_, 'a> {
    fn key(&self, name: &str) -> String {
        format!("{}.{name}", self.prefix)
    }

    fn is_delegate(&self) -> bool {
        self.prefix.ends_with(DELEGATE)
    }

    /// Returns the configured value, unless it is blank.
    fn get(&self, name: &str) -> Option<&'a str> {
        let value = self.reader.configured_value(&self.key(name));
        value.filter(|text| !text.is_empty())
    }

    /// Returns the name and value of the first of these options that is set.
    fn first<'n>(&self, names: &[&'n str]) -> Option<(&'n str, &'a str)> {
        names.iter().find_map(|name| Some((*name, self.get(name)?)))
    }

    fn boolean(&mut self, name: &str) -> Option<bool> {
        self.reader.boolean(&self.key(name))
    }

    /// Returns a number, or `Some(None)` if it is negative.
    fn optional_number(&mut self, name: &str) -> Option<Option<u32>> {
        let fix = "specify an integer, or remove this option";
        let number = (self.reader).parse_with(&self.key(name), fix, str::parse::<i32>)?;
        Some(u32::try_from(number).ok())
    }

    /// Matches a class of the given Java package, or its subpackages, by its simple name.
    fn class<T: Copy>(&mut self, name: &str, package: &str, classes: &[(&str, T)]) -> Option<T> {
        let class = self.get(name)?.strip_prefix(package);
        let simple_name = class.and_then(|class| class.rsplit('.').next());
        let known = classes.iter().find(|(name, _)| Some(*name) == simple_name);
        if known.is_none() {
            let names: Vec<&str> = classes.iter().map(|(name, _)| *name).collect();
            let value = self.reader.display_value(&self.key(name));
            let fix = format!(
                "use the full name of one of these classes: {}",
                names.join(", ")
            );
            self.problem(name, format!("{value} is not supported"), fix);
        }
        known.map(|(_, value)| *value)
    }

    fn schema_properties(&self) -> BTreeMap<&'static str, String> {
        let names = SCHEMA_PROPERTIES.into_iter();
        let properties = names.filter_map(|name| Some((name, self.get(name)?.to_owned())));
        properties.collect()
    }

    fn problem(&mut self, name: &str, message: impl Into<String>, fix: impl Into<String>) {
        self.reader.problem(&self.key(name), message, fix);
    }

    fn warning(&mut self, name: &str, message: impl Into<String>, fix: impl Into<String>) {
        self.reader.warning(&self.key(name), message, fix);
    }
}
