//! The two spellings of a connector's keys: Kafka Connect's and Debezium Server's.

use super::entry::Entries;
use super::environment::Environment;
use super::options::{self, ROLES, Section};
use super::origin::Layer;

pub(super) const SOURCE: &str = "debezium.source.";
pub(super) const FORMAT: &str = "debezium.format.";
pub(super) const PRODUCER: &str = "debezium.sink.kafka.producer.";
/// The prefix that Debezium Server 3.7 and later reads in place of the source prefix.
pub(super) const QUARKUS: &str = "quarkus.debezium.";
pub(super) const SINK_TYPE: &str = "debezium.sink.type";

/// The naming convention for the keys in a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Dialect {
    /// Kafka Connect connector keys.
    Connect,
    /// Debezium Server keys.
    Server,
}

impl Dialect {
    /// Detects the dialect from a file's keys. A file without connector keys can belong to a
    /// Debezium Server that is configured through the environment.
    pub(super) fn detect(entries: &Entries, environment: &Environment) -> Self {
        let has_key = |name: &str| entries.iter().any(|(key, _)| key == name);
        let is_server = entries.iter().any(|(key, _)| is_server_key(key))
            || environment.get("DEBEZIUM_SINK_TYPE").is_some();
        match has_key(SINK_TYPE) || is_server && !has_key("connector.class") {
            true => Self::Server,
            false => Self::Connect,
        }
    }

    /// Returns the spelling of a connector key in this dialect.
    pub(super) fn spell_key(self, key: &str) -> String {
        if self == Self::Connect || key.starts_with("outboxd.") {
            return match key {
                "outboxd.sink.type" if self == Self::Server => SINK_TYPE.to_owned(),
                _ => key.to_owned(),
            };
        }
        if let Some(name) = client_setting(key) {
            return format!("{PRODUCER}{name}");
        }
        if is_transform(key) {
            return format!("debezium.{key}");
        }
        for role in ROLES {
            if let Some(rest) = key.strip_prefix(&format!("{role}.converter")) {
                return format!("{FORMAT}{role}{rest}");
            }
        }
        match key.starts_with("debezium.") || key.starts_with("quarkus.") {
            true => key.to_owned(),
            false => format!("{SOURCE}{key}"),
        }
    }

    /// Respells the connector keys that a piece of advice mentions.
    pub(super) fn spell_advice(self, advice: String) -> String {
        if self == Self::Connect {
            return advice;
        }
        let is_key_char = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
        let spell = |part: &str| {
            let key = part.trim_end_matches(|c| !is_key_char(c) || c == '.');
            let rest = part.get(key.len()..).unwrap_or_default();
            let option = options::find(key, Layer::Connector, None);
            let is_option =
                is_transform(key) || option.is_some_and(|it| it.section != Section::Worker);
            // Some keys are also ordinary words.
            match is_option && (key.contains('.') || rest == "=") {
                true => self.spell_key(key) + rest,
                false => part.to_owned(),
            }
        };
        advice
            .split_inclusive(|c| !is_key_char(c))
            .map(spell)
            .collect()
    }
}

/// Returns whether the key is specific to Debezium Server.
pub(super) fn is_server_key(key: &str) -> bool {
    let base_key = split_profile(key).map_or(key, |(_, base_key)| base_key);
    let prefixes = [SOURCE, "debezium.sink.", QUARKUS];
    prefixes.iter().any(|prefix| base_key.starts_with(prefix))
}

/// Splits `%prod,dev.key` into the profile list and the key.
pub(super) fn split_profile(key: &str) -> Option<(&str, &str)> {
    key.strip_prefix('%')?.split_once('.')
}

fn client_setting(key: &str) -> Option<&str> {
    match key {
        "bootstrap.servers" => Some(key),
        _ => key.strip_prefix("producer.override."),
    }
}

pub(super) fn is_transform(key: &str) -> bool {
    ["transforms", "predicates"].iter().any(|prefix| {
        key.strip_prefix(prefix)
            .is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
    })
}
