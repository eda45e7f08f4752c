//! A copy of a record that waits for the next Kafka transaction.

use std::ops::Range;

use smallvec::SmallVec;

use crate::model::{Header, Record, Sequence};

/// The number of headers that need no allocation: the ID and Debezium's context, and a few more.
const USUAL_HEADERS: usize = 8;

/// An owned record. Its parts are ranges of two buffers, which saves an allocation for each.
pub(super) struct QueuedRecord {
    pub(super) sequence: Sequence,
    partition: Option<i32>,
    timestamp: Option<i64>,
    /// The topic and the header names.
    text: String,
    /// The key, the value and the header values.
    bytes: Vec<u8>,
    topic: Range<usize>,
    key: Option<Range<usize>>,
    value: Option<Range<usize>>,
    headers: Vec<(Range<usize>, Option<Range<usize>>)>,
}

impl QueuedRecord {
    pub(super) fn new(sequence: Sequence, record: &Record<'_>) -> Self {
        let names = record.headers.iter().map(|header| header.name.len());
        let text_size = record.topic.len() + names.sum::<usize>();
        let mut text = String::with_capacity(text_size);
        let mut bytes = Vec::with_capacity(record.size() - text_size);

        let mut push_text = |part: &str| {
            text.push_str(part);
            text.len() - part.len()..text.len()
        };
        let mut push_bytes = |part: Option<&[u8]>| {
            let start = bytes.len();
            bytes.extend_from_slice(part?);
            Some(start..bytes.len())
        };

        Self {
            sequence,
            partition: record.partition,
            timestamp: record.timestamp,
            topic: push_text(record.topic),
            key: push_bytes(record.key),
            value: push_bytes(record.value),
            headers: record
                .headers
                .iter()
                .map(|header| (push_text(header.name), push_bytes(header.value)))
                .collect(),
            text,
            bytes,
        }
    }

    /// Passes the record to `send`.
    pub(super) fn with_record<T>(&self, send: impl FnOnce(&Record<'_>) -> T) -> T {
        let text = |range: &Range<usize>| self.text.get(range.clone()).unwrap_or_default();
        let bytes = |range: &Option<Range<usize>>| self.bytes.get(range.clone()?);
        let headers = self.headers.iter().map(|(name, value)| Header {
            name: text(name),
            value: bytes(value),
        });
        let headers: SmallVec<[Header<'_>; USUAL_HEADERS]> = headers.collect();

        send(&Record {
            topic: text(&self.topic),
            partition: self.partition,
            timestamp: self.timestamp,
            key: bytes(&self.key),
            value: bytes(&self.value),
            headers: &headers,
            ..Record::EMPTY
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copy_keeps_null_and_empty_parts_apart() {
        let header = |name, value| Header { name, value };
        let headers = [
            header("größe", Some(&b"1"[..])),
            header("", None),
            header("empty", Some(b"")),
        ];
        for (key, value) in [(None, Some(&b""[..])), (Some(&b"key"[..]), None)] {
            let record = Record {
                topic: "orders",
                partition: Some(2),
                timestamp: Some(5),
                key,
                value,
                headers: &headers,
                ..Record::EMPTY
            };
            QueuedRecord::new(Sequence(0), &record).with_record(|copy| {
                assert_eq!(copy.topic, "orders");
                assert_eq!((copy.partition, copy.timestamp), (Some(2), Some(5)));
                assert_eq!((copy.key, copy.value), (key, value));
                assert!(copy.headers == headers);
            });
        }
    }
}
