//! Access to the outbox tables behind a change log, for `audit`, `find` and `replay`.

use async_trait::async_trait;

use super::Result;
use crate::source::table::{OutboxFacts, RowCondition, Table, TableReader};

/// The columns that record when a table's rows were written.
pub(crate) struct RowOrder {
    /// The column that sorts the rows in that order.
    pub(crate) order_column: String,
    /// The column with a row's creation time, if any.
    pub(crate) created_column: Option<String>,
}

/// A read-only connection to the outbox tables.
#[async_trait]
pub(crate) trait StoredTables: Send + Sync {
    /// Returns the tables that the configuration selects.
    async fn list(&self) -> Result<Vec<OutboxFacts>>;

    /// Detects the order of a table's rows. `key` is the column with the record's key.
    async fn row_order(&self, _outbox: &OutboxFacts, _key: &str) -> Result<Option<RowOrder>> {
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
