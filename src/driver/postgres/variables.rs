//! PostgreSQL's values for the variables in runbook commands.

use postgres_protocol::escape::escape_identifier;

use crate::config::PostgresSettings;
use crate::model::TableName;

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

pub(in crate::driver) fn runbook_variables(
    config: &PostgresSettings,
) -> Vec<(&'static str, String)> {
    let mut variables = Vec::new();
    let mut add = |name, value| variables.push((name, value));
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
        add("SCHEMA", quote_if_needed(schema));
        // A runbook appends suffixes to this name, which quotes would not allow.
        if quote_if_needed(name) == *name {
            add("OUTBOX", name.clone());
        }
    }
    let router = &config.router;
    // Without an event router, the column can be detected only in the table.
    if source.tables.has_router() && !router.unnamed.id && !router.id_column.is_empty() {
        add("ID_COLUMN", quote_if_needed(&router.id_column));
    }
    add("PGDATABASE", source.database.clone());
    if let Some((host, port)) = source.servers.only() {
        add("PGHOST", host);
        add("PGPORT", port.to_string());
    }
    variables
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_escaped_for_sql() {
        assert_eq!(
            ["outbox", "order", "OutBox", "a\"b", "1a"].map(quote_if_needed),
            ["outbox", "\"order\"", "\"OutBox\"", "\"a\"\"b\"", "\"1a\""]
        );
    }
}
