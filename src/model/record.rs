//! Outgoing records and their sequence numbers.

use std::borrow::Cow;
use std::fmt;

use serde_json::Value;

use super::Properties;

/// The start of the names of the headers in which a dead letter describes its error.
pub(crate) const ERROR_HEADER_PREFIX: &str = "__outboxd.error.";

/// The sequence number of an event within a producer's lifetime: 0, 1, 2 … in the order in which
/// events are passed to the sink. Each delivery report carries this number and is applied only
/// to the ack window of the same producer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Sequence(pub u64);

/// A record header. Kafka allows a null value, which is not the same as an empty one.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Header<'a> {
    /// Header name; names may repeat.
    pub name: &'a str,
    /// Header value, or null.
    pub value: Option<&'a [u8]>,
}

impl Header<'_> {
    /// Decodes a key or header as text, removing the quotes or schema envelope that JsonConverter adds
    /// to a string or number. Returns `None` if the bytes are not valid UTF-8.
    pub(crate) fn decode_text(bytes: &[u8]) -> Option<Cow<'_, str>> {
        let text = std::str::from_utf8(bytes).ok()?;
        let json_value = match text.as_bytes().first() {
            Some(b'"') => serde_json::from_str(text).ok(),
            Some(b'{') if text.contains("\"payload\"") && text.contains("\"schema\"") => {
                let value = serde_json::from_str::<Value>(text).ok();
                value.and_then(|mut value| value.get_mut("payload").map(Value::take))
            }
            _ => None,
        };
        Some(match json_value {
            Some(Value::String(text)) => text.into(),
            Some(value @ (Value::Number(_) | Value::Bool(_))) => value.to_string().into(),
            _ => text.into(),
        })
    }
}

/// A serialised event. Kafka stores it as it is, and the other sinks encode it as a message.
#[derive(Clone, Copy)]
pub(crate) struct Record<'a> {
    /// The topic, queue or exchange.
    pub(crate) topic: &'a str,
    /// An explicit partition; `None` if the key determines it.
    pub(crate) partition: Option<i32>,
    /// Milliseconds since the Unix epoch; `None` to use the time at which the record is enqueued.
    pub(crate) timestamp: Option<i64>,
    /// Key bytes, or a null key.
    pub(crate) key: Option<&'a [u8]>,
    /// Value bytes, or a null value (tombstone).
    pub(crate) value: Option<&'a [u8]>,
    /// Headers, in the order in which they are sent.
    pub(crate) headers: &'a [Header<'a>],
    pub(crate) properties: &'a Properties,
}

impl Record<'_> {
    /// The base for a record that has only some parts.
    pub(crate) const EMPTY: Self = Self {
        topic: "",
        partition: None,
        timestamp: None,
        key: None,
        value: None,
        headers: &[],
        properties: Properties::NONE,
    };

    /// Returns the record's size in a queue, in bytes: topic, key, value, headers and properties.
    pub(crate) fn size(&self) -> usize {
        let bytes = |value: Option<&[u8]>| value.map_or(0, <[u8]>::len);
        let headers: usize = self
            .headers
            .iter()
            .map(|header| header.name.len() + bytes(header.value))
            .sum();
        self.topic.len() + bytes(self.key) + bytes(self.value) + headers + self.properties.size()
    }
}

/// Shows sizes only, because payloads must never be logged.
impl fmt::Debug for Record<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Record")
            .field("topic", &self.topic)
            .field("headers", &self.headers.len())
            .field("size", &self.size())
            .finish_non_exhaustive()
    }
}

impl fmt::Debug for Header<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{}({} bytes)",
            self.name,
            self.value.map_or(0, <[u8]>::len)
        )
    }
}
