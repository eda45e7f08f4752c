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
use crate::config::reload::ReloadableConfig;
use crate::convert::ConverterError;
use crate::convert::avro::AvroEncodingOptions;
use crate::model::{AvroConverter, AvroConverters, RegistryOptions, Renewal};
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
        key: key?.map(|converter| with_renewal(reader, converter)),
        value: value?.map(|converter| with_renewal(reader, converter)),
    })
}

/// Lets a converter reload its credentials and certificates.
fn with_renewal(reader: &ConfigReader<'_>, mut resolved: AvroConverter) -> Arc<AvroConverter> {
    let snapshot = ReloadableConfig::new(reader.raw(), |key| key.contains(".converter."));
    let role = resolved.part();

    resolved.registry.renewal = Some(Renewal::new(move |previous: &RegistryOptions| {
        let current = snapshot.read(|reader| converter(reader, role)?)?.registry;
        // The cached schema IDs belong to one registry, and the new credentials to another.
        if current.urls != previous.urls {
            return Err("its URL has changed, which needs a restart".to_owned());
        }
        Ok(RegistryOptions {
            current: Arc::clone(&previous.current),
            ..current
        })
    }));
    Arc::new(resolved)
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
fn converter(reader: &mut ConfigReader<'_>, role: &str) -> Option<Option<AvroConverter>> {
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
        Ok(_) => Some(Some(converter)),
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
