//! The latest record of each key in an offsets topic, as compaction would retain it.

use std::collections::{BTreeMap, HashMap};

use super::ConsumedRecord;
use crate::model::own_offset::is_own_text;

/// Returns whether a key may be Debezium's or outboxd's. Kafka Connect's other connectors can have
/// millions of keys.
pub(crate) fn is_relevant_key(key: &[u8]) -> bool {
    let key = String::from_utf8_lossy(key);
    key.contains(r#""server""#) || key.contains(r#""outboxd"#)
}

/// A value or a tombstone.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct LatestRecord {
    pub(crate) offset: i64,
    pub(crate) timestamp: Option<i64>,
    pub(crate) value: Option<Vec<u8>>,
}

type ByKey = BTreeMap<Vec<u8>, LatestRecord>;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct LatestRecords {
    all: ByKey,
    /// The same, as if outboxd had written no offset.
    foreign: ByKey,
}

impl LatestRecords {
    /// Adds a record. All must be from one partition, but can come in any order.
    pub(crate) fn add(&mut self, key: &[u8], record: &ConsumedRecord<'_>) {
        let is_later = |known: &ByKey| known.get(key).is_none_or(|it| it.offset < record.offset());
        let copy = || LatestRecord {
            offset: record.offset(),
            timestamp: record.timestamp(),
            value: record.value().map(<[u8]>::to_vec),
        };

        if is_later(&self.all) {
            self.all.insert(key.to_vec(), copy());
        }
        if is_later(&self.foreign) && !record.value().is_some_and(is_own_text) {
            self.foreign.insert(key.to_vec(), copy());
        }
    }

    /// Adds another partition. A key is in several after partitions were added.
    pub(crate) fn merge(&mut self, other: Self) {
        for (own, other) in [
            (&mut self.all, other.all),
            (&mut self.foreign, other.foreign),
        ] {
            for (key, record) in other {
                if own
                    .get(&key)
                    .is_none_or(|it| it.timestamp <= record.timestamp)
                {
                    own.insert(key, record);
                }
            }
        }
    }

    /// Forgets the records that the partition has deleted.
    pub(crate) fn remove_before(&mut self, offset: i64) {
        self.all.retain(|_, record| record.offset >= offset);
        self.foreign.retain(|_, record| record.offset >= offset);
    }

    pub(crate) fn get(&self, key: &[u8]) -> Option<&LatestRecord> {
        self.all.get(key)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&[u8], &LatestRecord)> {
        self.all.iter().map(|(key, record)| (&key[..], record))
    }

    pub(crate) fn into_values(self) -> HashMap<Vec<u8>, Vec<u8>> {
        without_tombstones(self.all)
    }

    /// Returns the latest values that are not outboxd's offsets. Compaction may have removed them.
    pub(crate) fn into_foreign_values(self) -> HashMap<Vec<u8>, Vec<u8>> {
        without_tombstones(self.foreign)
    }
}

fn without_tombstones(records: ByKey) -> HashMap<Vec<u8>, Vec<u8>> {
    let records = records.into_iter();
    records
        .filter_map(|(key, record)| Some((key, record.value?)))
        .collect()
}
