//! The rows that a connector sends before it reads the log.

use async_trait::async_trait;

use super::Result;
use crate::source::table::{RowSelection, Table, TableReader};

/// What becomes of the rows that a table has when it is first listed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum EarlierRows {
    /// A snapshot sends them.
    Sent,
    /// They are wanted, but the connector takes no snapshot, so a gap covers them.
    Audited,
    /// They are not wanted (`snapshot.mode=no_data`).
    LeftOut,
}

/// The outbox tables, for a position at which a snapshot is due. Another snapshot at that position
/// can have other rows. Its reader holds no lock between two calls, because the caller can wait for
/// the broker.
#[async_trait]
pub(crate) trait SnapshotRows: TableReader {
    /// Returns the tables that may be outboxes, with the order in which to send their rows.
    fn tables(&self) -> Vec<(Table, RowSelection)>;

    /// Takes a short step towards the state in which a table's scan includes every remaining row
    /// that the log has before the position. Returns `true` once that state is reached.
    async fn wait_for_commits(&mut self, _table: &Table) -> Result<bool> {
        Ok(true)
    }
}
