//! The rows that a connector sends before it reads the log.

use async_trait::async_trait;

use super::{OrderColumns, Result};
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
    /// Returns the tables that may be outboxes, with the rows that `outboxd.snapshot.filter`
    /// selects. The caller chooses their order, and no order makes a scan miss a row.
    fn tables(&self) -> Vec<(Table, RowSelection)>;

    /// Detects the order of a table's rows.
    async fn row_order(&self, _table: &Table) -> Result<Option<OrderColumns>> {
        Ok(None)
    }

    /// Returns whether more than one row is selected, if possible without counting them all.
    async fn has_several_rows(&self, table: &Table, selection: &RowSelection) -> Result<bool> {
        Ok(self.count(table, selection).await? > 1)
    }

    /// Takes a short step towards the state in which a table's scan includes every remaining row
    /// that the log has before the position. Returns `true` once that state is reached.
    async fn wait_for_commits(&mut self, _table: &Table) -> Result<bool> {
        Ok(true)
    }
}
