//! Reads `.properties` files, following the rules of `java.util.Properties.load`.

use super::document::{CandidateFile, Diagnostic, Document, RawProperty};
use crate::config::dialect::is_server_key;
use crate::config::text::is_quoted;
pub use crate::model::java_properties::{Property, parse};
use crate::router::MessageOptions;

/// Accepts any input as a fallback, because almost any text is a valid Java properties file.
pub(super) fn read(input: &CandidateFile<'_>) -> Result<Document, Diagnostic> {
    let properties = parse(input.text).map_err(|error| {
        let fix = "use \\\\u for a literal backslash followed by u";
        Diagnostic::new(error.line, error.to_string(), fix)
    })?;
    // The examples on a page would otherwise be merged into one connector.
    if let Some(fence) = properties.iter().find(|entry| entry.key.starts_with("```")) {
        return Err(Diagnostic::code_fence(fence.line));
    }

    let mut warnings = compare_with_connect(input, &properties);
    warnings.extend(
        properties
            .iter()
            .filter(|entry| is_quoted(&entry.value))
            // In a message option, single quotes enclose a template.
            .filter(|entry| {
                let name = entry
                    .key
                    .find("outboxd.")
                    .and_then(|it| entry.key.get(it..));
                !(name.is_some_and(MessageOptions::is_option) && entry.value.starts_with('\''))
            })
            .map(quoted_value_warning),
    );
    let to_raw_property = |Property { key, value, line }| RawProperty::text(key, value, line);
    Ok(Document {
        form: match properties.iter().any(|entry| is_server_key(&entry.key)) {
            true => "Debezium Server properties",
            false => "a properties file",
        },
        connectors: vec![properties.into_iter().map(to_raw_property).collect()],
        warnings,
        ..Document::default()
    })
}

/// Warns of each property that Kafka Connect reads differently, because it decodes these files as
/// ISO-8859-1. Debezium Server reads UTF-8 (SmallRye Config's `PropertiesConfigSource`).
fn compare_with_connect(input: &CandidateFile<'_>, properties: &[Property]) -> Vec<Diagnostic> {
    if input.text.is_ascii() || properties.iter().any(|entry| is_server_key(&entry.key)) {
        return Vec::new();
    }

    let latin1_text: String = input.text.bytes().map(char::from).collect();
    let latin1 = parse(&latin1_text).unwrap_or_default();
    let pairs = properties.iter().zip(latin1);
    let mismatches = pairs.filter(|(utf8, latin1)| *utf8 != latin1);

    let message = "Kafka Connect would read different characters on this line because it decodes the file as ISO-8859-1";
    let warning = |property: &Property| Diagnostic {
        line: property.line,
        key: property.key.clone(),
        message: message.to_owned(),
        fix: "escape each non-ASCII character as \\uXXXX".to_owned(),
    };
    mismatches.map(|(utf8, _)| warning(utf8)).collect()
}

fn quoted_value_warning(property: &Property) -> Diagnostic {
    Diagnostic {
        line: property.line,
        key: property.key.clone(),
        message: "in a properties file, the surrounding quotes are part of the value".to_owned(),
        fix: "remove the quotes unless they are intentional".to_owned(),
    }
}
