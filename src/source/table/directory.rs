//! All tables that a login can see, whatever the connector's lists say.
//!
//! These queries only give advice (rule R24). They read no row, and need no privilege on a table
//! beyond the one that makes it visible.

use std::collections::HashMap;

use async_trait::async_trait;

use crate::model::{TableName, TableSelection};
use crate::source::DatabaseError;

/// A table. One that has several parents has an entry for each.
#[derive(Debug, Clone)]
pub(crate) struct DirectoryEntry {
    pub(crate) name: TableName,
    pub(crate) parent: Option<TableName>,
    /// Whether it is a partition of its parent, as opposed to a child by inheritance.
    pub(crate) is_partition: bool,
}

impl From<TableName> for DirectoryEntry {
    fn from(name: TableName) -> Self {
        Self {
            name,
            parent: None,
            is_partition: false,
        }
    }
}

/// What the server's statistics say about the inserts into a table and its partitions.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct TableActivity {
    pub(crate) has_had_rows: bool,
    /// A number that inserts raise. It can also fall, as when the statistics are reset.
    pub(crate) insert_mark: u64,
}

/// The settings of a database that has tables.
#[async_trait]
pub(crate) trait DirectorySource: Sync {
    fn table_selection(&self) -> &TableSelection;

    /// Returns whether a publication that outboxd does not extend takes the place of `table.include.list`.
    fn is_listed_by_publication(&self) -> bool {
        false
    }

    /// Lists the outboxes in such a publication.
    async fn list_published_outboxes(&self) -> Result<Vec<TableName>, DatabaseError> {
        Ok(Vec::new())
    }

    /// Opens a session that claims nothing.
    async fn open_directory(&self) -> Result<Box<dyn TableDirectory>, DatabaseError>;
}

/// A session that reads the catalog and the statistics.
#[async_trait]
pub(crate) trait TableDirectory: Send + Sync {
    /// Lists the tables, without the server's own.
    async fn list_entries(&self) -> Result<Vec<DirectoryEntry>, DatabaseError>;

    /// Returns the activity of these tables. One that has just been dropped may be left out.
    async fn read_activity(
        &self,
        tables: &[TableName],
    ) -> Result<HashMap<TableName, TableActivity>, DatabaseError>;
}
