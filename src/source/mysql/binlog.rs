//! The binlog as a change source.

mod change_source;
mod claim;
pub(crate) mod columns;
pub(crate) mod event;
pub(crate) mod fields;
mod findings;
pub(crate) mod foreign_readers;
pub(crate) mod headroom;
mod lookahead;
#[cfg(feature = "internals")]
pub mod parsers;
pub(crate) mod position;
pub(crate) mod position_table;
mod primary;
pub(crate) mod reader;
mod resume;
mod retention;
pub(crate) mod rows;
mod server;
mod session;
mod snapshot;
pub(crate) mod source;
pub(crate) mod statement;
pub(crate) mod stream;
pub(crate) mod table_map;
mod transaction;

pub(super) use findings::check_access;
