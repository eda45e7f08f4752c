//! `outboxd::source::postgres` as released in 7c445c1. Never edit this file.

use std::collections::HashMap;
use std::fmt::{Debug, Display};
use std::path::PathBuf;
use std::time::Duration;

use bytes::BytesMut;
use outboxd::model::{
    Begin, Column, ColumnFacts, ConfirmedLsn, ErrorClass, Lsn, NameFilter, PassedOver,
    PublicationName, Relation, RelationId, Renewal, Row, SlotName, SlotView, TableFacts,
    TableFilter, TableFilterError, TableKind, TableName, TableSelection, TableWay, Timestamp,
    TypeOid, UnmatchedEntry, Way, Xid,
};
use outboxd::source::postgres;
use outboxd::source::postgres::pgoutput::{Commit, DecodeError, LogicalMessage, Message, OldRow};
use outboxd::source::postgres::walmsg::{Keepalive, StatusUpdate, WalMessage, XLogData};
use outboxd::source::postgres::{
    Authorities, Backlog, Blocker, CapturedTable, CleaningFacts, ClientCertificate, Database,
    DeadRow, DeadSelection, DeliveredRows, Facts, FetchSize, Frontier, Generated, HiddenRows,
    Horizon, Inbound, Instance, Keep, LeftAt, Numbers, OtherTable, OutboxColumn, OutboxFacts,
    Partition, Password, Pending, PlannedQueue, PublicationAutocreate, PublicationFacts,
    PublishedTable, Queue, QueueColumns, QueueFacts, QueueOptions, QueueProblem, QueuedRow,
    ReplicationStream, RoleFacts, RowCondition, RowReader, RowSecurity, RowSelection, RowsOfRoute,
    Server, ServerFacts, ServerList, ServerListError, Share, Sharing, SlotCopy, SlotFacts,
    SlotHistory, SlotHolder, SlotReads, SlotRecord, Snapshot, SnapshotMode, SnapshotSession,
    SourceError, SourceOptions, SslMode, Standbys, Storage, StoredRow, StreamEvent, StreamFacts,
    SystemIdentity, Taken, TemporarySlot, TlsOptions, Wanted, pgoutput, walmsg,
};
use outboxd::token::Tokens;
use secrecy::SecretString;
use serde::Deserialize;

constant!(postgres::APPLICATION_NAME: &str);

enumeration!(Authorities { System, File(PathBuf) });
implements!(Authorities: Clone + Debug + Eq + Send + Sync);

structure!(Backlog {
    pending: u64,
    dead: u64,
    oldest: f64
});
implements!(Backlog: Copy + Debug + Default + Display + PartialEq + Send + Sync);
constant!(Backlog::MOST: u64);

structure!(Blocker {
    who: String,
    end: String
});
implements!(Blocker: Clone + Debug + Eq + Send + Sync);

structure!(CapturedTable {
    id: RelationId,
    name: TableName,
    usable_identity: bool,
    partitioned: bool,
    logged: bool,
});
implements!(CapturedTable: Clone + Debug + Eq + Send + Sync);
function!(CapturedTable::quoted(this: &CapturedTable) -> String);

structure!(CleaningFacts { may_delete: bool, jobs: Option<Vec<i64>> });
implements!(CleaningFacts: Clone + Debug + Default + Eq + Send + Sync);

structure!(ClientCertificate {
    certificate: PathBuf,
    key: PathBuf
});
implements!(ClientCertificate: Clone + Debug + Eq + Send + Sync);

same_type!(postgres::ColumnFacts, ColumnFacts);

implements!(Database: Send + Sync);
async_fn!(Database::connect(options: &SourceOptions) -> Result<Database, SourceError>);
async_fn!(Database::connect_to(options: &SourceOptions, server: &Server) -> Result<Database, SourceError>);
async_fn!(Database::prepare_for_polling(this: &Database, longest: Duration) -> Result<(), SourceError>);
async_fn!(Database::notified(this: &Database));
async_fn!(Database::ended(this: &mut Database) -> bool);
async_fn!(Database::limit_statements(this: &Database, limit: Duration) -> Result<(), SourceError>);
function!(Database::server(this: &Database) -> &Server);
async_fn!(Database::tables(this: &Database) -> Result<Vec<CapturedTable>, SourceError>);
async_fn!(Database::count_rows(this: &Database, table: &CapturedTable, limit: i64) -> Result<i64, SourceError>);
async_fn!(Database::queue(this: &Database, outbox: &OutboxFacts, key: &str, options: &QueueOptions) -> Result<Result<Queue, Vec<QueueProblem>>, SourceError>);
async_fn!(Database::queue_facts(this: &Database, queue: &Queue, role: Option<&str>) -> Result<QueueFacts, SourceError>);
async_fn!(Database::slot_read_now(this: &Database) -> Result<Option<String>, SourceError>);
async_fn!(Database::shares_its_process_with(this: &Database, other: &Database) -> Result<bool, SourceError>);
async_fn!(Database::planned_queue(this: &Database, outbox: &OutboxFacts, key: &str, options: &QueueOptions) -> Result<Result<PlannedQueue, Vec<QueueProblem>>, SourceError>);
async_fn!(Database::release_rows(this: &Database) -> Result<(), SourceError>);
async_fn!(Database::change(this: &Database, statement: &str) -> Result<(), SourceError>);
async_fn!(Database::heartbeat(this: &Database, query: &str) -> Result<(), SourceError>);
async_fn!(Database::publication_begins_at(this: &Database, options: &SourceOptions) -> Result<Option<Lsn>, SourceError>);
async_fn!(Database::backend(this: &Database) -> Result<i32, SourceError>);
async_fn!(Database::blockers_of(this: &Database, backend: i32) -> Result<Vec<Blocker>, SourceError>);
async_fn!(Database::table_facts(this: &Database, id: RelationId) -> Result<TableFacts, SourceError>);
async_fn!(Database::prepare_for_cleaning(this: &Database) -> Result<(), SourceError>);
async_fn!(Database::rows_by_route(this: &Database, outbox: &OutboxFacts, route: &str, time: Option<&str>) -> Result<Vec<RowsOfRoute>, SourceError>);
async_fn!(Database::delete_events(this: &Database, outbox: &OutboxFacts, arg2: (&Column, &[String]), arg3: (&str, &[String])) -> Result<u64, SourceError>);
async_fn!(Database::cleaning_facts(this: &Database, outbox: &OutboxFacts, role: &str) -> Result<CleaningFacts, SourceError>);
async_fn!(Database::horizon(this: &Database, options: &SourceOptions) -> Result<Horizon, SourceError>);
async_fn!(Database::written_since(this: &Database, outbox: &OutboxFacts, id_column: &str, since: Xid, most: usize, tell: &mut (dyn FnMut(&str, Xid) + Send)) -> Result<bool, SourceError>);
async_fn!(Database::pending(this: &Database, stream: &StreamFacts, options: &SourceOptions) -> Result<Pending, SourceError>);
async_fn!(Database::role_facts(this: &Database, name: Option<&str>) -> Result<Option<RoleFacts>, SourceError>);
async_fn!(Database::server_facts(this: &Database) -> Result<ServerFacts, SourceError>);
async_fn!(Database::slot_facts(this: &Database, slot: &SlotName) -> Result<Option<SlotFacts>, SourceError>);
async_fn!(Database::some_values(this: &Database, table: &CapturedTable, column: &str) -> Result<Vec<String>, SourceError>);
async_fn!(Database::has_rows(this: &Database, table: &CapturedTable) -> Result<bool, SourceError>);
async_fn!(Database::facts(this: &Database, options: &SourceOptions) -> Result<Facts, SourceError>);
async_fn!(Database::facts_for_role(this: &Database, options: &SourceOptions) -> Result<Facts, SourceError>);
async_fn!(Database::stream_facts(this: &Database, options: &SourceOptions) -> Result<StreamFacts, SourceError>);
async_fn!(Database::stream_facts_beside(this: &Database, options: &SourceOptions, slot: Option<SlotFacts>) -> Result<StreamFacts, SourceError>);
async_fn!(Database::polled_tables(this: &Database, options: &SourceOptions, role: Option<&str>) -> Result<StreamFacts, SourceError>);
async_fn!(Database::pass_over(this: &Database, slot: &SlotName, commit: Lsn) -> Result<(), SourceError>);
async_fn!(Database::shapes(this: &Database) -> Result<Vec<Relation>, SourceError>);
async_fn!(Database::claim_slot(this: &Database, slot: &SlotName) -> Result<(), SourceError>);
async_fn!(Database::claim_setup(this: &Database) -> Result<(), SourceError>);
async_fn!(Database::create_slot(this: &Database, options: &SourceOptions) -> Result<Lsn, SourceError>);
async_fn!(Database::drop_slot(this: &Database, slot: &SlotName) -> Result<(), SourceError>);
async_fn!(Database::slot_history(this: &Database, options: &SourceOptions, stream: &StreamFacts) -> Result<SlotHistory, SourceError>);
async_fn!(Database::standbys(this: &Database, slot: &SlotName) -> Result<Standbys, SourceError>);
async_fn!(Database::let_standbys_speak(this: &Database) -> Result<(), SourceError>);
async_fn!(Database::slot_is_free(this: &Database, slot: &SlotName) -> Result<(), SourceError>);

structure!(DeadRow {
    id: String,
    key: Option<String>,
    attempts: Option<i32>,
    error: Option<String>,
    written: Option<String>,
});
implements!(DeadRow: Clone + Debug + Eq + Send + Sync);

enumeration!(DeadSelection { All, Ids(Vec<String>) });
implements!(DeadSelection: Clone + Debug + Eq + Send + Sync);

implements!(DeliveredRows: Clone + Debug + Eq + Send + Sync);

structure!(Facts { server: ServerFacts, role: Option<RoleFacts>, stream: StreamFacts });
implements!(Facts: Clone + Debug + Send + Sync);

implements!(FetchSize: Debug + Default + Send + Sync);
function!(FetchSize::rows(this: &FetchSize) -> usize);
function!(['r] FetchSize::learn(this: &mut FetchSize, rows: impl ExactSizeIterator<Item = &'r StoredRow>));

implements!(Frontier: Clone + Debug + Default + Eq + Send + Sync);
function!(Frontier::after(this: &Frontier) -> i64);
function!(Frontier::passed(this: &mut Frontier, taken: &Taken));

enumeration!(Generated { Publishable, Unpublishable, Virtual { stored: String } });
implements!(Generated: Clone + Debug + Eq + Send + Sync);

structure!(HiddenRows { role: String, policies: Vec<String>, restrictive: bool });
implements!(HiddenRows: Clone + Debug + Display + Eq + Send + Sync);
function!(HiddenRows::remedy(this: &HiddenRows, table: &CapturedTable) -> String);

structure!(Horizon {
    oldest_running: Xid,
    log_end: Lsn,
    publication: Option<String>,
    changed_since_mark: bool,
    changed_since_slot: bool,
});
implements!(Horizon: Clone + Debug + Eq + Send + Sync);

implements!(Inbound: Debug + Default + Send + Sync);
function!(Inbound::copy_data(this: &Inbound) -> std::io::Result<Option<&[u8]>>);
function!(Inbound::consume_copy_data(this: &mut Inbound) -> std::io::Result<()>);
function!(Inbound::holding(bytes: &[u8]) -> Inbound);
function!(Inbound::pass_over(this: &mut Inbound) -> std::io::Result<bool>);
function!(Inbound::unread(this: &Inbound) -> &[u8]);

structure!(Instance {
    pid: i32,
    application: Option<String>,
    role: Option<String>,
    client: Option<String>,
    since: Option<String>,
    parts: u32,
});
implements!(Instance: Clone + Debug + Eq + Send + Sync);

enumeration!(Keep { Forever, Days(u32), NotAtAll });
implements!(Keep: Copy + Debug + Eq + Send + Sync);

structure!(LeftAt {
    position: Lsn,
    oldest_running: Xid
});
implements!(LeftAt: Copy + Debug + Eq + Send + Sync);

constant!(postgres::NOTIFICATIONS: &str);

enumeration!(Numbers { Sequence { name: String, cached: i64 }, Application, Database });
implements!(Numbers: Clone + Debug + Eq + Send + Sync);

structure!(OtherTable { name: TableName, kind: TableKind, columns: Vec<String> });
implements!(OtherTable: Clone + Debug + Eq + Send + Sync);

structure!(OutboxColumn { column: Column, generated: Option<Generated>, published: bool });
implements!(OutboxColumn: Clone + Debug + Eq + Send + Sync);

structure!(OutboxFacts {
    table: CapturedTable,
    primary_key: bool,
    partitions: Vec<Partition>,
    roots: Vec<TableName>,
    children: Vec<TableName>,
    identity: Option<Vec<String>>,
    columns: Vec<OutboxColumn>,
    facts: TableFacts,
    may_use_schema: bool,
    may_select: bool,
    row_security: RowSecurity,
    owned: bool,
});
implements!(OutboxFacts: Clone + Debug + Send + Sync);
function!(OutboxFacts::relation(this: &OutboxFacts) -> Relation);
function!(OutboxFacts::member(this: &OutboxFacts) -> String);

same_type!(postgres::Pace, FetchSize);

structure!(Partition {
    name: TableName,
    storage: Storage
});
implements!(Partition: Clone + Debug + Eq + Send + Sync);

same_type!(postgres::PassedOver, PassedOver);

enumeration!(Password { Text(SecretString), Token(Tokens) });
implements!(Password: Clone + Debug + Send + Sync);
async_fn!(Password::read(this: &Password) -> Result<SecretString, SourceError>);
function!(Password::was_refused(this: &Password));

enumeration!(Pending { Rows(u64), AtLeast(u64), Unknown(String) });
implements!(Pending: Clone + Debug + Eq + Send + Sync);

structure!(PlannedQueue {
    queue: Queue,
    processed: Option<&'static str>,
    columns: Vec<&'static str>,
    index: Option<String>,
});
implements!(PlannedQueue: Clone + Debug + Send + Sync);

enumeration!(PublicationAutocreate {
    Disabled,
    Filtered,
    Unsaid,
    AllTables,
    NoTables
});
implements!(PublicationAutocreate: Copy + Debug + Eq + Send + Sync);

structure!(PublicationFacts {
    all_tables: bool,
    inserts: bool,
    updates: bool,
    deletes: bool,
    truncates: bool,
    generated_columns: bool,
    via_root: bool,
    may_alter: bool,
    comment: Option<String>,
    older_than_slot: Option<bool>,
    tables: Vec<PublishedTable>,
});
implements!(PublicationFacts: Clone + Debug + Default + Eq + Send + Sync);
function!(PublicationFacts::marks(this: &PublicationFacts, slot: &SlotName) -> bool);
function!(PublicationFacts::published_as(this: &PublicationFacts, outbox: &OutboxFacts) -> Option<Vec<&PublishedTable>>);
function!(['o] PublicationFacts::lacks(this: &PublicationFacts, outboxes: &'o [OutboxFacts]) -> Vec<&'o OutboxFacts>);
function!(PublicationFacts::has(this: &PublicationFacts, name: &TableName) -> bool);
function!(PublicationFacts::record_of(this: &PublicationFacts, slot: &SlotName) -> Option<SlotRecord>);

structure!(PublishedTable {
    name: TableName,
    columns: Option<Vec<String>>,
    has_column_list: bool,
    row_filter: Option<String>,
    filter_columns: Vec<String>,
});
implements!(PublishedTable: Clone + Debug + Eq + Send + Sync);

implements!(Queue: Clone + Debug + Send + Sync);
async_fn!(Queue::backlog(this: &Queue, database: &Database) -> Result<Backlog, SourceError>);
function!(Queue::cleans_up(this: &Queue) -> bool);
async_fn!(Queue::clean_up(this: &Queue, database: &Database, after: i64) -> Result<(Option<i64>, u64), SourceError>);
function!(Queue::marks_rows(columns: &[Column]) -> bool);
function!(Queue::read_only(this: &mut Queue, is_needed: impl Fn(usize) -> bool));
function!(Queue::relation(this: &Queue) -> &Relation);
function!(Queue::attempts(this: &Queue) -> Option<&str>);
function!(Queue::created(this: &Queue) -> Option<usize>);
function!(Queue::order_column(this: &Queue) -> &str);
function!(Queue::created_column(this: &Queue) -> Option<&str>);
function!(Queue::keep(this: &Queue) -> Keep);
function!(Queue::error(this: &Queue) -> Option<&str>);
function!(Queue::knows_age_of_delivered(this: &Queue) -> bool);
function!(Queue::knows_age(this: &Queue) -> bool);
function!(Queue::pending_index(this: &Queue) -> Option<String>);
function!(Queue::written(this: &Queue) -> Vec<&str>);
function!(Queue::delivered(this: &Queue) -> RowCondition);
async_fn!(Queue::dead_keys(this: &Queue, database: &Database, limit: usize) -> Result<Vec<String>, SourceError>);
async_fn!(Queue::dead_rows(this: &Queue, database: &Database, id: &str, which: &DeadSelection, limit: usize) -> Result<Vec<DeadRow>, SourceError>);
async_fn!(Queue::retry(this: &Queue, database: &Database, id: &str, which: &DeadSelection) -> Result<Vec<DeadRow>, SourceError>);
async_fn!(Queue::discard(this: &Queue, database: &Database, id: &str, which: &DeadSelection, reason: &str) -> Result<Vec<DeadRow>, SourceError>);
async_fn!(Queue::instances(this: &Queue, database: &Database) -> Result<Vec<Instance>, SourceError>);
function!(Queue::numbering(this: &Queue) -> &str);
async_fn!(Queue::take(this: &Queue, database: &Database, share: &Share, wanted: Wanted<'_>) -> Result<Taken, SourceError>);
async_fn!(Queue::settle(this: &Queue, database: &Database, numbers: &mut [i64]) -> Result<u64, SourceError>);
async_fn!(Queue::refuse(this: &Queue, database: &Database, number: i64, reason: &str) -> Result<Option<i32>, SourceError>);

structure!(QueueColumns {
    order: Option<String>,
    processed: Option<String>,
    created: Option<String>,
    attempts: Option<String>,
    error: Option<String>,
});
implements!(QueueColumns: Clone + Debug + Default + Eq + Send + Sync);

structure!(QueueFacts {
    role: String,
    not_updatable: Vec<String>,
    may_delete: bool,
    has_pending_index: bool,
    numbers: Numbers,
    notifies: bool,
});
implements!(QueueFacts: Clone + Debug + Eq + Send + Sync);

structure!(QueueOptions {
    keep: Keep,
    max_attempts: i32,
    columns: QueueColumns
});
implements!(QueueOptions: Clone + Debug + Eq + Send + Sync);

enumeration!(QueueProblem {
    Column { table: TableName, column: String, key: &'static str, takes: &'static str },
    NoOrder { table: TableName },
    NotUnique { table: TableName, column: String },
    NoProcessed { table: TableName },
});
implements!(QueueProblem: Clone + Eq + std::error::Error + Send + Sync);
function!(QueueProblem::remedy(this: &QueueProblem) -> Option<String>);

fields!(QueuedRow { number: i64 });
implements!(QueuedRow: Send + Sync);
function!(QueuedRow::row(this: &QueuedRow) -> &StoredRow);

implements!(ReplicationStream: Send + Sync);
async_fn!(ReplicationStream::start(options: &SourceOptions, server: &Server, wal_sender_timeout: Option<Duration>) -> Result<(ReplicationStream, Inbound, SystemIdentity), SourceError>);
const_fn!(ReplicationStream::process(this: &ReplicationStream) -> i32);
const_fn!(ReplicationStream::is_near(this: &ReplicationStream) -> bool);
async_fn!(ReplicationStream::receive(this: &mut ReplicationStream, inbound: &mut Inbound) -> Result<usize, SourceError>);
function!(['a] ReplicationStream::data(this: &ReplicationStream, inbound: &'a Inbound) -> Result<Option<&'a [u8]>, SourceError>);
function!(ReplicationStream::event(this: &ReplicationStream, inbound: &mut Inbound) -> Result<StreamEvent, SourceError>);
function!(ReplicationStream::between_transactions(this: &ReplicationStream, error: SourceError) -> SourceError);
async_fn!(ReplicationStream::send(this: &mut ReplicationStream, confirmed: ConfirmedLsn, reply_requested: bool) -> Result<(), SourceError>);
async_fn!(ReplicationStream::finish(this: ReplicationStream, inbound: Inbound, last: ConfirmedLsn) -> Result<(), SourceError>);

structure!(RoleFacts {
    name: String,
    superuser: bool,
    login: bool,
    replication: bool,
    may_connect: bool,
    may_create: bool,
});
implements!(RoleFacts: Clone + Debug + Eq + Send + Sync);

enumeration!(RowCondition {
    OneOf { column: String, texts: Vec<String> },
    Since { column: String, text: String },
    Until { column: String, text: String },
    NoneOf { column: String, texts: Vec<String> },
    SinceTransaction(Xid),
    Delivered(DeliveredRows),
});
implements!(RowCondition: Clone + Debug + Eq + Send + Sync);

implements!(RowReader: Send + Sync);
async_fn!(RowReader::begin(session: Database, major_version: u32, snapshot: Option<&str>) -> Result<RowReader, SourceError>);
async_fn!(RowReader::count(this: &RowReader, outbox: &OutboxFacts, selection: &RowSelection) -> Result<u64, SourceError>);
async_fn!(RowReader::open(this: &RowReader, outbox: &OutboxFacts, selection: &RowSelection) -> Result<Relation, SourceError>);
async_fn!(RowReader::each(this: &RowReader, outbox: &OutboxFacts, columns: &[&str], selection: &RowSelection, tell: &mut (dyn FnMut(&StoredRow) -> Result<(), SourceError> + Send)) -> Result<(), SourceError>);
async_fn!(RowReader::fetch(this: &RowReader, fetch_size: &mut FetchSize) -> Result<Vec<StoredRow>, SourceError>);
async_fn!(RowReader::close(this: &RowReader) -> Result<(), SourceError>);
async_fn!(RowReader::let_go(this: &RowReader) -> Result<(), SourceError>);

enumeration!(RowSecurity { Off, Open, Hides(HiddenRows) });
implements!(RowSecurity: Clone + Debug + Default + Eq + Send + Sync);

structure!(RowSelection { conditions: Vec<RowCondition>, order_by: Vec<String> });
implements!(RowSelection: Clone + Debug + Default + Eq + Send + Sync);

structure!(RowsOfRoute { route: Option<String>, rows: u64, oldest: Option<f64> });
implements!(RowsOfRoute: Clone + Debug + PartialEq + Send + Sync);

implements!(Server: Clone + Debug + Display + Eq + Send + Sync);

structure!(ServerFacts {
    version: i32,
    database: String,
    in_recovery: bool,
    on_rds: bool,
    slots: i64,
    physical_slots: i64,
    walsenders: i64,
    settings: HashMap<String, (String, String)>,
});
implements!(ServerFacts: Clone + Debug + Send + Sync);
function!(ServerFacts::major_version(this: &ServerFacts) -> u32);
function!(ServerFacts::shown(this: &ServerFacts, name: &str) -> Option<&str>);
function!(ServerFacts::number(this: &ServerFacts, name: &str) -> Option<i64>);
function!(ServerFacts::wal_sender_timeout(this: &ServerFacts) -> Option<Duration>);

implements!(ServerList: Clone + Debug + Display + Eq + Send + Sync);
function!(ServerList::only(this: &ServerList) -> Option<(String, u16)>);
function!(ServerList::new(hosts: &str, ports: &str) -> Result<ServerList, ServerListError>);

enumeration!(ServerListError {
    EmptyHost(usize),
    Port(String),
    Count { hosts: usize, ports: usize },
});
implements!(ServerListError: Eq + std::error::Error + Send + Sync);

implements!(Share: Debug + Send + Sync);
async_fn!(Share::join(database: &Database, table: RelationId, sharing: Sharing) -> Result<Share, SourceError>);
function!(Share::of_nobody(table: RelationId) -> Share);
function!(Share::is_empty(this: &Share) -> bool);
function!(Share::size(this: &Share) -> usize);
function!(Share::locks_rows(this: &Share) -> bool);
async_fn!(Share::take(this: &mut Share, database: &Database) -> Result<usize, SourceError>);
async_fn!(Share::give_back(this: &mut Share, database: &Database, count: usize) -> Result<(), SourceError>);

enumeration!(Sharing { One, Keys, Rows });
implements!(Sharing: Copy + Debug + Eq + Send + Sync);

implements!(SlotCopy: Send + Sync);
async_fn!(SlotCopy::make(options: &SourceOptions, server: &Server) -> Result<SlotCopy, SourceError>);
async_fn!(SlotCopy::read(this: SlotCopy, options: &SourceOptions) -> Result<(ReplicationStream, Inbound), SourceError>);

structure!(SlotFacts {
    slot_type: String,
    plugin: Option<String>,
    database: Option<String>,
    temporary: bool,
    active: bool,
    restart_lsn: Option<Lsn>,
    confirmed_flush_lsn: Option<Lsn>,
    catalog_xmin: Option<Xid>,
    catalog_xmin_age: Option<i64>,
    wal_status: Option<String>,
    safe_wal_size: Option<i64>,
    wal_limit: Option<u64>,
    two_phase: bool,
    conflicting: Option<bool>,
    failover: Option<bool>,
    synced: Option<bool>,
    inactive_since: Option<String>,
    inactive_seconds: Option<f64>,
    invalidation_reason: Option<String>,
    holder: Option<SlotHolder>,
    standbys: Vec<Option<String>>,
    here: String,
    server_lsn: Option<Lsn>,
});
implements!(SlotFacts: Clone + Debug + Default + Deserialize<'static> + Send + Sync);
function!(SlotFacts::retained_bytes(this: &SlotFacts) -> Option<u64>);
function!(SlotFacts::confirmed_lag_bytes(this: &SlotFacts) -> Option<u64>);
function!(SlotFacts::view(this: &SlotFacts) -> SlotView);
function!(SlotFacts::is_lost(this: &SlotFacts) -> bool);

enumeration!(SlotHistory { Unbroken, LeftAt(LeftAt), Younger });
implements!(SlotHistory: Copy + Debug + Eq + Send + Sync);

structure!(SlotHolder {
    pid: i32,
    application: Option<String>,
    role: Option<String>,
    client: Option<String>,
    sent_lsn: Option<Lsn>,
});
implements!(SlotHolder: Clone + Debug + Deserialize<'static> + Eq + Send + Sync);
function!(SlotHolder::is_outboxd(this: &SlotHolder) -> bool);

structure!(SlotReads {
    transactions: u64,
    system: String,
    since: i64
});
implements!(SlotReads: Clone + Debug + Eq + Send + Sync);

structure!(SlotRecord {
    confirmed: Lsn,
    oldest_running: Xid,
    reads: SlotReads,
    is_last: bool
});
implements!(SlotRecord: Clone + Debug + Eq + Send + Sync);
function!(SlotRecord::left_at(this: &SlotRecord, now: &SlotReads) -> Option<LeftAt>);

implements!(Snapshot: Send + Sync);
function!(Snapshot::consistent_point(this: &Snapshot) -> Lsn);
function!(Snapshot::rows(this: &Snapshot) -> &RowReader);
async_fn!(Snapshot::finish(this: Snapshot) -> Result<(TemporarySlot, Database), SourceError>);

enumeration!(SnapshotMode {
    NoData,
    Initial,
    WhenNeeded
});
implements!(SnapshotMode: Copy + Debug + Eq + Send + Sync);

implements!(SnapshotSession: Send + Sync);
async_fn!(SnapshotSession::open(options: &SourceOptions, server: &Server) -> Result<SnapshotSession, SourceError>);
function!(SnapshotSession::backend(this: &SnapshotSession) -> i32);
async_fn!(SnapshotSession::begin(this: SnapshotSession, session: Database) -> Result<Snapshot, SourceError>);

enumeration!(SourceError {
    Io { server: String, doing: &'static str, source: std::io::Error },
    Server { doing: &'static str, message: String, code: String, routine: String, hint: String },
    Protocol { doing: &'static str, what: String },
    Decode(DecodeError),
    Tls(String),
    Login(String),
    PublicationIsYoung { slot: SlotName, publication: PublicationName, begins_at: Option<Lsn> },
    RowFilter { slot: SlotName, publication: PublicationName, why: Box<SourceError> },
    Unusable(String),
    NotYet(String),
    NoServer(Vec<(String, SourceError)>),
});
implements!(SourceError: std::error::Error + From<DecodeError> + Send + Sync);
function!(SourceError::class(this: &SourceError) -> ErrorClass);
function!(SourceError::is_login(this: &SourceError) -> bool);
function!(SourceError::lacks_login(this: &SourceError) -> bool);
function!(SourceError::is_shutdown(this: &SourceError) -> bool);
function!(SourceError::lets_nobody_in(this: &SourceError) -> bool);
function!(SourceError::sqlstate(this: &SourceError) -> Option<&str>);

structure!(SourceOptions {
    servers: ServerList,
    user: String,
    password: Option<Password>,
    database: String,
    tls: TlsOptions,
    renewal: Option<Renewal<SourceOptions>>,
    connect_timeout: Duration,
    tcp_keepalive: bool,
    slot: SlotName,
    failover: bool,
    drop_on_stop: bool,
    publication: PublicationName,
    autocreate: PublicationAutocreate,
    tables: TableSelection,
    messages: Option<NameFilter>,
    snapshot: SnapshotMode,
    snapshot_order: Vec<String>,
    status_interval: Duration,
});
implements!(SourceOptions: Clone + Debug + Send + Sync);
function!(SourceOptions::has_messages_only(this: &SourceOptions) -> bool);
function!(SourceOptions::entered_as(this: &SourceOptions, url: &str, password: Option<SecretString>) -> Result<SourceOptions, SourceError>);

enumeration!(SslMode {
    Disable,
    Allow,
    Prefer,
    Require,
    VerifyCa,
    VerifyFull
});
implements!(SslMode: Copy + Debug + Eq + Send + Sync);

structure!(Standbys {
    synchronous: String,
    preceding: Vec<String>,
    away: Vec<String>,
    behind: Vec<(String, Lsn)>,
});
implements!(Standbys: Clone + Debug + Default + Eq + Send + Sync);

enumeration!(Storage {
    Logged,
    Unlogged,
    Foreign
});
implements!(Storage: Copy + Debug + Eq + Send + Sync);

implements!(StoredRow: Send + Sync);
function!(StoredRow::of_texts(texts: Vec<Option<String>>) -> StoredRow);
function!(StoredRow::values(this: &StoredRow) -> Result<Row<'_>, SourceError>);
function!(StoredRow::text(this: &StoredRow, index: usize) -> Result<Option<&str>, SourceError>);
function!(StoredRow::size(this: &StoredRow) -> usize);

enumeration!(StreamEvent {
    NeedsMore,
    Passed,
    Ended
});
implements!(StreamEvent: Copy + Debug + Eq + Send + Sync);

structure!(StreamFacts {
    slot: Option<SlotFacts>,
    publication: Option<PublicationFacts>,
    tables: Vec<OutboxFacts>,
    others: Vec<OtherTable>,
    unmatched: Vec<UnmatchedEntry>,
});
implements!(StreamFacts: Clone + Debug + Send + Sync);

structure!(SystemIdentity {
    system_id: String,
    timeline: u32,
    wal_end: Lsn
});
implements!(SystemIdentity: Clone + Debug + Eq + Send + Sync);

same_type!(postgres::TableFacts, TableFacts);
same_type!(postgres::TableFilter, TableFilter);
same_type!(postgres::TableFilterError, TableFilterError);
same_type!(postgres::TableKind, TableKind);
same_type!(postgres::TableSelection, TableSelection);
same_type!(postgres::TableWay, TableWay);

structure!(Taken { rows: Vec<QueuedRow>, is_full: bool, ended_below: u64, begun_below: u64 });
implements!(Taken: Send + Sync);

implements!(TemporarySlot: Send + Sync);
async_fn!(TemporarySlot::keep_as(this: &TemporarySlot, slot: &SlotName, session: &Database) -> Result<(), SourceError>);
async_fn!(TemporarySlot::let_standbys_keep(this: &mut TemporarySlot, slot: &SlotName) -> Result<(), SourceError>);

implements!(TlsOptions: Clone + Debug + Eq + Send + Sync);

same_type!(postgres::UnmatchedEntry, UnmatchedEntry);

structure!(Wanted<'static> {
    after: i64,
    without_keys: Vec<&'static str>,
    without: Vec<i64>,
    known: Vec<(i64, i64)>,
    rows: usize,
    again: usize,
});
implements!(Wanted<'static>: Send + Sync);
function!(Wanted::first(rows: usize) -> Wanted<'_>);

same_type!(postgres::Way, Way);

async_fn!(postgres::add_to_publication(database: &Database, options: &SourceOptions, tables: &[&OutboxFacts]) -> Result<(), SourceError>);
async_fn!(postgres::create_publication(database: &Database, options: &SourceOptions, tables: &[OutboxFacts]) -> Result<(), SourceError>);
async_fn!(postgres::forget_slot_record(database: &Database, options: &SourceOptions) -> Result<(), SourceError>);
function!(postgres::is_unique_everywhere(id: &Column) -> bool);
async_fn!(postgres::lets_in(options: &SourceOptions, server: &Server) -> Result<(), SourceError>);
function!(postgres::password_verifier(password: &SecretString) -> String);
function!(postgres::publication_addition(options: &SourceOptions, tables: &[&OutboxFacts]) -> String);
function!(postgres::publication_creation(options: &SourceOptions, tables: &[OutboxFacts]) -> String);
function!(postgres::quoted(table: &TableName) -> String);
async_fn!(postgres::record_slot(database: &Database, options: &SourceOptions, left_at: LeftAt, end_of: Option<i32>) -> Result<(), SourceError>);
async_fn!(postgres::remember_slot(database: &Database, options: &SourceOptions) -> Result<(), SourceError>);
async_fn!(postgres::remember_slot_of_others(database: &Database, options: &SourceOptions, stream: &StreamFacts) -> Result<(), SourceError>);
function!(postgres::slot_mark(slot: &SlotName) -> String);
function!(postgres::slot_marking(options: &SourceOptions) -> String);
async_fn!(postgres::try_replication_login(options: &SourceOptions, server: &Server) -> Result<(), SourceError>);

same_type!(pgoutput::Begin, Begin);

structure!(Commit {
    commit_lsn: Lsn,
    end_lsn: Lsn,
    commit_time: Timestamp
});
implements!(Commit: Copy + Debug + Eq + Send + Sync);

enumeration!(DecodeError {
    Empty,
    UnknownKind { kind: u8 },
    NeedsProtocol { kind: u8, name: &'static str, version: u8 },
    BinaryValue { kind: u8, offset: usize },
    Malformed { kind: u8, expected: &'static str, offset: usize },
});
implements!(DecodeError: Copy + Eq + std::error::Error + Send + Sync);

structure!(LogicalMessage<'static> {
    transactional: bool,
    end_lsn: Lsn,
    prefix: &'static str,
    content: &'static [u8],
});
implements!(LogicalMessage<'static>: Copy + Debug + Eq + Send + Sync);

enumeration!(Message<'static> {
    Begin(Begin),
    Commit(Commit),
    Logical(LogicalMessage<'static>),
    Origin { commit_lsn: Lsn, name: &'static str },
    Relation { relation: Relation, replica_identity: u8 },
    Type { oid: TypeOid, schema: &'static str, name: &'static str },
    Insert { relation: RelationId, row: Row<'static> },
    Update { relation: RelationId, old: Option<Box<OldRow<'static>>>, new: Row<'static> },
    Delete { relation: RelationId, old: OldRow<'static> },
    Truncate { relations: Vec<RelationId>, cascade: bool, restart_identity: bool },
});
implements!(Message<'static>: Clone + Debug + Eq + Send + Sync);

enumeration!(OldRow<'static> { Key(Row<'static>), Full(Row<'static>) });
implements!(OldRow<'static>: Clone + Debug + Eq + Send + Sync);

same_type!(pgoutput::Timestamp, Timestamp);
same_type!(pgoutput::Xid, Xid);

function!(pgoutput::decode(message: &[u8]) -> Result<Message<'_>, DecodeError>);

structure!(Keepalive {
    wal_end: Lsn,
    send_time: Timestamp,
    reply_requested: bool
});
implements!(Keepalive: Copy + Debug + Eq + Send + Sync);

structure!(StatusUpdate {
    confirmed: ConfirmedLsn,
    send_time: Timestamp,
    reply_requested: bool
});
implements!(StatusUpdate: Copy + Debug + Eq + Send + Sync);
function!(StatusUpdate::encode(this: &StatusUpdate, out: &mut BytesMut));

enumeration!(WalMessage<'static> { XLogData(XLogData<'static>), Keepalive(Keepalive) });
implements!(WalMessage<'static>: Copy + Debug + Eq + Send + Sync);

structure!(XLogData<'static> { start: Lsn, send_time: Timestamp, data: &'static [u8] });
implements!(XLogData<'static>: Copy + Debug + Eq + Send + Sync);

function!(walmsg::parse(content: &[u8]) -> Result<WalMessage<'_>, DecodeError>);
