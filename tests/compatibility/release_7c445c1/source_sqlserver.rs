//! `outboxd::source::sqlserver` as released in 7c445c1. Never edit this file.

use std::fmt::{Debug, Display};
use std::hash::Hash;
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use outboxd::model::{
    Column, ErrorClass, Relation, RelationId, Renewal, TableName, TableSelection, TypeOid,
    UnmatchedEntry,
};
use outboxd::source::postgres::{
    Backlog, DeadRow, DeadSelection, FetchSize, OutboxFacts, Queue, QueueFacts, QueueOptions,
    QueueProblem, RowCondition, RowSelection, Share, Sharing, StoredRow, Taken, Wanted,
};
use outboxd::source::sqlserver;
use outboxd::source::sqlserver::{
    ApplicationIntent, CaptureInstance, Captured, Change, ChangeLog, ChangePlace, Database,
    Encryption, Locking, LogPosition, Outboxes, ParseLogPositionError, RowReader, ServerState,
    ServerTrust, Session, SqlServerError, SqlServerLogin, SqlServerOptions, StoredPosition,
};
use outboxd::token::{TokenError, Tokens};
use secrecy::SecretString;
use tiberius::ToSql;

enumeration!(ApplicationIntent {
    ReadWrite,
    ReadOnly
});
implements!(ApplicationIntent: Copy + Debug + Eq + Send + Sync);

structure!(CaptureInstance {
    id: RelationId,
    name: String,
    source: RelationId,
    table: Option<TableName>,
    start: LogPosition,
});
implements!(CaptureInstance: Clone + Debug + Eq + Send + Sync);

structure!(Captured {
    position: LogPosition,
    age: i64
});
implements!(Captured: Copy + Debug + Eq + Send + Sync);

structure!(Change {
    place: ChangePlace,
    committed: i64,
    row: StoredRow
});
implements!(Change: Send + Sync);

implements!(ChangeLog: Send + Sync);
constant!(ChangeLog::MOST: u64);
async_fn!(ChangeLog::lag(this: &ChangeLog, behind: LogPosition) -> Result<u64, SqlServerError>);
async_fn!(ChangeLog::count(this: &ChangeLog, instance: &CaptureInstance, behind: LogPosition, until: LogPosition) -> Result<u64, SqlServerError>);
async_fn!(ChangeLog::retention(this: &ChangeLog) -> Result<Option<u64>, SqlServerError>);
async_fn!(ChangeLog::limited_columns(this: &ChangeLog, instance: &CaptureInstance) -> Result<Vec<(String, u64)>, SqlServerError>);
async_fn!(ChangeLog::claim(this: &ChangeLog, connector: &str) -> Result<bool, SqlServerError>);
async_fn!(ChangeLog::is_free(this: &ChangeLog, connector: &str) -> Result<bool, SqlServerError>);
async_fn!(ChangeLog::positions(this: &ChangeLog, kept_in: &TableName, connector: &str) -> Result<Option<Vec<StoredPosition>>, SqlServerError>);
async_fn!(ChangeLog::times_of_gap(this: &ChangeLog, kept_in: &TableName, connector: &str, until: LogPosition) -> Result<[Option<String>; 2], SqlServerError>);
async_fn!(ChangeLog::begin_at(this: &ChangeLog, kept_in: &TableName, connector: &str, position: StoredPosition) -> Result<(), SqlServerError>);
async_fn!(ChangeLog::store(this: &ChangeLog, kept_in: &TableName, connector: &str, before: LogPosition, position: LogPosition) -> Result<(), SqlServerError>);
async_fn!(ChangeLog::connect(options: &SqlServerOptions) -> Result<ChangeLog, SqlServerError>);
function!(ChangeLog::server(this: &ChangeLog) -> &str);
function!(ChangeLog::name(this: &ChangeLog) -> &str);
async_fn!(ChangeLog::spelled_name(this: &ChangeLog) -> Result<String, SqlServerError>);
async_fn!(ChangeLog::is_enabled(this: &ChangeLog) -> Result<bool, SqlServerError>);
async_fn!(ChangeLog::instances(this: &ChangeLog) -> Result<Vec<CaptureInstance>, SqlServerError>);
async_fn!(ChangeLog::columns(this: &ChangeLog, instance: &CaptureInstance, table: &TableName) -> Result<OutboxFacts, SqlServerError>);
async_fn!(ChangeLog::captured(this: &ChangeLog) -> Result<Option<Captured>, SqlServerError>);
async_fn!(ChangeLog::inserted(this: &ChangeLog, instance: &CaptureInstance, relation: &Relation, behind: ChangePlace, until: LogPosition, most: usize) -> Result<Vec<Change>, SqlServerError>);

structure!(ChangePlace {
    commit: LogPosition,
    command: i32,
    sequence: LogPosition
});
implements!(ChangePlace: Copy + Debug + Ord + Send + Sync);
function!(ChangePlace::behind(commit: LogPosition) -> ChangePlace);

implements!(Database: Send + Sync);
async_fn!(Database::dead_rows(this: &Database, queue: &Queue, id: &str, which: &DeadSelection, limit: usize) -> Result<Vec<DeadRow>, SqlServerError>);
async_fn!(Database::retry(this: &Database, queue: &Queue, id: &str, which: &DeadSelection) -> Result<Vec<DeadRow>, SqlServerError>);
async_fn!(Database::discard(this: &Database, queue: &Queue, id: &str, which: &DeadSelection, reason: &str) -> Result<Vec<DeadRow>, SqlServerError>);
async_fn!(Database::state(this: &Database) -> Result<ServerState, SqlServerError>);
async_fn!(Database::locking(this: &Database, table: &TableName) -> Result<Locking, SqlServerError>);
async_fn!(Database::outboxes(this: &Database, selection: &TableSelection) -> Result<Outboxes, SqlServerError>);
async_fn!(Database::queue(this: &Database, outbox: &OutboxFacts, key: &str, options: &QueueOptions) -> Result<Result<Queue, Vec<QueueProblem>>, SqlServerError>);
async_fn!(Database::queue_facts(this: &Database, queue: &Queue) -> Result<QueueFacts, SqlServerError>);
async_fn!(Database::take(this: &Database, queue: &Queue, share: &Share, wanted: Wanted<'_>) -> Result<Taken, SqlServerError>);
async_fn!(Database::settle(this: &Database, queue: &Queue, numbers: &mut [i64]) -> Result<u64, SqlServerError>);
async_fn!(Database::release_rows(this: &Database) -> Result<(), SqlServerError>);
async_fn!(Database::refuse(this: &Database, queue: &Queue, number: i64, reason: &str) -> Result<Option<i32>, SqlServerError>);
async_fn!(Database::join(this: &Database, table: RelationId, sharing: Sharing) -> Result<Share, SqlServerError>);
async_fn!(Database::take_share(this: &Database, share: &mut Share) -> Result<usize, SqlServerError>);
async_fn!(Database::give_back(this: &Database, share: &mut Share, count: usize) -> Result<(), SqlServerError>);
async_fn!(Database::backlog(this: &Database, queue: &Queue) -> Result<Backlog, SqlServerError>);
async_fn!(Database::dead_keys(this: &Database, queue: &Queue, limit: usize) -> Result<Vec<String>, SqlServerError>);
async_fn!(Database::some_values(this: &Database, queue: &Queue, column: &str) -> Result<Vec<String>, SqlServerError>);
async_fn!(Database::clean_up(this: &Database, queue: &Queue, after: i64) -> Result<(Option<i64>, u64), SqlServerError>);
async_fn!(Database::connect(options: &SqlServerOptions) -> Result<Database, SqlServerError>);
function!(Database::server(this: &Database) -> &str);
function!(Database::name(this: &Database) -> &str);

enumeration!(Encryption {
    Optional,
    Mandatory,
    Strict
});
implements!(Encryption: Copy + Debug + Eq + Send + Sync);

structure!(Locking {
    reads_versions: bool,
    escalates: bool,
    locks_rows: bool
});
implements!(Locking: Copy + Debug + Eq + Send + Sync);

implements!(LogPosition: Copy + Debug + Default + Display + FromStr<Err = ParseLogPositionError> + Hash + Ord + Send + Sync);
constant!(LogPosition::NONE: LogPosition);
function!(LogPosition::is_none(this: LogPosition) -> bool);
function!(LogPosition::next(this: LogPosition) -> LogPosition);
function!(LogPosition::previous(this: LogPosition) -> LogPosition);
function!(LogPosition::literal(this: LogPosition) -> String);

structure!(Outboxes { tables: Vec<OutboxFacts>, unmatched: Vec<UnmatchedEntry> });
implements!(Outboxes: Clone + Debug + Send + Sync);

structure!(ParseLogPositionError {});
implements!(ParseLogPositionError: Copy + Eq + std::error::Error + Send + Sync);

implements!(RowReader: Send + Sync);
function!(RowReader::new(database: Database) -> RowReader);
async_fn!(RowReader::count(this: &RowReader, outbox: &OutboxFacts, selection: &RowSelection) -> Result<u64, SqlServerError>);
async_fn!(RowReader::each(this: &RowReader, outbox: &OutboxFacts, columns: &[&str], selection: &RowSelection, tell: &mut (dyn FnMut(Vec<Option<String>>) + Send)) -> Result<(), SqlServerError>);
async_fn!(RowReader::open(this: &RowReader, outbox: &OutboxFacts, selection: &RowSelection) -> Result<Relation, SqlServerError>);
async_fn!(RowReader::fetch(this: &RowReader, fetch_size: &mut FetchSize) -> Result<Vec<StoredRow>, SqlServerError>);

structure!(ServerState {
    version: String,
    is_azure: bool,
    user: String
});
implements!(ServerState: Clone + Debug + Eq + Send + Sync);

enumeration!(ServerTrust { System, File(PathBuf), Any });
implements!(ServerTrust: Clone + Debug + Eq + Send + Sync);

implements!(Session: Send + Sync);
async_fn!(Session::connect(options: &SqlServerOptions, database: &str) -> Result<Session, SqlServerError>);
function!(Session::server(this: &Session) -> &str);
async_fn!(Session::batch(this: &Session, doing: &'static str, sql: &str) -> Result<Vec<Vec<tiberius::Row>>, SqlServerError>);
async_fn!(Session::query(this: &Session, doing: &'static str, sql: &str, parameters: &[&dyn ToSql]) -> Result<Vec<Vec<tiberius::Row>>, SqlServerError>);
local_async_fn!(Session::each(this: &Session, doing: &'static str, sql: &str, parameters: &[&dyn ToSql], tell: impl FnMut(tiberius::Row)) -> Result<(), SqlServerError>);
async_fn!(Session::each(this: &Session, doing: &'static str, sql: &str, parameters: &[&dyn ToSql], tell: impl FnMut(tiberius::Row) + Send + Sync) -> Result<(), SqlServerError>);

enumeration!(SqlServerError {
    Io { server: String, doing: &'static str, source: std::io::Error },
    Server { doing: &'static str, number: u32, message: String, hint: String },
    Protocol { server: String, doing: &'static str, what: String },
    Tls { server: String, why: String },
    Token(TokenError),
    Unusable(String),
    NotYet(String),
});
implements!(SqlServerError: std::error::Error + Send + Sync);
function!(SqlServerError::class(this: &SqlServerError) -> ErrorClass);
function!(SqlServerError::is_login(this: &SqlServerError) -> bool);
function!(SqlServerError::number(this: &SqlServerError) -> Option<u32>);

enumeration!(SqlServerLogin { Password { user: String, password: SecretString }, Tokens(Tokens) });
implements!(SqlServerLogin: Clone + Debug + Send + Sync);

structure!(SqlServerOptions {
    host: String,
    port: Option<u16>,
    instance: Option<String>,
    database: String,
    login: SqlServerLogin,
    renewal: Option<Renewal<SqlServerOptions>>,
    encryption: Encryption,
    trust: ServerTrust,
    host_name_in_certificate: Option<String>,
    intent: ApplicationIntent,
    connect_timeout: Duration,
    command_timeout: Duration,
    application_name: String,
    tables: TableSelection,
});
implements!(SqlServerOptions: Clone + Debug + Send + Sync);

structure!(StoredPosition {
    table: RelationId,
    position: LogPosition
});
implements!(StoredPosition: Copy + Debug + Eq + Send + Sync);

function!(sqlserver::bracketed(name: &str) -> String);
function!(sqlserver::delivered(queue: &Queue) -> RowCondition);
function!(sqlserver::literal(text: &str) -> String);
function!(sqlserver::quoted(table: &TableName) -> String);
function!(sqlserver::reading(column: &Column) -> String);
function!(sqlserver::statement_of_pending_index(queue: &Queue) -> Option<String>);
function!(sqlserver::texts(row: tiberius::Row) -> Vec<Option<String>>);
function!(sqlserver::type_of(name: &str, precision: u8, scale: u8, length: Option<i32>) -> (TypeOid, i32));
