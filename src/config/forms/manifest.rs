//! Detects the kind of a YAML document and dispatches to the matching reader.

mod application_yaml;
mod compose;
mod config_map;
mod containers;
mod debezium_operator;
mod strimzi;

use super::document::{
    CandidateFile, Diagnostic, Document, DocumentValue, EmbeddedReader, RawProperty,
};
use super::yaml::{self, Content, Pair, YamlError, YamlNode, YamlSchema};
use crate::config::limits::Expansions;
use crate::config::text::describe_invisible;

/// Reads the input if it has a YAML extension or looks like YAML.
pub(super) fn read(
    input: &CandidateFile<'_>,
    read_embedded: EmbeddedReader,
) -> Option<Result<Document, Diagnostic>> {
    let text = input.text;
    let starts_with = |marker| text.trim_start().starts_with(marker);
    let is_template = starts_with("{{");
    // JSON is valid YAML, and `kubectl get -o json` prints resources as JSON.
    let is_resource = text.contains("\"apiVersion\"") && text.contains("\"kind\"");
    if starts_with("{") && !is_template && !is_resource {
        return None;
    }
    let extension = input.path.extension().and_then(|ext| ext.to_str());
    let has_yaml_extension = extension.is_some_and(|ext| ["yaml", "yml"].contains(&ext));
    let parsed = yaml::documents(text);
    let is_yaml = match &parsed {
        // A properties file can also be valid YAML, so require nesting.
        Ok(documents) => is_resource || documents.iter().any(has_nesting),
        Err(_) => is_template || has_yaml_markers(text),
    };
    if !has_yaml_extension && !is_yaml {
        return None;
    }
    Some(match parsed {
        Ok(documents) => {
            read_documents(&documents, input, read_embedded).and_then(reject_unrendered)
        }
        Err(error) => Err(to_diagnostic(text, error)),
    })
}

/// Returns whether a map contains a nested map or list on separate lines.
fn has_nesting(document: &YamlNode) -> bool {
    let mut pairs = document.pairs().iter();
    pairs.any(|pair| pair.node.is_nested() && pair.node.line > pair.line)
}

/// Returns whether the text contains lines that occur only in YAML.
fn has_yaml_markers(text: &str) -> bool {
    let is_marker = |line: &str| line.trim_end() == "---" || line.starts_with("apiVersion:");
    text.lines().any(is_marker)
}

/// Returns the line number of the first Helm, Jinja or similar template expression.
fn find_template_expression(text: &str) -> Option<usize> {
    let markers = ["{{ ", "{{-", "{{.", "{{$"];
    let has_expression =
        |line: &str| line.contains("}}") && markers.iter().any(|marker| line.contains(marker));
    let line = text.lines().position(has_expression)?;
    Some(line + 1)
}

fn unrendered_template(line: usize) -> Diagnostic {
    let message = "this is a template with unrendered {{ … }} expressions";
    let fix = "render the template first: helm template RELEASE CHART | outboxd run -";
    Diagnostic::new(line, message, fix)
}

fn to_diagnostic(text: &str, error: YamlError) -> Diagnostic {
    let (line, message) = match error {
        YamlError::Limit { line, limit } => return Diagnostic::limit(line, limit),
        YamlError::InvalidByte { line } => return Diagnostic::invalid_byte(line),
        YamlError::Syntax { line, message } => (line, message),
    };
    // The parser often notices an error only on the next line.
    let nearby = (1..)
        .zip(text.lines())
        .take(line)
        .skip(line.saturating_sub(2));
    let invisible = nearby.filter_map(|(line, text)| Some((line, describe_invisible(text)?)));
    let is_fence = |line: &str| line.starts_with("```");
    if let Some(line) = find_template_expression(text) {
        unrendered_template(line)
    } else if let Some(index) = text.lines().position(is_fence) {
        Diagnostic::code_fence(index + 1)
    } else if let Some((line, (message, fix))) = invisible.last() {
        Diagnostic::new(line, message, fix)
    } else {
        let fix = "fix the syntax at or just before that position";
        Diagnostic::new(line, message, fix)
    }
}

/// Rejects values that contain unrendered template expressions.
fn reject_unrendered(document: Document) -> Result<Document, Diagnostic> {
    let properties = document.connectors.iter().chain(&document.worker);
    let workers = document.workers.iter().flat_map(|it| it.settings.values());
    let unrendered = properties.flatten().chain(workers).find(|property| {
        let text = property.value.text().unwrap_or_default();
        find_template_expression(text).is_some()
    });
    match unrendered {
        Some(property) => Err(unrendered_template(property.line)),
        None => Ok(document),
    }
}

/// Reads and merges all YAML documents in a file.
fn read_documents(
    documents: &[YamlNode],
    input: &CandidateFile<'_>,
    read_embedded: EmbeddedReader,
) -> Result<Document, Diagnostic> {
    let mut merged = Document::default();
    let mut skipped = Vec::new();
    let expansions = Expansions::default();
    for document in documents {
        read_document(
            document,
            input,
            read_embedded,
            &expansions,
            &mut merged,
            &mut skipped,
        )?;
    }
    if merged.has_config() {
        return Ok(merged);
    }
    let message = match skipped.as_slice() {
        [] => "the file is empty".to_owned(),
        skipped => format!(
            "the file contains no connector: found only {}",
            skipped.join(", ")
        ),
    };
    let fix = "specify the connector's properties file, JSON file or Kubernetes resource; render a chart or template first";
    Err(Diagnostic::new(0, message, fix))
}

/// Merges one YAML document, or adds its description to `skipped` if it has no configuration.
fn read_document(
    root: &YamlNode,
    input: &CandidateFile<'_>,
    read_embedded: EmbeddedReader,
    expansions: &Expansions,
    merged: &mut Document,
    skipped: &mut Vec<String>,
) -> Result<(), Diagnostic> {
    let kind = root.get("apiVersion").and(root.get("kind"));
    let Some(kind) = kind.and_then(YamlNode::text) else {
        let document =
            if root.get("services").is_some_and(YamlNode::is_nested) || is_include_only(root) {
                compose::read(root, input, expansions)?
            } else if application_yaml::is_server_config(root) {
                application_yaml::read(root)
            } else {
                Document::default()
            };
        if !document.has_config() {
            skipped.push(describe(root));
        }
        merged.add(document);
        return Ok(());
    };
    let document = match kind {
        "KafkaConnector" => strimzi::read_connector(root),
        "KafkaConnect" => strimzi::read_worker(root),
        "DebeziumServer" => debezium_operator::read(root)?,
        "ConfigMap" | "Secret" => config_map::read(root, input, read_embedded)?,
        "List" => {
            for item in root.get("items").map(YamlNode::items).unwrap_or_default() {
                read_document(item, input, read_embedded, expansions, merged, skipped)?;
            }
            return Ok(());
        }
        _ => containers::read(root, input, expansions)?,
    };
    if !document.has_config() {
        skipped.push(format!("a Kubernetes resource of kind {kind}"));
    }
    merged.add(document);
    Ok(())
}

/// Returns whether the document is a Compose file that only includes others.
fn is_include_only(root: &YamlNode) -> bool {
    let is_project_key = |key: &str| ["include", "name", "networks", "volumes"].contains(&key);
    root.get("include").is_some() && root.pairs().iter().all(|it| is_project_key(it.key.text()))
}

/// Describes a document that has no connector by listing its first few keys.
fn describe(root: &YamlNode) -> String {
    let keys: Vec<_> = root.pairs().iter().map(|pair| pair.key.text()).collect();
    match keys.as_slice() {
        [] => "YAML without keys".to_owned(),
        [leading @ .., _] if leading.len() > 4 => {
            format!(
                "YAML with the keys {}, …",
                leading.get(..4).unwrap_or(leading).join(", ")
            )
        }
        keys => format!("YAML with the keys {}", keys.join(", ")),
    }
}

impl YamlNode {
    /// Creates a property from `key` and this node, converting scalars according to `schema`.
    pub(super) fn to_property(&self, key: &str, schema: YamlSchema) -> RawProperty {
        let value = match &self.content {
            Content::Scalar(scalar) => match scalar.read(schema) {
                Some(text) => DocumentValue::Text(text.into_owned()),
                None => DocumentValue::Null,
            },
            Content::List(_) | Content::Map(_) => DocumentValue::Nested,
        };
        RawProperty {
            key: key.to_owned(),
            value,
            line: self.line,
            file: None,
        }
    }
}

impl Pair {
    pub(super) fn to_property(&self, schema: YamlSchema) -> RawProperty {
        let mut property = self.node.to_property(self.key.text(), schema);
        property.line = self.line;
        property
    }
}
