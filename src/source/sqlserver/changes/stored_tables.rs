//! Reading of the captured tables themselves, instead of their change tables.

use async_trait::async_trait;
use tokio::sync::OnceCell;

use super::ChangeLog;
use crate::model::TableName;
use crate::source::changes::{Deletions, OrderColumns, Result, StoredTables};
use crate::source::poll::recorded_order;
use crate::source::sqlserver::queue::TableUse;
use crate::source::sqlserver::{Database, RowReader, SqlServerOptions};
use crate::source::table::{OutboxFacts, RowCondition, Table, TableReader};

pub(super) struct SourceTables {
    database: Database,
    options: SqlServerOptions,
    /// A second connection, which only the audit of a gap needs.
    log: OnceCell<ChangeLog>,
}

impl SourceTables {
    pub(super) async fn connect(options: &SqlServerOptions) -> Result<Self> {
        Ok(Self {
            database: Database::connect(options).await?,
            options: options.clone(),
            log: OnceCell::new(),
        })
    }

    async fn log(&self) -> Result<&ChangeLog> {
        let connect = || ChangeLog::connect(&self.options);
        Ok(self.log.get_or_try_init(connect).await?)
    }
}

#[async_trait]
impl StoredTables for SourceTables {
    async fn list(&self) -> Result<Vec<OutboxFacts>> {
        Ok(self.database.outboxes(&self.options.tables).await?.tables)
    }

    async fn size(&self, table: &TableName) -> Result<u64> {
        Ok(self.log().await?.storage(table).await?.bytes)
    }

    async fn deletions(&self, table: &TableName) -> Result<Deletions> {
        Ok(self.log().await?.deletions(table).await?)
    }

    async fn row_order(&self, outbox: &OutboxFacts, key: &str) -> Result<Option<OrderColumns>> {
        let properties = self.database.column_properties(outbox).await?;
        Ok(recorded_order(&outbox.to_table(), &properties, key))
    }

    async fn prepare(
        &self,
        table: &Table,
        columns: Vec<String>,
        conditions: Vec<RowCondition>,
    ) -> Result<Vec<RowCondition>> {
        let database = &self.database;
        database.declare_use(table.name(), TableUse::read_only(columns));
        Ok(database
            .in_defined_zones(&table.relation, conditions)
            .await?)
    }

    async fn into_reader(self: Box<Self>) -> Result<Box<dyn TableReader>> {
        self.database.require_all_unrestricted().await?;
        Ok(Box::new(RowReader::new(self.database)))
    }
}
