//! Reads connector settings embedded in source code, one key-value pair per line.
//!
//! This covers Terraform, ksqlDB, PowerShell, Python and JavaScript.

use super::document::{CandidateFile, Diagnostic, Document, DocumentValue, RawProperty};

/// Reads each block of key-value lines that includes `connector.class`.
pub(super) fn read(input: &CandidateFile<'_>) -> Option<Result<Document, Diagnostic>> {
    let mut connectors = Vec::new();
    let mut group: Vec<RawProperty> = Vec::new();
    for (line, number) in input.text.lines().chain(["the end"]).zip(1..) {
        let line = line.trim();
        if let Some((key, value)) = split_pair(line) {
            // The settings of a request body continue in its `config` object.
            if key == "config" && value.ends_with(['{', '[', '(']) {
                continue;
            }
            group.push(RawProperty {
                key: key.to_owned(),
                value: parse_value(value),
                line: number,
                file: None,
            });
        } else if !line.is_empty()
            && !["#", "//", "--"]
                .iter()
                .any(|prefix| line.starts_with(prefix))
        {
            let block = std::mem::take(&mut group);
            if block
                .iter()
                .any(|property| property.key == "connector.class")
            {
                connectors.push(block);
            }
        }
    }
    let document = Document {
        form: "connector settings in source code or a template",
        connectors,
        ..Document::default()
    };
    (!document.connectors.is_empty()).then_some(Ok(document))
}

/// Splits `"key" = "value",` into the key and the unparsed value.
fn split_pair(line: &str) -> Option<(&str, &str)> {
    let quote = line.chars().next().filter(|c| matches!(c, '"' | '\''))?;
    let (key, tail) = line.get(1..)?.split_once(quote)?;
    let is_key = |c: char| c.is_ascii_alphanumeric() || "._-$/".contains(c);
    let tail = tail.trim_start();
    let separators = ["=>", "=", ":", ","];
    let value = separators
        .iter()
        .find_map(|separator| tail.strip_prefix(separator))?;
    let value = value.trim().trim_end_matches([',', ';']).trim_end();
    (!key.is_empty() && key.chars().all(is_key)).then_some((key, value))
}

fn parse_value(raw: &str) -> DocumentValue {
    let unquote = |quote| raw.strip_prefix(quote)?.strip_suffix(quote);
    // A quote in the middle ends the string, as in `"a" + x + "b"`.
    let text = if let Some(text) = unquote('\'') {
        let is_single = !text.replace("''", "").replace("\\'", "").contains('\'');
        is_single.then(|| text.replace("''", "'").replace("\\'", "'"))
    } else if let Some(text) = unquote('"') {
        let is_single = !text.replace("\\\\", "").replace("\\\"", "").contains('"');
        unescape_double_quoted(text).filter(|_| is_single)
    } else {
        let is_plain = |c: char| c.is_ascii_alphanumeric() || c == '-';
        let is_number = raw.starts_with(|c: char| c.is_ascii_digit() || c == '-');
        let is_word = ["true", "false"].contains(&raw.to_lowercase().as_str());
        let is_plain = raw.chars().all(is_plain) && (is_number || is_word);
        is_plain.then(|| raw.to_lowercase())
    };
    match text {
        Some(text) => DocumentValue::Text(text),
        None => DocumentValue::Unknown {
            message: "the value is an expression that only the enclosing program can evaluate"
                .to_owned(),
            fix: "use a literal value, or pass it with --set".to_owned(),
        },
    }
}

/// Unescapes a double-quoted string. Returns `None` if it interpolates a value, other than the
/// placeholders that Kafka Connect and the router expand.
fn unescape_double_quoted(text: &str) -> Option<String> {
    let text = text.replace("\\\"", "\"").replace("\\\\", "\\");
    let mut rest = text.as_str();
    let mut output = String::new();
    while let Some((before, tail)) = rest.split_once("${") {
        let (placeholder, after) = tail.split_once('}')?;
        let before = match before.strip_suffix(['$', '`', '\\']) {
            Some(before) => before,
            None if placeholder == "routedByValue" || placeholder.contains(':') => before,
            None => return None,
        };
        output.push_str(before);
        output.push_str("${");
        output.push_str(placeholder);
        output.push('}');
        rest = after;
    }
    output.push_str(rest);
    Some(output)
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::config::environment::Environment;

    #[test]
    fn reads_key_value_pairs_from_other_languages() {
        for text in [
            "name = \"x\"\nconfig = {\n  # why\n  \"connector.class\" = \"P\"\n\n  \"topic\" = \"$${routedByValue}\"\n  \"tasks.max\" = 1\n  \"host\" = aws.address\n  \"slot\" = \"${each.key}_slot\"\n}\n",
            "CREATE SOURCE CONNECTOR a WITH (\n\n\n'connector.class' = 'P',\n\n'topic' = '${routedByValue}',\n'tasks.max' = '1',\n'host' = x,\n'slot' = y);",
            "config = dict(\n\n\n  'connector.class': 'P',\n\n  'topic': '${routedByValue}',\n  'tasks.max': 1,\n  'host': host,\n  'slot': f'x'\n)",
        ] {
            let document = read(&CandidateFile {
                text,
                path: Path::new("x"),
                environment: &Environment::default(),
            });
            let document = document.unwrap().unwrap();
            let properties = &document.connectors[0];
            let expected = [
                RawProperty::text("connector.class", "P", 4),
                RawProperty::text("topic", "${routedByValue}", 6),
                RawProperty::text("tasks.max", "1", 7),
            ];
            assert!(properties[..3] == expected, "{text}: {properties:?}");
            let is_unknown =
                |property: &RawProperty| matches!(property.value, DocumentValue::Unknown { .. });
            assert!(
                properties[3..].iter().all(is_unknown) && properties.len() == 5,
                "{properties:?}"
            );
        }
    }
}
