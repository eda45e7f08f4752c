//! Builder for the configuration file that `outboxd init` writes.

use std::fmt::Write;

use super::database_url::{DatabaseUrl, PASSWORD_VARIABLE};
use super::outbox::DetectedOutbox;

const STRING_CONVERTER: &str = "org.apache.kafka.connect.storage.StringConverter";
const BYTE_ARRAY_CONVERTER: &str = "org.apache.kafka.connect.converters.ByteArrayConverter";

/// A generated configuration: a list of properties and comments.
pub(super) struct ConfigDraft(Vec<DraftLine>);

struct DraftLine {
    comment: String,
    key: String,
    value: String,
}

impl ConfigDraft {
    pub(super) fn new(
        url: &DatabaseUrl,
        brokers: &str,
        outbox: &DetectedOutbox,
        is_polled: bool,
    ) -> Self {
        let mut draft = Self(Vec::new());
        let name = sanitize_name(&url.database);
        // Connectors for different tables must not share a slot: each would advance the slot past
        // the other's undelivered events.
        let table = outbox.table.to_string();
        let connector = format!(
            "{name}-{}",
            sanitize_name(table.strip_prefix("public.").unwrap_or(&table))
        );
        draft.add("name", &connector);
        draft.add(
            "connector.class",
            "io.debezium.connector.postgresql.PostgresConnector",
        );
        draft.add("topic.prefix", &name);
        draft.add_comment("Database connection.");
        draft.add("database.hostname", &url.host);
        draft.add("database.port", &url.port.to_string());
        draft.add("database.dbname", &url.database);
        draft.add("database.user", &url.user);
        if url.password.is_some() {
            draft.add(
                "database.password",
                &format!("${{env:{PASSWORD_VARIABLE}}}"),
            );
        }
        for (key, value) in &url.tls {
            draft.add(key, value);
        }
        draft.add("table.include.list", &table_pattern(&table));
        if is_polled {
            draft.add_comment("Poll the table and mark each row as processed after delivery.");
            draft.add("outboxd.source.mode", "poll");
        } else {
            draft.add_comment(
                "The slot tracks the delivered position; the publication selects the tables.",
            );
            let name = slot_name(&connector);
            draft.add("slot.name", &name);
            draft.add("publication.name", &name);
        }
        draft.add_comment("Kafka connection. Keys and values are sent unchanged.");
        draft.add("bootstrap.servers", brokers);
        draft.add("key.converter", STRING_CONVERTER);
        draft.add(
            "value.converter",
            if outbox.has_binary_payload {
                BYTE_ARRAY_CONVERTER
            } else {
                STRING_CONVERTER
            },
        );
        draft.add_routing(&name, outbox);
        draft
    }

    /// Sets the retention of delivered rows. An existing table keeps its history by default.
    pub(super) fn add_retention(&mut self, table_exists: bool) {
        self.add_comment(
            "Number of days to keep delivered rows, or 'forever'. Also applies to existing rows.",
        );
        let days = if table_exists { "forever" } else { "7" };
        self.add("outboxd.poll.keep.days", days);
    }

    /// Adds the column mapping and the topic routing.
    fn add_routing(&mut self, name: &str, outbox: &DetectedOutbox) {
        let (route_column, topic) = match (&outbox.aggregate, &outbox.event_type) {
            (Some(aggregate), _) => {
                self.add_comment(&format!(
                    "Column mapping: {aggregate} selects the topic, and {} is the record key.",
                    outbox.key
                ));
                (aggregate, format!("{name}.${{routedByValue}}.events"))
            }
            (None, event_type) => {
                self.add_comment(&format!(
                    "Column mapping: all events go to one topic, and {} is the record key.",
                    outbox.key
                ));
                let route_column = event_type.as_ref().unwrap_or(&outbox.id);
                (route_column, format!("{name}.events"))
            }
        };
        self.add("transforms", "outbox");
        let mut add = |key: &str, value: &str| self.add(&format!("transforms.outbox.{key}"), value);
        add("type", "io.debezium.transforms.outbox.EventRouter");
        add("table.field.event.id", &outbox.id);
        add("table.field.event.key", &outbox.key);
        add("table.field.event.payload", &outbox.payload);
        add("route.by.field", route_column);
        add("route.topic.replacement", &topic);
        if let Some(column) = &outbox.event_type {
            let placement = format!("{column}:header:eventType");
            add("table.fields.additional.placement", &placement);
        }
    }

    fn add(&mut self, key: &str, value: &str) {
        self.0.push(DraftLine {
            comment: String::new(),
            key: key.to_owned(),
            value: value.to_owned(),
        });
    }

    /// Adds a comment above the next property.
    fn add_comment(&mut self, text: &str) {
        self.0.push(DraftLine {
            comment: text.to_owned(),
            key: String::new(),
            value: String::new(),
        });
    }

    /// Returns the properties in the `KEY=VALUE` format of `--set`.
    pub(super) fn settings(&self) -> Vec<String> {
        let lines = self.0.iter().filter(|line| !line.key.is_empty());
        lines
            .map(|line| format!("{}={}", line.key, line.value))
            .collect()
    }

    /// Renders the configuration as a `.properties` file.
    pub(super) fn render(&self) -> String {
        let mut text = String::new();
        for DraftLine {
            comment,
            key,
            value,
        } in &self.0
        {
            let _ = match key.as_str() {
                "" => writeln!(text, "\n# {}", escape_value(comment)),
                key => writeln!(text, "{key}={}", escape_value(value)),
            };
        }
        text
    }
}

/// Escapes a value for `java.util.Properties`.
fn escape_value(value: &str) -> String {
    let mut text = String::new();
    for (index, character) in value.chars().enumerate() {
        match character {
            '\\' => text.push_str("\\\\"),
            '\n' => text.push_str("\\n"),
            '\r' => text.push_str("\\r"),
            ' ' | '\t' if index == 0 => {
                text.push('\\');
                text.push(character);
            }
            other if other.is_ascii() => text.push(other),
            // Kafka Connect reads these files as ISO-8859-1.
            other => {
                let mut units = [0; 2];
                for unit in other.encode_utf16(&mut units) {
                    let _ = write!(text, "\\u{unit:04x}");
                }
            }
        }
    }
    text
}

/// Returns a regular expression that matches exactly this table name.
fn table_pattern(table: &str) -> String {
    let mut text = String::new();
    for character in table.chars() {
        if "\\^$|?*+()[]{},".contains(character) {
            text.push('\\');
        }
        text.push(character);
    }
    text
}

/// Replaces characters that are not valid in topic and connector names.
fn sanitize_name(database: &str) -> String {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "_-".contains(c);
    database
        .chars()
        .map(|c| if is_allowed(c) { c } else { '-' })
        .collect()
}

/// Derives a slot name. Long names are truncated from the left so that the table name is kept.
fn slot_name(name: &str) -> String {
    const MAX_LEN: usize = 57;
    let mut name = name.to_ascii_lowercase().replace('-', "_");
    name.split_off(name.len().saturating_sub(MAX_LEN))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{self, Environment};

    fn parse_url(url: &str) -> DatabaseUrl {
        url.parse().unwrap()
    }

    #[test]
    fn each_table_gets_its_own_slot() {
        for (schema, table, expected) in [
            ("public", "outbox", "shop_outbox"),
            ("public", "Events", "shop_events"),
            ("billing", "outbox", "shop_billing_outbox"),
        ] {
            let mut outbox = DetectedOutbox::default_table();
            (outbox.table.schema, outbox.table.name) = (schema.to_owned(), table.to_owned());
            let draft = ConfigDraft::new(
                &parse_url("postgres://app@db/shop"),
                "kafka:9092",
                &outbox,
                false,
            );
            assert!(draft.settings().contains(&format!("slot.name={expected}")));
        }
    }

    #[test]
    fn rendered_file_matches_settings_and_omits_password() {
        let mut outbox = DetectedOutbox::default_table();
        outbox.table.name = "Out$box é".to_owned();
        let url = parse_url("postgres://a%5Cpp:S3cr3t@db/My%20Claims");
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("claims.properties");
        let environment = Environment::from([(PASSWORD_VARIABLE, "x")]);
        for is_polled in [true, false] {
            let draft = ConfigDraft::new(&url, "kafka:9092", &outbox, is_polled);
            let text = draft.render();
            assert!(text.is_ascii() && !text.contains("S3cr3t"), "{text}");
            std::fs::write(&file, text).unwrap();
            let loaded = config::load(&file, None, &[], &environment).unwrap();
            assert_eq!(loaded.warnings, []);
            let config = loaded.config.into_postgres().unwrap();
            assert_eq!(config.source.user, "a\\pp");
            assert_eq!(config.source.database, "My Claims");
            assert_eq!(config.polling.is_some(), is_polled);
            assert!(config.source.tables.includes(&outbox.table).unwrap());
            let empty_file = std::path::Path::new("/dev/null");
            config::load(empty_file, None, &draft.settings(), &environment).unwrap();
        }
    }
}
