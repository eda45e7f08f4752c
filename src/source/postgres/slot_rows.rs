//! The interfaces through which the WAL loop reads the rows that its stream does not contain.

use async_trait::async_trait;

use super::{RowReader, SlotSession, SourceError};
use crate::model::{Lsn, SlotName};
use crate::source::table::{RowSelection, Table, TableReader};

type Result<T> = std::result::Result<T, SourceError>;

/// A read transaction on the slot's server. All of its scans see the same committed rows.
#[async_trait]
pub(crate) trait SlotReader: TableReader {
    /// Returns the session, whose queries run in the transaction.
    fn session(&self) -> &dyn SlotSession;

    /// See [`RowReader::has_all_commit_times`].
    async fn has_all_commit_times(&self, table: &Table, selection: &RowSelection) -> Result<bool>;
}

#[async_trait]
impl SlotReader for RowReader {
    fn session(&self) -> &dyn SlotSession {
        RowReader::session(self)
    }

    async fn has_all_commit_times(&self, table: &Table, selection: &RowSelection) -> Result<bool> {
        RowReader::has_all_commit_times(self, table, selection).await
    }
}

/// The rows at one WAL position, and the means to create a slot there.
///
/// Each transaction must be either in the rows or in that slot's stream. Unless the slot has been
/// created, dropping the snapshot leaves nothing on the server.
#[async_trait]
pub(crate) trait SlotSnapshot: Send + Sync {
    fn position(&self) -> Lsn;

    fn reader(&self) -> &dyn SlotReader;

    /// Ends the read transaction. The position is still held.
    async fn end_reading(&mut self) -> Result<()>;

    /// See [`super::TemporarySlot::keep_as`].
    async fn create_slot(&self, slot: &SlotName) -> Result<()>;

    /// See [`super::TemporarySlot::enable_failover`].
    async fn enable_failover(&mut self, slot: &SlotName) -> Result<()>;

    /// Releases the position, and returns the session with which the snapshot began.
    fn into_session(self: Box<Self>) -> Box<dyn SlotSession>;
}
