//! Outgoing records and their sequence numbers.

use std::fmt;

/// The header that, if present, replaces the `id` header as the broker's message ID.
pub(crate) const MESSAGE_ID_HEADER: &str = "__outboxd.message.id";
/// The header that carries a RabbitMQ routing key. If it is absent or null, the key is empty.
pub(crate) const ROUTING_KEY_HEADER: &str = "__outboxd.routing.key";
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

/// A fully serialised record, exactly as the broker will store it.
#[derive(Clone, Copy)]
pub struct OutgoingRecord<'a> {
    /// A topic name that Kafka accepts.
    pub topic: &'a str,
    /// An explicit partition; `None` if the key determines it.
    pub partition: Option<i32>,
    /// Milliseconds since the Unix epoch; `None` to use the time at which the record is enqueued.
    pub timestamp: Option<i64>,
    /// Key bytes, or a null key.
    pub key: Option<&'a [u8]>,
    /// Value bytes, or a null value (tombstone).
    pub value: Option<&'a [u8]>,
    /// Headers, in the order in which they are sent.
    pub headers: &'a [Header<'a>],
}

impl OutgoingRecord<'_> {
    /// Returns the record's size in a queue, in bytes: topic, key, value, header names and values.
    pub fn size(&self) -> usize {
        let bytes = |value: Option<&[u8]>| value.map_or(0, <[u8]>::len);
        let headers: usize = self
            .headers
            .iter()
            .map(|header| header.name.len() + bytes(header.value))
            .sum();
        self.topic.len() + bytes(self.key) + bytes(self.value) + headers
    }
}

/// Shows sizes only, because payloads must never be logged.
impl fmt::Debug for OutgoingRecord<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OutgoingRecord")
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
