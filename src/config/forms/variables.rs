//! Maps container environment variables to Debezium Server or Connect worker keys.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::document::{Diagnostic, Document, RawProperty, Value};

/// An environment variable and the location of its definition.
#[derive(Debug, Clone)]
pub(super) struct ContainerVariable {
    pub(super) name: String,
    pub(super) value: Value,
    pub(super) line: usize,
    /// The source file, if it differs from the file being read.
    pub(super) file: Option<Arc<str>>,
}

/// Variables that are specific to Debezium's Connect image.
const DEBEZIUM_IMAGE_VARIABLES: [&str; 4] = [
    "CONFIG_STORAGE_TOPIC",
    "KEY_CONVERTER",
    "OFFSET_STORAGE_TOPIC",
    "VALUE_CONVERTER",
];

/// Variables that Debezium's image accepts without the `CONNECT_` prefix. They override the
/// prefixed ones (`docker-entrypoint.sh`).
const UNPREFIXED_VARIABLES: [(&str, &str); 9] = [
    ("BOOTSTRAP_SERVERS", "bootstrap.servers"),
    ("CONFIG_STORAGE_TOPIC", "config.storage.topic"),
    ("GROUP_ID", "group.id"),
    ("KEY_CONVERTER", "key.converter"),
    ("OFFSET_FLUSH_INTERVAL_MS", "offset.flush.interval.ms"),
    ("OFFSET_FLUSH_TIMEOUT_MS", "offset.flush.timeout.ms"),
    ("OFFSET_STORAGE_TOPIC", "offset.storage.topic"),
    ("STATUS_STORAGE_TOPIC", "status.storage.topic"),
    ("VALUE_CONVERTER", "value.converter"),
];

/// Returns the Debezium Server key for a variable (`DebeziumServer.configToProperties`): the name
/// in lowercase with dots, or unchanged if it already contains dots.
pub(in crate::config) fn server_key(name: &str) -> Option<String> {
    let is_word = |c: char| c.is_ascii_alphanumeric() || c == '_';
    let key = match name.contains('_') && name.chars().all(is_word) {
        true => name.to_lowercase().replace('_', "."),
        false => name.to_owned(),
    };
    let prefixes = ["debezium.", "quarkus."];
    prefixes
        .iter()
        .any(|prefix| key.starts_with(prefix))
        .then_some(key)
}

/// Returns the worker key for a `CONNECT_…` variable (`env_to_props` in Confluent's images): `_`
/// becomes a dot, `__` an underscore and `___` a dash. Debezium's image supports only the first.
fn worker_key(name: &str) -> Option<String> {
    let rest = name.strip_prefix("CONNECT_")?.to_lowercase();
    let mut key = String::new();
    let mut chars = rest.chars().peekable();
    while let Some(c) = chars.next() {
        if c != '_' {
            key.push(c);
            continue;
        }
        let mut count = 1;
        while count < 3 && chars.next_if_eq(&'_').is_some() {
            count += 1;
        }
        key.push(match count {
            1 => '.',
            2 => '_',
            _ => '-',
        });
    }
    Some(key)
}

/// Converts the variables of one container to a document.
pub(super) fn document(variables: Vec<ContainerVariable>, image: Option<&str>) -> Document {
    let mut document = Document::default();
    let server_properties: Vec<RawProperty> = variables
        .iter()
        .filter_map(|variable| Some(variable.to_property(server_key(&variable.name)?)))
        .collect();
    if server_properties
        .iter()
        .any(|property| property.key.starts_with("debezium."))
    {
        document.connectors.push(server_properties);
        return document;
    }
    let (worker, warnings) = worker(&variables, image);
    if !worker.is_empty() {
        document.worker = Some(worker);
        document.warnings = warnings;
    }
    document
}

/// Returns the worker properties, without duplicates, and warnings for variables with no effect.
pub(super) fn worker(
    variables: &[ContainerVariable],
    image: Option<&str>,
) -> (Vec<RawProperty>, Vec<Diagnostic>) {
    let is_defined = |name: &str| variables.iter().any(|variable| variable.name == name);
    let is_debezium_image = match image {
        Some(image) if image.contains("debezium") => true,
        Some(image) if image.contains("cp-") || image.contains("confluent") => false,
        _ => DEBEZIUM_IMAGE_VARIABLES.iter().any(|name| is_defined(name)),
    };
    let mut properties: BTreeMap<String, RawProperty> = BTreeMap::new();
    let mut warnings = Vec::new();
    for variable in variables {
        if is_debezium_image && is_unprefixed_converter_option(&variable.name) {
            let message = format!("{} has no effect in Debezium's image", variable.name);
            let fix = format!(
                "to apply the setting, rename the variable to CONNECT_{}",
                variable.name
            );
            warnings.push(Diagnostic::new(variable.line, message, fix));
        }
        let key = worker_key(&variable.name).filter(|key| !key.starts_with("log4j"));
        let Some(key) = key else { continue };
        let unprefixed = UNPREFIXED_VARIABLES
            .iter()
            .find(|(_, mapped_key)| *mapped_key == key);
        // The image's entry point overwrites these, with its own defaults if necessary.
        if let (true, Some((unprefixed, _))) = (is_debezium_image, unprefixed) {
            let message = format!(
                "{} has no effect in Debezium's image, which takes the value from {unprefixed}",
                variable.name
            );
            let fix = format!("rename the variable to {unprefixed} to apply it, or remove it");
            warnings.push(Diagnostic::new(variable.line, message, fix));
            continue;
        }
        properties.insert(key.clone(), variable.to_property(key));
    }
    for variable in variables {
        let unprefixed = UNPREFIXED_VARIABLES
            .iter()
            .find(|(name, _)| *name == variable.name);
        let Some((_, key)) = unprefixed else { continue };
        // In other images the unprefixed name is ambiguous, so the `CONNECT_` variable wins.
        if is_debezium_image || !properties.contains_key(*key) {
            properties.insert((*key).to_owned(), variable.to_property((*key).to_owned()));
        }
    }
    if is_debezium_image {
        add_default_converters(variables, &mut properties);
    }
    (properties.into_values().collect(), warnings)
}

/// Returns whether the variable selects a converter in Debezium's image.
pub(super) fn is_converter(name: &str) -> bool {
    ["KEY_CONVERTER", "VALUE_CONVERTER"].contains(&name)
}

/// Returns whether the variable is a converter option that lacks the `CONNECT_` prefix.
fn is_unprefixed_converter_option(name: &str) -> bool {
    ["KEY_CONVERTER_", "VALUE_CONVERTER_"]
        .iter()
        .any(|prefix| name.starts_with(prefix))
}

/// Adds the converters that Debezium's image sets when its variables specify none.
fn add_default_converters(
    variables: &[ContainerVariable],
    properties: &mut BTreeMap<String, RawProperty>,
) {
    let find_variable = |name: &str| variables.iter().find(|variable| variable.name == name);
    let registry = find_variable("APICURIO_REGISTRY")
        .filter(|registry| registry.value.text().is_some_and(|text| !text.is_empty()));
    let (class, source) = match registry {
        Some(registry) => (
            "io.apicurio.registry.utils.converter.AvroConverter",
            Some(registry),
        ),
        None => (
            "org.apache.kafka.connect.json.JsonConverter",
            variables.first(),
        ),
    };
    let Some(source) = source else { return };
    for key in ["key.converter", "value.converter"] {
        if registry.is_some() || !properties.contains_key(key) {
            let mut property = source.to_property(key.to_owned());
            property.value = Value::Text(class.to_owned());
            properties.insert(key.to_owned(), property);
        }
    }
}

impl ContainerVariable {
    pub(super) fn to_property(&self, key: String) -> RawProperty {
        RawProperty {
            key,
            value: self.value.clone(),
            line: self.line,
            file: self.file.clone(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the worker properties and the number of variables that have no effect.
    fn worker_properties(names: &[(&str, &str)], image: &str) -> (BTreeMap<String, String>, usize) {
        let variable = |(name, text): &(&str, &str)| ContainerVariable {
            name: (*name).to_owned(),
            value: Value::Text((*text).to_owned()),
            line: 1,
            file: None,
        };
        let variables: Vec<_> = names.iter().map(variable).collect();
        let (properties, warnings) = worker(&variables, Some(image));
        let text = |property: RawProperty| Some((property.key, property.value.text()?.to_owned()));
        (
            properties.into_iter().filter_map(text).collect(),
            warnings.len(),
        )
    }

    #[test]
    fn each_image_applies_its_own_variable_rules() {
        let variables = [
            ("CONNECT_KEY_CONVERTER", "String"),
            ("CONNECT_KEY_CONVERTER_SCHEMAS_ENABLE", "false"),
            ("CONNECT_PRODUCER_A__B___C", "x"),
            ("CONNECT_LOG4J_LOGGERS", "x"),
            ("BOOTSTRAP_SERVERS", "plain:1"),
            ("CONNECT_BOOTSTRAP_SERVERS", "connect:1"),
        ];
        let (confluent, warning_count) =
            worker_properties(&variables, "confluentinc/cp-kafka-connect:8.0.0");
        assert_eq!(
            (confluent["key.converter"].as_str(), warning_count),
            ("String", 0)
        );
        assert_eq!(confluent["bootstrap.servers"], "connect:1");
        assert_eq!(confluent["producer.a_b-c"], "x");
        assert!(!confluent.contains_key("log4j.loggers"));
        // The entry point overrides CONNECT_KEY_CONVERTER with KEY_CONVERTER or its default.
        let (debezium, warning_count) =
            worker_properties(&variables, "quay.io/debezium/connect:3.6");
        assert!(debezium["key.converter"].ends_with(".JsonConverter"));
        assert_eq!(debezium["key.converter.schemas.enable"], "false");
        assert_eq!(
            (debezium["bootstrap.servers"].as_str(), warning_count),
            ("plain:1", 2)
        );
    }

    #[test]
    fn uppercase_variables_map_to_debezium_server_keys() {
        for (name, key) in [
            ("DEBEZIUM_SINK_TYPE", Some("debezium.sink.type")),
            (
                "DEBEZIUM_TRANSFORMS_OUTBOX_TABLE_FIELD_EVENT_KEY",
                Some("debezium.transforms.outbox.table.field.event.key"),
            ),
            (
                "debezium_source_slot_name",
                Some("debezium.source.slot.name"),
            ),
            (
                "debezium.source.slot.name",
                Some("debezium.source.slot.name"),
            ),
            ("QUARKUS_HTTP_PORT", Some("quarkus.http.port")),
            ("DEBEZIUM", None),
            ("MY_DEBEZIUM_SINK_TYPE", None),
        ] {
            assert_eq!(server_key(name).as_deref(), key, "{name}");
        }
    }
}
