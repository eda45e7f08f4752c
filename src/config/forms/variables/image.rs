//! Derives a Connect worker's settings from its variables, as the image's entry point does.

use crate::config::forms::container::{ContainerDefinition, ContainerVariable};
use crate::config::forms::document::{Diagnostic, DocumentValue, RawProperty, Settings};
use crate::config::forms::properties;
use crate::config::forms::worker::{self, BROKERS, CONVERTERS, JSON_CONVERTER};
use crate::config::options::exactly_once::{GROUP_ID, WORKER_SWITCH};
use crate::model::AvroConverter;

/// The variables that only Debezium's Connect image reads.
const DEBEZIUM_VARIABLES: [&str; 4] = [
    "CONFIG_STORAGE_TOPIC",
    "KEY_CONVERTER",
    "OFFSET_STORAGE_TOPIC",
    "VALUE_CONVERTER",
];
/// The variables that identify a worker in Confluent's images and those modelled on them.
const CONFLUENT_VARIABLES: [&str; 5] = [
    "CONNECT_BOOTSTRAP_SERVERS",
    "CONNECT_CONFIG_STORAGE_TOPIC",
    "CONNECT_KEY_CONVERTER",
    "CONNECT_OFFSET_STORAGE_TOPIC",
    "CONNECT_VALUE_CONVERTER",
];
/// The variable that holds the worker's properties in Strimzi's image.
const STRIMZI_PROPERTIES: &str = "KAFKA_CONNECT_CONFIGURATION";

/// Variables that Debezium's image accepts without the `CONNECT_` prefix. They override the
/// prefixed ones (`docker-entrypoint.sh`).
const UNPREFIXED_VARIABLES: [(&str, &str); 9] = [
    ("BOOTSTRAP_SERVERS", BROKERS),
    ("CONFIG_STORAGE_TOPIC", "config.storage.topic"),
    ("GROUP_ID", "group.id"),
    ("KEY_CONVERTER", "key.converter"),
    ("OFFSET_FLUSH_INTERVAL_MS", "offset.flush.interval.ms"),
    ("OFFSET_FLUSH_TIMEOUT_MS", "offset.flush.timeout.ms"),
    ("OFFSET_STORAGE_TOPIC", "offset.storage.topic"),
    ("STATUS_STORAGE_TOPIC", "status.storage.topic"),
    ("VALUE_CONVERTER", "value.converter"),
];

/// A family of images that read the same variables.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::config::forms) enum Family {
    Debezium,
    Confluent,
    Strimzi,
}

/// Returns an image's repository, without its tag or digest.
pub(in crate::config::forms) fn repository(image: &str) -> &str {
    let image = image.split('@').next().unwrap_or(image);
    let name_start = image.rfind('/').map_or(0, |at| at + 1);
    let name = image.get(name_start..).unwrap_or_default();
    let end = name.find(':').map_or(image.len(), |at| name_start + at);
    image.get(..end).unwrap_or(image)
}

impl Family {
    /// Returns the family of an official Connect image, in any registry.
    pub(in crate::config::forms) fn of_image(image: &str) -> Option<Self> {
        let mut path = repository(image).rsplit('/');
        match (path.next()?, path.next()) {
            ("connect" | "connect-base", Some("debezium")) => Some(Self::Debezium),
            (name, _) if name.starts_with("cp-") && name.contains("-connect") => {
                Some(Self::Confluent)
            }
            _ => None,
        }
    }

    /// Returns the families that the container may belong to, judging by its image or else by the
    /// variables without which each family does not start.
    pub(in crate::config::forms) fn of_container(container: &ContainerDefinition) -> Vec<Self> {
        if let Some(family) = container.image.as_deref().and_then(Self::of_image) {
            return vec![family];
        }
        if container.defines(STRIMZI_PROPERTIES) {
            return vec![Self::Strimzi];
        }
        let defines_any = |names: &[&str]| names.iter().any(|name| container.defines(name));
        let is_complete = (
            container.defines("CONFIG_STORAGE_TOPIC"),
            container.defines("CONNECT_CONFIG_STORAGE_TOPIC")
                && container.defines("CONNECT_BOOTSTRAP_SERVERS"),
        );
        match is_complete {
            (true, true) => vec![Self::Debezium, Self::Confluent],
            (true, false) => vec![Self::Debezium],
            (false, true) => vec![Self::Confluent],
            _ if defines_any(&DEBEZIUM_VARIABLES) => vec![Self::Debezium],
            _ if defines_any(&CONFLUENT_VARIABLES) => vec![Self::Confluent],
            _ => Vec::new(),
        }
    }

    /// Returns the settings that the variables define, and warns about those without effect.
    pub(super) fn read(
        self,
        container: &ContainerDefinition,
        warnings: &mut Vec<Diagnostic>,
    ) -> Settings {
        match self {
            Self::Debezium => read_debezium(container, warnings),
            Self::Confluent => read_confluent(container),
            Self::Strimzi => read_strimzi(container),
        }
    }
}

/// Returns whether only a Connect worker would have this variable.
pub(in crate::config::forms) fn is_worker_variable(name: &str) -> bool {
    DEBEZIUM_VARIABLES.contains(&name)
        || CONFLUENT_VARIABLES.contains(&name)
        || name == STRIMZI_PROPERTIES
}

/// Returns the worker key for a `CONNECT_…` variable (`env_to_props` in Confluent's images): `_`
/// becomes a dot, `__` an underscore and `___` a dash. Debezium's image supports only the first.
fn worker_key(name: &str) -> Option<String> {
    let rest = name.strip_prefix("CONNECT_")?.to_lowercase();
    let parts = rest.split("___").map(|part| {
        let words = part.split("__").map(|word| word.replace('_', "."));
        words.collect::<Vec<_>>().join("_")
    });
    let key = parts.collect::<Vec<_>>().join("-");
    (!key.starts_with("log4j")).then_some(key)
}

fn prefixed_properties(container: &ContainerDefinition) -> impl Iterator<Item = RawProperty> {
    let variables = container.variables.iter();
    variables.filter_map(|variable| Some(variable.to_property(worker_key(&variable.name)?)))
}

/// Returns the unprefixed variables. An empty one counts as unset.
fn unprefixed_properties(container: &ContainerDefinition) -> impl Iterator<Item = RawProperty> {
    UNPREFIXED_VARIABLES.iter().filter_map(|(name, key)| {
        let variable = container.find(name)?;
        (variable.value.text() != Some("")).then(|| variable.to_property((*key).to_owned()))
    })
}

/// Reads the `CONNECT_` variables. An image modelled on Confluent's may also accept unprefixed ones.
fn read_confluent(container: &ContainerDefinition) -> Settings {
    worker::by_key(unprefixed_properties(container).chain(prefixed_properties(container)))
}

fn read_debezium(container: &ContainerDefinition, warnings: &mut Vec<Diagnostic>) -> Settings {
    let mut settings = worker::by_key(prefixed_properties(container));
    // The entry point overwrites these, with its own defaults if necessary.
    for (name, key) in UNPREFIXED_VARIABLES {
        if let Some(ignored) = settings.remove(key) {
            let message = format!(
                "CONNECT_{name} has no effect in Debezium's image, which takes the value from {name}"
            );
            let fix = format!("rename the variable to {name} to apply it, or remove it");
            warnings.push(Diagnostic::new(ignored.line, message, fix));
        }
    }
    for ContainerVariable { name, line, .. } in &container.variables {
        if name.starts_with("KEY_CONVERTER_") || name.starts_with("VALUE_CONVERTER_") {
            let message = format!("{name} has no effect in Debezium's image");
            let fix = format!("to apply the setting, rename the variable to CONNECT_{name}");
            warnings.push(Diagnostic::new(*line, message, fix));
        }
    }
    settings.extend(worker::by_key(unprefixed_properties(container)));
    // The image's default is part of the transactional ID, and has no other effect.
    if let Some(switch) = settings.get(WORKER_SWITCH) {
        let default = RawProperty::text(GROUP_ID, "1", switch.line);
        settings.entry(GROUP_ID.to_owned()).or_insert(default);
    }
    let registry = container.find("APICURIO_REGISTRY");
    if let Some(registry) = registry.filter(|registry| registry.value.text() != Some("")) {
        for key in CONVERTERS {
            let url = registry.to_property(format!("{key}.apicurio.registry.url"));
            let fixed = [
                ("", AvroConverter::APICURIO_CLASS),
                (".apicurio.registry.auto-register", "true"),
                (".apicurio.registry.find-latest", "true"),
            ];
            let fixed = fixed.map(|(name, text)| RawProperty {
                value: DocumentValue::Text(text.to_owned()),
                ..registry.to_property(format!("{key}{name}"))
            });
            settings.extend(worker::by_key(fixed.into_iter().chain([url])));
        }
    }
    settings
}

/// Adds the converters that Debezium's image sets when its variables specify none. Returns whether
/// any was added.
pub(super) fn add_default_converters(
    settings: &mut Settings,
    container: &ContainerDefinition,
) -> bool {
    let count = settings.len();
    for key in CONVERTERS {
        let mut default = RawProperty::text(key, JSON_CONVERTER, container.line);
        if container.line == 0 {
            default.file = Some("the default of Debezium's image".into());
        }
        settings.entry(key.to_owned()).or_insert(default);
    }
    settings.len() > count
}

/// Reads the variables of Strimzi's `kafka_connect_run.sh`.
fn read_strimzi(container: &ContainerDefinition) -> Settings {
    let brokers = container.find("KAFKA_CONNECT_BOOTSTRAP_SERVERS");
    let mut settings = worker::by_key(brokers.map(|it| it.to_property(BROKERS.to_owned())));
    let Some(variable) = container.find(STRIMZI_PROPERTIES) else {
        return settings;
    };
    let parsed = variable.value.text().map(properties::parse);
    for property in parsed.and_then(Result::ok).unwrap_or_default() {
        let property = RawProperty {
            value: variable.value.with_text(property.value),
            ..variable.to_property(property.key)
        };
        settings.insert(property.key.clone(), property);
    }
    if let DocumentValue::Unknown { message, fix } = &variable.value {
        worker::mark_absent(&mut settings, &Diagnostic::new(variable.line, message, fix));
    }
    let mut security = ["KAFKA_CONNECT_TLS", "KAFKA_CONNECT_SASL_MECHANISM"]
        .into_iter()
        .filter_map(|name| container.find(name));
    if let Some(variable) = security.find(|it| !matches!(it.value.text(), Some("" | "false"))) {
        let message = format!("{} relies on credentials in the container", variable.name);
        let fix =
            "set producer.override.security.protocol and the credentials in the connector file";
        let cause = Diagnostic::new(variable.line, message, fix);
        worker::insert_unknown(&mut settings, "security.protocol", &cause);
    }
    settings
}
