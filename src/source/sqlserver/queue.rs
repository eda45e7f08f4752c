//! SQL statements for polling an outbox table.
//!
//! Columns are detected in the same way as for PostgreSQL.
//!
//! - `catalog` inspects the tables.
//! - `conditions` builds SQL fragments.
//! - `rows` reads pending rows and marks them as delivered.
//! - `maintenance` counts pending rows and deletes old ones.
//! - `dead_rows` lists, retries and discards dead rows.
//! - `assignment` assigns rows to instances.
//! - `row_reader` reads both delivered and undelivered rows.
//!
//! No statement uses `OUTPUT`, because SQL Server rejects it on a table with a trigger.

mod assignment;
mod catalog;
mod conditions;
mod dead_rows;
mod maintenance;
mod parameters;
mod row_reader;
mod rows;

use super::{Session, SqlServerError, SqlServerOptions};
use assignment::Locks;

pub(super) use catalog::describe_table;
pub use catalog::{Locking, OutboxTables, ServerState};
pub use conditions::{bracketed, delivered, literal, pending_index_sql, quoted};
pub use row_reader::RowReader;

/// A connection to a SQL Server database whose outbox tables are polled.
pub struct Database {
    session: Session,
    /// This instance's table locks, held on a separate session that never blocks.
    locks: Locks,
    /// The name of the current database.
    name: String,
}

impl Database {
    /// Connects and authenticates.
    ///
    /// # Errors
    /// Fails if the server is unreachable or rejects the login.
    pub async fn connect(options: &SqlServerOptions) -> Result<Self, SqlServerError> {
        let name = &options.database;
        Ok(Self {
            session: Session::connect(options, name).await?,
            locks: Locks::new(options, name),
            name: name.clone(),
        })
    }

    /// Returns the server address.
    pub fn server(&self) -> &str {
        self.session.server()
    }

    /// Returns the name of the current database.
    pub fn name(&self) -> &str {
        &self.name
    }
}
