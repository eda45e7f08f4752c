//! Reads the files embedded in a `ConfigMap` or `Secret`.
//!
//! Each file may be properties, JSON or YAML, and may configure a connector or the worker.

use std::path::Path;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;

use crate::config::forms::document::{
    CandidateFile, Diagnostic, Document, EmbeddedReader, RawProperty,
};
use crate::config::forms::yaml::{Pair, YamlNode, YamlScalar};
use crate::config::text::{INVALID_UTF8, decode};

/// Key prefixes that identify a connector or Debezium Server configuration.
const CONNECTOR_MARKERS: [&str; 2] = [CLASS, "debezium."];
const CLASS: &str = "connector.class";
/// Key prefixes that identify a worker configuration.
const WORKER_MARKERS: [&str; 2] = ["key.converter", "config.storage.topic"];

/// Reads and merges the embedded files.
pub(super) fn read(
    resource: &YamlNode,
    input: &CandidateFile<'_>,
    read_embedded: EmbeddedReader,
) -> Result<Document, Diagnostic> {
    let is_secret = resource.get("kind").and_then(YamlNode::text) == Some("Secret");
    let pairs = |key: &str| resource.get(key).map(YamlNode::pairs).unwrap_or_default();
    let plaintext_files = pairs("stringData").iter();
    let plaintext_files = plaintext_files.chain(pairs("data").iter().filter(|_| !is_secret));
    let mut document = Document {
        form: match is_secret {
            true => "a file in a Secret",
            false => "a file in a ConfigMap",
        },
        ..Document::default()
    };
    for pair in plaintext_files {
        if let Some(text) = pair.node.text() {
            let first_line = match pair.node.scalar().is_some_and(YamlScalar::is_block) {
                true => pair.line + 1,
                false => pair.node.line,
            };
            let mut embedded = file(pair, text, first_line, input, read_embedded)?;
            embedded.form = document.form;
            document.add(embedded);
        }
    }
    for pair in pairs("data").iter().filter(|_| is_secret) {
        let text = pair.node.text().unwrap_or_default();
        let bytes = BASE64_STANDARD.decode(text.split_whitespace().collect::<String>());
        if let Some(text) = bytes.ok().and_then(|bytes| decode(&bytes)) {
            let mut embedded = file(pair, &text, pair.line, input, read_embedded)?;
            // Line numbers in the decoded text do not correspond to lines of the manifest.
            embedded.renumber(|_| pair.line);
            embedded.form = document.form;
            document.add(embedded);
        }
    }
    Ok(document)
}

/// Reads one embedded file. Files that configure neither a connector nor a worker are ignored.
fn file(
    pair: &Pair,
    text: &str,
    first_line: usize,
    input: &CandidateFile<'_>,
    read_embedded: EmbeddedReader,
) -> Result<Document, Diagnostic> {
    // A nested resource is never mounted as a configuration, and could recurse without a bound.
    let is_resource = |line: &str| matches!(line.trim(), "kind: ConfigMap" | "kind: Secret");
    if text.lines().any(is_resource) {
        return Ok(Document::default());
    }
    let line_offset = first_line.saturating_sub(1);
    let file = CandidateFile {
        text,
        path: Path::new(pair.key.text()),
        environment: input.environment,
    };
    let is_settings_encoding_error = |error: &Diagnostic| {
        let mut markers = WORKER_MARKERS
            .iter()
            .chain(&["debezium", "DEBEZIUM_", "CONNECT_"]);
        error.message == INVALID_UTF8 && markers.any(|marker| text.contains(marker))
    };
    let mut embedded = match read_embedded(&file) {
        Ok(embedded) => embedded,
        // Metrics rules also mention Debezium, so only report errors in connector files.
        Err(mut error) if text.contains(CLASS) || is_settings_encoding_error(&error) => {
            error.line += line_offset;
            return Err(error);
        }
        Err(_) => return Ok(Document::default()),
    };
    let has_key_prefix = |properties: &[RawProperty], keys: &[&str]| {
        let has_prefix =
            |property: &RawProperty| keys.iter().any(|key| property.key.starts_with(key));
        properties.iter().any(has_prefix)
    };
    for properties in std::mem::take(&mut embedded.connectors) {
        if has_key_prefix(&properties, &CONNECTOR_MARKERS) {
            embedded.connectors.push(properties);
        } else if has_key_prefix(&properties, &WORKER_MARKERS) {
            embedded.worker.get_or_insert_default().extend(properties);
        }
    }
    embedded.renumber(|line| line + line_offset);
    Ok(embedded)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::forms::readers::parse_document;
    use crate::config::forms::yaml;

    #[test]
    fn metrics_rules_are_ignored() {
        let text = "kind: ConfigMap\ndata:\n  metrics.yaml: |\n    rules:\n      - pattern: debezium.([^:]+)\n";
        let documents = yaml::documents(text).unwrap();
        let environment = Default::default();
        let input = CandidateFile {
            text,
            path: Path::new("all.yaml"),
            environment: &environment,
        };
        assert!(
            !read(&documents[0], &input, parse_document)
                .unwrap()
                .has_config()
        );
    }
}
