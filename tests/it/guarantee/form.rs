//! The forms in which a WAL connector has the whole guarantee.

use serde_json::Value;

use super::writer::parse_id;
use crate::support::outboxd::Setup;
use crate::support::topic::Record;

/// The variable that gives every WAL scenario the same form.
const FORM_VAR: &str = "OUTBOXD_TEST_FORM";

pub const STRING_CONVERTER: &str = "org.apache.kafka.connect.storage.StringConverter";
const JSON_CONVERTER: &str = "org.apache.kafka.connect.json.JsonConverter";
const REGEX_ROUTER: &str = "org.apache.kafka.connect.transforms.RegexRouter";

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Form {
    /// The event router's records.
    #[default]
    Routed,
    /// Debezium's change events, with deletes and tombstones.
    Envelope,
}

/// What a record means to a consumer.
pub enum Content {
    Event {
        id: usize,
        key: String,
        payload: String,
    },
    /// The delete or the tombstone of this event's row.
    Removal(usize),
    Update,
}

impl Form {
    pub fn requested() -> Self {
        match std::env::var(FORM_VAR).unwrap_or_default().as_str() {
            "" | "routed" => Self::Routed,
            "envelope" => Self::Envelope,
            other => panic!("{FORM_VAR} must be routed or envelope, not {other}"),
        }
    }

    /// Sends events to `PREFIX.TYPE`. An envelope's type is `order`, unless its table is `only_TYPE`.
    pub fn configure(self, setup: &mut Setup, prefix: &str) {
        let (options, route): (&[_], _) = match self {
            Self::Routed => (
                &[
                    ("transforms", "outbox"),
                    (
                        "transforms.outbox.type",
                        "io.debezium.transforms.outbox.EventRouter",
                    ),
                    ("key.converter", STRING_CONVERTER),
                    ("value.converter", STRING_CONVERTER),
                ],
                "${routedByValue}",
            ),
            Self::Envelope => (
                &[
                    ("transforms", "typed,others"),
                    ("transforms.typed.type", REGEX_ROUTER),
                    ("transforms.typed.regex", "(.*)[.]public[.]only_(.*)"),
                    ("transforms.typed.replacement", "$1.$2"),
                    ("transforms.others.type", REGEX_ROUTER),
                    ("transforms.others.regex", ".*[.]public[.].*"),
                    ("key.converter", JSON_CONVERTER),
                    ("value.converter", JSON_CONVERTER),
                    ("outboxd.debezium.version", "3.6"),
                    // A batch beyond the topic's limit would be sent again, with duplicates.
                    ("producer.override.batch.size", "10000"),
                ],
                "order",
            ),
        };

        for (key, value) in options {
            setup.set(key, value);
        }
        setup.set(self.topic_option(), &format!("{prefix}.{route}"));
    }

    pub fn topic_option(self) -> &'static str {
        match self {
            Self::Routed => "transforms.outbox.route.topic.replacement",
            Self::Envelope => "transforms.others.replacement",
        }
    }

    pub fn published_operations(self) -> &'static str {
        match self {
            Self::Routed => "insert",
            Self::Envelope => "insert, update, delete",
        }
    }

    pub fn read(self, record: &Record) -> Content {
        match self {
            Self::Routed => Content::Event {
                id: parse_id(&record.id()),
                key: record.key_text().to_string(),
                payload: record.value_text().to_string(),
            },
            Self::Envelope => read_envelope(record),
        }
    }
}

fn read_envelope(record: &Record) -> Content {
    let parse = |part: &Option<Vec<u8>>| {
        let mut json: Value = serde_json::from_slice(part.as_deref().unwrap_or(b"{}")).unwrap();
        json["payload"].take()
    };
    let id = parse(&record.key)["id"].as_u64().expect("a numeric key") as usize;
    let value = parse(&record.value);
    if value.is_null() || value["op"] == "d" {
        return Content::Removal(id);
    }
    if value["op"] == "u" {
        return Content::Update;
    }

    // Consumers reject or ignore an event without these, so a repair must send them too.
    let source = &value["source"];
    let operation = if source["snapshot"] == "false" {
        "c"
    } else {
        "r"
    };
    assert!(
        value["op"] == operation && source["lsn"].is_u64() && source["txId"].is_u64(),
        "{value}"
    );

    let row = &value["after"];
    let text = |column: &str| row[column].as_str().map(str::to_owned);
    Content::Event {
        id,
        key: text("aggregateid").unwrap(),
        payload: text("payload").or(text("body")).unwrap(),
    }
}
