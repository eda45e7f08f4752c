//! Collects the locations of records while the topics are searched.

use std::collections::BTreeSet;

use super::proof::{Digest, Evidence, Origin};
use crate::relay::event::ids::{IdSet, decode_id};
use crate::sink::ConsumedRecord;

/// The maximum number of events that can be traced at once.
pub(super) const MAX_EVENTS: usize = 10_000;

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

pub(super) struct TracedRecord {
    pub(super) id: String,
    pub(super) digest: Digest,
    pub(super) place: Place,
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
    pub(super) records: Vec<TracedRecord>,
}

impl Trace {
    pub(super) fn add(&mut self, record: &ConsumedRecord<'_>, evidence: &Evidence<'_>) {
        let has_key = |key: &String| record.key().map(decode_id).as_deref() == Some(key.as_bytes());
        let is_wanted = self.matches_all
            || self.ids.contains(evidence.digest.id)
            || self.keys.iter().any(has_key);
        if is_wanted && evidence.origin != Origin::Other && self.records.len() < MAX_EVENTS {
            self.records.push(TracedRecord {
                id: String::from_utf8_lossy(&evidence.id).into_owned(),
                digest: evidence.digest,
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
