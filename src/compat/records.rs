//! The released forms of a record, which have no properties.

use std::fmt;

use crate::model::{Header, Lsn, MessageProperty, Properties, Record};
use crate::relay::{OwnedRecord, PendingEvent};

/// The header in which they carry a message ID.
const MESSAGE_ID_HEADER: &str = "__outboxd.message.id";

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

impl<'a> OutgoingRecord<'a> {
    /// Returns the record's size in a queue, in bytes: topic, key, value, header names and values.
    pub fn size(&self) -> usize {
        self.to_record().size()
    }

    pub(super) fn to_record(self) -> Record<'a> {
        Record {
            topic: self.topic,
            partition: self.partition,
            timestamp: self.timestamp,
            key: self.key,
            value: self.value,
            headers: self.headers,
            properties: Properties::NONE,
        }
    }

    /// Passes the record to `send`, for a sink that has message IDs.
    pub(super) fn with_message_id<T>(&self, send: impl FnOnce(&Record<'_>) -> T) -> T {
        let is_id = |header: &&Header<'_>| header.name == MESSAGE_ID_HEADER;
        let (ids, headers): (Vec<Header<'_>>, _) = self.headers.iter().partition(is_id);
        send(&Record {
            headers: &headers,
            properties: &Properties::only(
                MessageProperty::MessageId,
                ids.last().and_then(|id| id.value),
            ),
            ..self.to_record()
        })
    }
}

impl fmt::Debug for OutgoingRecord<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.to_record().fmt(f)
    }
}

/// A record that would be sent.
#[derive(Clone, PartialEq, Eq)]
pub struct PeekedRecord {
    /// The destination topic.
    pub topic: String,
    /// The partition, if the event specifies one.
    pub partition: Option<i32>,
    /// Milliseconds since the Unix epoch, if the event specifies a timestamp.
    pub timestamp: Option<i64>,
    pub key: Option<Vec<u8>>,
    pub value: Option<Vec<u8>>,
    /// The headers in order.
    pub headers: Vec<(String, Option<Vec<u8>>)>,
}

impl PeekedRecord {
    pub(super) fn from_preview(preview: Result<OwnedRecord, String>) -> Result<Self, String> {
        let mut record = preview?;
        if let Some(id) = record.properties.get(MessageProperty::MessageId) {
            record
                .headers
                .push((MESSAGE_ID_HEADER.to_owned(), Some(id.to_vec())));
        }
        Ok(Self {
            topic: record.topic,
            partition: record.partition,
            timestamp: record.timestamp,
            key: record.key,
            value: record.value,
            headers: record.headers,
        })
    }
}

/// Omits the payload.
impl fmt::Debug for PeekedRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a record for {}", self.topic)
    }
}

/// A pending event and the record that it would produce.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeekedEvent {
    /// The commit position of its transaction.
    pub lsn: Lsn,
    /// The WAL position of the change itself.
    pub at: Lsn,
    /// The event id as stored in the database.
    pub id: String,
    /// The record, or the error at which `run` would stop.
    pub record: Result<PeekedRecord, String>,
}

impl From<PendingEvent> for PeekedEvent {
    fn from(event: PendingEvent) -> Self {
        Self {
            lsn: event.lsn,
            at: event.at,
            id: event.id,
            record: PeekedRecord::from_preview(event.record),
        }
    }
}
