//! Lists the tables that a user can see, and tells whether they grow.

use std::collections::HashMap;

use async_trait::async_trait;

use super::Database;
use super::catalog::{number, query_catalog};
use super::dialect::quoted;
use crate::model::{TableName, TableSelection};
use crate::source::DatabaseError;
use crate::source::sqlserver::SqlServerOptions;
use crate::source::table::directory::{
    DirectoryEntry, DirectorySource, TableActivity, TableDirectory,
};

/// Selects a table's pages and rows. The views that count inserts need `VIEW DATABASE STATE`.
const ACTIVITY_SQL: &str = "SELECT SUM(a.used_pages), (SELECT SUM(r.rows) FROM sys.partitions AS r WHERE r.object_id = OBJECT_ID(@P1) AND r.index_id IN (0, 1)) FROM sys.partitions AS p JOIN sys.allocation_units AS a ON a.container_id = p.partition_id WHERE p.object_id = OBJECT_ID(@P1) AND p.index_id IN (0, 1)";

#[async_trait]
impl DirectorySource for SqlServerOptions {
    fn table_selection(&self) -> &TableSelection {
        &self.tables
    }

    async fn open_directory(&self) -> Result<Box<dyn TableDirectory>, DatabaseError> {
        Ok(Box::new(Database::connect(self).await?))
    }
}

#[async_trait]
impl TableDirectory for Database {
    async fn list_entries(&self) -> Result<Vec<DirectoryEntry>, DatabaseError> {
        let tables = self.user_tables().await?;
        Ok(tables.into_iter().map(|(_, name)| name.into()).collect())
    }

    async fn read_activity(
        &self,
        tables: &[TableName],
    ) -> Result<HashMap<TableName, TableActivity>, DatabaseError> {
        let mut activities = HashMap::new();
        for table in tables {
            let rows = query_catalog(&self.session, ACTIVITY_SQL, &quoted(table)).await?;
            let row = rows.first().map(Vec::as_slice).unwrap_or_default();

            // A table gets its first page with its first row, and keeps it when the rows are deleted.
            let activity = TableActivity {
                has_had_rows: number::<u64>(row, 0) > 0,
                insert_mark: number(row, 1),
            };
            activities.insert(table.clone(), activity);
        }
        Ok(activities)
    }
}
