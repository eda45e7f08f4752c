//! Read-only access to the stored events of a container.

use std::cmp::Reverse;
use std::ops::ControlFlow;

use async_trait::async_trait;
use tokio::sync::Mutex;

use super::filter::{DocumentFilter, column_index};
use super::ordered_scan::OrderedScan;
use super::sample::{SampleEnd, select};
use super::{CosmosError, Database, EventDocument, Query};
use crate::source::DatabaseError;
use crate::source::table::{
    FetchSize, RowSelection, RowVisitor, StoredRow, Table, TableReader, TextVisitor,
};

const PAGE_SIZE: usize = 1000;
/// The limits on a sample of the newest events. Each costs request units.
const MAX_SAMPLE_EVENTS: usize = 500;
const MAX_SAMPLE_BYTES: usize = 8 * 1024 * 1024;

/// Reads a container's events, published or not, without modifying them.
pub struct RowReader {
    database: Database,
    current_scan: Mutex<Option<Scan>>,
}

/// A scan of the selected events, one range at a time.
struct Scan {
    filter: DocumentFilter,
    /// The scans of the remaining ranges. The last one is currently being read.
    ranges: Vec<OrderedScan>,
    /// The events of a sample, which are read at once.
    sampled: Vec<EventDocument>,
}

/// These methods fail if the server rejects a request or the selection does not apply to documents.
impl RowReader {
    /// Creates a reader for a connected container.
    pub fn new(database: Database) -> Self {
        Self {
            database,
            current_scan: Mutex::default(),
        }
    }

    /// Returns the number of selected events.
    pub async fn count(&self, selection: &RowSelection) -> Result<u64, CosmosError> {
        let filter = DocumentFilter::new(&self.database, selection)?;
        let mut count = 0;
        if filter.is_exact() {
            let container = self.database.container();
            let sql = format!("SELECT VALUE COUNT(1) FROM c WHERE {}", filter.sql());
            let query = Query::new(&sql, []);
            for range in container.ranges().await? {
                count += container.count(&range, &query).await?;
            }
        } else {
            self.for_each(&[], selection, &mut |_| count += 1).await?;
        }
        Ok(count)
    }

    /// Passes the given properties of each selected event to a callback, in no particular order.
    pub async fn for_each(
        &self,
        columns: &[&str],
        selection: &RowSelection,
        callback: &mut (dyn FnMut(Vec<Option<String>>) + Send),
    ) -> Result<(), CosmosError> {
        let indexes = columns
            .iter()
            .map(|name| column_index(&self.database, name));
        let indexes = indexes.collect::<Result<Vec<_>, _>>()?;
        let on_event = |event: &EventDocument| {
            let value = |index: &usize| event.value(*index).map(str::to_owned);
            callback(indexes.iter().map(value).collect());
        };
        self.for_each_event(selection, on_event).await
    }

    async fn for_each_event(
        &self,
        selection: &RowSelection,
        mut on_event: impl FnMut(&EventDocument),
    ) -> Result<(), CosmosError> {
        let visit = |event: &EventDocument| {
            on_event(event);
            ControlFlow::Continue(())
        };
        self.search(selection, visit).await.map(drop)
    }

    /// Passes the selected events to a callback until it breaks. Returns whether it has.
    async fn search(
        &self,
        selection: &RowSelection,
        mut on_event: impl FnMut(&EventDocument) -> ControlFlow<()>,
    ) -> Result<bool, CosmosError> {
        let filter = DocumentFilter::new(&self.database, selection)?;
        let (container, query) = (self.database.container(), select(&filter.sql(), None));
        for range in container.ranges().await? {
            let mut continuation = None::<String>;
            loop {
                let page = container
                    .query(&range, &query, PAGE_SIZE, continuation.as_deref())
                    .await?;
                let events = self.database.outbox().parse_events(&page)?;
                let mut selected = events.iter().filter(|event| filter.matches(event));
                if selected.try_for_each(&mut on_event).is_break() {
                    return Ok(true);
                }

                continuation = page.next;
                if continuation.is_none() {
                    break;
                }
            }
        }
        Ok(false)
    }

    /// Starts reading the selected events, in order within each key.
    pub async fn open(&self, selection: &RowSelection) -> Result<(), CosmosError> {
        let filter = DocumentFilter::new(&self.database, selection)?;
        let ranges = self.database.container().ranges().await?.into_iter();
        let ranges = ranges.map(|range| OrderedScan::new(range, filter.sql(), 1));
        let ranges = ranges.collect();
        *self.current_scan.lock().await = Some(Scan {
            filter,
            ranges,
            sampled: Vec::new(),
        });
        Ok(())
    }

    /// See [`TableReader::open_newest`]. The newest events are those that were changed last.
    async fn open_sample(
        &self,
        selection: &RowSelection,
        limit: usize,
    ) -> Result<bool, CosmosError> {
        let filter = DocumentFilter::new(&self.database, selection)?;
        let mut bytes = 0;
        let parse = |document| {
            let event = self.database.outbox().parse_event(&document);
            let event = event.filter(|event| bytes < MAX_SAMPLE_BYTES && filter.matches(event))?;
            bytes += event.size();
            Some(event)
        };
        let (sql, size) = (filter.sql(), limit.min(MAX_SAMPLE_EVENTS));
        let container = self.database.container();
        let sample = container.sample(&sql, (SampleEnd::Newest, size), parse);
        let sample = sample.await?;
        if sample.items.is_empty() && sample.is_inconclusive {
            return Ok(false);
        }
        let mut sampled = sample.items;
        sampled.sort_by_key(|event| Reverse(event.sort_key()));
        *self.current_scan.lock().await = Some(Scan {
            filter,
            ranges: Vec::new(),
            sampled,
        });
        Ok(true)
    }

    /// Returns the next events, or an empty vector at the end.
    pub async fn fetch(&self) -> Result<Vec<StoredRow>, CosmosError> {
        let mut current_scan = self.current_scan.lock().await;
        if let Some(scan) = current_scan.as_mut().filter(|it| !it.sampled.is_empty()) {
            let events = scan.sampled.drain(..);
            return Ok(events.map(EventDocument::into_row).collect());
        }
        while let Some(Scan { filter, ranges, .. }) = current_scan.as_mut()
            && let Some(range) = ranges.last_mut()
        {
            let mut events = range.next(self.database.outbox(), PAGE_SIZE).await?;
            if range.is_finished() {
                ranges.pop();
            }
            events.retain(|event| filter.matches(event));
            if !events.is_empty() {
                return Ok(events.into_iter().map(EventDocument::into_row).collect());
            }
        }
        Ok(Vec::new())
    }
}

#[async_trait]
impl TableReader for RowReader {
    fn max_listed_ids(&self) -> usize {
        100
    }

    async fn count(&self, _: &Table, selection: &RowSelection) -> Result<u64, DatabaseError> {
        Ok(Self::count(self, selection).await?)
    }

    async fn has_rows(&self, _: &Table, selection: &RowSelection) -> Result<bool, DatabaseError> {
        Ok(self.search(selection, |_| ControlFlow::Break(())).await?)
    }

    async fn visit(
        &self,
        _: &Table,
        columns: &[&str],
        selection: &RowSelection,
        visitor: &mut RowVisitor<'_>,
    ) -> Result<(), DatabaseError> {
        let mut visitor = TextVisitor::new(visitor);
        self.for_each(columns, selection, &mut |values| visitor.visit(values))
            .await?;
        visitor.finish()
    }

    async fn visit_errors(
        &self,
        _: &Table,
        (id, _): (&str, Option<&str>),
        selection: &RowSelection,
        visitor: &mut RowVisitor<'_>,
    ) -> Result<(), DatabaseError> {
        let id = column_index(&self.database, id)?;
        let mut visitor = TextVisitor::new(visitor);
        let on_event = |event: &EventDocument| {
            visitor.visit(vec![
                event.value(id).map(str::to_owned),
                event.error.clone(),
            ])
        };
        self.for_each_event(selection, on_event).await?;
        visitor.finish()
    }

    async fn open(&self, _: &Table, selection: &RowSelection) -> Result<(), DatabaseError> {
        Ok(Self::open(self, selection).await?)
    }

    async fn open_newest(
        &self,
        _: &Table,
        selection: &RowSelection,
        limit: usize,
    ) -> Result<bool, DatabaseError> {
        Ok(self.open_sample(selection, limit).await?)
    }

    async fn fetch(&self, _: &mut FetchSize) -> Result<Vec<StoredRow>, DatabaseError> {
        Ok(Self::fetch(self).await?)
    }
}
