//! Reads a container's pending events and marks them as published.

use std::collections::{HashMap, HashSet};
use std::sync::atomic::{AtomicU32, Ordering};

use futures_util::future::join_all;
use futures_util::{StreamExt, stream};
use serde_json::{Value, json};
use time::OffsetDateTime;
use tokio::sync::{Mutex, MutexGuard};

use super::event::{EventDocument, SortKey};
use super::exclusions::Exclusions;
use super::key::{KeyPaths, PartitionKey};
use super::mapping::DocumentMapping;
use super::options::OutboxOptions;
use super::page::Page;
use super::range_reader::RangeReader;
use super::sample::select;
use super::tracker::{DocumentId, EventTracker, TrackedEvent, TrackerState};
use super::{Account, BacklogStats, Container, CosmosError, FetchedDocument, PatchOutcome};
use crate::model::{DocumentOptions, PropertyPath};
use crate::source::poll::numbered::NumberedRow;

/// The unpublished events of a container.
pub struct Outbox {
    container: Container,
    pub(super) key: KeyPaths,
    /// The properties that make up an event's row.
    columns: Vec<PropertyPath>,
    options: OutboxOptions,
    mapping: DocumentMapping,
    readers: Mutex<Vec<RangeReader>>,
    tracker: EventTracker,
    /// The number of consecutive polls that found changed partition key ranges.
    range_changes: AtomicU32,
}

/// Maximum number of consecutive range changes before an error is reported.
const MAX_RANGE_CHANGES: u32 = 5;
/// Maximum number of ranges queried concurrently.
const MAX_CONCURRENT_RANGES: usize = 4;
/// A poll stops after reading this many bytes and leaves the remaining events for the next poll.
pub(super) const MAX_POLL_BYTES: usize = 4 * 1024 * 1024;

/// Stored error messages are truncated to this length, as in typical outbox tables.
pub(super) const MAX_ERROR_CHARS: usize = 500;

/// The events returned by one poll.
#[derive(Debug, Default)]
pub struct EventBatch {
    /// The events and their numbers, in order within each key. An event that was read earlier and
    /// is still unmarked is returned again with the same number.
    pub events: Vec<(i64, EventDocument)>,
    /// Whether more events are available.
    pub is_full: bool,
}

impl Outbox {
    /// Creates an outbox. `key` specifies the partition key paths, and `columns` lists the
    /// properties that make up an event's row.
    pub fn new(
        container: Container,
        key: KeyPaths,
        columns: Vec<String>,
        options: OutboxOptions,
        tracker: EventTracker,
    ) -> Self {
        Self {
            container,
            key,
            columns: columns.iter().map(|name| PropertyPath::new(name)).collect(),
            mapping: DocumentMapping::new(&options, &DocumentOptions::default()),
            options,
            readers: Mutex::default(),
            tracker,
            range_changes: AtomicU32::new(0),
        }
    }

    /// Replaces the conventional mapping.
    pub(super) fn with_mapping(mut self, documents: &DocumentOptions) -> Self {
        self.mapping = DocumentMapping::new(&self.options, documents);
        self
    }

    pub(super) fn mapping(&self) -> &DocumentMapping {
        &self.mapping
    }

    /// Returns the underlying container.
    pub fn container(&self) -> &Container {
        &self.container
    }

    pub(super) fn options(&self) -> &OutboxOptions {
        &self.options
    }

    pub(super) fn is_dead(&self, event: &EventDocument) -> bool {
        event.attempts >= self.options.max_attempts
    }

    pub(super) fn parse_events(&self, page: &Page) -> Result<Vec<EventDocument>, CosmosError> {
        page.map(|document| self.parse_event(&document))
    }

    pub(super) fn parse_event(&self, document: &Value) -> Option<EventDocument> {
        EventDocument::from_document(document, &self.key, &self.mapping, &self.columns)
    }

    fn with_tracker<T>(&self, f: impl FnOnce(&mut TrackerState) -> T) -> T {
        self.tracker.with_state(f)
    }

    /// Locks the readers, creating one per range on first use.
    async fn readers(&self) -> Result<MutexGuard<'_, Vec<RangeReader>>, CosmosError> {
        let mut readers = self.readers.lock().await;
        if readers.is_empty() {
            let ranges = self.container.ranges().await?;
            let count = ranges.len();
            readers.extend(ranges.into_iter().map(|it| RangeReader::new(it, count)));
        }
        Ok(readers)
    }

    /// Reads the next batch of events, in order within each key. The batch size is approximate, and
    /// dead events are skipped.
    ///
    /// # Errors
    /// Fails if the server rejects the request or is unavailable.
    #[cfg(any(test, feature = "internals"))]
    pub async fn take(&self, max_events: usize) -> Result<EventBatch, CosmosError> {
        self.take_except(max_events, &Exclusions::default()).await
    }

    /// Returns the place of an event that has been read and is not marked.
    pub(super) fn sort_key(&self, number: i64) -> Option<SortKey> {
        self.with_tracker(|state| Some(state.events.get(&number)?.sort_key))
    }

    /// Stops tracking an event that this process will not mark.
    pub(super) fn forget(&self, number: i64) {
        self.with_tracker(|state| state.remove(number));
    }

    /// Returns up to `max_events` pending events, without the excluded ones.
    pub(super) async fn take_except(
        &self,
        max_events: usize,
        exclusions: &Exclusions<'_>,
    ) -> Result<EventBatch, CosmosError> {
        let mut readers = self.readers().await?;
        if exclusions.up_to.is_some() {
            // A scan may have passed the rejected events, and their keys are listed only once.
            readers
                .iter_mut()
                .for_each(|reader| reader.defer_keys(&exclusions.keys));
        }
        let max_events = (max_events / readers.len()).max(1);
        // Any read from this point on sees these events as marked.
        let (marked_numbers, marked_ids) = self.with_tracker(|state| {
            let marked_numbers = std::mem::take(&mut state.marked_numbers);
            let tracked_events = marked_numbers
                .iter()
                .filter_map(|number| state.events.get(number));
            let marked_ids: HashSet<DocumentId> =
                tracked_events.map(|entry| entry.id.clone()).collect();
            (marked_numbers, marked_ids)
        });
        readers
            .iter_mut()
            .for_each(|reader| reader.drop_marked(&marked_ids));
        let (mut batch, mut size, mut remaining) = (EventBatch::default(), 0, readers.len());
        while remaining > 0 && size < MAX_POLL_BYTES {
            let group_size = remaining.min(MAX_CONCURRENT_RANGES);
            let pages = readers.iter_mut().take(group_size);
            let pages =
                join_all(pages.map(|reader| reader.next_batch(self, max_events, exclusions))).await;
            // Rotate so that the remaining ranges are read first next time.
            readers.rotate_left(group_size);
            remaining -= group_size;
            for page in pages {
                let (events, has_more) = match page {
                    Err(error @ CosmosError::Moved { .. }) => {
                        // A range has split. Reload the ranges on the next poll.
                        readers.clear();
                        self.with_tracker(|state| state.marked_numbers.extend(marked_numbers));
                        let previous_changes = self.range_changes.fetch_add(1, Ordering::Relaxed);
                        if previous_changes >= MAX_RANGE_CHANGES {
                            return Err(error);
                        }
                        tracing::info!("{error}; reloading the ranges.");
                        return Ok(EventBatch {
                            is_full: previous_changes == 0,
                            ..EventBatch::default()
                        });
                    }
                    page => page?,
                };
                batch.is_full |= has_more;
                size += events.iter().map(EventDocument::size).sum::<usize>();
                self.with_tracker(|state| {
                    for event in events {
                        batch.events.push((state.track(&event), event));
                    }
                });
            }
        }
        self.range_changes.store(0, Ordering::Relaxed);
        batch.is_full |= remaining > 0;
        batch.events.sort_by_key(|(_, event)| event.sort_key());
        // An event that changed before it was marked is pending again. It must keep its number, or
        // it would be sent twice.
        let pending_numbers: HashSet<i64> =
            batch.events.iter().map(|(number, _)| *number).collect();
        let published_numbers = marked_numbers
            .into_iter()
            .filter(|number| !pending_numbers.contains(number));
        self.with_tracker(|state| published_numbers.for_each(|number| state.remove(number)));
        Ok(batch)
    }

    /// Restarts reading from the beginning, so that previously skipped events can be sent.
    pub async fn restart(&self) {
        self.readers
            .lock()
            .await
            .iter_mut()
            .for_each(RangeReader::restart);
    }

    /// Marks these versions of the events as published. Returns the number of events marked.
    pub async fn mark(&self, events: &[NumberedRow]) -> Result<u64, CosmosError> {
        let now = OffsetDateTime::now_utc();
        let mut events_by_key: HashMap<PartitionKey, Vec<(i64, TrackedEvent)>> = HashMap::new();
        for event in events {
            if let Some(entry) = self.with_tracker(|state| state.get(*event)) {
                events_by_key
                    .entry(entry.id.0.clone())
                    .or_default()
                    .push((event.number, entry));
            }
        }
        // Mark each key's events in order, so that the last event redelivered after a crash is the
        // key's latest event.
        let updates = events_by_key.into_values().map(|events| async move {
            let mut count = 0;
            for (number, entry) in events {
                count += u64::from(self.mark_published(entry, now).await?);
                self.with_tracker(|state| state.marked_numbers.push(number));
            }
            Ok(count)
        });
        let mut count = 0;
        let mut outcome = Ok(());
        // Limit concurrency: thousands of queued requests would use more memory than the events.
        let mut updates = stream::iter(updates).buffer_unordered(Account::MAX_CONCURRENT_REQUESTS);
        while let Some(key_count) = updates.next().await {
            match key_count {
                Ok(key_count) => count += key_count,
                Err(error) => outcome = Err(error),
            }
        }
        outcome.map(|()| count)
    }

    /// Marks this version of an event as published and returns whether the update succeeded. On an
    /// ETag mismatch, re-reads the document to distinguish a modified event from an earlier request
    /// that succeeded but whose response was lost.
    async fn mark_published(
        &self,
        mut entry: TrackedEvent,
        now: OffsetDateTime,
    ) -> Result<bool, CosmosError> {
        let pending = &self.mapping.states.pending;
        let (key, id) = &entry.id;
        let mut is_minimal = false;
        loop {
            let mut marks = self.mapping.marks(&entry.target, now);
            marks.retain(|(property, _)| !is_minimal || pending.uses(property));
            let patch = entry.target.operations(&marks);
            match self.container.patch(id, key, &entry.etag, &patch).await? {
                PatchOutcome::Done(_) => return Ok(true),
                PatchOutcome::Gone => {
                    self.with_tracker(|state| state.missing.record(&entry))?;
                    return Ok(false);
                }
                PatchOutcome::Changed => {}
                // Changing only the state adds little or nothing to the document.
                PatchOutcome::TooLarge if !is_minimal => {
                    is_minimal = true;
                    continue;
                }
                PatchOutcome::TooLarge => {
                    return Err(CosmosError::Refused {
                        doing: "marking an event as published",
                        status: 413,
                        substatus: 0,
                        said: format!("document {id} would exceed the size limit"),
                        activity: "unknown".to_owned(),
                    });
                }
            }
            let Some(FetchedDocument { document, .. }) = self.container.read(id, key).await? else {
                return Ok(false);
            };
            let document = Value::Object(document);
            if !pending.matches(&document) {
                let mut marks = marks.iter();
                return Ok(marks.all(|(property, value)| property.find(&document) == Some(value)));
            }
            match self.parse_event(&document) {
                Some(event) if event.version() == entry.version => {
                    (entry.etag, entry.target) = (event.etag, event.target);
                }
                _ => return Ok(false),
            }
        }
    }

    /// Records a failed attempt for this version of an event. Returns the new attempt count, or
    /// `None` if the event has changed.
    pub async fn record_rejection(
        &self,
        event: NumberedRow,
        reason: &str,
    ) -> Result<Option<i32>, CosmosError> {
        let Some(entry) = self.with_tracker(|state| state.get(event)) else {
            return Ok(None);
        };
        let attempts = entry.attempts + 1;
        let reason: String = reason.chars().take(MAX_ERROR_CHARS).collect();
        let count = (&self.mapping.attempts, json!(attempts));
        let changes = vec![count.clone(), (&self.mapping.error, json!(reason))];
        let changes = entry.target.operations(&changes);
        let (key, id) = &entry.id;
        let mut outcome = self.container.patch(id, key, &entry.etag, &changes).await?;
        if outcome == PatchOutcome::TooLarge {
            // The count alone may still fit, and lets the event become dead.
            let count = entry.target.operations(&vec![count]);
            outcome = self.container.patch(id, key, &entry.etag, &count).await?;
        }
        let PatchOutcome::Done(etag) = outcome else {
            // The next poll reads the document's current state.
            return Ok(None);
        };
        self.with_tracker(|state| {
            if attempts >= self.options.max_attempts {
                state.remove(event.number);
            } else if let Some(entry) = state.events.get_mut(&event.number) {
                (entry.attempts, entry.etag) = (attempts, etag);
            }
        });
        Ok(Some(attempts))
    }

    /// Returns the backlog across all ranges.
    ///
    /// # Errors
    /// Fails if the server rejects the request or is unavailable.
    pub async fn backlog(&self) -> Result<BacklogStats, CosmosError> {
        let count = async || {
            let mut range_stats = Vec::new();
            for reader in self.readers().await?.iter_mut() {
                range_stats.push(reader.stats(self).await?);
            }
            Ok(range_stats.into_iter().sum())
        };
        match count().await {
            Err(CosmosError::Moved { .. }) => {
                self.readers.lock().await.clear();
                count().await
            }
            result => result,
        }
    }

    /// Checks that the creation time is indexed by running the sorted backlog query for one event.
    ///
    /// # Errors
    /// Fails if the server rejects the request or is unavailable.
    pub async fn check_sorting(&self) -> Result<(), CosmosError> {
        let ranges = self.container.ranges().await?;
        if let Some((range, order)) = ranges.first().zip(self.mapping.order.as_ref()) {
            let query = select(&self.mapping.due_sql(), Some(order));
            self.container.query(range, &query, 1, None).await?;
        }
        Ok(())
    }

    /// Returns the minimum cost of a poll, in request units.
    ///
    /// # Errors
    /// Fails if the server rejects the request or is unavailable.
    pub async fn poll_cost(&self) -> Result<f64, CosmosError> {
        let (query, mut cost) = (select(&self.mapping.due_sql(), None), 0.0);
        for range in self.container.ranges().await? {
            cost += self.container.query(&range, &query, 1, None).await?.charge;
        }
        Ok(cost)
    }
}
