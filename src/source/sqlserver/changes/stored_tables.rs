//! Reading of the captured tables themselves, instead of their change tables.

use async_trait::async_trait;

use crate::model::TableSelection;
use crate::source::changes::{Result, RowOrder, StoredTables};
use crate::source::poll::{Keep, QueueColumns, QueueOptions};
use crate::source::sqlserver::queue::TableUse;
use crate::source::sqlserver::{Database, RowReader, SqlServerOptions};
use crate::source::table::{OutboxFacts, RowCondition, Table, TableReader};

pub(super) struct SourceTables {
    database: Database,
    selection: TableSelection,
}

impl SourceTables {
    pub(super) async fn connect(options: &SqlServerOptions) -> Result<Self> {
        Ok(Self {
            database: Database::connect(options).await?,
            selection: options.tables.clone(),
        })
    }
}

#[async_trait]
impl StoredTables for SourceTables {
    async fn list(&self) -> Result<Vec<OutboxFacts>> {
        Ok(self.database.outboxes(&self.selection).await?.tables)
    }

    async fn row_order(&self, outbox: &OutboxFacts, key: &str) -> Result<Option<RowOrder>> {
        let options = QueueOptions {
            // Replay does not mark rows.
            keep: Keep::NotAtAll,
            max_attempts: 1,
            columns: QueueColumns::default(),
        };
        let queue = self.database.queue(outbox, key, &options).await?.ok();
        Ok(queue.map(|queue| RowOrder {
            order_column: queue.order_column().to_owned(),
            created_column: queue.created_column().map(str::to_owned),
        }))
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
