//! The binlog as a change source.

pub(crate) mod event;
pub(crate) mod fields;
pub(crate) mod stream;
pub(crate) mod rows;
pub(crate) mod table_map;
mod claim;
mod findings;
pub(crate) mod headroom;
pub(crate) mod position;
mod resume;
mod retention;
pub(crate) mod server;
mod session;
pub(crate) mod source;
pub(crate) mod columns;
mod lookahead;
pub(crate) mod reader;
pub(crate) mod statement;
mod transaction;
