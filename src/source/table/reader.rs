//! The interface through which snapshots, `replay`, `audit` and `find` read stored rows.

use async_trait::async_trait;

use super::{FetchSize, InvalidRow, RowSelection, StoredRow, Table};
use crate::source::DatabaseError;

/// A callback that receives rows one at a time.
pub type RowVisitor<'v> = dyn FnMut(&StoredRow) -> Result<(), InvalidRow> + Send + 'v;

/// How many of a table's selected rows a scan will read.
#[derive(Debug, Clone, Copy)]
pub enum Extent {
    Unknown,
    /// The scan may end after this many.
    First(usize),
    All,
}

/// A read-only view of the rows of outbox tables, whether delivered or not.
#[async_trait]
pub trait TableReader: Send + Sync {
    /// Returns the maximum number of IDs that a selection should list.
    fn max_listed_ids(&self) -> usize;

    /// Returns whether [`open`](Self::open) can page through rows without sorting them.
    fn can_page_unordered(&self) -> bool {
        false
    }

    /// Counts the selected rows.
    async fn count(&self, table: &Table, selection: &RowSelection) -> Result<u64, DatabaseError>;

    /// Returns whether any row is selected.
    async fn has_rows(
        &self,
        table: &Table,
        selection: &RowSelection,
    ) -> Result<bool, DatabaseError> {
        Ok(self.count(table, selection).await? > 0)
    }

    /// Returns whether the database shows that the table has never lost a row. No scan may be open.
    async fn has_kept_every_row(&self, _table: &Table) -> Result<bool, DatabaseError> {
        Ok(false)
    }

    /// Visits these columns of the selected rows, in no particular order.
    async fn visit(
        &self,
        table: &Table,
        columns: &[&str],
        selection: &RowSelection,
        visitor: &mut RowVisitor<'_>,
    ) -> Result<(), DatabaseError>;

    /// Passes the ID and the last error of each selected row of a polled table, if it records errors.
    async fn visit_errors(
        &self,
        table: &Table,
        (id, error): (&str, Option<&str>),
        selection: &RowSelection,
        visitor: &mut RowVisitor<'_>,
    ) -> Result<(), DatabaseError> {
        match error {
            Some(error) => self.visit(table, &[id, error], selection, visitor).await,
            None => Ok(()),
        }
    }

    /// Starts an ordered scan of the selected rows.
    async fn open(&self, table: &Table, selection: &RowSelection) -> Result<(), DatabaseError>;

    /// Like [`open`](Self::open), for a source that can choose its method by the extent.
    async fn open_for(
        &self,
        table: &Table,
        selection: &RowSelection,
        _extent: Extent,
    ) -> Result<(), DatabaseError> {
        self.open(table, selection).await
    }

    /// Starts a scan of about `limit` of the selected rows, newest first, at a bounded cost. These
    /// are the last rows in the selection's order if it has one and they are found quickly, and
    /// otherwise those at the end of the table. Returns `false`, without starting a scan, if no row
    /// was found in time. A source that cannot do better reads from the start.
    async fn open_newest(
        &self,
        table: &Table,
        selection: &RowSelection,
        _limit: usize,
    ) -> Result<bool, DatabaseError> {
        self.open(table, selection).await.map(|()| true)
    }

    /// Returns the next rows of the scan, or an empty vector at the end. The batch ends with the
    /// row that reaches the byte limit of `fetch_size`.
    async fn fetch(&self, fetch_size: &mut FetchSize) -> Result<Vec<StoredRow>, DatabaseError>;

    /// Ends the scan.
    async fn close(&self) -> Result<(), DatabaseError> {
        Ok(())
    }

    /// Releases all table locks. An open scan still returns its rows.
    async fn release_locks(&self) -> Result<(), DatabaseError> {
        Ok(())
    }
}

/// An adapter that passes rows to a visitor until it fails, for drivers whose callbacks cannot
/// fail.
pub(in crate::source) struct TextVisitor<'a, 'v> {
    visitor: &'a mut RowVisitor<'v>,
    result: Result<(), InvalidRow>,
}

impl<'a, 'v> TextVisitor<'a, 'v> {
    pub(in crate::source) fn new(visitor: &'a mut RowVisitor<'v>) -> Self {
        let result = Ok(());
        Self { visitor, result }
    }

    pub(in crate::source) fn visit(&mut self, values: Vec<Option<String>>) {
        if self.result.is_ok() {
            self.result = (self.visitor)(&StoredRow::from_texts(values));
        }
    }

    pub(in crate::source) fn finish(self) -> Result<(), DatabaseError> {
        Ok(self.result?)
    }
}
