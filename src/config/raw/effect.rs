//! The effect of a key in one configuration, which depends on its source and its converters.

use super::RawConfig;
use crate::config::entry::Entry;
use crate::config::options::avro::{DELEGATE, Vendor, is_avro_class};
use crate::config::options::{self, Effect, OptionRow, REMOVE_OPTION, ROLES};
use crate::config::origin::Layer;
use crate::model::AvroConverter;

/// Returns the effect of `key`, which matches `row`.
pub(in crate::config) fn effect_of(raw: &RawConfig, row: &OptionRow, key: &str) -> Effect {
    let Some(role) = ROLES
        .iter()
        .find(|role| key.starts_with(**role))
        .filter(|_| row.is_avro())
    else {
        return row.effect(raw.source());
    };
    let mut class_key = format!("{role}.converter");
    if key.starts_with(&format!("{class_key}{DELEGATE}.")) {
        class_key.push_str(DELEGATE);
    }
    let reason = match (avro_vendor(raw, &class_key), row.vendor()) {
        (None, _) => "is not an Avro converter",
        (Some(Vendor::Confluent), Some(Vendor::Apicurio)) => "is not Apicurio's converter",
        (Some(Vendor::Apicurio), Some(Vendor::Confluent)) => "is not Confluent's converter",
        (Some(_), _) => return row.effect(raw.source()),
    };
    Effect::Ignored {
        reason: format!("{} {reason}", raw.display_key(&class_key)).into(),
        remedy: REMOVE_OPTION,
        warns_at_default: false,
    }
}

/// Returns the maker of the converter that `key` names, if it is an Avro converter. A short name,
/// such as Debezium Server's `avro`, means Apicurio's if its URL is set.
pub(in crate::config) fn avro_vendor(raw: &RawConfig, key: &str) -> Option<Vendor> {
    let class = raw.get(key)?.text().trim();
    let has_apicurio_url = raw.get(&format!("{key}.apicurio.registry.url")).is_some();
    match class {
        _ if key.starts_with("header.") || !is_avro_class(class) => None,
        AvroConverter::CONFLUENT_CLASS => Some(Vendor::Confluent),
        _ if class == AvroConverter::APICURIO_CLASS || has_apicurio_url => Some(Vendor::Apicurio),
        _ => Some(Vendor::Confluent),
    }
}

/// Returns whether the key is an option of an Avro converter that is known not to be in use.
pub(in crate::config) fn is_unused_avro_option(raw: &RawConfig, key: &str) -> bool {
    let is_unresolved = |(key, entry): (&String, &Entry)| {
        (key.ends_with(".converter") || key.ends_with(DELEGATE)) && entry.text().contains('$')
    };
    let row = options::find(key, Layer::Set, None).filter(|row| row.is_avro());
    row.is_some_and(|row| matches!(effect_of(raw, row, key), Effect::Ignored { .. }))
        && !raw.iter().any(is_unresolved)
}
