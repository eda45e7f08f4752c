//! A bounded cache of the registry's responses.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};

use crate::clock;
use crate::convert::avro::{AvroSchema, SelectedSchema};
use crate::model::{SchemaRejection, TopicName};

/// The approximate limit on the cache's memory.
const MAX_BYTES: usize = 4 * 1024 * 1024;
/// The allowance for an entry, its topic and a rejection's message.
const ENTRY_BYTES: usize = 512;
/// The time for which a rejection applies to further events, before the registry is asked again.
const REJECTION_LIFETIME: Duration = Duration::from_secs(1);

/// A topic, and the schema that was derived for a record of it.
pub(super) type Key = (Arc<TopicName>, Arc<AvroSchema>);

/// The way to write the bodies of one schema to one topic.
#[derive(Debug)]
pub(super) enum Resolution {
    /// A schema ID, and that schema unless it is the value's own.
    Id(i64, Option<Box<SelectedSchema>>),
    Rejected(SchemaRejection),
    /// A preview shows the values without an ID, or a comparison has no schema for them.
    Readable,
}

#[derive(Debug)]
struct Entry {
    resolution: Resolution,
    expiry: Option<Instant>,
    size: usize,
}

/// The schema IDs of keys and of values. Clones share them, so that they can outlive a translator.
#[derive(Debug, Clone, Default)]
pub(crate) struct SchemaCache(Arc<Mutex<[SchemaIds; 2]>>);

impl SchemaCache {
    /// Returns the IDs of keys and of values, in that order.
    pub(super) fn lock(&self) -> MutexGuard<'_, [SchemaIds; 2]> {
        self.0.lock()
    }

    pub(super) fn is_same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

#[derive(Debug, Default)]
pub(super) struct SchemaIds {
    entries: foldhash::HashMap<Key, Entry>,
    size: usize,
}

impl SchemaIds {
    pub(super) fn get(&self, key: &Key) -> Option<&Resolution> {
        let entry = self.entries.get(key)?;
        let is_valid = entry.expiry.is_none_or(|expiry| clock::now() < expiry);
        is_valid.then_some(&entry.resolution)
    }

    /// Makes an entry expire like a rejection, because a value did not fit its schema and the
    /// registry may have a newer one.
    pub(super) fn expire_soon(&mut self, key: &Key) {
        if let Some(entry) = self.entries.get_mut(key) {
            let expiry = clock::now() + REJECTION_LIFETIME;
            entry.expiry = Some(entry.expiry.map_or(expiry, |current| current.min(expiry)));
        }
    }

    /// Adds an entry whose resolution takes `size` bytes. If the cache is full, a random half is
    /// evicted, so that a workload with slightly too many schemas still finds most of them.
    pub(super) fn insert(
        &mut self,
        key: Key,
        resolution: Resolution,
        size: usize,
        lifetime: Option<Duration>,
    ) {
        let size = size + key.1.size() + ENTRY_BYTES;
        self.size -= self.entries.remove(&key).map_or(0, |entry| entry.size);
        while self.size + size > MAX_BYTES && !self.entries.is_empty() {
            self.entries.retain(|_, _| fastrand::bool());
            self.size = self.entries.values().map(|entry| entry.size).sum();
        }
        let lifetime = match resolution {
            Resolution::Id(..) | Resolution::Readable => lifetime,
            Resolution::Rejected(_) => Some(REJECTION_LIFETIME),
        };
        let entry = Entry {
            resolution,
            expiry: lifetime.and_then(|lifetime| clock::now().checked_add(lifetime)),
            size,
        };
        self.size += size;
        self.entries.insert(key, entry);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::convert::Schema;
    use crate::convert::avro::{AvroEncodingOptions, Flavour};

    fn key(number: i64) -> Key {
        let options = AvroEncodingOptions::from_properties(Flavour::Confluent, &|_| None).unwrap();
        let schema = AvroSchema::derive(&Schema::text(), &options).unwrap();
        let topic = TopicName::new(format!("t{number}")).unwrap();
        (Arc::new(topic), Arc::new(schema))
    }

    #[test]
    fn size_is_bounded_and_the_newest_entry_is_kept() {
        let mut ids = SchemaIds::default();
        for number in 0..200 {
            ids.insert(key(number), Resolution::Id(number, None), 100_000, None);
            assert!(matches!(ids.get(&key(number)), Some(Resolution::Id(id, _)) if *id == number));
            assert!(ids.entries.len() * 100_000 <= MAX_BYTES);
        }
        ids.insert(key(0), Resolution::Id(0, None), 2 * MAX_BYTES, None);
        assert_eq!(ids.entries.len(), 1);
    }

    #[test]
    fn expired_entry_is_not_returned() {
        let mut ids = SchemaIds::default();
        ids.insert(key(0), Resolution::Id(1, None), 0, Some(Duration::ZERO));
        assert!(ids.get(&key(0)).is_none());
    }
}
