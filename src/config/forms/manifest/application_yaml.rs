//! Reads Debezium Server's `application.yaml` the way Quarkus does (`YamlConfigSource`).

use crate::config::dialect::Notation;
use crate::config::forms::document::{Diagnostic, Document, DocumentValue, RawProperty};
use crate::config::forms::yaml::{Content, Pair, YamlNode, YamlSchema};
use crate::config::limits::MAX_KEY_BYTES;
use crate::spelling::Syntax;

/// Returns whether the document has Debezium Server keys at the top level.
pub(super) fn is_server_config(root: &YamlNode) -> bool {
    let is_debezium_key = |key: &str| {
        let key = key.trim_matches('"');
        key == "debezium" || key.starts_with("debezium.")
    };
    root.pairs().iter().any(|pair| {
        let is_profile = pair.key.text().starts_with('%');
        is_debezium_key(pair.key.text()) || is_profile && is_server_config(&pair.node)
    })
}

/// Reads the document and flattens its keys to `application.properties` form.
pub(super) fn read(root: &YamlNode) -> Document {
    let mut output = Vec::new();
    flatten("", false, root.pairs(), &mut output);
    let mut document = Document {
        form: "a Debezium Server application.yaml",
        ..Document::default()
    };
    // Quarkus quotes keys that contain dots, so lookups never match them. Such keys are accepted
    // only if Debezium Server could not start without them.
    let has_sink_type = output
        .iter()
        .any(|(property, has_dots)| !has_dots && property.key == "debezium.sink.type");
    document.notation = Notation::Keys(match has_sink_type {
        true => Syntax::NestedYaml,
        false => Syntax::Yaml,
    });
    let mut properties = Vec::new();
    for (property, has_dots) in output {
        match has_sink_type && has_dots {
            true => document.warnings.push(Diagnostic {
                line: property.line,
                key: property.key,
                message: "Debezium Server ignores YAML keys that contain dots, and so does outboxd"
                    .to_owned(),
                fix: "use a nested key for each segment".to_owned(),
            }),
            false => properties.push(property),
        }
    }
    document.connectors.push(properties);
    document
}

/// Flattens nested keys into dotted paths. The key `~` sets the value of its parent. Each result
/// carries a flag indicating whether any path segment contains a dot.
fn flatten(path: &str, has_dots: bool, pairs: &[Pair], output: &mut Vec<(RawProperty, bool)>) {
    for Pair { line, key, node } in pairs {
        let segment = key.read(YamlSchema::Quarkus).unwrap_or_default();
        let has_dots = has_dots || segment.contains('.');
        let key = match (path, segment.as_ref()) {
            (path, "") => path.to_owned(),
            ("", segment) => segment.to_owned(),
            (path, segment) => format!("{path}.{segment}"),
        };
        let value = match &node.content {
            // The key is rejected later, so do not copy it to each child.
            _ if key.len() > MAX_KEY_BYTES => DocumentValue::Nested,
            Content::Map(pairs) => {
                flatten(&key, has_dots, pairs, output);
                continue;
            }
            Content::List(items) => join_list(items),
            Content::Scalar(scalar) => match scalar.read(YamlSchema::Quarkus) {
                Some(text) => DocumentValue::Text(text.into_owned()),
                // Null values are omitted.
                None => continue,
            },
        };
        let property = RawProperty {
            key,
            value,
            line: *line,
            file: None,
        };
        output.push((property, has_dots));
    }
}

/// Joins a list into one comma-separated string, escaping commas inside the values.
fn join_list(items: &[YamlNode]) -> DocumentValue {
    let mut values = Vec::new();
    for item in items {
        match item.scalar() {
            Some(scalar) => values.extend(scalar.read(YamlSchema::Quarkus)),
            None => return DocumentValue::Nested,
        }
    }
    let escaped = values
        .iter()
        .map(|text| text.replace('\\', r"\\").replace(',', r"\,"));
    DocumentValue::Text(escaped.collect::<Vec<_>>().join(","))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::forms::yaml;

    fn read(text: &str) -> (Vec<(String, String)>, Vec<usize>) {
        let mut output = super::read(&yaml::documents(text).unwrap()[0]);
        let properties = output.connectors.remove(0).into_iter();
        let text = |property: RawProperty| Some((property.key, property.value.text()?.to_owned()));
        let lines = output.warnings.iter().map(|warning| warning.line);
        (properties.filter_map(text).collect(), lines.collect())
    }

    /// The expected values are those that SmallRye Config 3.15 passes to Debezium Server.
    #[test]
    fn keys_and_values_match_quarkus() {
        let text = "debezium:\n  sink: {type: kafka}\n  transforms:\n    ~: outbox\n  source:\n    \
                    slot.name: dotted\n    port: 0123\n    x: on\n    none: ~\n    l: [a, 'b,c', 1]\n\
                    '%prod': {debezium: {sink: {type: http}}}\n";
        let expected = [
            ("debezium.sink.type", "kafka"),
            ("debezium.transforms", "outbox"),
            ("debezium.source.port", "0123"),
            ("debezium.source.x", "true"),
            ("debezium.source.l", r"a,b\,c,1"),
            ("%prod.debezium.sink.type", "http"),
        ];
        let expected = expected.map(|(key, text)| (key.to_owned(), text.to_owned()));
        assert_eq!(read(text), (expected.to_vec(), vec![6]));
    }

    #[test]
    fn dotted_keys_are_accepted_without_nested_keys() {
        let (output, warnings) = read("debezium.sink.type: kafka\ndebezium.source.slot.name: a\n");
        let keys: Vec<_> = output.iter().map(|(key, _)| key.as_str()).collect();
        assert_eq!(keys, ["debezium.sink.type", "debezium.source.slot.name"]);
        assert_eq!(warnings, [0; 0]);
    }
}
