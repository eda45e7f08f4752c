//! SQL statements for polling an outbox table.
//!
//! Columns are detected in the same way as for PostgreSQL.
//!
//! - `catalog`, `columns` and `indexes` read the catalog, and `survey` samples tables for `init`.
//! - `directory` lists all tables, for the search for unlisted outboxes.
//! - `inspect` builds a table's mapping, and `validation` checks its SQL.
//! - `dialect` and `shared` connect `source::sql`, which has the conditions, counts and dead rows.
//! - `identity` selects rows by their key, and `access_path` keeps such statements off other rows.
//! - `rows` and `ordered_rows` read pending rows, by number and in any order. `locked_rows` finds
//!   those that they skip.
//! - `row_status` marks rows as delivered and records rejections.
//! - `cleanup` deletes old rows, and `stranded` counts stranded rows.
//! - `assignment` assigns rows to instances, `liveness` finds frozen ones, and both use `locks`.
//! - `migrations` detects changes to tables, and `held_rows` excludes rows that must wait.
//! - `restrictions` detects masked, encrypted and hidden data, and `table_uses` checks reads for it.
//! - `row_reader` reads both delivered and undelivered rows, which `time_bounds` selects by time.
//!
//! No statement uses `OUTPUT`, because SQL Server rejects it on a table with a trigger.

mod access_path;
mod assignment;
mod catalog;
mod cleanup;
mod columns;
mod dialect;
mod directory;
mod held_rows;
mod identity;
mod indexes;
mod inspect;
mod liveness;
mod locked_rows;
mod locks;
mod migrations;
mod ordered_rows;
mod parameters;
mod peers;
mod restrictions;
mod row_reader;
mod row_status;
mod rows;
mod sent_times;
mod shared;
mod stranded;
mod survey;
mod table_uses;
#[cfg(test)]
mod tests;
mod time_bounds;
mod time_zones;
mod validation;

use tokio::sync::Mutex;

use super::{Session, SqlServerError, SqlServerOptions};
use access_path::RefusedSeeks;
use assignment::Registrations;
use liveness::Liveness;

pub use catalog::{Locking, ServerState};
pub(super) use columns::describe_change_table;
pub use dialect::{bracketed, delivered, literal, quoted};
pub(super) use inspect::{TableDetails, grant_definitions};
pub(crate) use restrictions::TableUse;
pub(super) use restrictions::{Restrictions, check_policy_visibility};
pub use row_reader::RowReader;
pub(super) use table_uses::TableUses;
pub(super) use time_bounds::in_column_zone;

/// A connection to a SQL Server database whose outbox tables are polled.
pub struct Database {
    /// The session for all statements. It also holds this instance's locks, so an instance that has
    /// lost them cannot mark rows.
    session: Session,
    pub(super) options: SqlServerOptions,
    registrations: Mutex<Registrations>,
    liveness: Mutex<Liveness>,
    refused_seeks: RefusedSeeks,
    /// The last result of [`Self::catalog_version`].
    catalog_version: Mutex<Option<String>>,
    table_uses: TableUses,
}

impl Database {
    /// Connects and authenticates.
    ///
    /// # Errors
    /// Fails if the server is unreachable or rejects the login.
    pub async fn connect(options: &SqlServerOptions) -> Result<Self, SqlServerError> {
        Ok(Self {
            session: Session::connect_to_source(options).await?,
            options: options.clone(),
            registrations: Mutex::default(),
            liveness: Mutex::default(),
            refused_seeks: RefusedSeeks::default(),
            catalog_version: Mutex::default(),
            table_uses: TableUses::new(&options.tables),
        })
    }

    /// Returns the server address.
    pub fn server(&self) -> &str {
        self.session.server()
    }

    /// Returns the name of the current database.
    pub fn name(&self) -> &str {
        &self.options.database
    }
}
