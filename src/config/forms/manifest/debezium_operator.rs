//! Reads the Debezium Operator's `DebeziumServer` resource.
//!
//! The operator converts the resource to an `application.properties` file
//! (`DebeziumServerSpec.asConfiguration`).

use crate::config::dialect::Notation;
use crate::config::forms::document::{Diagnostic, Document, DocumentValue, RawProperty};
use crate::config::forms::properties;
use crate::config::forms::yaml::{YamlNode, YamlSchema};

/// Converts a `DebeziumServer` resource to Debezium Server properties.
pub(super) fn read(resource: &YamlNode) -> Result<Document, Diagnostic> {
    let mut builder = PropertiesBuilder::default();
    let spec = |path: &[&str]| resource.get("spec").and_then(|spec| spec.at(path));
    builder.add_map("quarkus", spec(&["quarkus", "config"]));
    builder.add(
        "debezium.source.connector.class",
        spec(&["source", "class"]),
    );
    builder.add_map("debezium.source", spec(&["source", "config"]));
    builder.add_offset_storage(spec(&["source", "offset"]));
    if let Some(kind) = spec(&["sink", "type"]) {
        builder.add("debezium.sink.type", Some(kind));
        let prefix = format!("debezium.sink.{}", kind.text().unwrap_or_default());
        builder.add_map(&prefix, spec(&["sink", "config"]));
    }
    for role in ["key", "value", "header"] {
        let key = format!("debezium.format.{role}");
        builder.add(&key, spec(&["format", role, "type"]));
        builder.add_map(&key, spec(&["format", role, "config"]));
    }
    let transforms = spec(&["transforms"])
        .map(YamlNode::items)
        .unwrap_or_default();
    let names = (0..transforms.len()).map(|index| format!("t{index}"));
    builder.add_steps("transforms", names.zip(transforms));
    let predicates = spec(&["predicates"])
        .map(YamlNode::pairs)
        .unwrap_or_default();
    let named_predicates = predicates.iter();
    let named_predicates = named_predicates.map(|pair| (pair.key.text().to_owned(), &pair.node));
    builder.add_steps("predicates", named_predicates);
    let stop = resource.at(&["metadata", "annotations", "debezium.io/stop"]);
    let stop = stop.filter(|it| it.text() == Some("true"));
    Ok(Document {
        warnings: Vec::from_iter(stop.map(|it| Diagnostic::suspension(it.line))),
        form: "a Debezium Operator DebeziumServer resource",
        notation: Notation::Operator,
        connectors: vec![builder.build()?],
        ..Document::default()
    })
}

#[derive(Default)]
struct PropertiesBuilder {
    properties: Vec<RawProperty>,
}

impl PropertiesBuilder {
    fn add(&mut self, key: &str, node: Option<&YamlNode>) {
        let property = node.map(|node| node.to_property(key, YamlSchema::Kubernetes));
        self.properties.extend(property);
    }

    fn add_map(&mut self, prefix: &str, node: Option<&YamlNode>) {
        for pair in node.map(YamlNode::pairs).unwrap_or_default() {
            let mut property = pair.to_property(YamlSchema::Kubernetes);
            property.key = format!("{prefix}.{}", property.key);
            self.properties.push(property);
        }
    }

    /// Adds transforms or predicates, each with its type and options.
    fn add_steps<'n>(&mut self, family: &str, steps: impl Iterator<Item = (String, &'n YamlNode)>) {
        let mut names = Vec::new();
        let mut first_line = None;
        for (name, step) in steps {
            let key = format!("debezium.{family}.{name}");
            for field in ["type", "predicate", "negate"] {
                self.add(&format!("{key}.{field}"), step.get(field));
            }
            self.add_map(&key, step.get("config"));
            first_line.get_or_insert(step.line);
            names.push(name);
        }
        if let Some(line) = first_line {
            let key = format!("debezium.{family}");
            self.properties
                .push(RawProperty::text(key, names.join(","), line));
        }
    }

    fn add_offset_storage(&mut self, offset: Option<&YamlNode>) {
        const STORAGE: &str = "debezium.source.offset.storage";
        let Some(offset) = offset else { return };
        let class =
            |name: &str| format!("org.apache.kafka.connect.storage.{name}OffsetBackingStore");
        if let Some(file) = offset.get("file") {
            self.properties
                .push(RawProperty::text(STORAGE, class("File"), file.line));
            let name = file.get("fileName").and_then(YamlNode::text);
            let name = format!("/debezium/data/{}", name.unwrap_or("offsets.dat"));
            let key = format!("{STORAGE}.file.filename");
            self.properties
                .push(RawProperty::text(key, name, file.line));
        } else if let Some(kafka) = offset.get("kafka") {
            self.properties
                .push(RawProperty::text(STORAGE, class("Kafka"), kafka.line));
            self.add(&format!("{STORAGE}.topic"), kafka.get("topic"));
        } else if let Some(memory) = offset.get("memory") {
            self.properties
                .push(RawProperty::text(STORAGE, class("Memory"), memory.line));
        } else if let Some(store) = offset.get("store") {
            self.add(STORAGE, store.get("type"));
            self.add_map(STORAGE, store.get("config"));
        }
    }

    /// Unescapes the values. The operator writes `key=value` lines, which the server parses as
    /// `.properties`, so backslashes are escapes. The operator's examples use `$${NAME}` for
    /// variables.
    fn build(self) -> Result<Vec<RawProperty>, Diagnostic> {
        let read = |mut raw_property: RawProperty| {
            if let DocumentValue::Text(text) = &raw_property.value {
                let line = format!("k={}", text.lines().next().unwrap_or_default());
                let line = line.replace("$${", "${");
                let properties = properties::parse(&line).map_err(|error| {
                    let message = error.to_string();
                    Diagnostic::new(
                        raw_property.line,
                        message,
                        "use \\\\u for a literal backslash followed by u",
                    )
                })?;
                let value = properties.into_iter().next().map(|property| property.value);
                raw_property.value = DocumentValue::Text(value.unwrap_or_default());
            }
            Ok(raw_property)
        };
        self.properties.into_iter().map(read).collect()
    }
}
