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
    let mut warnings = check_encoding(input, &properties)?;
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

/// Checks non-ASCII characters. Kafka Connect reads these files as ISO-8859-1, whereas Debezium
/// Server reads them as UTF-8 (SmallRye Config's `PropertiesConfigSource`). outboxd accepts both.
///
/// # Errors
/// Fails if the file contains a character that Debezium Server could not decode.
fn check_encoding(
    input: &CandidateFile<'_>,
    properties: &[Property],
) -> Result<Vec<Diagnostic>, Diagnostic> {
    let is_server = properties.iter().any(|entry| is_server_key(&entry.key));
    if input.text.is_ascii() || is_server && input.first_non_utf8_line.is_none() {
        return Ok(Vec::new());
    }
    if is_server {
        let is_non_ascii = |entry: &&Property| !entry.key.is_ascii() || !entry.value.is_ascii();
        let message = "this line is not valid UTF-8, which Debezium Server requires";
        let property = properties.iter().find(is_non_ascii);
        return property.map_or(Ok(Vec::new()), |property| {
            Err(Diagnostic::new(
                property.line,
                message,
                "save the file as UTF-8",
            ))
        });
    }
    let warning = |property: &Property, message: &str| Diagnostic {
        line: property.line,
        key: property.key.clone(),
        message: message.to_owned(),
        fix: "escape each non-ASCII character as \\uXXXX".to_owned(),
    };
    if input.first_non_utf8_line.is_some() {
        let message = "the value is decoded as ISO-8859-1, as in Kafka Connect";
        let non_ascii_properties = properties.iter().filter(|entry| !entry.value.is_ascii());
        return Ok(non_ascii_properties
            .map(|entry| warning(entry, message))
            .collect());
    }
    let latin1_text: String = input.text.bytes().map(char::from).collect();
    let latin1 = parse(&latin1_text).unwrap_or_default();
    let pairs = properties.iter().zip(latin1);
    let mismatches = pairs.filter(|(utf8, latin1)| *utf8 != latin1);
    let message = "Kafka Connect would read different characters on this line because it decodes the file as ISO-8859-1";
    Ok(mismatches.map(|(utf8, _)| warning(utf8, message)).collect())
}

fn quoted_value_warning(property: &Property) -> Diagnostic {
    Diagnostic {
        line: property.line,
        key: property.key.clone(),
        message: "in a properties file, the surrounding quotes are part of the value".to_owned(),
        fix: "remove the quotes unless they are intentional".to_owned(),
    }
}
