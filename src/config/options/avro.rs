//! The options of the Avro converters, which apply only where such a converter is configured.

mod table;

pub(super) use table::{APICURIO_ROWS, COMMON_ROWS, CONFLUENT_ROWS};

use super::row::{Effect, OptionRow, REMOVE_OPTION};
use super::{ROLES, Section};
use crate::config::origin::Layer;
use crate::config::raw::RawConfig;
use crate::config::raw::entry::Entry;
use crate::model::AvroConverter;

/// The key of a `BinaryDataConverter`'s delegate, which is also the prefix of its options.
pub(in crate::config) const DELEGATE: &str = ".delegate.converter.type";

/// The maker of an Avro converter.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::config) enum Vendor {
    Confluent,
    Apicurio,
}

impl Vendor {
    /// Returns the maker of the converter that `key` names, if it is an Avro converter. A short
    /// name, such as Debezium Server's `avro`, means Apicurio's if its URL is set.
    pub(in crate::config) fn of_converter(raw: &RawConfig, key: &str) -> Option<Self> {
        let class = raw.get(key)?.text().trim();
        let has_apicurio_url = raw.get(&format!("{key}.apicurio.registry.url")).is_some();
        match class {
            _ if key.starts_with("header.") || !is_avro_class(class) => None,
            AvroConverter::CONFLUENT_CLASS => Some(Self::Confluent),
            _ if class == AvroConverter::APICURIO_CLASS || has_apicurio_url => Some(Self::Apicurio),
            _ => Some(Self::Confluent),
        }
    }
}

/// Returns whether this is the class or the short name of an Avro converter.
pub(in crate::config) fn is_avro_class(class: &str) -> bool {
    let classes = [
        AvroConverter::CONFLUENT_CLASS,
        AvroConverter::APICURIO_CLASS,
        "AvroConverter",
    ];
    classes.contains(&class) || class.eq_ignore_ascii_case("avro")
}

/// Returns whether the key is an option of an Avro converter that is known not to be in use.
pub(in crate::config) fn is_unused_option(raw: &RawConfig, key: &str) -> bool {
    let is_unresolved = |(key, entry): (&String, &Entry)| {
        (key.ends_with(".converter") || key.ends_with(DELEGATE)) && entry.text().contains('$')
    };
    let row = super::find(key, Layer::Set, None).filter(|row| row.is_avro());
    row.is_some_and(|row| matches!(row.effect_in(raw, key), Effect::Ignored { .. }))
        && !raw.iter().any(is_unresolved)
}

impl OptionRow {
    /// Returns whether only an Avro converter has this option.
    pub(in crate::config) fn is_avro(&self) -> bool {
        [COMMON_ROWS, CONFLUENT_ROWS, APICURIO_ROWS]
            .iter()
            .any(|rows| self.is_among(rows))
    }

    /// Returns the effect of `key`, which matches this row, in a configuration.
    pub(in crate::config) fn effect_in(&self, raw: &RawConfig, key: &str) -> Effect {
        let Some(role) = ROLES
            .iter()
            .find(|role| key.starts_with(**role))
            .filter(|_| self.is_avro())
        else {
            return self.effect(raw.source());
        };
        let mut class_key = format!("{role}.converter");
        if key.starts_with(&format!("{class_key}{DELEGATE}.")) {
            class_key.push_str(DELEGATE);
        }
        let reason = match Vendor::of_converter(raw, &class_key) {
            None => "is not an Avro converter",
            Some(Vendor::Confluent) if self.is_among(APICURIO_ROWS) => {
                "is not Apicurio's converter"
            }
            Some(Vendor::Apicurio) if self.is_among(CONFLUENT_ROWS) => {
                "is not Confluent's converter"
            }
            Some(_) => return self.effect(raw.source()),
        };
        Effect::Ignored {
            reason: format!("{} {reason}", raw.display_key(&class_key)).into(),
            remedy: REMOVE_OPTION,
            warns_at_default: false,
        }
    }

    fn is_among(&self, rows: &[Self]) -> bool {
        self.section == Section::Converter && rows.iter().any(|row| row.key == self.key)
    }
}
