//! The two spellings of a connector's keys, Kafka Connect's and Debezium Server's, and how a file
//! writes them.

use super::entry::Entries;
use super::environment::Environment;
use super::options::ROLES;
use crate::spelling::Syntax;

pub(super) const SOURCE: &str = "debezium.source.";
pub(super) const FORMAT: &str = "debezium.format.";
pub(super) const PRODUCER: &str = "debezium.sink.kafka.producer.";
/// The prefix that Debezium Server 3.7 and later reads in place of the source prefix.
pub(super) const QUARKUS: &str = "quarkus.debezium.";
pub(super) const SINK_TYPE: &str = "debezium.sink.type";
/// The prefix given to the keys of a Debezium Server file that are not settings.
pub(super) const APPLICATION: &str = "application.";

/// The way in which a file writes its keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Notation {
    /// With their full names.
    Keys(Syntax),
    /// As Debezium Server's environment variables.
    Variables,
    /// In the sections of the Debezium Operator's resource.
    Operator,
}

impl Default for Notation {
    fn default() -> Self {
        Self::Keys(Syntax::Properties)
    }
}

/// The naming convention for the keys in a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum KeyConvention {
    /// Kafka Connect connector keys.
    Connect,
    /// Debezium Server keys.
    Server,
}

impl KeyConvention {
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
}

/// Returns the connector key for a Debezium Server key. Any other key is returned unchanged, as
/// are formats, whose translation depends on their values and on each other.
pub(super) fn to_connector_key(key: &str) -> String {
    let source = key.strip_prefix(SOURCE);
    let transform = key.strip_prefix("debezium.").filter(|it| is_transform(it));
    let suffix = source.or(key.strip_prefix(QUARKUS)).or(transform);
    match (key, key.strip_prefix(PRODUCER)) {
        (SINK_TYPE, _) => "outboxd.sink.type".to_owned(),
        ("quarkus.http.port", _) => "outboxd.http.port".to_owned(),
        ("quarkus.http.host", _) => "outboxd.http.host".to_owned(),
        // The Java client also accepts Spring Boot's spelling, such as `ssl.key-store`.
        _ if key.starts_with("debezium.sink.rabbitmq.connection.ssl.") => key.replace('-', "."),
        (_, Some(name)) => format!("producer.override.{name}"),
        _ => suffix.unwrap_or(key).to_owned(),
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
