//! Text and JSON output of records for `peek` and `replay`.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Map, Value, json};

use crate::config::Settings;
use crate::relay::{PeekedRecord, RecordDecoder, readable_text};
use crate::sink;

/// Timeout for fetching partition counts from the brokers.
const METADATA_TIMEOUT: Duration = Duration::from_secs(5);

/// Escapes text so that it prints on a single terminal line. Quotes are not escaped.
pub(in crate::cli) fn escape_line(text: &str) -> String {
    let escaped = text.escape_debug().to_string();
    escaped.replace("\\\"", "\"").replace("\\'", "'")
}

/// A formatter that predicts a record's partition and decodes Avro.
pub(in crate::cli) struct RecordFormatter {
    partition_counts: BTreeMap<String, usize>,
    decoder: RefCell<RecordDecoder>,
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
            decoder: RefCell::new(RecordDecoder::new(&config.avro)),
        }
    }

    /// Returns the key and value, as JSON text if they are Avro.
    fn decode(&self, record: &PeekedRecord) -> [Option<Vec<u8>>; 2] {
        let parts = [record.key.as_deref(), record.value.as_deref()];
        let headers = || (record.headers.iter()).map(|(name, it)| (name.as_str(), it.as_deref()));
        let parts = self.decoder.borrow_mut().decode_for_display(parts, headers);
        parts.map(|part| part.map(|it| readable_text(&it).unwrap_or(&it).to_vec()))
    }

    /// Returns the partition that the record would be sent to, if known.
    fn partition(&self, record: &PeekedRecord) -> Option<i64> {
        if let Some(partition) = record.partition {
            return Some(partition.into());
        }
        let count = u32::try_from(*self.partition_counts.get(&record.topic)?).ok()?;
        // A key without a schema ID does not have its final bytes.
        let key = (record.key.as_deref()).filter(|key| readable_text(key).is_none())?;
        let partition = sink::partition_of(key, count);
        partition.map(i64::from)
    }

    /// Formats a record as text, with `suffix` appended after the topic and partition.
    pub(in crate::cli) fn format_record(
        &self,
        number: usize,
        record: &PeekedRecord,
        suffix: &str,
    ) -> String {
        let text = |bytes: &Option<Vec<u8>>| match bytes {
            None => "(null)".to_owned(),
            Some(bytes) => escape_line(&String::from_utf8_lossy(bytes)),
        };
        let [key, value] = self.decode(record);
        let headers = record.headers.iter();
        let headers = headers.map(|(name, value)| format!("{}={}", escape_line(name), text(value)));
        format!(
            "{number}. {}, partition {}{suffix}\n   key     {}\n   headers {}\n   value   {}\n   time    {}\n",
            record.topic,
            self.partition(record)
                .map_or("any".to_owned(), |value| value.to_string()),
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
    pub(in crate::cli) fn record_to_json(&self, record: &PeekedRecord) -> Map<String, Value> {
        let value = |bytes: &Option<Vec<u8>>| match bytes.as_deref().map(std::str::from_utf8) {
            None => Value::Null,
            Some(Ok(text)) => text.into(),
            Some(Err(_)) => {
                json!({ "base64": bytes.as_deref().map(|bytes| STANDARD.encode(bytes)) })
            }
        };
        let [key, body] = self.decode(record);
        let headers = record.headers.iter();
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
        .map(|(name, value)| (name.to_owned(), value))
        .collect()
    }
}
