//! Numbers the names of a payload's members, so that nothing has to be searched by name.

use std::hash::BuildHasher;

use super::table::{NONE, Table, count_step};

pub(super) type NameId = u32;

/// A power of two, as every number of buckets is.
const INITIAL_BUCKETS: u32 = 64;

/// A set of names. It takes about a third of the memory of a `HashMap`, and has no allocation per name.
pub(super) struct Names {
    /// All names, one after another.
    text: String,
    ends: Table<usize>,
    /// A hash table with linear probing, which is at most half full.
    buckets: Table<NameId>,
    hasher: foldhash::quality::RandomState,
}

/// A number for each name, which is `NONE` until it is set.
pub(super) struct NameMap(Table<u32>);

impl Names {
    pub(super) fn new() -> Self {
        let mut buckets = Table::new();
        buckets.resize(INITIAL_BUCKETS, NONE);
        Self {
            text: String::with_capacity(256),
            ends: Table::new(),
            buckets,
            hasher: Default::default(),
        }
    }

    pub(super) fn get(&self, id: NameId) -> &str {
        let start = id.checked_sub(1).map_or(0, |previous| self.ends[previous]);
        self.text.get(start..self.ends[id]).unwrap_or_default()
    }

    /// Returns the number of a name, which is added if it is new.
    pub(super) fn insert(&mut self, name: &str) -> NameId {
        let bucket = self.find_bucket(name);
        if self.buckets[bucket] != NONE {
            return self.buckets[bucket];
        }

        self.text.push_str(name);
        let id = self.ends.push(self.text.len());
        self.buckets[bucket] = id;

        if self.ends.len() > self.buckets.len() / 2 {
            self.double_buckets();
        }
        id
    }

    /// Returns the bucket that has this name, or else the one in which it belongs.
    fn find_bucket(&self, name: &str) -> u32 {
        let mask = self.buckets.len() - 1;
        let mut bucket = self.hasher.hash_one(name) as u32 & mask;
        while self.buckets[bucket] != NONE && self.get(self.buckets[bucket]) != name {
            count_step();
            bucket = (bucket + 1) & mask;
        }
        bucket
    }

    fn double_buckets(&mut self) {
        let count = self.buckets.len() * 2;
        self.buckets.truncate(0);
        self.buckets.resize(count, NONE);

        for id in 0..self.ends.len() {
            let bucket = self.find_bucket(self.get(id));
            self.buckets[bucket] = id;
        }
    }
}

impl NameMap {
    pub(super) fn new() -> Self {
        Self(Table::new())
    }

    pub(super) fn get(&self, name: NameId) -> u32 {
        if name < self.0.len() {
            self.0[name]
        } else {
            NONE
        }
    }

    pub(super) fn set(&mut self, name: NameId, number: u32) {
        if name >= self.0.len() {
            self.0.resize(name + 1, NONE);
        }
        self.0[name] = number;
    }
}
