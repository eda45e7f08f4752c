//! The binlog as a change source.

pub(crate) mod event;
pub(crate) mod fields;
pub(crate) mod stream;
pub(crate) mod rows;
pub(crate) mod table_map;
mod claim;
mod findings;
pub(crate) mod headroom;
pub mod parsers;
pub(crate) mod position;
pub(crate) mod position_table;
mod resume;
mod retention;
mod server;
mod session;
mod snapshot;
pub(crate) mod source;
pub(crate) mod columns;
mod lookahead;
pub(crate) mod reader;
pub(crate) mod foreign_readers;
pub(crate) mod statement;
mod transaction;
