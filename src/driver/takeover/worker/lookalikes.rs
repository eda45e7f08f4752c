//! Keeps the headers of records that equal a row's message otherwise, but identify no row.
//!
//! Rows with one payload can be told apart only by something else in their records. Without that, any
//! of these records may be a row's own, so its message must have the headers of all of them.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use crate::convert::comparison::json::hash;
use crate::relay::OwnedRecord;

/// The total size of the headers that are kept.
const MAX_BYTES: usize = 2 * 1024 * 1024;

type Headers = Vec<(String, Option<Vec<u8>>)>;

/// The records with one topic, key and value.
#[derive(Default, Clone)]
pub(super) struct Lookalikes {
    pub(super) headers: BTreeSet<Headers>,
    /// Whether some headers did not fit within the limit.
    pub(super) is_partial: bool,
}

#[derive(Default)]
pub(super) struct LookalikeIndex {
    by_content: HashMap<u64, Arc<Lookalikes>>,
    bytes: usize,
}

impl LookalikeIndex {
    /// Starts to collect the records with this [`content`].
    pub(super) fn watch(&mut self, content: u64) {
        self.by_content.entry(content).or_default();
    }

    pub(super) fn add(&mut self, record: OwnedRecord) {
        let Some(lookalikes) = self.by_content.get_mut(&content(&record)) else {
            return;
        };
        if lookalikes.headers.contains(&record.headers) {
            return;
        }

        let lookalikes = Arc::make_mut(lookalikes);
        let bytes = self.bytes + header_size(&record);
        if bytes > MAX_BYTES {
            lookalikes.is_partial = true;
        } else {
            lookalikes.headers.insert(record.headers);
            self.bytes = bytes;
        }
    }

    /// Returns the records with this [`content`], if there are any.
    pub(super) fn find(&self, content: u64) -> Option<Arc<Lookalikes>> {
        let lookalikes = self.by_content.get(&content)?;
        (lookalikes.is_partial || !lookalikes.headers.is_empty()).then(|| Arc::clone(lookalikes))
    }
}

/// Returns a hash of the topic, key and value.
pub(super) fn content(record: &OwnedRecord) -> u64 {
    hash((&record.topic, &record.key, &record.value))
}

pub(super) fn header_size(record: &OwnedRecord) -> usize {
    let headers = record.headers.iter();
    headers
        .map(|(name, value)| name.len() + value.as_ref().map_or(0, Vec::len))
        .sum()
}
