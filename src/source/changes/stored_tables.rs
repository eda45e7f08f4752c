//! Access to the outbox tables behind a change log, for `audit`, `find` and `replay`.

use async_trait::async_trait;

use super::Result;
use crate::model::{TableName, Timestamp};
use crate::source::table::{OrderColumns, OutboxFacts, RowCondition, Table, TableReader};

/// What the server knows about the deletion of a table's rows. An audit sees only the rows that
/// exist, so this decides whether it can prove a gap.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Deletions {
    /// No row has been removed since this time. The server knows nothing about earlier ones.
    NoneSince(Timestamp),
    /// Rows have been removed at some time.
    Seen,
    /// The server does not tell. The clause says why, and what would change that.
    Unknown(String),
}

/// A read-only connection to the outbox tables.
#[async_trait]
pub(crate) trait StoredTables: Send + Sync {
    /// Returns the tables that the configuration selects.
    async fn list(&self) -> Result<Vec<OutboxFacts>>;

    /// Estimates the bytes that a scan of the table reads, without scanning it.
    async fn size(&self, table: &TableName) -> Result<u64>;

    /// Reports whether rows have been removed from the table, at a small and bounded cost.
    async fn deletions(&self, table: &TableName) -> Result<Deletions>;

    /// Detects the order of a table's rows. `key` is the column with the record's key.
    async fn row_order(&self, _outbox: &OutboxFacts, _key: &str) -> Result<Option<OrderColumns>> {
        Ok(None)
    }

    /// Prepares to read these columns of a table, and returns the conditions in the form that the
    /// reader needs.
    async fn prepare(
        &self,
        _table: &Table,
        _columns: Vec<String>,
        conditions: Vec<RowCondition>,
    ) -> Result<Vec<RowCondition>> {
        Ok(conditions)
    }

    /// Returns the reader for the prepared tables.
    async fn into_reader(self: Box<Self>) -> Result<Box<dyn TableReader>>;
}
