//! Values for the variables in runbook commands.

use std::path::Path;

use postgres_protocol::escape::escape_identifier;

use super::report;
use crate::config::{Connector, PostgresSettings};
use crate::model::TableName;
use crate::ops::RunbookVariables;
use crate::sink::SinkOptions;

/// Reserved words that are plausible as identifiers and must be quoted (see "SQL Key Words" in the
/// PostgreSQL documentation).
const RESERVED_WORDS: [&str; 34] = [
    "all",
    "analyse",
    "analyze",
    "any",
    "array",
    "authorization",
    "binary",
    "case",
    "check",
    "collation",
    "column",
    "constraint",
    "default",
    "end",
    "for",
    "foreign",
    "from",
    "group",
    "in",
    "left",
    "limit",
    "offset",
    "only",
    "order",
    "placing",
    "primary",
    "references",
    "right",
    "select",
    "table",
    "to",
    "user",
    "where",
    "window",
];

/// Returns the values of the runbook variables for a connector.
pub(super) fn runbook_variables(config: &Connector) -> RunbookVariables {
    let mut variables = RunbookVariables::new();
    let mut add = |name, value: String| {
        if !value.is_empty() {
            variables.insert(name, value);
        }
    };
    let to_absolute = |path: &Path| match std::path::absolute(path) {
        Ok(path) => path.to_string_lossy().into_owned(),
        Err(_) => path.to_string_lossy().into_owned(),
    };
    // A configuration that comes only from environment variables has no file.
    if !config.file.as_os_str().is_empty() {
        add("FILE", to_absolute(&config.file));
    }
    if let Some(worker) = &config.worker {
        add("OUTBOXD_WORKER", to_absolute(worker));
    }
    add("NAME", encode_path_segment(&config.name));
    if let Some(address) = report::local_address(config.http.as_ref()) {
        add("OUTBOXD", format!("http://{address}"));
    }
    if let SinkOptions::Kafka(kafka) = &config.sink {
        add("BROKERS", kafka.bootstrap_servers.clone());
    }
    if let Connector::Postgres(config) = config {
        add_postgres_variables(config, &mut add);
    }
    variables
}

fn add_postgres_variables(config: &PostgresSettings, add: &mut impl FnMut(&'static str, String)) {
    let source = &config.source;
    if config.polling.is_none() {
        add("SLOT", source.slot.to_string());
        add("PUBLICATION", quote_if_needed(source.publication.as_str()));
    }
    add("ROLE", quote_if_needed(&source.user));
    if let Ok([table]) = source.tables.named_outboxes().as_deref() {
        let TableName { schema, name } = table;
        add(
            "TABLE",
            format!("{}.{}", quote_if_needed(schema), quote_if_needed(name)),
        );
    }
    add("PGDATABASE", source.database.clone());
    if let Some((host, port)) = source.servers.only() {
        add("PGHOST", host);
        add("PGPORT", port.to_string());
    }
}

/// Quotes an SQL identifier if necessary.
fn quote_if_needed(name: &str) -> String {
    let is_plain = |c: char| c.is_ascii_lowercase() || c == '_' || c.is_ascii_digit();
    let has_valid_start = name.starts_with(|c: char| c.is_ascii_lowercase() || c == '_');
    match has_valid_start && name.chars().all(is_plain) && !RESERVED_WORDS.contains(&name) {
        true => name.to_owned(),
        false => escape_identifier(name),
    }
}

/// Percent-encodes a URL path segment.
fn encode_path_segment(name: &str) -> String {
    let mut text = String::new();
    for byte in name.bytes() {
        match byte {
            b'-' | b'_' | b'.' | b'~' => text.push(char::from(byte)),
            byte if byte.is_ascii_alphanumeric() => text.push(char::from(byte)),
            byte => text.push_str(&format!("%{byte:02X}")),
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_escaped_for_sql_and_urls() {
        assert_eq!(
            ["outbox", "order", "OutBox", "a\"b", "1a"].map(quote_if_needed),
            ["outbox", "\"order\"", "\"OutBox\"", "\"a\"\"b\"", "\"1a\""]
        );
        assert_eq!(encode_path_segment("claims-outbox"), "claims-outbox");
        assert_eq!(encode_path_segment("a b/ü"), "a%20b%2F%C3%BC");
    }
}
