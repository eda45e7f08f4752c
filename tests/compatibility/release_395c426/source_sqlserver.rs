//! What 395c426 added to `outboxd::source::sqlserver`. Never edit this file.

use outboxd::model::{Column, Relation, TableName, TypeOid};
use outboxd::source::poll::{PollSource, TableMapping};
use outboxd::source::postgres::Share;
use outboxd::source::sqlserver;
use outboxd::source::sqlserver::{
    CaptureInstance, CaptureProgress, CapturedInsert, ChangeLog, ChangePosition, Database,
    LogPosition, OutboxTables, RowReader, Session, SqlServerError, SqlServerOptions,
    StoredPosition,
};
use outboxd::source::table::TableReader;
use tiberius::{Row, ToSql};

same_type!(CaptureProgress, sqlserver::Captured);

same_type!(CapturedInsert, sqlserver::Change);

constant!(ChangeLog::MAX_COUNT: u64);
async_fn!(ChangeLog::gap_time_range(this: &ChangeLog, position_table: &TableName, connector: &str, until: LogPosition) -> Result<[Option<String>; 2], SqlServerError>);
async_fn!(ChangeLog::insert_position(this: &ChangeLog, position_table: &TableName, connector: &str, position: StoredPosition) -> Result<(), SqlServerError>);
async_fn!(ChangeLog::canonical_name(this: &ChangeLog) -> Result<String, SqlServerError>);
async_fn!(ChangeLog::capture_progress(this: &ChangeLog) -> Result<Option<CaptureProgress>, SqlServerError>);
async_fn!(ChangeLog::read_inserts(this: &ChangeLog, instance: &CaptureInstance, relation: &Relation, after: ChangePosition, until: LogPosition, limit: usize) -> Result<Vec<CapturedInsert>, SqlServerError>);

same_type!(ChangePosition, sqlserver::ChangePlace);
function!(ChangePosition::after(commit: LogPosition) -> ChangePosition);

async_fn!(Database::release_parts(this: &Database, assignment: &mut Share, count: usize) -> Result<(), SqlServerError>);
async_fn!(Database::sample_values(this: &Database, mapping: &TableMapping, column: &str) -> Result<Vec<String>, SqlServerError>);

same_type!(OutboxTables, sqlserver::Outboxes);

implements!(RowReader: TableReader);

local_async_fn!(Session::for_each_row(this: &Session, operation: &'static str, sql: &str, parameters: &[&dyn ToSql], callback: impl FnMut(Row)) -> Result<(), SqlServerError>);
async_fn!(Session::for_each_row(this: &Session, operation: &'static str, sql: &str, parameters: &[&dyn ToSql], callback: impl FnMut(Row) + Send + Sync) -> Result<(), SqlServerError>);

function!(SqlServerError::is_login_failure(this: &SqlServerError) -> bool);

implements!(SqlServerOptions: PollSource);

function!(sqlserver::pending_index_sql(mapping: &TableMapping) -> Option<String>);

function!(sqlserver::row_to_text(row: Row) -> Vec<Option<String>>);

function!(sqlserver::select_expression(column: &Column) -> String);

function!(sqlserver::to_postgres_type(name: &str, precision: u8, scale: u8, length: Option<i32>) -> (TypeOid, i32));
