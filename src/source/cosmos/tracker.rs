//! Tracks events that have been read but not yet marked as published.

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;

use parking_lot::Mutex;

use super::event::{EventDocument, SortKey};
use super::key::PartitionKey;
use super::mapping::PatchTarget;
use super::missing::MissingDocuments;
use crate::source::poll::numbered::NumberedRow;

/// Events that have been read but not yet marked, indexed by an assigned number.
///
/// This state survives a reconnect, as do the records in flight to the broker, because a number
/// must never be reused for another event.
#[derive(Clone, Default)]
pub struct EventTracker(Arc<Mutex<TrackerState>>);

/// Omits the events.
impl fmt::Debug for EventTracker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Memory")
    }
}

#[derive(Default)]
pub(super) struct TrackerState {
    pub(super) events: HashMap<i64, TrackedEvent>,
    numbers: HashMap<DocumentId, i64>,
    last_number: i64,
    lease_holder: Option<String>,
    /// Events that were marked while a concurrent read may still have seen them as pending.
    pub(super) marked_numbers: Vec<i64>,
    pub(super) missing: MissingDocuments,
}

/// A document's identity. IDs are unique only within a partition key.
pub(super) type DocumentId = (PartitionKey, String);

/// The data needed to mark an event.
#[derive(Clone)]
pub(super) struct TrackedEvent {
    pub(super) id: DocumentId,
    pub(super) etag: String,
    /// See [`EventDocument::version`].
    pub(super) version: i64,
    pub(super) attempts: i32,
    pub(super) sort_key: SortKey,
    pub(super) target: PatchTarget,
}

impl EventTracker {
    /// Returns the name under which this connector holds the lease. The name survives a reconnect,
    /// so the lease can be reacquired.
    pub(super) fn lease_holder(&self) -> String {
        let generate = || uuid::Uuid::new_v4().to_string();
        self.with_state(|state| state.lease_holder.get_or_insert_with(generate).clone())
    }

    pub(super) fn with_state<T>(&self, f: impl FnOnce(&mut TrackerState) -> T) -> T {
        f(&mut self.0.lock())
    }
}

impl TrackerState {
    /// Returns the data needed to patch this version of an event, or `None` if a later read found
    /// another version.
    pub(super) fn get(&self, event: NumberedRow) -> Option<TrackedEvent> {
        let entry = self.events.get(&event.number)?;
        (event.version == entry.version).then(|| entry.clone())
    }

    pub(super) fn track(&mut self, event: &EventDocument) -> i64 {
        let id = event.document_id();
        let number = *self.numbers.entry(id.clone()).or_insert_with(|| {
            self.last_number += 1;
            self.last_number
        });
        let entry = TrackedEvent {
            id,
            etag: event.etag.clone(),
            version: event.version(),
            attempts: event.attempts,
            sort_key: event.sort_key(),
            target: event.target.clone(),
        };
        self.events.insert(number, entry);
        number
    }

    pub(super) fn remove(&mut self, number: i64) {
        if let Some(entry) = self.events.remove(&number) {
            self.numbers.remove(&entry.id);
        }
    }
}
