//! Text and JSON output of records for `peek` and `replay`.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use fancy_regex::Regex;
use serde_json::{Map, Value, json};

use crate::cli::block_on;
use crate::config::Settings;
use crate::model::quantity;
use crate::relay::{OwnedRecord, RecordDecoder, readable_text};
use crate::sink::{DestinationLimit, MessagePreview, SinkDriver};
use crate::spelling::spell;

/// Timeout for fetching partition counts from the brokers.
const METADATA_TIMEOUT: Duration = Duration::from_secs(5);

/// The number of bytes of a key, value or header that text output shows.
const MAX_SHOWN_BYTES: usize = 4096;

/// Escapes the characters that a terminal would obey or hide, so that the text prints on one line.
/// Backslashes and quotes stay, and the escapes are those of JSON, so a JSON string keeps its meaning.
pub(in crate::cli) fn escape_line(text: &str) -> String {
    // Unicode's categories "other" and "separator". `escape_debug` would also escape combining marks.
    static HIDDEN: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r"[\p{C}\p{Z}]").expect("the pattern is valid"));
    let is_hidden = |character: char| HIDDEN.is_match(&character.to_string()).unwrap_or(true);

    let mut line = String::with_capacity(text.len());
    for character in text.chars() {
        match character {
            '\n' | '\r' | '\t' => line.extend(character.escape_debug()),
            ' '..='~' => line.push(character),
            _ if is_hidden(character) => {
                for unit in character.encode_utf16(&mut [0; 2]) {
                    line += &format!("\\u{unit:04x}");
                }
            }
            _ => line.push(character),
        }
    }
    line
}

/// A formatter that predicts a record's partition and whether it fits, and decodes Avro.
pub(in crate::cli) struct RecordFormatter {
    partition_counts: BTreeMap<String, usize>,
    decoder: RefCell<RecordDecoder>,
    sink: Arc<dyn SinkDriver>,
    /// The size limits of the topics seen so far.
    size_limits: RefCell<BTreeMap<String, Option<usize>>>,
}

impl RecordFormatter {
    /// Creates the formatter. Partitions are unknown if no broker responds.
    pub(in crate::cli) async fn new(config: &Settings) -> Self {
        let mut partition_counts = BTreeMap::new();
        if let Ok(store) = config.sink.records() {
            match store.partition_counts(METADATA_TIMEOUT).await {
                Ok(counts) => partition_counts = counts,
                Err(error) => {
                    tracing::warn!("Could not fetch partition counts from the brokers: {error}.");
                }
            }
        }
        Self {
            partition_counts,
            ..Self::without_broker(config)
        }
    }

    /// Creates a formatter that contacts no broker, and so knows no partitions or topic limits.
    pub(in crate::cli) fn without_broker(config: &Settings) -> Self {
        Self {
            partition_counts: BTreeMap::new(),
            decoder: RefCell::new(RecordDecoder::new(&config.avro)),
            sink: Arc::clone(&config.sink),
            size_limits: RefCell::default(),
        }
    }

    /// Returns the key and value, as JSON text if they are Avro.
    fn decode(&self, record: &OwnedRecord) -> [Option<Vec<u8>>; 2] {
        let parts = [record.key.as_deref(), record.value.as_deref()];
        let headers = || (record.headers.iter()).map(|(name, it)| (name.as_str(), it.as_deref()));
        let parts = self.decoder.borrow_mut().decode_for_display(parts, headers);
        parts.map(|part| part.map(|it| readable_text(&it).unwrap_or(&it).to_vec()))
    }

    /// Returns the partition that the record would be sent to, if known.
    fn partition(&self, record: &OwnedRecord) -> Option<i64> {
        if let Some(partition) = record.partition {
            return Some(partition.into());
        }
        let count = u32::try_from(*self.partition_counts.get(&record.topic)?).ok()?;
        // A key without a schema ID does not have its final bytes.
        let key = (record.key.as_deref()).filter(|key| readable_text(key).is_none())?;
        let partition = self
            .sink
            .records()
            .ok()?
            .partitioner()
            .partition_of(key, count);
        partition.map(i64::from)
    }

    /// Returns why the record is too large to be sent, if it is.
    fn size_problem(&self, record: &OwnedRecord) -> Option<String> {
        let (sink, topic) = (&self.sink, &record.topic);
        // Records arrive in a callback, on a thread that cannot wait for a future.
        let fetch = || {
            let limit =
                std::thread::scope(|it| it.spawn(|| block_on(sink.size_limit(topic))).join());
            limit.ok()?.ok()?
        };
        let mut limits = self.size_limits.borrow_mut();
        let limit = limits.entry(topic.clone());
        let limit = limit.or_insert_with(|| self.partition_counts.get(topic).and_then(|_| fetch()));
        let limit = DestinationLimit::Untested(*limit);
        let problem = record.with_record(|record| sink.explain_size(record, limit));
        problem.map(spell)
    }

    /// Formats a record as text, with `suffix` appended after the topic and partition.
    pub(in crate::cli) fn format_record(
        &self,
        number: usize,
        record: &OwnedRecord,
        suffix: &str,
    ) -> String {
        let text = |bytes: &Option<Vec<u8>>| match bytes {
            None => "(null)".to_owned(),
            Some(bytes) => abbreviate(bytes),
        };
        let [key, value] = self.decode(record);
        let (message, rejection) = preview_message(&*self.sink, record);
        let properties = format_properties(&message);
        let properties = properties.map_or(String::new(), |list| format!("   props   {list}\n"));
        let headers = message.headers.iter();
        let headers = headers.map(|(name, value)| format!("{}={}", escape_line(name), text(value)));
        let address = match (self.routing_key(record), self.partition(record)) {
            (Some(key), _) => {
                let key = abbreviate(key);
                format!("exchange \"{}\", routing key \"{key}\"", record.topic)
            }
            (None, Some(partition)) => format!("{}, partition {partition}", record.topic),
            (None, None) => format!("{}, partition any", record.topic),
        };
        let problem = rejection.or_else(|| self.size_problem(record));
        let problem = problem.map_or(String::new(), |it| format!("   cannot be sent: {it}\n"));
        format!(
            "{number}. {address}{suffix}\n   key     {}\n{properties}   headers {}\n   value   {}\n   time    {}\n{problem}",
            text(&key),
            headers.collect::<Vec<_>>().join(", "),
            text(&value),
            record
                .timestamp
                .map_or("set when sent".to_owned(), |value| format!(
                    "{value} ms since the epoch"
                )),
        )
    }

    /// Converts a record to JSON. Bytes that are not valid UTF-8 become a `{"base64": ...}` object.
    pub(in crate::cli) fn record_to_json(&self, record: &OwnedRecord) -> Map<String, Value> {
        let value = |bytes: &Option<Vec<u8>>| match bytes.as_deref().map(std::str::from_utf8) {
            None => Value::Null,
            Some(Ok(text)) => text.into(),
            Some(Err(_)) => {
                json!({ "base64": bytes.as_deref().map(|bytes| STANDARD.encode(bytes)) })
            }
        };
        let [key, body] = self.decode(record);
        let address = self.routing_key(record).map(|key| {
            let exchange = Value::from(record.topic.as_str());
            [
                ("exchange", exchange),
                ("routing_key", value(&Some(key.to_vec()))),
            ]
        });
        let (message, rejection) = preview_message(&*self.sink, record);
        let properties = Value::from_iter(message.properties.iter().cloned());
        let properties = (!message.properties.is_empty()).then_some(("properties", properties));
        let headers = message.headers.iter();
        let headers = headers.map(|(name, bytes)| json!({ "name": name, "value": value(bytes) }));
        [
            ("topic", record.topic.as_str().into()),
            ("partition", self.partition(record).into()),
            ("timestamp", record.timestamp.into()),
            ("key", value(&key)),
            ("headers", headers.collect()),
            ("value", value(&body)),
        ]
        .into_iter()
        .chain(address.into_iter().flatten())
        .chain(properties)
        .chain(rejection.map(|reason| ("rejected", reason.into())))
        .chain(self.size_problem(record).map(|it| ("too_large", it.into())))
        .map(|(name, value)| (name.to_owned(), value))
        .collect()
    }

    /// Returns the routing key, if the sink has them.
    fn routing_key<'r>(&self, record: &'r OwnedRecord) -> Option<&'r [u8]> {
        let has_routing_key = self.sink.capabilities().has_routing_key;
        has_routing_key.then(|| record.properties.routing_key())
    }
}

/// Returns the properties and headers that a consumer would receive. If the sink would reject the
/// record, returns its own headers and the reason.
pub(in crate::cli) fn preview_message(
    sink: &dyn SinkDriver,
    record: &OwnedRecord,
) -> (MessagePreview, Option<String>) {
    let rejection = match record.with_record(|record| sink.preview(record)) {
        Some(Ok(message)) => return (message, None),
        Some(Err(reason)) => Some(reason),
        None => None,
    };

    let message = MessagePreview {
        properties: Vec::new(),
        headers: record.headers.clone(),
    };
    (message, rejection)
}

/// Lists a message's properties on one line, if it has any.
pub(in crate::cli) fn format_properties(message: &MessagePreview) -> Option<String> {
    let properties = message.properties.iter();
    let list =
        Vec::from_iter(properties.map(|(name, value)| format!("{name}={}", escape_line(value))));
    (!list.is_empty()).then(|| list.join(", "))
}

/// Returns the bytes as one line of text. If they are many, it has their start and their number.
fn abbreviate(bytes: &[u8]) -> String {
    let line = |bytes| escape_line(&String::from_utf8_lossy(bytes));
    match bytes.split_at_checked(MAX_SHOWN_BYTES) {
        Some((start, [_, ..])) => {
            let size = quantity(bytes.len() as u64, "byte", "bytes");
            format!("{}… ({size}; `outboxd peek --json` shows all)", line(start))
        }
        _ => line(bytes),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_is_shown_as_it_is_sent() {
        let payload = r#"{"note": "a \"b\" c:\\d \n it's é हिन्दी 🦀"}"#;
        assert_eq!(abbreviate(payload.as_bytes()), payload);
    }

    #[test]
    fn hidden_characters_become_json_escapes() {
        let text = "a\u{1b}[2J\n\u{9b}\u{202e}\u{200b}\u{e0001}";
        let line = escape_line(text);

        assert!(line.chars().all(|character| character.is_ascii_graphic()));
        let parsed: String = serde_json::from_str(&format!("\"{line}\"")).unwrap();
        assert_eq!(parsed, text);
    }
}
