//! The lists of columns that are stored with a position.

use serde::{Deserialize, Serialize};

use super::edits::{KnownColumn, apply};
use super::selection::Outboxes;
use crate::model::TableName;
use crate::source::mysql::binlog::statement::TableChange;
use crate::source::mysql::catalog::{self, TableDefinition};
use crate::source::mysql::connection::{Connection, quote_table};
use crate::source::mysql::error::MySqlError;
use crate::source::mysql::options::MySqlOptions;

/// The number of lists that are kept for tables that a rename could turn into an outbox.
const MAX_SPARE_TABLES: usize = 8;
/// The database or table does not exist, or the user may not see it.
const INVISIBLE_TABLE_ERRORS: &[u16] = &[1044, 1049, 1142, 1143, 1146];

/// The columns of the outboxes, and of a few tables like them, at one position. A table whose
/// columns are in doubt has no entry. The stored form must stay readable.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "Vec<StoredTable>", try_from = "Vec<StoredTable>")]
pub(crate) struct KnownDefinitions(Vec<KnownTable>);

#[derive(Debug, Clone, PartialEq, Eq)]
struct KnownTable {
    database: String,
    table: String,
    columns: Vec<KnownColumn>,
}

/// A table as it is stored. Equal lists are stored once, because there can be an outbox per tenant.
#[derive(Serialize, Deserialize)]
struct StoredTable {
    database: String,
    table: String,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    columns: Vec<KnownColumn>,
    /// The index of an earlier table with the same columns.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    like: Option<usize>,
}

impl From<KnownDefinitions> for Vec<StoredTable> {
    fn from(tables: KnownDefinitions) -> Self {
        let mut stored = Self::new();
        for KnownTable {
            database,
            table,
            columns,
        } in tables.0
        {
            let like = stored.iter().position(|it| it.columns == columns);
            let columns = like.map_or(columns, |_| Vec::new());
            stored.push(StoredTable {
                database,
                table,
                columns,
                like,
            });
        }
        stored
    }
}

impl TryFrom<Vec<StoredTable>> for KnownDefinitions {
    type Error = &'static str;

    fn try_from(stored: Vec<StoredTable>) -> Result<Self, Self::Error> {
        let mut tables: Vec<KnownTable> = Vec::new();
        for StoredTable {
            database,
            table,
            columns,
            like,
        } in stored
        {
            let columns = match like {
                Some(index) => tables.get(index).ok_or("no such table")?.columns.clone(),
                None => columns,
            };
            tables.push(KnownTable {
                database,
                table,
                columns,
            });
        }
        Ok(Self(tables))
    }
}

impl KnownTable {
    fn name(&self) -> TableName {
        let (schema, name) = (self.database.clone(), self.table.clone());
        TableName { schema, name }
    }

    fn is_named(&self, name: &TableName) -> bool {
        self.database == name.schema && self.table == name.name
    }
}

impl KnownDefinitions {
    /// Reads the lists for a first position. The caller then reads that position, and
    /// [confirms](Self::confirm) them.
    pub(crate) async fn read(
        connection: &Connection,
        options: &MySqlOptions,
    ) -> Result<Self, MySqlError> {
        let (outboxes, definitions) = Outboxes::read(connection, options).await?;
        let mut tables = Self::default();
        for definition in &definitions {
            wait_for_migration(connection, &definition.name).await?;
            tables.define(&outboxes.fold(&definition.name), definition);
        }
        Ok(tables)
    }

    /// Keeps the lists that have not changed since they were read, and which therefore describe
    /// any position that was read in between.
    pub(crate) async fn confirm(
        mut self,
        connection: &Connection,
        options: &MySqlOptions,
    ) -> Result<Self, MySqlError> {
        for table in &self.0 {
            wait_for_migration(connection, &table.name()).await?;
        }
        let current = Self::read(connection, options).await?;
        self.0.retain(|table| current.0.contains(table));
        Ok(self)
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn columns(&self, name: &TableName) -> Option<&[KnownColumn]> {
        let table = self.0.iter().find(|table| table.is_named(name))?;
        Some(&table.columns)
    }

    /// Returns the tables that are outboxes with their known columns.
    pub(crate) fn outbox_names(&self, outboxes: &Outboxes) -> Vec<TableName> {
        let is_outbox = |it: &&KnownTable| outboxes.is_outbox(&it.name(), &it.columns);
        let tables = self.0.iter().filter(is_outbox);
        tables.map(KnownTable::name).collect()
    }

    /// Records the definition that was established for a table's rows.
    pub(crate) fn define(&mut self, name: &TableName, definition: &TableDefinition) {
        let columns = definition.columns.iter().cloned().map(KnownColumn::Defined);
        self.set(name, Some(columns.collect()));
    }

    /// Follows a change to a table, whose names are [folded](Outboxes::fold).
    pub(crate) fn apply(&mut self, change: &TableChange, outboxes: &Outboxes) {
        let columns_of = |name| self.columns(name).map(<[_]>::to_vec);
        let (name, columns) = match change {
            TableChange::Create(name, columns) => {
                let columns = columns
                    .clone()
                    .map(|it| it.into_iter().map(KnownColumn::Named));
                let columns = columns.map(Vec::from_iter);
                (
                    name,
                    columns.filter(|it| outboxes.may_become_outbox(name, it)),
                )
            }
            TableChange::Copy { from, to } => (to, columns_of(from)),
            TableChange::Alter(name, edits) => {
                let known = self.columns(name).zip(edits.as_deref());
                (
                    name,
                    known.and_then(|(columns, edits)| apply(columns, edits)),
                )
            }
            TableChange::Rename { from, to } => {
                let columns = columns_of(from);
                self.set(from, None);
                (to, columns)
            }
            TableChange::Drop(name) => (name, None),
            TableChange::DropDatabase(name) => return self.0.retain(|it| it.database != *name),
            TableChange::Unreadable => return self.0.clear(),
        };
        self.set(name, columns);
        let is_spare = |it: &KnownTable| !outboxes.is_outbox(&it.name(), &it.columns);
        if self.0.iter().filter(|it| is_spare(it)).count() > MAX_SPARE_TABLES
            && let Some(oldest) = self.0.iter().position(is_spare)
        {
            self.0.remove(oldest);
        }
    }

    fn set(&mut self, name: &TableName, columns: Option<Vec<KnownColumn>>) {
        let Some(columns) = columns else {
            return self.0.retain(|table| !table.is_named(name));
        };
        match self.0.iter_mut().find(|table| table.is_named(name)) {
            Some(table) => table.columns = columns,
            None => self.0.push(KnownTable {
                database: name.schema.clone(),
                table: name.name.clone(),
                columns,
            }),
        }
    }
}

/// Reads a table's definition. It reflects every statement that was in the log before the call, and
/// every statement that it reflects is in the log afterwards.
pub(crate) async fn describe_settled(
    connection: &Connection,
    name: &TableName,
) -> Result<Option<TableDefinition>, MySqlError> {
    wait_for_migration(connection, name).await?;
    let definition = catalog::describe(connection, name).await?;
    wait_for_migration(connection, name).await?;
    Ok(definition)
}

/// Waits for a migration that is in the log but not yet in the catalog, or the reverse. It holds an
/// exclusive lock on the table until it is in both. The lock that SHOW takes neither queues behind
/// a waiting migration nor outlives the statement.
async fn wait_for_migration(connection: &Connection, name: &TableName) -> Result<(), MySqlError> {
    let sql = format!("SHOW CREATE TABLE {}", quote_table(name));
    match connection.query(&sql).await {
        Err(error) if !INVISIBLE_TABLE_ERRORS.contains(&error.code().unwrap_or(0)) => Err(error),
        _ => Ok(()),
    }
}
