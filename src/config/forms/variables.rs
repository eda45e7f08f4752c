//! Maps container environment variables to Debezium Server or Connect worker keys.

pub(super) mod image;

use super::container::{ContainerDefinition, ContainerVariable, UnreadEffect};
use super::document::{Diagnostic, Document, RawProperty, Settings, WorkerCandidate};
use super::worker::{self, BROKERS, CONVERTERS, JSON_CONVERTER};
use crate::config::dialect::Notation;
use crate::config::options::rows::OPTIONS;
use image::Family;

/// The key prefixes of Debezium Server, as opposed to variables such as `DEBEZIUM_VERSION`.
const SERVER_PREFIXES: [&str; 4] = [
    "debezium.format.",
    "debezium.sink.",
    "debezium.source.",
    "debezium.transforms",
];

/// Parts of the names of variables that determine where a record goes, or its bytes.
const RECORD_MARKERS: [&str; 6] = [
    "BOOTSTRAP_SERVERS",
    "CONNECT_CONFIGURATION",
    "CONVERTER",
    "_FORMAT_",
    "_PREDICATES",
    "_TRANSFORMS",
];

/// Returns whether the variable determines where a record goes, or its bytes.
pub(super) fn shapes_records(name: &str) -> bool {
    let name = name.to_uppercase().replace('.', "_");
    RECORD_MARKERS.iter().any(|marker| name.contains(marker))
}

/// Returns the Debezium Server key for a variable (`DebeziumServer.configToProperties`): the name
/// in lowercase with dots, or unchanged if it already contains dots.
pub(super) fn server_key(name: &str) -> Option<String> {
    let is_word = |c: char| c.is_ascii_alphanumeric() || c == '_';
    let key = match name.contains('_') && name.chars().all(is_word) {
        true => restore_case(name.to_lowercase().replace('_', ".")),
        false => name.to_owned(),
    };
    let prefixes = ["debezium.", "quarkus."];
    prefixes
        .iter()
        .any(|prefix| key.starts_with(prefix))
        .then_some(key)
}

/// Returns a sink's option with its capital letters, which a variable's name cannot show.
fn restore_case(key: String) -> String {
    let mut names = OPTIONS.iter().map(|option| option.key);
    let name = names.find(|it| it.starts_with("debezium.sink.") && it.eq_ignore_ascii_case(&key));
    name.map_or(key, str::to_owned)
}

/// Returns whether the variable configures Debezium Server or a Connect worker.
pub(super) fn is_config_variable(name: &str) -> bool {
    server_key(name).is_some() || name.starts_with("CONNECT_") || image::is_worker_variable(name)
}

/// Converts the variables of an env file or a script to a document.
pub(super) fn document(variables: Vec<ContainerVariable>) -> Document {
    let container = ContainerDefinition::from_variables(variables);
    if let Some(properties) = container.server_properties() {
        return Document {
            connectors: vec![properties],
            notation: Notation::Variables,
            ..Document::default()
        };
    }
    let mut warnings = Vec::new();
    let settings = container.worker_settings(&mut warnings);
    Document {
        worker: (!settings.is_empty()).then(|| settings.into_values().collect()),
        warnings,
        ..Document::default()
    }
}

impl ContainerDefinition {
    /// Records that the container's variables and files do not show the settings that it uses.
    pub(super) fn discard_settings(&mut self, cause: Diagnostic) {
        self.runs_connect |= self.has_worker_variables();
        self.variables.retain(|it| server_key(&it.name).is_some());
        self.mounted.clear();
        self.set_unread(cause, UnreadEffect::SetsConverters);
    }

    /// Returns whether an entry point that outboxd does not know may read the worker's variables.
    pub(super) fn has_custom_variables(&self) -> bool {
        self.has_worker_variables() && self.image.as_deref().and_then(Family::of_image).is_none()
    }

    fn has_worker_variables(&self) -> bool {
        let mut variables = self.variables.iter();
        variables.any(|variable| image::is_worker_variable(&variable.name))
    }

    /// Returns the container as a Debezium Server, as a possible worker, or as an empty document.
    pub(super) fn into_document(mut self) -> Document {
        let mut document = Document::default();
        let mut warnings = std::mem::take(&mut self.warnings);
        warnings.extend(self.unread.clone());
        let is_official = self.image.as_deref().and_then(Family::of_image).is_some();
        let is_worker = self.runs_connect || self.has_worker_variables();
        if let Some(properties) = self.server_properties().filter(|_| !is_official) {
            document.connectors.push(properties);
            document.notation = Notation::Variables;
            document.container_names.insert(0, self.name);
            document.warnings = warnings;
            return document;
        }
        let mut settings = self.worker_settings(&mut warnings);
        if !is_worker && !is_official && !settings.contains_key(BROKERS) {
            return document;
        }
        let is_certain = match is_official {
            true => is_worker || self.unread.is_some(),
            false => self.runs_connect || is_worker && settings.contains_key(BROKERS),
        };
        let (kind, name) = (self.kind, &self.name);
        let message = match is_worker || is_official {
            true => format!("{kind} {name} does not set it"),
            false => format!("{kind} {name} is not recognisable as a Connect worker"),
        };
        let fix = "pass the worker's properties file with --worker";
        let cause = self.unread.clone();
        let cause = cause.unwrap_or_else(|| Diagnostic::new(self.line, message, fix));
        let family = Family::of_container(&self).first().copied();
        self.fill_absent(&mut settings, family.unwrap_or(Family::Confluent), &cause);
        document.workers.push(WorkerCandidate {
            kind,
            name: self.name,
            line: self.line,
            is_doubtful: !is_certain,
            settings,
            warnings,
            error: None,
        });
        document
    }

    /// Returns the Debezium Server properties, or `None` if the container has none.
    fn server_properties(&self) -> Option<Vec<RawProperty>> {
        let variables = self.variables.iter();
        let variables = variables.filter_map(|it| Some(it.to_property(server_key(&it.name)?)));
        let variables: Vec<RawProperty> = variables.collect();
        let is_set = worker::by_key(variables.iter().cloned());
        let mounted = self
            .mounted
            .iter()
            .filter(|it| !is_set.contains_key(&it.key));
        let mut properties: Vec<RawProperty> = mounted.cloned().chain(variables).collect();
        let is_server_key = |key: &str| SERVER_PREFIXES.iter().any(|it| key.starts_with(it));
        if !properties.iter().any(|it| is_server_key(&it.key)) {
            return None;
        }
        if let Some(cause) = &self.unread {
            let mut formats = Settings::new();
            for key in ["debezium.format.key", "debezium.format.value"] {
                if properties.iter().all(|property| property.key != key) {
                    self.fill(&mut formats, key, "json", cause);
                }
            }
            properties.extend(formats.into_values());
        }
        properties.extend(self.facts());
        Some(properties)
    }

    /// Returns the settings of a Connect worker in this container.
    pub(super) fn worker_settings(&self, warnings: &mut Vec<Diagnostic>) -> Settings {
        let families = match self.is_file_only {
            true => Vec::new(),
            false => Family::of_container(self),
        };
        let mut families = families.into_iter();
        let first = families.next().unwrap_or(Family::Confluent);
        let mut settings = self.read_as(first, warnings);
        let others: Vec<Settings> = families.map(|it| self.read_as(it, warnings)).collect();
        let cause = "the variables suit both Debezium's and Confluent's images";
        let fix = "remove the variables that the image does not read, or set the option with --set";
        worker::mark_disagreements(&mut settings, &others, cause, fix);
        if !settings.is_empty() {
            settings.extend(worker::by_key(self.facts()));
        }
        settings
    }

    fn read_as(&self, family: Family, warnings: &mut Vec<Diagnostic>) -> Settings {
        let mut settings = worker::by_key(self.mounted.iter().cloned());
        let mut variables = family.read(self, warnings);
        if family == Family::Debezium {
            self.add_defaults(&mut variables, warnings);
        }
        settings.extend(variables);
        if let Some(cause) = &self.unread
            && (!settings.is_empty() || self.runs_connect)
        {
            if self.unread_effect == UnreadEffect::MayReplace {
                worker::assume_present(&mut settings, cause);
            }
            self.fill_absent(&mut settings, family, cause);
            for key in worker::schema_switches(&settings) {
                self.fill(&mut settings, &key, "true", cause);
            }
        }
        settings
    }

    /// Assumes the default of an option that `settings` lacks, or else marks it as unknown.
    fn fill(&self, settings: &mut Settings, key: &str, default: &str, cause: &Diagnostic) {
        match self.unread_effect {
            UnreadEffect::SetsConverters => worker::insert_unknown(settings, key, cause),
            _ => worker::insert_assumed(settings, key, Some(default), cause),
        }
    }

    /// Like [`Self::fill`], for the brokers and converters. Only Debezium's images have defaults.
    fn fill_absent(&self, settings: &mut Settings, family: Family, cause: &Diagnostic) {
        if self.unread_effect == UnreadEffect::SetsConverters {
            return worker::mark_absent(settings, cause);
        }
        let is_named_debezium = self
            .image
            .as_ref()
            .is_some_and(|it| it.contains("debezium"));
        let is_debezium = family == Family::Debezium
            || is_named_debezium && Family::of_container(self).is_empty();
        let converter = (is_debezium && !self.is_file_only).then_some(JSON_CONVERTER);
        worker::assume_absent(settings, converter, cause);
    }

    /// Adds the default converters of Debezium's image, unless something may replace them.
    fn add_defaults(&self, settings: &mut Settings, warnings: &mut Vec<Diagnostic>) {
        if let Some(cause) = &self.unread {
            for key in CONVERTERS {
                self.fill(settings, key, JSON_CONVERTER, cause);
            }
            return;
        }
        let is_official = self.image.as_deref().and_then(Family::of_image).is_some();
        let is_custom = !is_official && !self.kind.is_empty();
        // A custom image without brokers is configured in a way that is not understood.
        if is_custom && !settings.contains_key(BROKERS) {
            return;
        }
        if image::add_default_converters(settings, self) && is_custom {
            let message = format!(
                "{} {} has the variables of Debezium's image, so that image's default JsonConverter is used",
                self.kind, self.name
            );
            let fix =
                "set KEY_CONVERTER and VALUE_CONVERTER to the converters that the worker uses";
            warnings.push(Diagnostic::new(self.line, message, fix));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::config::forms::document::DocumentValue;

    /// Returns the worker properties and the number of variables that have no effect.
    fn worker_properties(names: &[(&str, &str)], image: &str) -> (BTreeMap<String, String>, usize) {
        let variable = |(name, text): &(&str, &str)| ContainerVariable {
            name: (*name).to_owned(),
            value: DocumentValue::Text((*text).to_owned()),
            line: 1,
            file: None,
        };
        let variables: Vec<_> = names.iter().map(variable).collect();
        let container = ContainerDefinition {
            image: Some(image.to_owned()),
            ..ContainerDefinition::from_variables(variables)
        };
        let mut warnings = Vec::new();
        let properties = container.worker_settings(&mut warnings);
        let text = |property: RawProperty| Some((property.key, property.value.text()?.to_owned()));
        (
            properties.into_values().filter_map(text).collect(),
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
