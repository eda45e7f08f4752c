//! What 395c426 added to `outboxd::source::table`. Never edit this file.

use std::fmt::Debug;

use outboxd::model::Relation;
use outboxd::source::DatabaseError;
use outboxd::source::postgres::{FetchSize, RowSelection, StoredRow};
use outboxd::source::table::{InvalidRow, RowVisitor, Table, TableReader};

implements!(InvalidRow: Send + Sync + std::error::Error);

same_type!(
    RowVisitor<'static>,
    dyn FnMut(&StoredRow) -> Result<(), InvalidRow> + Send
);

fields!(Table { relation: Relation });
implements!(Table: Clone + Debug + Send + Sync);

function!(TableReader::max_listed_ids(this: &dyn TableReader) -> usize);
async_fn!(TableReader::count(this: &dyn TableReader, table: &Table, selection: &RowSelection) -> Result<u64, DatabaseError>);
async_fn!(TableReader::visit(this: &dyn TableReader, table: &Table, columns: &[&str], selection: &RowSelection, visitor: &mut RowVisitor<'_>) -> Result<(), DatabaseError>);
async_fn!(TableReader::open(this: &dyn TableReader, table: &Table, selection: &RowSelection) -> Result<(), DatabaseError>);
async_fn!(TableReader::fetch(this: &dyn TableReader, fetch_size: &mut FetchSize) -> Result<Vec<StoredRow>, DatabaseError>);
async_fn!(TableReader::close(this: &dyn TableReader) -> Result<(), DatabaseError>);
async_fn!(TableReader::release_locks(this: &dyn TableReader) -> Result<(), DatabaseError>);
