//! Collects the locations of records while the topics are searched.

use std::collections::{BTreeSet, HashMap};

use super::proof::{Digest, Evidence, RecordOrigin};
use crate::relay::event::RecordDecoder;
use crate::relay::event::ids::{IdSet, decode_id};
use crate::sink::ConsumedRecord;
use crate::translate::Operation;
use crate::translate::avro::readable_text;

/// The maximum number of events that can be traced at once.
pub(super) const MAX_EVENTS: usize = 10_000;
/// The length at which a decoded key or value is cut off.
const MAX_EXCERPT_BYTES: usize = 2000;

/// The location of a record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Place {
    pub topic: String,
    pub partition: i32,
    pub offset: i64,
    /// Milliseconds since the Unix epoch.
    pub timestamp: Option<i64>,
    /// Whether the record is the dead letter of an event that could not be sent.
    pub is_dead_letter: bool,
}

/// The decoded Avro key and value of records, by topic, partition and offset.
pub(crate) type AvroValues = HashMap<(String, i32, i64), [Option<String>; 2]>;

pub(super) struct TracedRecord {
    pub(super) id: String,
    pub(super) digest: Digest,
    /// See [`Evidence::row_checksum`].
    pub(super) row_checksum: Option<u32>,
    pub(super) place: Place,
    /// Whether a delete of its key has followed, so that it proves no row that exists.
    pub(super) is_deleted: bool,
}

/// The records to look for, and those that were found.
#[derive(Default)]
pub(super) struct Trace {
    pub(super) ids: IdSet,
    pub(super) keys: Vec<String>,
    pub(super) matches_all: bool,
    /// Topics to search in addition to those of the rows.
    pub(super) topics: BTreeSet<String>,
    /// Whether records of deleted rows are wanted, which can be older than any selected row.
    pub(super) is_unbounded: bool,
    /// The time from which events are wanted, in Unix milliseconds.
    pub(super) since: Option<i64>,
    pub(super) records: Vec<TracedRecord>,
    /// The Avro keys and values of the records, if they are wanted.
    pub(super) values: Option<AvroValues>,
}

impl Trace {
    pub(super) fn add(
        &mut self,
        record: &ConsumedRecord<'_>,
        evidence: &Evidence<'_>,
        decoder: &mut RecordDecoder,
    ) {
        let [key, _] = &evidence.parts;
        let key = key.as_deref().map(|key| readable_text(key).unwrap_or(key));
        let has_key = |wanted: &String| key.map(decode_id).as_deref() == Some(wanted.as_bytes());
        let is_wanted = self.matches_all
            || self.ids.contains(evidence.digest.id)
            || self.keys.iter().any(has_key);
        if !is_wanted || evidence.origin == RecordOrigin::Other {
            return;
        }

        let mut change = evidence.change.iter();
        if change.any(|change| change.operation == Operation::Delete && !change.needs_values) {
            for earlier in &mut self.records {
                earlier.is_deleted |= earlier.digest == evidence.digest
                    && earlier.place.timestamp <= record.timestamp();
            }
        }
        if evidence.operation() == Operation::Insert && self.records.len() < MAX_EVENTS {
            if let Some(values) = &mut self.values {
                let location = (
                    record.topic().to_owned(),
                    record.partition(),
                    record.offset(),
                );
                let parts = [record.key(), record.value()];
                let parts = parts.map(|part| part.filter(|_| !evidence.is_dead_letter));
                let parts = decoder.decode_for_display(parts, || record.headers());
                values.insert(location, parts.map(|part| excerpt(part.as_deref()?)));
            }
            self.records.push(TracedRecord {
                id: String::from_utf8_lossy(&evidence.id).into_owned(),
                digest: evidence.digest,
                row_checksum: evidence.row_checksum,
                is_deleted: false,
                place: Place {
                    topic: record.topic().to_owned(),
                    partition: record.partition(),
                    offset: record.offset(),
                    timestamp: record.timestamp(),
                    is_dead_letter: evidence.is_dead_letter,
                },
            });
        }
    }
}

/// Returns the start of a key or value in the readable form.
fn excerpt(bytes: &[u8]) -> Option<String> {
    let text = readable_text(bytes)?;
    Some(match text.split_at_checked(MAX_EXCERPT_BYTES) {
        Some((start, [_, ..])) => format!("{}...", String::from_utf8_lossy(start)),
        _ => String::from_utf8_lossy(text).into_owned(),
    })
}
