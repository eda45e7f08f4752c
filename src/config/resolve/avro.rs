//! Resolves the settings of Confluent's and Apicurio's Avro converters.
//!
//! - `confluent` and `apicurio` read the options of each converter.
//! - `access` reads URLs, credentials and certificates.

mod access;
mod apicurio;
mod confluent;
mod reader;

use std::sync::Arc;

use super::ConfigReader;
use crate::config::options::avro::{DELEGATE, Vendor};
use crate::config::raw::effect::avro_vendor;
use crate::convert::ConverterError;
use crate::convert::avro::AvroEncodingOptions;
use crate::model::{AvroConverter, AvroConverters};
use reader::ConverterReader;

/// Resolves the Avro converters, if there are any.
pub(super) fn converters(reader: &mut ConfigReader<'_>) -> Option<AvroConverters> {
    let (key, value) = (converter(reader, "key"), converter(reader, "value"));
    let sink = super::sinks::capabilities(reader);
    if let (Some(Some(_)), Some(key_use)) = (&key, sink.text_key_use) {
        let message = format!("{} will use the key's Avro bytes as {key_use}", sink.name);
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
    let Some(vendor) = avro_vendor(reader.raw(), &prefix) else {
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
    match AvroEncodingOptions::of(&converter) {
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
