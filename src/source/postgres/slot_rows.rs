//! The interface through which the WAL loop reads the rows that its stream does not contain.

use async_trait::async_trait;

use super::{PageSummary, RowReader, SlotSession, SourceError};
use crate::model::Xid;
use crate::source::table::{RowSelection, Table, TableReader};

type Result<T> = std::result::Result<T, SourceError>;

/// A read transaction on the slot's server. All of its scans see the same committed rows.
#[async_trait]
pub(crate) trait SlotReader: TableReader {
    /// Returns the session, whose queries run in the transaction.
    fn session(&self) -> &dyn SlotSession;

    /// See [`RowReader::has_all_commit_times`].
    async fn has_all_commit_times(&self, table: &Table, selection: &RowSelection) -> Result<bool>;

    /// Returns the stored size of the selected rows.
    async fn measure(&self, table: &Table, selection: &RowSelection) -> Result<u64>;

    /// See [`RowReader::prepare_to_hold`].
    async fn prepare_to_hold(&self, tables: usize) -> Result<()>;

    /// See [`RowReader::hold`].
    async fn hold(&self, tables: &[(Table, RowSelection)]) -> Result<()>;

    /// See [`RowReader::read_in_turn`].
    async fn read_in_turn(&self) -> Result<()>;

    /// See [`RowReader::roll_back`].
    async fn roll_back(&self) -> Result<()>;

    /// Ends the transaction, if it is still open. The session can then run any statement.
    async fn end(&self) -> Result<()>;
}

#[async_trait]
impl SlotReader for RowReader {
    fn session(&self) -> &dyn SlotSession {
        RowReader::session(self)
    }

    async fn has_all_commit_times(&self, table: &Table, selection: &RowSelection) -> Result<bool> {
        RowReader::has_all_commit_times(self, table, selection).await
    }

    async fn measure(&self, table: &Table, selection: &RowSelection) -> Result<u64> {
        let mut bytes = 0;
        let add = |page: PageSummary| bytes += page.bytes;
        self.for_each_page((table, selection), None, Xid::NONE, add)
            .await?;
        Ok(bytes)
    }

    async fn prepare_to_hold(&self, tables: usize) -> Result<()> {
        RowReader::prepare_to_hold(self, tables).await
    }

    async fn hold(&self, tables: &[(Table, RowSelection)]) -> Result<()> {
        RowReader::hold(self, tables).await
    }

    async fn read_in_turn(&self) -> Result<()> {
        RowReader::read_in_turn(self).await
    }

    async fn roll_back(&self) -> Result<()> {
        RowReader::roll_back(self).await
    }

    async fn end(&self) -> Result<()> {
        RowReader::end(self).await
    }
}
