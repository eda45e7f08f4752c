//! What 395c426 added to `outboxd::source::postgres`. Never edit this file.

use std::ops::Deref;

use outboxd::model::{Column, Lsn, Relation, RelationId, SlotName, SlotView};
use outboxd::source::poll::PollSource;
use outboxd::source::postgres::pgoutput::DecodeError;
use outboxd::source::postgres::{
    Backlog, CapturedTable, Database, DeadRow, DeadSelection, DeliveredRows, FetchSize, Frontier,
    Generated, HiddenRows, Inbound, Instance, Keep, NumberSource, OutboxColumn, OutboxFacts,
    Partition, Password, PublicationFacts, QueryResult, QueueColumns, QueueFacts, QueueOptions,
    QueueProblem, RecordedPosition, ReplicationStream, RouteStats, RowCondition, RowQuery,
    RowReader, RowSecurity, RowSelection, Server, ServerFacts, Share, Sharing, SlotCopy, SlotFacts,
    SlotRecord, Snapshot, SourceError, SourceOptions, Storage, StoredRow, StreamFacts,
    TemporarySlot,
};
use outboxd::source::table::{InvalidRow, TableReader};
use outboxd::source::{poll, postgres, table};
use secrecy::SecretString;

same_type!(poll::Backlog, Backlog);
constant!(Backlog::MAX_COUNT: u64);

same_type!(table::CapturedTable, CapturedTable);

async_fn!(Database::sample_values(this: &Database, table: &CapturedTable, column: &str) -> Result<Vec<String>, SourceError>);
async_fn!(Database::stream_facts_with_slot(this: &Database, options: &SourceOptions, slot: Option<SlotFacts>) -> Result<StreamFacts, SourceError>);
async_fn!(Database::skip_transaction(this: &Database, slot: &SlotName, commit: Lsn) -> Result<(), SourceError>);
async_fn!(Database::request_standby_feedback(this: &Database) -> Result<(), SourceError>);
async_fn!(Database::wait_for_free_slot(this: &Database, slot: &SlotName) -> Result<(), SourceError>);
async_fn!(Database::user_tables(this: &Database) -> Result<Vec<Relation>, SourceError>);

same_type!(poll::DeadRow, DeadRow);

same_type!(poll::DeadSelection, DeadSelection);

same_type!(table::DeliveredRows, DeliveredRows);

same_type!(table::FetchSize, FetchSize);

function!(Frontier::advance(this: &mut Frontier, result: &QueryResult));

same_type!(table::Generated, Generated);

same_type!(table::HiddenRows, HiddenRows);
function!(HiddenRows::fix_sql(this: &HiddenRows, table: &CapturedTable) -> String);

same_type!(poll::Instance, Instance);

same_type!(poll::Keep, Keep);

same_type!(poll::NumberSource, postgres::Numbers);
same_type!(poll::Numbers, postgres::Numbers);
same_type!(NumberSource, postgres::Numbers);

same_type!(table::OutboxColumn, OutboxColumn);

same_type!(table::OutboxFacts, OutboxFacts);
implements!(OutboxFacts: Deref);

same_type!(table::Partition, Partition);

function!(Password::fixed(password: SecretString) -> Password);
function!(Password::mark_rejected(this: &Password));

function!(PublicationFacts::slot_record(this: &PublicationFacts, slot: &SlotName) -> Option<SlotRecord>);

same_type!(QueryResult, postgres::Taken);

same_type!(poll::QueueColumns, QueueColumns);

same_type!(poll::QueueFacts, QueueFacts);

same_type!(poll::QueueOptions, QueueOptions);

same_type!(poll::QueueProblem, QueueProblem);
function!(QueueProblem::fix_sql(this: &QueueProblem) -> Option<String>);

same_type!(RecordedPosition, postgres::LeftAt);

async_fn!(ReplicationStream::peek(options: &SourceOptions, server: &Server) -> Result<(ReplicationStream, Inbound), SourceError>);
const_fn!(ReplicationStream::backend_pid(this: &ReplicationStream) -> i32);
const_fn!(ReplicationStream::is_local(this: &ReplicationStream) -> bool);

same_type!(RouteStats, postgres::RowsOfRoute);

same_type!(table::RowCondition, RowCondition);

same_type!(RowQuery<'static>, postgres::Wanted<'static>);

implements!(RowReader: TableReader);
async_fn!(RowReader::release_table_locks(this: &RowReader) -> Result<(), SourceError>);

same_type!(table::RowSecurity, RowSecurity);

same_type!(table::RowSelection, RowSelection);

function!(ServerFacts::setting(this: &ServerFacts, name: &str) -> Option<&str>);

same_type!(poll::Share, Share);
function!(Share::unclaimed(table: RelationId) -> Share);
async_fn!(Share::unlock_parts(this: &mut Share, database: &Database, count: usize) -> Result<(), SourceError>);

same_type!(poll::Sharing, Sharing);

async_fn!(SlotCopy::create(options: &SourceOptions, server: &Server) -> Result<SlotCopy, SourceError>);

async_fn!(Snapshot::begin(options: &SourceOptions, server: &Server) -> Result<Snapshot, SourceError>);
async_fn!(Snapshot::keep(this: Snapshot, slot: &SlotName) -> Result<(), SourceError>);

implements!(SourceError: From<DecodeError> + From<InvalidRow>);
function!(SourceError::is_cannot_connect_now(this: &SourceError) -> bool);

implements!(SourceOptions: PollSource);
function!(SourceOptions::with_login_url(this: &SourceOptions, url: &str, password: Option<SecretString>) -> Result<SourceOptions, SourceError>);

same_type!(table::Storage, Storage);

same_type!(table::StoredRow, StoredRow);
function!(StoredRow::from_texts(values: Vec<Option<String>>) -> StoredRow);
function!(StoredRow::get(this: &StoredRow, index: usize) -> Result<Option<&str>, InvalidRow>);

async_fn!(TemporarySlot::enable_failover(this: &mut TemporarySlot, slot: &SlotName) -> Result<(), SourceError>);

function!(postgres::can_store_uuid(id: &Column) -> bool);

async_fn!(postgres::check_accepts_connections(options: &SourceOptions, server: &Server) -> Result<(), SourceError>);

async_fn!(postgres::create_slot(database: &Database, slot: &SlotName) -> Result<Lsn, SourceError>);

function!(postgres::publication_comment(options: &SourceOptions, existing_publication: Option<&PublicationFacts>) -> String);

async_fn!(postgres::remember_external_slot(database: &Database, options: &SourceOptions, stream: &StreamFacts) -> Result<(), SourceError>);

async_fn!(postgres::view_slot(database: &Database, slot: &SlotName) -> Result<Option<SlotView>, SourceError>);
