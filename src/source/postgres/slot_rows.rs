//! The interface through which the WAL loop reads the rows that its stream does not contain.

use async_trait::async_trait;

use super::{RowReader, SlotSession, SourceError};
use crate::source::table::{RowSelection, Table, TableReader};

type Result<T> = std::result::Result<T, SourceError>;

/// A read transaction on the slot's server. All of its scans see the same committed rows.
#[async_trait]
pub(crate) trait SlotReader: TableReader {
    /// Returns the session, whose queries run in the transaction.
    fn session(&self) -> &dyn SlotSession;

    /// See [`RowReader::has_all_commit_times`].
    async fn has_all_commit_times(&self, table: &Table, selection: &RowSelection) -> Result<bool>;

    /// Ends the transaction. The session can then run any statement.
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

    async fn end(&self) -> Result<()> {
        RowReader::end(self).await
    }
}
