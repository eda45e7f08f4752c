//! Identifies files that are passed by mistake and that Java would accept as properties.

use super::document::{CandidateFile, Diagnostic, Document};

/// Rejects input that is clearly not a configuration.
pub(super) fn read(input: &CandidateFile<'_>) -> Option<Result<Document, Diagnostic>> {
    let text = input.text.trim_start();
    let (line, message, fix) = if text.starts_with('<') {
        (1, "this is a web page or XML", "specify the connector file")
    } else if text.starts_with("-----BEGIN ") {
        (
            1,
            "this is a key or a certificate",
            "specify the connector file",
        )
    } else if let Some(line) = find_quoted_class(input.text) {
        (
            line,
            "the connector settings that start on this line are in an unsupported format",
            "move them to a separate JSON file: {\"key\": \"value\", …}",
        )
    } else if is_sql(input.skip_leading_comments()) {
        (
            1,
            "this is an SQL script",
            "specify the connector file; outboxd setup creates the required database objects",
        )
    } else {
        return None;
    };
    Some(Err(Diagnostic::new(line, message, fix)))
}

/// Rejects files that may embed a configuration but would be mistaken for plain JSON or YAML.
pub(super) fn read_wrapper(input: &CandidateFile<'_>) -> Option<Result<Document, Diagnostic>> {
    let is_markdown = input
        .path
        .extension()
        .is_some_and(|extension| extension == "md")
        && input.text.contains("```");
    let (message, fix) = if input.text.contains("\"_postman_id\"") {
        (
            "this is a Postman collection",
            "save the request body to a separate file",
        )
    } else if is_markdown {
        (
            "this is a Markdown page with no connector JSON",
            "save the code block that contains the connector to a separate file",
        )
    } else {
        return None;
    };
    Some(Err(Diagnostic::new(1, message, fix)))
}

/// Finds the line that starts with a quoted `connector.class`, as in Terraform, ksqlDB or code.
fn find_quoted_class(text: &str) -> Option<usize> {
    let starts_with_class = |line: &str| {
        let line = line.trim_start();
        ["\"connector.class\"", "'connector.class'"]
            .iter()
            .any(|key| line.starts_with(key))
    };
    text.lines()
        .position(starts_with_class)
        .map(|index| index + 1)
}

/// Returns whether the text starts with an SQL statement.
fn is_sql(text: &str) -> bool {
    const STATEMENTS: [&str; 7] = [
        "ALTER", "BEGIN", "CREATE", "DROP", "GRANT", "INSERT", "SELECT",
    ];
    let mut words = text.split([' ', ';', '\n']);
    let (verb, next) = (words.next().unwrap_or_default(), words.next());
    STATEMENTS
        .iter()
        .any(|keyword| keyword.eq_ignore_ascii_case(verb))
        && next.is_none_or(|next| !next.starts_with(['=', ':']))
        && text.contains(';')
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::config::environment::Environment;

    #[test]
    fn non_configuration_files_are_identified() {
        for (text, message) in [
            ("<!DOCTYPE html>", Some("a web page")),
            ("-----BEGIN CERTIFICATE-----\n", Some("a certificate")),
            (
                "-- the outbox\n\ncreate table outbox (id uuid);",
                Some("SQL"),
            ),
            ("BEGIN;\nSELECT 1;", Some("SQL")),
            (
                "config = {\n  \"connector.class\" = \"x\"\n}",
                Some("unsupported format"),
            ),
            (
                "CREATE SOURCE CONNECTOR a WITH (\n'connector.class' = 'x');",
                Some("unsupported format"),
            ),
            (r#"{"info": {"_postman_id": "1"}}"#, Some("Postman")),
            (
                "---\n**Outbox**\n```yaml\nkind: KafkaConnector\n```",
                Some("Markdown"),
            ),
            ("set = a;b", None),
            ("connector.class=x\n# \"connector.class\"", None),
        ] {
            let input = CandidateFile {
                text,
                path: Path::new("x.md"),
                environment: &Environment::default(),
            };
            let outcome = read_wrapper(&input).or_else(|| read(&input));
            let outcome = outcome.map(|outcome| outcome.unwrap_err().message);
            assert_eq!(outcome.is_some(), message.is_some(), "{text}");
            let message = message.unwrap_or_default();
            assert!(outcome.unwrap_or_default().contains(message), "{text}");
        }
    }
}
