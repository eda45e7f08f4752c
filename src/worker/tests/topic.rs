//! The contents of a config topic with one partition.

use std::collections::BTreeMap;

use crate::sink::{ConfigRecord, ConfigTail};

#[derive(Default)]
pub(super) struct Topic {
    records: Vec<(i64, ConfigRecord)>,
    /// The end offset. Compaction and transaction markers leave gaps before it.
    pub(super) end: i64,
}

impl Topic {
    /// Returns the last record's offset.
    pub(super) fn append(&mut self, records: impl IntoIterator<Item = ConfigRecord>) -> i64 {
        for record in records {
            self.records.push((self.end, record));
            self.end += 1;
        }
        self.end - 1
    }

    pub(super) fn read(&self, from: i64) -> ConfigTail {
        let records = self.records.iter().filter(|(offset, _)| *offset >= from);
        ConfigTail {
            records: records.cloned().collect(),
            end: self.end,
            cluster_id: None,
        }
    }

    /// Keeps only the last record of each key, which can be a tombstone.
    pub(super) fn compact(&mut self) {
        let offsets = self.records.iter();
        let offsets = offsets.map(|(offset, record)| (record.key.clone(), *offset));
        let latest = BTreeMap::from_iter(offsets);
        self.records
            .retain(|(offset, record)| latest[&record.key] == *offset);
    }
}

/// Returns a record. An empty value stands for a tombstone.
pub(super) fn record(key: &str, value: &str) -> ConfigRecord {
    ConfigRecord {
        key: key.to_owned(),
        value: (!value.is_empty()).then(|| value.into()),
    }
}
