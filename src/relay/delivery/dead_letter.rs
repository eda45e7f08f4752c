//! Records for the dead-letter topic.

use crate::model::{
    ERROR_HEADER_PREFIX, Header, Lsn, MessageProperty, Outbox, Properties, Record, TopicName,
};
use crate::relay::error::EventError;
use crate::translate::Operation;

/// The record sent to the dead-letter topic in place of an event. It contains the event's record,
/// or the raw key and payload if no record can be built, plus headers that describe the error.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct DeadLetter {
    key: Option<Vec<u8>>,
    value: Option<Vec<u8>>,
    /// The headers of the original record.
    headers: Vec<OwnedHeader>,
    /// The event's properties, which are kept when its headers are dropped.
    properties: Properties,
    /// The headers that describe the error.
    error_headers: Vec<OwnedHeader>,
    /// The parts that were dropped to reduce the size.
    dropped_parts: Vec<&'static str>,
}

/// The dead-letter header that contains the event ID.
pub(in crate::relay) const DEAD_LETTER_ID: &str = "__outboxd.error.event.id";
/// The header that only the dead letter of an update or a delete has.
pub(in crate::relay) const DEAD_LETTER_OPERATION: &str = "__outboxd.error.operation";
/// The header that ties the dead letter of an unrouted table's insert or update to its row.
pub(in crate::relay) const DEAD_LETTER_CHECKSUM: &str = "__outboxd.error.row.checksum";

type OwnedHeader = (String, Option<Vec<u8>>);

impl DeadLetter {
    /// The length to which error headers are truncated when nothing else is left to drop.
    const TRUNCATED_LEN: usize = 200;

    pub(crate) fn from_record(record: &Record<'_>) -> Self {
        let headers = record.headers.iter().copied();
        let mut dead_letter = Self::from_raw(record.key, record.value, headers, record.properties);
        dead_letter.add_error_header("topic", record.topic);
        dead_letter
    }

    pub(crate) fn from_raw<'h>(
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        headers: impl Iterator<Item = Header<'h>>,
        properties: &Properties,
    ) -> Self {
        // A property can be the reason why the event was rejected, and a dead letter must not expire.
        let mut kept = Properties::default();
        for (property, value) in properties.iter() {
            if property != MessageProperty::Expiration && property.validate(value).is_ok() {
                kept.set(property, Some(value));
            }
        }

        let headers = headers.map(|header| (header.name.to_owned(), to_owned_bytes(header.value)));
        Self {
            key: to_owned_bytes(key),
            value: to_owned_bytes(value),
            headers: headers.collect(),
            properties: kept,
            error_headers: Vec::new(),
            dropped_parts: Vec::new(),
        }
    }

    pub(crate) fn replace_value(&mut self, substitute: Option<Vec<u8>>) {
        self.value = substitute.or(self.value.take());
    }

    /// Adds headers with the event's origin and the reason for the failure.
    pub(crate) fn add_error_details(&mut self, lsn: Lsn, error: &EventError) {
        self.add_error_header("reason", &error.why.to_string());
        match &error.outbox {
            Outbox::Table(table) => self.add_error_header("table", &table.to_string()),
            Outbox::Messages { prefix } => self.add_error_header("message.prefix", prefix),
        }
        self.add_error_header("lsn", &lsn.to_string());
        self.add_error_header("event.id", &error.event);
    }

    /// Describes a change that is sent without the router.
    pub(crate) fn add_change(&mut self, operation: Operation, row_checksum: Option<u32>) {
        if let Some(checksum) = row_checksum {
            self.add_error_header("row.checksum", &checksum.to_string());
        }
        match operation {
            Operation::Insert => {}
            Operation::Update => self.add_error_header("operation", "update"),
            Operation::Delete => self.add_error_header("operation", "delete"),
        }
    }

    /// Drops the largest part of the event and records its size in a header. Returns false if the
    /// record cannot be made any smaller.
    pub(crate) fn drop_largest(&mut self) -> bool {
        let length = |part: &Option<Vec<u8>>| part.as_ref().map_or(0, Vec::len);
        let headers = self.headers.iter();
        let parts = [
            (
                "headers",
                headers
                    .map(|(name, value)| name.len() + length(value))
                    .sum(),
            ),
            ("key", length(&self.key)),
            ("value", length(&self.value)),
        ];
        let largest = parts.into_iter().max_by_key(|(_, size)| *size);
        let Some((part, size)) = largest.filter(|(_, size)| *size > 0) else {
            return self.truncate_error_headers();
        };
        match part {
            "headers" => self.headers.clear(),
            "key" => self.key = None,
            _ => self.value = None,
        }
        self.add_error_header(&format!("{part}.size"), &size.to_string());
        self.dropped_parts.push(part);
        true
    }

    /// Truncates long error headers. Returns whether any were truncated.
    fn truncate_error_headers(&mut self) -> bool {
        let mut has_truncated = false;
        for (_, text) in &mut self.error_headers {
            if let Some(text) = text
                && text.len() > Self::TRUNCATED_LEN
            {
                let mut truncated = String::from_utf8_lossy(text).into_owned();
                while truncated.len() > Self::TRUNCATED_LEN {
                    truncated.pop();
                }
                *text = truncated.into_bytes();
                has_truncated = true;
            }
        }
        has_truncated
    }

    /// Describes the dropped parts, as a phrase to follow the topic name in a message.
    pub(crate) fn describe_dropped(&self) -> String {
        match self.dropped_parts.as_slice() {
            [] => String::new(),
            dropped => format!(
                " without its {} (too large for the topic)",
                dropped.join(" and ")
            ),
        }
    }

    fn add_error_header(&mut self, name: &str, value: &str) {
        let value = Some(value.as_bytes().to_vec());
        self.error_headers
            .push((format!("{ERROR_HEADER_PREFIX}{name}"), value));
    }

    /// Returns the headers in the borrowed form that a record requires.
    pub(crate) fn headers(&self) -> Vec<Header<'_>> {
        let headers = self.headers.iter().chain(&self.error_headers);
        headers
            .map(|(name, value)| Header {
                name,
                value: value.as_deref(),
            })
            .collect()
    }

    /// Returns the record to send to `topic`.
    pub(crate) fn record<'a>(
        &'a self,
        topic: &'a TopicName,
        headers: &'a [Header<'a>],
    ) -> Record<'a> {
        Record {
            topic: topic.as_str(),
            key: self.key.as_deref(),
            value: self.value.as_deref(),
            headers,
            properties: &self.properties,
            ..Record::EMPTY
        }
    }
}

fn to_owned_bytes(bytes: Option<&[u8]>) -> Option<Vec<u8>> {
    bytes.map(<[u8]>::to_vec)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn size(dead_letter: &DeadLetter, part: &str) -> Option<String> {
        let name = format!("__outboxd.error.{part}.size");
        let headers = dead_letter.headers();
        let header = headers.iter().find(|header| header.name == name)?;
        Some(String::from_utf8(header.value?.to_vec()).unwrap())
    }

    #[test]
    fn valid_routing_key_is_kept_but_no_expiry() {
        for (key, is_kept) in [(&b"a.b"[..], true), (&[b'k'; 256], false), (b"\xff", false)] {
            let value = Some(key);
            let mut properties = Properties::only(MessageProperty::RoutingKey, value);
            properties.set(MessageProperty::Expiration, Some(b"1000"));
            let headers = [Header { name: "h", value }].into_iter();
            let mut dead_letter = DeadLetter::from_raw(None, None, headers, &properties);
            assert!(dead_letter.drop_largest());

            let expected = Properties::only(MessageProperty::RoutingKey, value.filter(|_| is_kept));
            assert_eq!(dead_letter.properties, expected);
        }
    }

    #[test]
    fn drops_largest_part_first_then_truncates_error_headers() {
        let record = Record {
            topic: "t",
            key: Some(&[b'k'; 30]),
            value: Some(&[b'v'; 40]),
            headers: &[Header {
                name: "h",
                value: Some(&[b'h'; 20]),
            }],
            ..Record::EMPTY
        };
        let mut dead_letter = DeadLetter::from_record(&record);
        dead_letter.add_error_header("reason", &"\u{e9}".repeat(150));
        assert_eq!(dead_letter.describe_dropped(), "");
        for (part, bytes) in [("value", "40"), ("key", "30"), ("headers", "21")] {
            assert_eq!(size(&dead_letter, part), None);
            assert!(dead_letter.drop_largest());
            assert_eq!(size(&dead_letter, part).as_deref(), Some(bytes));
        }
        assert_eq!((&dead_letter.key, &dead_letter.value), (&None, &None));
        assert!(dead_letter.drop_largest());
        assert!(
            dead_letter
                .error_headers
                .iter()
                .flat_map(|(_, text)| text)
                .all(|text| text.len() <= 200)
        );
        assert!(!dead_letter.drop_largest(), "nothing is left to drop");
    }
}
