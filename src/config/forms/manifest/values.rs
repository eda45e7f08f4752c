//! Finds connector configurations at any depth of a YAML document.
//!
//! This covers Helm values, Ansible variables and standalone configuration files.

use crate::config::dialect::Notation;
use crate::config::forms::document::{Document, RawProperty};
use crate::config::forms::yaml::{Content, YamlNode, YamlScalar, YamlSchema};
use crate::spelling::Syntax;

/// The only key that reliably identifies a connector.
const CLASS: &str = "connector.class";
/// Keys that Helm charts use for the connector class, next to `config`.
const CLASS_KEYS: [&str; 3] = ["class", "className", "connectorClass"];

/// Parent keys that are not connector names.
const GENERIC_KEYS: [&str; 5] = ["config", "connector", "debezium", "spec", "values"];

/// Reads all connectors in the document.
pub(super) fn read(root: &YamlNode) -> Document {
    let mut connectors = Vec::new();
    collect(root, None, &mut connectors);
    Document {
        form: "a connector configuration in YAML",
        notation: Notation::Keys(Syntax::Yaml),
        connectors,
        ..Document::default()
    }
}

/// Searches `node` for connectors. `name` is the name inherited from the enclosing keys.
fn collect(node: &YamlNode, name: Option<&YamlScalar>, connectors: &mut Vec<Vec<RawProperty>>) {
    if let Content::List(items) = &node.content {
        for item in items {
            collect(item, None, connectors);
        }
    }
    let name = node.get("name").and_then(YamlNode::scalar).or(name);
    if node.get(CLASS).is_some_and(|class| !class.is_nested()) {
        connectors.push(connector(node, None, name));
        return;
    }
    let class = CLASS_KEYS.iter().find_map(|key| node.get(key));
    let class = class.filter(|class| class.text().is_some_and(|text| text.contains("Connector")));
    if let (Some(_), Some(config)) = (class, node.get("config")) {
        connectors.push(connector(config, class, name));
        return;
    }
    for pair in node.pairs() {
        let is_name = !GENERIC_KEYS.contains(&pair.key.text());
        collect(
            &pair.node,
            is_name.then_some(&pair.key).or(name),
            connectors,
        );
    }
}

fn connector(
    config: &YamlNode,
    class: Option<&YamlNode>,
    name: Option<&YamlScalar>,
) -> Vec<RawProperty> {
    let mut properties: Vec<RawProperty> = Vec::new();
    if let Some(name) = name.filter(|_| config.get("name").is_none()) {
        properties.push(RawProperty::text("name", name.text(), config.line));
    }
    if let Some(class) = class.filter(|_| config.get(CLASS).is_none()) {
        properties.push(class.to_property(CLASS, YamlSchema::Kubernetes));
    }
    let pairs = config.pairs().iter();
    properties.extend(pairs.map(|pair| pair.to_property(YamlSchema::Kubernetes)));
    properties
}
