//! Real MySQL and MariaDB servers, on which each test has a database of its own.
//!
//! outboxd has Debezium's read-only role. A test that changes global settings, writes in statement
//! format, or purges or resets the binlog, starts its own server. On arm64, only MariaDB is tested.

mod database;
mod outbox;
mod server;
mod session;

#[allow(unused_imports, reason = "each test binary uses only some")]
pub use self::{
    database::Database,
    outbox::{OUTBOX_DDL, Outbox, insert_sql},
    server::{Server, ServerBuilder},
    session::Session,
};

/// The user with the read-only privileges from Debezium's manual.
pub const READER: &str = "debezium";
pub const READER_PASSWORD: &str = "dbz";
