//! Reads the outbox tables themselves, for snapshots, `audit`, `find` and `replay`.

mod cursor;
mod directory;
mod listing;
mod row_reader;
mod scan;
mod statistics;

use async_trait::async_trait;

use super::connection::Connection;
use super::error::MySqlError;
use super::options::MySqlOptions;
use super::queue::{Bound, Layout, list_outboxes};
use crate::model::{TableName, Zone};
use crate::source::changes::{Deletions, OrderColumns, Result, StoredTables};
use crate::source::poll::recorded_order;
use crate::source::table::{OutboxFacts, RowCondition, Table, TableReader};

pub(crate) use row_reader::RowReader;
pub(super) use row_reader::SnapshotReader;
pub(crate) use statistics::{ROW_COUNTERS, looks_emptied};

/// A connection to the tables behind a binlog.
pub(crate) struct SourceTables {
    connection: Connection,
    options: MySqlOptions,
}

impl SourceTables {
    pub(crate) async fn connect(options: &MySqlOptions) -> std::result::Result<Self, MySqlError> {
        Ok(Self {
            connection: Connection::open(options).await?,
            options: options.clone(),
        })
    }
}

/// Returns the column that numbers the rows, or else the one by which polling would read them, if
/// that is the order of writing.
pub(super) async fn row_order(
    connection: &Connection,
    table: &Table,
    key: &str,
) -> Result<Option<OrderColumns>> {
    let layout = Layout::load(connection, table.name()).await?;
    Ok(recorded_order(table, &layout.column_properties(), key))
}

#[async_trait]
impl StoredTables for SourceTables {
    async fn list(&self) -> Result<Vec<OutboxFacts>> {
        let outboxes = list_outboxes(&self.connection, &self.options).await?;
        Ok(outboxes.into_iter().map(|(_, facts)| facts).collect())
    }

    async fn size(&self, table: &TableName) -> Result<u64> {
        Ok(statistics::read_size(&self.connection, table).await?)
    }

    async fn deletions(&self, table: &TableName) -> Result<Deletions> {
        Ok(statistics::read_deletions(&self.connection, table).await?)
    }

    async fn row_order(&self, outbox: &OutboxFacts, key: &str) -> Result<Option<OrderColumns>> {
        row_order(&self.connection, &outbox.to_table(), key).await
    }

    /// Converts time bounds to the zone that their column's name or default states.
    async fn prepare(
        &self,
        table: &Table,
        _columns: Vec<String>,
        conditions: Vec<RowCondition>,
    ) -> Result<Vec<RowCondition>> {
        let layout = Layout::load(&self.connection, table.name()).await?;
        let in_zone = |bound: Bound<'_>| {
            let zone = Zone::of_column(bound.column, layout.default_expression(bound.column))?;
            bound.in_zone(table, &zone)
        };
        let conditions = conditions.into_iter();
        Ok(conditions
            .map(|it| Bound::of(&it).and_then(in_zone).unwrap_or(it))
            .collect())
    }

    async fn into_reader(self: Box<Self>) -> Result<Box<dyn TableReader>> {
        Ok(Box::new(RowReader::new(self.connection, self.options)))
    }
}
