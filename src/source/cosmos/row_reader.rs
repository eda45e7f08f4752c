//! Read-only access to the stored events of a container.

use async_trait::async_trait;
use serde_json::json;
use tokio::sync::Mutex;

use super::filter::{DocumentFilter, column_index};
use super::range_reader::ordered_prefix_len;
use super::{CosmosError, Database, EventDocument, Query, Range};
use crate::source::DatabaseError;
use crate::source::table::{
    FetchSize, RowSelection, RowVisitor, StoredRow, Table, TableReader, TextVisitor,
};

const PAGE_SIZE: usize = 1000;

/// Reads a container's events, published or not, without modifying them.
pub struct RowReader {
    database: Database,
    current_scan: Mutex<Option<Scan>>,
}

/// A scan of the selected events, one range at a time.
struct Scan {
    filter: DocumentFilter,
    query: Query,
    /// The remaining ranges. The last one is currently being read.
    ranges: Vec<Range>,
    /// The continuation token for the current range.
    continuation: Option<String>,
    /// Events from the previous page that may sort after events on the next page.
    tail: Vec<EventDocument>,
}

/// These methods fail if the server rejects a request or the selection does not apply to documents.
#[expect(clippy::missing_errors_doc, reason = "documented on the impl block")]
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
            let query = filter.query("VALUE COUNT(1)", "");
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
        let mut scan = Scan::start(&self.database, selection, "").await?;
        while let Some(events) = scan.next_page(&self.database).await? {
            for event in events {
                let value = |index: &usize| event.value(*index).map(str::to_owned);
                callback(indexes.iter().map(value).collect());
            }
        }
        Ok(())
    }

    /// Starts reading the selected events, in order within each key.
    pub async fn open(&self, selection: &RowSelection) -> Result<(), CosmosError> {
        let created_property = json!(self.database.options().outbox.names.created);
        let order = format!(" ORDER BY c[{created_property}]");
        *self.current_scan.lock().await =
            Some(Scan::start(&self.database, selection, &order).await?);
        Ok(())
    }

    /// Returns the next events, or an empty vector at the end.
    pub async fn fetch(&self) -> Result<Vec<StoredRow>, CosmosError> {
        let mut current_scan = self.current_scan.lock().await;
        while let Some(scan) = current_scan.as_mut()
            && let Some(mut events) = scan.next_page(&self.database).await?
        {
            events.append(&mut scan.tail);
            events.sort_by_key(EventDocument::sort_key);
            if scan.continuation.is_some() {
                scan.tail = events.split_off(ordered_prefix_len(&events, PAGE_SIZE));
            }
            if !events.is_empty() {
                let values = events.into_iter().map(EventDocument::into_values);
                return Ok(values.map(StoredRow::from_texts).collect());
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

    async fn open(&self, _: &Table, selection: &RowSelection) -> Result<(), DatabaseError> {
        Ok(Self::open(self, selection).await?)
    }

    async fn fetch(&self, _: &mut FetchSize) -> Result<Vec<StoredRow>, DatabaseError> {
        Ok(Self::fetch(self).await?)
    }
}

impl Scan {
    async fn start(
        database: &Database,
        selection: &RowSelection,
        order: &str,
    ) -> Result<Self, CosmosError> {
        let filter = DocumentFilter::new(database, selection)?;
        Ok(Self {
            query: filter.query("*", order),
            filter,
            ranges: database.container().ranges().await?,
            continuation: None,
            tail: Vec::new(),
        })
    }

    /// Returns the selected events from the next page, or `None` after the last page.
    async fn next_page(
        &mut self,
        database: &Database,
    ) -> Result<Option<Vec<EventDocument>>, CosmosError> {
        let Some(range) = self.ranges.last() else {
            return Ok(None);
        };
        let continuation = self.continuation.as_deref();
        let page = database
            .container()
            .query(range, &self.query, PAGE_SIZE, continuation)
            .await?;
        let mut events = database.outbox().parse_events(&page)?;
        events.retain(|event| self.filter.matches(event));
        self.continuation = page.next;
        if self.continuation.is_none() {
            self.ranges.pop();
        }
        Ok(Some(events))
    }
}
