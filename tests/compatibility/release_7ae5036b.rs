//! Every public item that release 7ae5036b added to 395c426. Never edit this file.

use outboxd::source::poll::{PollSession, RowId, TableMapping};
use outboxd::source::table::{RowSelection, Table, TableReader};
use outboxd::source::{DatabaseError, binlog_parsers};

use crate::macros::{any, sends_and_resolves_to};

async_fn!(PollSession::migration_versions(this: &dyn PollSession, table: &TableMapping) -> Result<Vec<u32>, DatabaseError>);
async_fn!(PollSession::newest_marked_row(this: &dyn PollSession, table: &TableMapping) -> Result<Option<i64>, DatabaseError>);
async_fn!(PollSession::find_stranded_rows(this: &dyn PollSession, table: &TableMapping, position: Option<&RowId>, scale: u32) -> Result<_, DatabaseError>);

// The release did not export the type of their first argument.
const _: fn(&dyn PollSession, &[outboxd::model::RelationId]) = |this, tables| {
    sends_and_resolves_to::<Result<(), DatabaseError>>(this.identify(any()));
    sends_and_resolves_to::<Result<Vec<_>, DatabaseError>>(this.peers(any(), tables));
};

function!(TableReader::can_page_unordered(this: &dyn TableReader) -> bool);
async_fn!(TableReader::open_newest(this: &dyn TableReader, table: &Table, selection: &RowSelection, limit: usize) -> Result<bool, DatabaseError>);

function!(binlog_parsers::frame_events(bytes: &[u8], piece: usize) -> (Vec<(u64, u64, u32)>, bool));
function!(binlog_parsers::decode_rows(map: &[u8], rows: &[u8]) -> [Option<usize>; 3]);
function!(binlog_parsers::classify_statement(sql: &[u8], sql_mode: u64) -> String);
function!(binlog_parsers::normalise_position(text: &str) -> Option<String>);

#[cfg(feature = "failpoints")]
function!(outboxd::config::load_polled(connector: &std::path::Path, overrides: &[String]) -> Result<Option<(Box<dyn outboxd::source::poll::PollSource>, outboxd::source::poll::Polling)>, outboxd::config::ConfigErrors>);
