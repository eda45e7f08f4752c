//! Lists the tables that an account can see, and tells whether they are written to.

use std::collections::HashMap;

use async_trait::async_trait;

use super::statistics;
use crate::model::{TableName, TableSelection};
use crate::source::DatabaseError;
use crate::source::mysql::catalog;
use crate::source::mysql::connection::Connection;
use crate::source::mysql::options::MySqlOptions;
use crate::source::table::directory::{
    DirectoryEntry, DirectorySource, TableActivity, TableDirectory,
};

#[async_trait]
impl DirectorySource for MySqlOptions {
    fn table_selection(&self) -> &TableSelection {
        &self.tables
    }

    async fn open_directory(&self) -> Result<Box<dyn TableDirectory>, DatabaseError> {
        Ok(Box::new(Connection::open(self).await?))
    }
}

#[async_trait]
impl TableDirectory for Connection {
    async fn list_entries(&self) -> Result<Vec<DirectoryEntry>, DatabaseError> {
        let names = catalog::tables(self).await?;
        Ok(names.into_iter().map(DirectoryEntry::from).collect())
    }

    async fn read_activity(
        &self,
        tables: &[TableName],
    ) -> Result<HashMap<TableName, TableActivity>, DatabaseError> {
        let mut activities = HashMap::new();
        for table in tables {
            let activity = statistics::read_activity(self, table).await?;
            activities.insert(table.clone(), activity);
        }
        Ok(activities)
    }
}
