//! The rows that a connector sends before it reads the log.

use std::time::Duration;

use async_trait::async_trait;

use super::{OrderColumns, Result};
use crate::model::JsonPath;
use crate::source::table::{CoarseOrder, RowSelection, Table, TableReader};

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

/// A value from which the record key is built.
pub(crate) struct KeyPart {
    pub(crate) column: String,
    /// The field of the column's JSON, unless the whole column is used.
    pub(crate) field: Option<JsonPath>,
}

/// A search for rows of one record key whose order is left to chance.
pub(crate) struct TieSearch<'s> {
    pub(crate) table: &'s Table,
    pub(crate) selection: &'s RowSelection,
    pub(crate) order: &'s CoarseOrder,
    /// The parts of the record key. A constant has none.
    pub(crate) key: &'s [KeyPart],
    /// The time after which the server refuses to go on with a statement.
    pub(crate) time_limit: Duration,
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

    /// Returns whether two selected rows have the same key and leading sort columns, and the column
    /// that breaks the tie does not start with a time. A row whose key is NULL has no tie.
    async fn has_ties(&self, search: &TieSearch<'_>) -> Result<bool>;

    /// Takes a short step towards the state in which a table's scan includes every remaining row
    /// that the log has before the position. Returns `true` once that state is reached.
    async fn wait_for_commits(&mut self, _table: &Table) -> Result<bool> {
        Ok(true)
    }
}
