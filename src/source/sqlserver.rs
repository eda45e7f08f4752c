//! The SQL Server and Azure SQL source.
//!
//! - `connection` authenticates and runs statements.
//! - `values` converts rows to PostgreSQL's text format.
//! - `defaults` derives schema defaults from the catalog.
//! - `queue` contains the statements for polled tables.
//! - `polling` implements the polling interface by using those statements.
//! - `changes` reads CDC change tables.

mod changes;
mod connection;
mod defaults;
mod error;
mod options;
mod polling;
mod queue;
mod values;

pub use changes::{CaptureProgress, ChangeLog, LogPosition};
pub(crate) use changes::{ChangeTableSession, ChangeTableSource, ResumePoint};
pub use connection::Session;
pub use error::SqlServerError;
pub use options::{
    ApplicationIntent, Encryption, JavaStore, ServerTrust, SqlServerLogin, SqlServerOptions,
};
pub(crate) use queue::TableUse;
pub use queue::{Database, Locking, RowReader, ServerState, bracketed, delivered, literal, quoted};
pub use values::{row_to_text, select_expression, to_postgres_type};
