//! Reads Strimzi's `KafkaConnector` (connector) and `KafkaConnect` (worker) resources.

use std::collections::HashMap;

use crate::config::dialect::Notation;
use crate::config::forms::container::fact;
use crate::config::forms::document::{Diagnostic, Document, RawProperty, WorkerCandidate};
use crate::config::forms::worker::{self, CONVERTERS, JSON_CONVERTER};
use crate::config::forms::yaml::{YamlNode, YamlSchema};
use crate::spelling::Syntax;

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
    for pair in spec.get("config").map(YamlNode::pairs).unwrap_or_default() {
        properties.push(pair.to_property(YamlSchema::Kubernetes));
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
    if let Some(kind) = spec.at(&["tracing", "type"]).and_then(YamlNode::text) {
        properties.push(fact("tracing", kind, spec.line));
    }
    let (security_properties, warnings) = security_settings(spec);
    properties.extend(security_properties);
    let name = resource.at(&["metadata", "name"]).and_then(YamlNode::text);
    document.workers.push(WorkerCandidate {
        kind: "KafkaConnect resource",
        name: name.unwrap_or_default().to_owned(),
        line: resource.line,
        settings: worker::by_key(properties),
        warnings,
        ..WorkerCandidate::default()
    });
    document
}

/// Returns the worker's broker security settings, except for those stored in Secrets.
fn security_settings(spec: &YamlNode) -> (Vec<RawProperty>, Vec<Diagnostic>) {
    let (tls, auth) = (spec.get("tls"), spec.get("authentication"));
    let kind = auth.and_then(|auth| auth.get("type")?.text());
    let is_sasl = kind.is_some_and(|kind| kind != "tls");
    let protocol = match (tls, is_sasl) {
        (None, false) => return (Vec::new(), Vec::new()),
        (None, true) => "SASL_PLAINTEXT",
        (Some(_), false) => "SSL",
        (Some(_), true) => "SASL_SSL",
    };
    let line = tls.or(auth).map_or(spec.line, |node| node.line);
    let mut properties = vec![RawProperty::text("security.protocol", protocol, line)];
    let mut warnings = Vec::new();
    let certificates = tls.and_then(|tls| tls.get("trustedCertificates"));
    if let Some(first) = certificates.and_then(|list| list.items().first()) {
        let message = format!(
            "the brokers' CA certificates are stored in {}",
            describe_secret(first)
        );
        let fix = "save them to a file and set producer.override.ssl.truststore.location, \
                      with producer.override.ssl.truststore.type=PEM";
        warnings.push(Diagnostic::new(first.line, message, fix));
    }
    let Some((auth, kind)) = auth.zip(kind) else {
        return (properties, warnings);
    };
    let user = auth
        .get("username")
        .and_then(YamlNode::text)
        .unwrap_or("USER");
    let module = match kind {
        "plain" => Some(("PLAIN", "plain.PlainLoginModule")),
        "scram-sha-256" => Some(("SCRAM-SHA-256", "scram.ScramLoginModule")),
        "scram-sha-512" => Some(("SCRAM-SHA-512", "scram.ScramLoginModule")),
        _ => None,
    };
    let secrets = ["passwordSecret", "certificateAndKey", "clientSecret"];
    let location = secrets.iter().find_map(|key| auth.get(key));
    let location = location.map_or_else(|| "the cluster".to_owned(), describe_secret);
    let (message, fix) = match (module, kind) {
        (Some((mechanism, module)), _) => {
            properties.push(RawProperty::text("sasl.mechanism", mechanism, auth.line));
            let message = format!("the password for {user} is stored in {location}");
            let fix = format!(
                "set it in producer.override.sasl.jaas.config: \
                 org.apache.kafka.common.security.{module} required username=\"{user}\" \
                 password=\"…\";"
            );
            (message, fix)
        }
        (None, "tls") => {
            let message = format!("the client certificate and key are stored in {location}");
            let fix = "save them to a file and set producer.override.ssl.keystore.location, \
                          with producer.override.ssl.keystore.type=PEM";
            (message, fix.to_owned())
        }
        (None, kind) => {
            let message =
                format!("the authentication type {kind} cannot be imported from this resource");
            let fix = "set producer.override.sasl.* in the connector configuration";
            (message, fix.to_owned())
        }
    };
    warnings.push(Diagnostic::new(auth.line, message, fix));
    (properties, warnings)
}

fn describe_secret(reference: &YamlNode) -> String {
    match reference.get("secretName").and_then(YamlNode::text) {
        Some(name) => format!("the Secret {name}, which outboxd cannot read"),
        None => "a Secret, which outboxd cannot read".to_owned(),
    }
}
