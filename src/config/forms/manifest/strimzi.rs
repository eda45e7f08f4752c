//! Reads Strimzi's `KafkaConnector` (connector) and `KafkaConnect` (worker) resources.

mod security;

use std::collections::HashMap;

use crate::config::dialect::Notation;
use crate::config::forms::container::fact;
use crate::config::forms::document::{Diagnostic, Document, RawProperty, WorkerCandidate};
use crate::config::forms::worker::{self, CONVERTERS, JSON_CONVERTER};
use crate::config::forms::yaml::{YamlNode, YamlSchema};
use crate::spelling::Syntax;

/// The options for the brokers that the operator drops from a `KafkaConnect`'s `spec.config`.
const DROPPED_PREFIXES: [&str; 4] = ["bootstrap.servers", "sasl.", "security.", "ssl."];
/// The exceptions to [`DROPPED_PREFIXES`].
const KEPT_OPTIONS: [&str; 4] = [
    "ssl.cipher.suites",
    "ssl.enabled.protocols",
    "ssl.endpoint.identification.algorithm",
    "ssl.protocol",
];

/// Reads a `KafkaConnector` resource (`AbstractConnectOperator.asJson`).
pub(super) fn read_connector(resource: &YamlNode) -> Document {
    let mut properties = Vec::new();
    let mut warnings = Vec::new();
    if let Some(name) = resource.at(&["metadata", "name"]) {
        properties.push(name.to_property("name", YamlSchema::Kubernetes));
    }
    let spec = |key: &str| resource.at(&["spec", key]);
    let spec_fields = [("class", "connector.class"), ("tasksMax", "tasks.max")];
    for (field, key) in spec_fields {
        properties.extend(spec(field).map(|node| node.to_property(key, YamlSchema::Kubernetes)));
    }
    let keys = properties.iter().map(|property| property.key.clone());
    let mut indexes: HashMap<String, usize> = keys.zip(0..).collect();
    for pair in spec("config").map(YamlNode::pairs).unwrap_or_default() {
        let property = pair.to_property(YamlSchema::Kubernetes);
        let index = indexes.entry(property.key.clone());
        match properties.get(*index.or_insert(properties.len())) {
            Some(existing) if existing.value != property.value => warnings.push(Diagnostic {
                line: property.line,
                message: format!(
                    "this option has no effect because line {} takes precedence",
                    existing.line
                ),
                fix: "remove it from spec.config".to_owned(),
                key: property.key,
            }),
            Some(_) => {}
            None => properties.push(property),
        }
    }
    warnings.extend(suspension_warning(spec("state"), spec("pause")));
    Document {
        form: "a Strimzi KafkaConnector resource",
        notation: Notation::Keys(Syntax::Yaml),
        connectors: vec![properties],
        warnings,
        ..Document::default()
    }
}

/// Returns a warning if the connector is paused or stopped in the cluster, which is its expected
/// state while outboxd reads from the replication slot.
fn suspension_warning(state: Option<&YamlNode>, pause: Option<&YamlNode>) -> Option<Diagnostic> {
    let has_value = |node: &YamlNode, text: &str| {
        node.text()
            .is_some_and(|value| value.eq_ignore_ascii_case(text))
    };
    let node = match (state, pause) {
        (Some(state), _) if has_value(state, "paused") || has_value(state, "stopped") => state,
        (None, Some(pause)) if has_value(pause, "true") => pause,
        _ => return None,
    };
    Some(Diagnostic::suspension(node.line))
}

/// Reads the worker properties from a `KafkaConnect` resource.
pub(super) fn read_worker(resource: &YamlNode) -> Document {
    let mut document = Document {
        form: "a Strimzi KafkaConnect resource",
        ..Document::default()
    };
    let Some(spec) = resource.get("spec") else {
        return document;
    };
    let mut properties: Vec<RawProperty> = Vec::new();
    if let Some(brokers) = spec.get("bootstrapServers") {
        properties.push(brokers.to_property("bootstrap.servers", YamlSchema::Kubernetes));
    }
    let mut warnings = Vec::new();
    for pair in spec.get("config").map(YamlNode::pairs).unwrap_or_default() {
        let property = pair.to_property(YamlSchema::Kubernetes);
        if is_dropped(&property.key) {
            let message = "this option has no effect because Strimzi ignores it in spec.config";
            let fix = "remove it, and use spec.bootstrapServers, spec.tls and spec.authentication";
            warnings.push(Diagnostic {
                key: property.key,
                ..Diagnostic::new(property.line, message, fix)
            });
        } else {
            properties.push(property);
        }
    }
    for key in CONVERTERS {
        if !properties.iter().any(|property| property.key == key) {
            properties.push(RawProperty::text(key, JSON_CONVERTER, spec.line));
        }
    }
    // Newer versions of the resource have fields for these options.
    for (field, key, default) in [
        ("groupId", "group.id", "connect-cluster"),
        (
            "offsetStorageTopic",
            "offset.storage.topic",
            "connect-cluster-offsets",
        ),
    ] {
        if let Some(node) = spec.get(field) {
            properties.push(node.to_property(key, YamlSchema::Kubernetes));
        } else if !properties.iter().any(|property| property.key == key) {
            properties.push(RawProperty::text(key, default, spec.line));
        }
    }
    for (field, key) in [
        ("configStorageTopic", "config.storage.topic"),
        ("statusStorageTopic", "status.storage.topic"),
    ] {
        let node = spec.get(field);
        properties.extend(node.map(|node| node.to_property(key, YamlSchema::Kubernetes)));
    }
    if let Some(kind) = spec.at(&["tracing", "type"]).and_then(YamlNode::text) {
        properties.push(fact("tracing", kind, spec.line));
    }
    properties.extend(read_debezium_version(resource));
    let (security_properties, warning) = security::read(spec);
    properties.extend(security_properties);
    warnings.extend(warning);
    let name = resource.at(&["metadata", "name"]).and_then(YamlNode::text);
    document.workers.push(WorkerCandidate {
        kind: "KafkaConnect resource",
        name: name.unwrap_or_default().to_owned(),
        line: resource.line,
        settings: worker::by_key(properties),
        warnings,
        error: find_dropped_tls(spec),
        ..WorkerCandidate::default()
    });
    document
}

fn is_dropped(key: &str) -> bool {
    let has_prefix = DROPPED_PREFIXES
        .iter()
        .any(|prefix| key.starts_with(prefix));
    has_prefix && !KEPT_OPTIONS.contains(&key)
}

/// Returns an error if only a dropped option asks for TLS, so that ignoring it would mean plaintext.
fn find_dropped_tls(spec: &YamlNode) -> Option<Diagnostic> {
    let protocol = spec.at(&["config", "security.protocol"])?;
    let asks_for_tls = protocol.text()?.to_ascii_uppercase().ends_with("SSL");
    if !asks_for_tls || spec.get("tls").is_some() {
        return None;
    }

    let message = "security.protocol asks for TLS, but Strimzi ignores it in spec.config";
    let fix = "add spec.tls, or remove the option if the brokers have no TLS";
    Some(Diagnostic::new(protocol.line, message, fix))
}

/// Returns the version of Debezium's connector for PostgreSQL that the operator has found in the image.
fn read_debezium_version(resource: &YamlNode) -> Option<RawProperty> {
    const CLASS: &str = "io.debezium.connector.postgresql.PostgresConnector";
    let mut plugins = resource.at(&["status", "connectorPlugins"])?.items().iter();
    let plugin = plugins.find(|it| it.get("class").and_then(YamlNode::text) == Some(CLASS))?;
    Some(fact(
        "debezium",
        plugin.get("version")?.text()?,
        plugin.line,
    ))
}
