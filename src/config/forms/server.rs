//! Translates Debezium Server's `application.properties` to Kafka Connect connector properties.
//!
//! The mapping follows `DebeziumServer`, `ConverterBuilder` and `KafkaChangeConsumer`.

mod expressions;
mod layers;

use std::collections::{BTreeMap, HashMap, HashSet};

use super::variables::server_key;
use super::worker::JSON_CONVERTER;
use crate::config::dialect::{APPLICATION, FORMAT, QUARKUS, to_connector_key};
use crate::config::entry::{Entries, Entry};
use crate::config::environment::Environment;
use crate::config::limits::{self, Expansions};
use crate::config::options::avro::is_avro_class;
use crate::config::options::{self, ROLES};
use crate::config::origin::{Layer, Origin};
use expressions::{Lookup, PropertyExpressionError, to_variable_name};
pub(super) use layers::apply_layers;

/// The key prefixes that are read as settings. Other keys are only available to expressions.
const KNOWN_PREFIXES: [&str; 3] = ["debezium.", "quarkus.", "outboxd."];
const APICURIO_JSON_CONVERTER: &str = "io.apicurio.registry.utils.converter.ExtJsonConverter";

/// Translates Debezium Server keys to connector keys, applying environment variable overrides.
pub(super) fn translate(mut entries: Entries, environment: &Environment) -> Entries {
    let overrides = variables(&entries, environment);
    let overridden_keys: HashSet<String> = overrides.iter().map(|(key, _)| key.clone()).collect();
    // For a duplicate key, the last value wins.
    let file_entry_count = entries.len();
    entries.extend(overrides);
    let referenced_names = referenced_names(&entries);
    let lookup = Lookup {
        properties: &values_by_key(&entries),
        environment,
        expansions: Expansions::default(),
    };
    for (index, (key, entry)) in entries.iter_mut().enumerate() {
        if index >= file_entry_count || !overridden_keys.contains(key) {
            expand(&to_connector_key(key), entry, &lookup);
        }
    }
    let (mut translated, mut quarkus_entries) = (Entries::new(), Entries::new());
    let mut formats = Vec::new();
    for (key, mut entry) in entries {
        match key.strip_prefix(FORMAT) {
            Some(rest) => formats.push((rest.to_owned(), key.clone(), entry)),
            None => {
                let name = connect_key(&key);
                // Unrelated application properties may contain secrets.
                if name.starts_with(APPLICATION) {
                    entry.hide();
                    entry.is_referenced = referenced_names.contains(&key);
                }
                let translated = match key.starts_with(QUARKUS) {
                    true => &mut quarkus_entries,
                    false => &mut translated,
                };
                translated.push((name, entry.with_original_key(key)));
            }
        }
    }
    translated.extend(converters(formats));
    // These take precedence, because the server only copies its own keys to these names.
    translated.extend(quarkus_entries);
    translated
}

/// Returns the connector key for a key whose mapping does not depend on its value.
fn connect_key(key: &str) -> String {
    match KNOWN_PREFIXES.iter().any(|prefix| key.starts_with(prefix)) {
        true => to_connector_key(key),
        false => format!("{APPLICATION}{key}"),
    }
}

/// Returns the names that the entries' expressions refer to.
fn referenced_names(entries: &Entries) -> HashSet<String> {
    let texts = entries.iter().map(|(_, entry)| entry.text());
    let expressions = texts.flat_map(|text| text.split("${").skip(1));
    let names = expressions.filter_map(|it| it.split([':', '}']).next());
    names.map(str::to_owned).collect()
}

/// Translates `debezium.format.*` to converter properties. Each converter defaults to JSON with
/// schemas. A shared setting applies unless the converter has its own.
fn converters(formats: Vec<(String, String, Entry)>) -> Entries {
    let mut settings: BTreeMap<String, (bool, Entry)> = BTreeMap::new();
    for (rest, original_key, entry) in formats {
        let (role, property) = rest.split_once('.').unwrap_or((&rest, ""));
        let mut put = |key: String, is_specific: bool, entry: Entry| {
            let has_specific_value = settings
                .get(&key)
                .is_some_and(|(has_specific_value, _)| *has_specific_value && !is_specific);
            if !has_specific_value {
                settings.insert(key, (is_specific, entry));
            }
        };
        match (ROLES.contains(&role), property) {
            (true, "") => {
                let class = converter_class(entry.text()).map(str::to_owned);
                let entry = match class {
                    Some(class) => entry.with_text(&class),
                    None => entry,
                };
                put(
                    format!("{role}.converter"),
                    false,
                    entry.with_original_key(original_key),
                );
            }
            (true, "class") => put(
                format!("{role}.converter"),
                true,
                entry.with_original_key(original_key),
            ),
            (true, property) => put(
                format!("{role}.converter.{property}"),
                true,
                entry.with_original_key(original_key),
            ),
            (false, _) => {
                for role in ROLES {
                    let entry = entry
                        .clone_without_template()
                        .with_original_key(original_key.clone());
                    put(format!("{role}.converter.{rest}"), false, entry);
                }
            }
        }
    }
    for role in ROLES {
        let key = format!("{role}.converter");
        settings.entry(key).or_insert_with(|| {
            let default = Entry::new(
                &format!("{FORMAT}{role}"),
                JSON_CONVERTER.to_owned(),
                Origin::default(),
            );
            (false, default)
        });
    }
    assign_registry_settings(&mut settings);
    settings
        .into_iter()
        .map(|(key, (_, entry))| (key, entry))
        .collect()
}

/// Removes the shared registry settings from the converters that do not use them. With Apicurio's
/// URL, the JSON format means Apicurio's JSON converter.
fn assign_registry_settings(settings: &mut BTreeMap<String, (bool, Entry)>) {
    for key in ["key.converter", "value.converter"] {
        if settings.contains_key(&format!("{key}.apicurio.registry.url"))
            && let Some((false, class)) = settings.get_mut(key)
            && class.text() == JSON_CONVERTER
        {
            *class = class.clone().with_text(APICURIO_JSON_CONVERTER);
        }
    }
    let is_avro = |role: &&str| {
        let class = settings.get(&format!("{role}.converter"));
        class.is_some_and(|(_, class)| is_avro_class(class.text().trim()))
    };
    let avro_roles: Vec<&str> = ROLES.into_iter().filter(is_avro).collect();
    settings.retain(|key, (is_specific, _)| {
        let is_used = avro_roles.is_empty() || avro_roles.iter().any(|role| key.starts_with(role));
        let is_avro_option = || options::find(key, Layer::Set, None).is_some_and(|it| it.is_avro());
        *is_specific || is_used || !is_avro_option()
    });
}

/// Returns the converter class for a format name, or `None` to keep the name: for Avro, whose class
/// depends on other settings, and for an unsupported format.
fn converter_class(name: &str) -> Option<&'static str> {
    match name.trim().to_ascii_lowercase().as_str() {
        "json" | "jsonbytearray" => Some(JSON_CONVERTER),
        "simplestring" => Some("org.apache.kafka.connect.storage.StringConverter"),
        "binary" => Some("io.debezium.converters.BinaryDataConverter"),
        _ => None,
    }
}

/// Returns the entries set by environment variables, following MicroProfile Config. A variable
/// maps to the existing key whose environment variable form (see [`to_variable_name`]) equals its name.
/// If there is no such key, the name is lowercased and underscores become dots.
fn variables(entries: &Entries, environment: &Environment) -> Entries {
    let mut overrides = Entries::new();
    // If several keys map to one variable, the first is used.
    let keys = entries
        .iter()
        .rev()
        .map(|(key, _)| (to_variable_name(key), key));
    let keys: HashMap<String, &String> = keys.collect();
    let profiles = layers::profiles(entries, environment);
    let prefixes = profiles
        .iter()
        .map(|name| format!("_{}_", to_variable_name(name)));
    // A profile-specific variable overrides a general one.
    for prefix in std::iter::once(String::new()).chain(prefixes) {
        for (variable, value) in environment.iter() {
            let name = variable.strip_prefix(&*prefix).unwrap_or_default();
            let Some(key) = server_key(name) else {
                continue;
            };
            let key = keys.get(name).map_or(key, |key| (*key).clone());
            let origin = Origin::variable(variable, environment);
            let entry = Entry::new(&key, value.to_owned(), origin);
            overrides.push((key, entry));
        }
    }
    overrides
}

/// Expands SmallRye Config property expressions. `${NAME}` and `${NAME:default}` refer to
/// environment variables or other keys in the file and are expanded recursively. `$$` and a
/// backslash escape a `$`. Config provider and router placeholders are left unchanged.
fn expand(key: &str, entry: &mut Entry, lookup: &Lookup<'_>) {
    if !entry.text().contains('$') {
        return;
    }
    let expanded = lookup.expand(entry.text(), 0).and_then(|expanded| {
        limits::check_property("", &expanded.0)?;
        Ok(expanded)
    });
    match expanded {
        Ok((text, is_external)) => entry.expand(text, is_external),
        Err(error) => {
            let fix = match error {
                PropertyExpressionError::Missing(_) => "set the variable",
                PropertyExpressionError::Circular(_) => "use a literal value",
                PropertyExpressionError::Limit(limit) => limit.fix(),
            };
            let fix = options::column_advice(key, entry.text()) + fix;
            entry.reject(error.to_string(), &fix);
        }
    }
}

/// Returns the file's values by key, for use in expressions.
fn values_by_key(entries: &Entries) -> BTreeMap<String, String> {
    let pair = |(key, entry): &(String, Entry)| (key.clone(), entry.text().to_owned());
    entries.iter().map(pair).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::dialect::KeyConvention;

    #[test]
    fn key_spelling_round_trips() {
        for key in [
            "debezium.source.slot.name",
            "debezium.transforms",
            "debezium.transforms.outbox.type",
            "debezium.predicates.a.type",
            "debezium.sink.kafka.producer.linger.ms",
            "debezium.sink.type",
            "debezium.api.enabled",
        ] {
            assert_eq!(KeyConvention::Server.spell_key(&connect_key(key)), key);
        }
        assert_eq!(
            KeyConvention::Server.spell_key("key.converter.schemas.enable"),
            "debezium.format.key.schemas.enable"
        );
        assert_eq!(KeyConvention::Connect.spell_key("slot.name"), "slot.name");
    }
}
