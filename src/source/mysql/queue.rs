//! The statements that poll an outbox table on MySQL and MariaDB.
//!
//! All run under READ COMMITTED, which takes no gap locks. Reads lock nothing unless instances
//! share single rows, and writes reach their rows only by unique lookups. Polling therefore neither
//! blocks an insert nor waits for an uncommitted one.
//!
//! - `dialect` connects `source::sql`, which has the conditions, counts and dead rows.
//! - `layout` reads a table's indexes and engine, and `key` selects and sorts rows.
//! - `rows` reads pending rows, and `writes` changes them.
//! - `pages` deletes expired rows, and counts stranded ones.
//! - `locks` divides a table among instances, and `peers` shows them to each other.
//! - `time_zones` has the clocks, and the bounds of `--since` and `--until`.

mod dialect;
mod key;
mod layout;
mod locks;
mod pages;
mod peers;
mod rows;
mod stranded;
#[cfg(test)]
mod tests;
mod time_zones;
mod writes;

use std::collections::HashMap;
use std::sync::Arc;

use super::connection::Connection;
use super::error::MySqlError;
use super::options::MySqlOptions;
use crate::model::{ErrorClass, RelationId};
use crate::source::poll::{RowId, TableMapping};
use crate::source::sql::{Dialect, RowChange, SqlDatabase, TextRow};
use crate::source::table::Table;

pub(super) use dialect::{MySql, has_value};
pub(super) use key::{Identity, SortKey};
pub(super) use layout::{Index, Layout, list_outboxes, show_create};
pub(super) use time_zones::{Bound, SessionZone};

type Result<T> = std::result::Result<T, MySqlError>;

/// A session that polls outbox tables. It holds the instance's locks, so an instance that has lost
/// them cannot mark rows.
pub(super) struct Database {
    pub(super) connection: Connection,
    /// The server's ID for the session. A proxy announces a different one at login.
    session_id: u64,
    /// Whether a transaction holds the locks of rows that were read. Each read and each write holds
    /// this mutex throughout, so that their statements do not mix.
    has_locked_rows: tokio::sync::Mutex<bool>,
    /// The layout from which each table's mapping was built.
    layouts: parking_lot::Mutex<HashMap<RelationId, Arc<Layout>>>,
}

impl Database {
    pub(super) async fn connect(options: &MySqlOptions) -> Result<Self> {
        let connection = Connection::open(options).await?;
        // A write that has to wait gives up its locks, and starts again.
        let sql = "SET SESSION innodb_lock_wait_timeout = 1; SELECT CONNECTION_ID()";
        let rows = connection.query(sql).await?;
        let session_id = rows.first().and_then(|row| row.parse(0));
        Ok(Self {
            session_id: session_id.unwrap_or(connection.id().into()),
            connection,
            has_locked_rows: tokio::sync::Mutex::default(),
            layouts: parking_lot::Mutex::default(),
        })
    }

    pub(super) fn set_layout(&self, table: RelationId, layout: Arc<Layout>) {
        self.layouts.lock().insert(table, layout);
    }

    pub(super) fn layout(&self, table: &TableMapping) -> Result<Arc<Layout>> {
        self.layout_of(&table.table)
    }

    pub(super) fn layout_of(&self, table: &Table) -> Result<Arc<Layout>> {
        let layout = self.layouts.lock().get(&table.relation.id).cloned();
        layout.ok_or_else(|| {
            MySqlError::NotYet(format!("table {} has not been inspected", table.name()))
        })
    }

    fn identity(&self, table: &TableMapping) -> Result<Identity> {
        Identity::new(&*self.layout(table)?, &table.identity_columns())
    }
}

/// Returns the values of a result row from the column `first` on.
pub(super) fn texts(row: &super::connection::TextRow, first: usize) -> TextRow {
    let values = (first..row.0.len()).map(|index| row.bytes(index));
    let texts = values.map(|value| Some(String::from_utf8_lossy(value?).into_owned()));
    texts.collect()
}

impl SqlDatabase for Database {
    type Error = MySqlError;

    const DIALECT: &'static dyn Dialect = &MySql;

    async fn fetch(&self, operation: &'static str, sql: &str) -> Result<Vec<TextRow>> {
        let rows = self.connection.query(sql).await;
        let rows = rows.map_err(|error| error.during(operation))?;
        Ok(rows.iter().map(|row| texts(row, 0)).collect())
    }

    async fn list_rows(
        &self,
        table: &TableMapping,
        condition: &str,
        limit: usize,
    ) -> Result<Vec<RowId>> {
        let identity = self.identity(table)?;
        let query = Self::sql(table).first_rows(&identity.key.select_list(), condition, limit);
        let rows = self.connection.query(&query).await?;
        Ok(rows.iter().filter_map(|row| identity.read(row)).collect())
    }

    fn is_one_of(&self, table: &TableMapping, rows: &[RowId]) -> Result<String> {
        Ok(self.identity(table)?.is_one_of(rows))
    }

    async fn change_rows(
        &self,
        operation: &'static str,
        table: &TableMapping,
        change: &RowChange,
        columns: &str,
    ) -> Result<Option<Vec<TextRow>>> {
        let changed = self.change_selected(table, change, columns).await;
        changed.map_err(|error| error.during(operation))
    }

    fn rejection_reason(error: &MySqlError) -> Option<String> {
        match error {
            // This message quotes only the statement, which shows the user where the mistake is.
            MySqlError::Server { code: 1064, .. } => error.server_message().map(str::to_owned),
            MySqlError::Server { code, message, .. } if error.class() == ErrorClass::Fatal => {
                Some(format!("{message} (error {code})"))
            }
            _ => None,
        }
    }

    fn is_undefined_name(error: &MySqlError) -> bool {
        matches!(error.code(), Some(1054 | 1109 | 1146))
    }

    fn unusable(message: String) -> MySqlError {
        MySqlError::Unusable(message)
    }
}
