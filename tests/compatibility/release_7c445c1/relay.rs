//! `outboxd::relay` as released in 7c445c1. Never edit this file.

use std::collections::BTreeMap;
use std::fmt::{Debug, Display};
use std::ops::ControlFlow;
use std::time::Duration;

use outboxd::config::{AnyConfig, Common, Config, ConfigFinding, Polling, SqlServerConfig};
use outboxd::convert::ConvertError;
use outboxd::model::{
    Confirmed, ErrorClass, Lsn, Outbox, RelationId, Sequence, SlotName, TableName, TopicName,
};
use outboxd::ops::Connector;
use outboxd::relay::ack::{AckError, AckWindow, Limits, ProtocolViolation};
use outboxd::relay::findings::{Finding, Mend, Severity, SlotUse, Unfit};
use outboxd::relay::{
    Absence, Adoption, Audit, ChangeOffset, ChangesAdoption, ChangesStanding, Company, Counts,
    DebeziumOffset, EventError, FoundOffset, FoundTable, MissingEvent, Peeked, PeekedRecord, Place,
    PlannedTable, PolledConfig, PolledDatabase, PolledSource, PolledTables, RelayError, Replay,
    RunError, Selection, Skip, SkipError, Stop, Whereabouts, WrittenRow, findings,
};
use outboxd::router::Options;
use outboxd::sink::{BrokerFacts, BrokerTrouble, DeliveryFailure, EntityState, SinkError};
use outboxd::source::cosmos::{CosmosError, CosmosOptions};
use outboxd::source::postgres::{
    Backlog, DeadRow, DeadSelection, Facts, Instance, OutboxFacts, PlannedQueue, Queue, QueueFacts,
    RowCondition, Server, ServerFacts, Share, Sharing, SlotFacts, SlotHistory, SourceError,
    SourceOptions, Standbys, StreamFacts, Taken, Wanted,
};
use outboxd::source::sqlserver::{
    CaptureInstance, Captured, LogPosition, SqlServerError, SqlServerOptions,
};
use outboxd::translate::{TableError, TranslateError};
use outboxd::{relay, source};
use tokio_util::sync::CancellationToken;

enumeration!(Absence {
    Waiting,
    Dead,
    NotKnown,
    Missing
});
implements!(Absence: Copy + Debug + Eq + Send + Sync);

structure!(Adoption {
    server: String,
    slot: Option<SlotFacts>,
    offset: FoundOffset,
    obstacles: Vec<Finding>,
    repeats: Option<u64>,
});
implements!(Adoption: Send + Sync);
local_async_fn!(Adoption::look(config: &Config) -> Result<Adoption, RelayError>);
function!(Adoption::is_active(this: &Adoption) -> bool);
function!(Adoption::confirmed(this: &Adoption) -> Option<Lsn>);

fields!(Audit { counts: Counts, topics: BTreeMap<String, bool> });
implements!(Audit: Send + Sync);
local_async_fn!(Audit::run(config: &AnyConfig, wanted: &Selection, tell: &mut dyn FnMut(MissingEvent)) -> Result<Audit, RelayError>);
function!(Audit::into_missing(this: Audit) -> Replay);

structure!(ChangeOffset { commit: LogPosition, change: Option<LogPosition>, in_snapshot: bool });
implements!(ChangeOffset: Copy + Debug + Eq + Send + Sync);
function!(ChangeOffset::delivered(this: &ChangeOffset) -> LogPosition);

structure!(ChangesAdoption {
    server: String,
    database: String,
    offset: FoundOffset<ChangeOffset>,
    stored: Option<LogPosition>,
    obstacles: Vec<Finding>,
    repeats: Option<u64>,
    taking_over: Option<String>,
});
implements!(ChangesAdoption: Send + Sync);
async_fn!(ChangesAdoption::look(config: &SqlServerConfig) -> Result<ChangesAdoption, RelayError>);

structure!(ChangesStanding {
    instances: Vec<CaptureInstance>,
    position: Option<LogPosition>,
    captured: Option<Captured>,
    pending: u64,
    lag: u64,
    retention: Option<u64>,
    is_read: bool,
    problems: Vec<Finding>,
});
implements!(ChangesStanding: Send + Sync);
async_fn!(ChangesStanding::look(config: &SqlServerConfig) -> Result<ChangesStanding, RelayError>);

enumeration!(Company { Alone, Others });
implements!(Company: Copy + Debug + Eq + Send + Sync);

structure!(Counts {
    delivered: u64,
    repeated: u64,
    dead_letters: u64,
    waiting: u64,
    dead: u64,
    same_id: u64,
    missing: u64,
    unsendable: u64,
    removed: u64,
    left_out: u64,
    unknown: u64,
    without_id: u64,
});
implements!(Counts: Clone + Debug + Default + Eq + Send + Sync);
function!(Counts::is_empty(this: &Counts) -> bool);

structure!(DebeziumOffset { processed: Lsn, commit: Option<Lsn>, in_snapshot: bool });
implements!(DebeziumOffset: Copy + Debug + Eq + Send + Sync);
function!(DebeziumOffset::is_behind(this: &DebeziumOffset, confirmed: Lsn) -> bool);

structure!(EventError {
    event: String,
    outbox: Outbox,
    at: _,
    why: _
});
implements!(EventError: std::error::Error + Send + Sync);

enumeration!(FoundOffset { There(DebeziumOffset), None, Unknown(String) });
implements!(FoundOffset: Clone + Debug + Eq + Send + Sync);

fields!(FoundTable {
    outbox: OutboxFacts,
    queue: Queue,
    facts: QueueFacts,
    id: String,
    route: String,
});
implements!(FoundTable: Send + Sync);

structure!(MissingEvent {
    id: String,
    table: TableName,
    written: Option<String>,
    topic: Result<String, String>,
});
implements!(MissingEvent: Clone + Debug + Eq + Send + Sync);

structure!(Peeked { lsn: Lsn, at: Lsn, id: String, record: Result<PeekedRecord, String> });
implements!(Peeked: Clone + Debug + Eq + Send + Sync);

structure!(PeekedRecord {
    topic: String,
    partition: Option<i32>,
    timestamp: Option<i64>,
    key: Option<Vec<u8>>,
    value: Option<Vec<u8>>,
    headers: Vec<(String, Option<Vec<u8>>)>,
});
implements!(PeekedRecord: Clone + Debug + Eq + Send + Sync);

structure!(Place {
    topic: String,
    partition: i32,
    offset: i64,
    timestamp: Option<i64>,
    is_dead_letter: bool,
});
implements!(Place: Clone + Debug + Eq + Send + Sync);

structure!(PlannedTable {
    outbox: OutboxFacts,
    planned: PlannedQueue,
    facts: QueueFacts
});
implements!(PlannedTable: Send + Sync);
async_fn!(PlannedTable::look(database: &source::postgres::Database, config: &Config, polling: &Polling) -> Result<Result<Vec<PlannedTable>, String>, RelayError>);

structure!(PolledConfig<'static> {
    common: &'static Common,
    polling: &'static Polling,
    source: PolledSource<'static>,
});
implements!(PolledConfig<'static>: Copy + Send + Sync);
function!(['c] PolledConfig::of(config: &'c AnyConfig) -> Option<PolledConfig<'c>>);
function!(['c] PolledConfig::of_postgres(config: &'c Config, polling: &'c Polling) -> PolledConfig<'c>);
async_fn!(PolledConfig::connect(this: &PolledConfig<'_>) -> Result<PolledDatabase, RelayError>);

enumeration!(PolledDatabase {
    Postgres(source::postgres::Database),
    SqlServer(Box<source::sqlserver::Database>),
    Cosmos(Box<source::cosmos::Database>),
});
implements!(PolledDatabase: Send + Sync);
function!(PolledDatabase::server(this: &PolledDatabase) -> String);
function!(PolledDatabase::delivered(this: &PolledDatabase, queue: &Queue) -> RowCondition);
async_fn!(PolledDatabase::take(this: &PolledDatabase, queue: &Queue, share: &Share, wanted: Wanted<'_>) -> Result<Taken, RelayError>);
async_fn!(PolledDatabase::start_again(this: &PolledDatabase));
async_fn!(PolledDatabase::settle(this: &PolledDatabase, queue: &Queue, numbers: &mut [i64]) -> Result<u64, RelayError>);
async_fn!(PolledDatabase::refuse(this: &PolledDatabase, queue: &Queue, number: i64, reason: &str) -> Result<Option<i32>, RelayError>);
async_fn!(PolledDatabase::release_rows(this: &PolledDatabase) -> Result<(), RelayError>);
async_fn!(PolledDatabase::dead_keys(this: &PolledDatabase, queue: &Queue, limit: usize) -> Result<Vec<String>, RelayError>);
async_fn!(PolledDatabase::backlog(this: &PolledDatabase, queue: &Queue) -> Result<Backlog, RelayError>);
async_fn!(PolledDatabase::clean_up(this: &PolledDatabase, queue: &Queue, after: i64) -> Result<(Option<i64>, u64), RelayError>);
async_fn!(PolledDatabase::join(this: &PolledDatabase, table: RelationId, sharing: Sharing) -> Result<Share, RelayError>);
async_fn!(PolledDatabase::take_share(this: &PolledDatabase, share: &mut Share) -> Result<usize, RelayError>);
async_fn!(PolledDatabase::give_back(this: &PolledDatabase, share: &mut Share, count: usize) -> Result<(), RelayError>);
async_fn!(PolledDatabase::notified(this: &PolledDatabase));
async_fn!(PolledDatabase::leave(this: &PolledDatabase) -> Result<(), RelayError>);
function!(PolledDatabase::take_charge(this: &PolledDatabase) -> Option<(u64, u64)>);
async_fn!(PolledDatabase::instances(this: &PolledDatabase, queue: &Queue) -> Result<Option<Vec<Instance>>, RelayError>);
async_fn!(PolledDatabase::dead_rows(this: &PolledDatabase, queue: &Queue, id: &str, which: &DeadSelection, limit: usize) -> Result<Vec<DeadRow>, RelayError>);
async_fn!(PolledDatabase::retry(this: &PolledDatabase, queue: &Queue, id: &str, which: &DeadSelection) -> Result<Vec<DeadRow>, RelayError>);
async_fn!(PolledDatabase::discard(this: &PolledDatabase, queue: &Queue, id: &str, which: &DeadSelection, reason: &str) -> Result<Vec<DeadRow>, RelayError>);

enumeration!(PolledSource<'static> {
    Postgres(&'static Config),
    SqlServer(&'static SqlServerOptions),
    Cosmos(&'static CosmosOptions),
});
implements!(PolledSource<'static>: Copy + Send + Sync);

fields!(PolledTables { tables: Vec<FoundTable>, findings: Vec<Finding> });
implements!(PolledTables: Send + Sync);
async_fn!(PolledTables::open(config: PolledConfig<'_>) -> Result<(PolledDatabase, PolledTables), RelayError>);
async_fn!(PolledTables::look(database: &PolledDatabase, config: PolledConfig<'_>, run_id: &str) -> Result<PolledTables, RelayError>);

enumeration!(RelayError {
    Source(SourceError),
    SqlServer(SqlServerError),
    Cosmos(CosmosError),
    Sink(SinkError),
    Unfit(Unfit),
    Table(Box<TableError>),
    ContextHeaders(ConvertError),
    Heartbeat(_),
    Event(Box<EventError>),
    Updated { table: TableName, lsn: Lsn },
    Rows { table: TableName, behind: Option<String>, why: Box<SourceError> },
    Snapshot { rows: u64, why: Box<RelayError> },
    Unreadable { lsn: Lsn, why: Box<SourceError> },
    Unsendable(DeliveryFailure),
    Stream(ProtocolViolation),
    Reports(AckError),
    StreamEnded,
    Silent { seconds: u64 },
    Skip(SkipError),
    ServerGoing,
    Runtime(std::io::Error),
    Overdue,
});
implements!(RelayError: std::error::Error + From<AckError> + From<Box<EventError>> + From<Box<TableError>> + From<CosmosError> + From<ProtocolViolation> + From<SinkError> + From<SkipError> + From<SourceError> + From<SqlServerError> + From<TranslateError> + From<Unfit> + Send + Sync);
function!(RelayError::class(this: &RelayError) -> ErrorClass);

implements!(Replay: Send + Sync);
async_fn!(Replay::of(config: &AnyConfig, wanted: &Selection, to_topic: Option<&TopicName>) -> Result<Replay, RelayError>);
async_fn!(Replay::find(config: &Config, wanted: &Selection, to_topic: Option<&TopicName>) -> Result<Replay, RelayError>);
function!(Replay::total(this: &Replay) -> u64);
local_async_fn!(Replay::show(this: Replay, most: usize, tell: &mut dyn FnMut(Result<PeekedRecord, String>)) -> Result<(), RelayError>);
local_async_fn!(Replay::send(this: Replay, stop: &Stop, status: &Connector, progress: &mut dyn FnMut(u64), refused: &mut dyn FnMut(&EventError)) -> Result<(), RelayError>);

enumeration!(RunError { Preflight(RelayError), Stopped(RelayError) });
implements!(RunError: std::error::Error + Send + Sync);
function!(RunError::with_runbook(this: &RunError) -> String);

structure!(Selection {
    ids: Vec<String>,
    aggregates: Vec<String>,
    except: Vec<String>,
    since: Option<String>,
    until: Option<String>,
    since_xid: Option<u32>,
    time_column: Option<String>,
});
implements!(Selection: Clone + Debug + Default + Eq + Send + Sync);

structure!(Skip { lsn: Lsn, event: Option<String>, reason: String });
implements!(Skip: Clone + Debug + Eq + Send + Sync);

enumeration!(SkipError {
    NoSlot { slot: String },
    Confirmed { lsn: Lsn, confirmed: Lsn },
    NoTransaction { lsn: Lsn },
    NoEvent { lsn: Lsn, event: String },
    Readable { lsn: Lsn },
});
implements!(SkipError: Clone + Eq + std::error::Error + Send + Sync);

implements!(Stop: Clone + Debug + Send + Sync);
function!(Stop::new(requested: CancellationToken, timeout: Duration) -> Stop);

structure!(Whereabouts {
    id: String,
    row: Option<WrittenRow>,
    places: Vec<Place>,
    absence: Option<Absence>,
});
implements!(Whereabouts: Clone + Debug + Eq + Send + Sync);
local_async_fn!(Whereabouts::find(config: &AnyConfig, wanted: &Selection, topics: &[String]) -> Result<Vec<Whereabouts>, RelayError>);
async_fn!(Whereabouts::latest(config: &Common, topics: &[String], most: usize) -> Result<Vec<Whereabouts>, RelayError>);

structure!(WrittenRow { table: TableName, written: Option<String> });
implements!(WrittenRow: Clone + Debug + Eq + Send + Sync);

async_fn!(relay::look_at_change_tables(config: &SqlServerConfig) -> Vec<Finding>);
async_fn!(relay::look_at_cleaning(database: &source::postgres::Database, config: &Config, stream: &StreamFacts) -> Result<Vec<Finding>, SourceError>);
local_async_fn!(relay::look_at_polled_tables(config: PolledConfig<'_>, say: impl Fn(&str)) -> (Vec<Finding>, Vec<String>));
async_fn!(relay::look_at_polled_tables(config: PolledConfig<'_>, say: impl Fn(&str) + Send + Sync) -> (Vec<Finding>, Vec<String>));
local_async_fn!(relay::look_at_server(source: &SourceOptions, database: &source::postgres::Database, say: impl Fn(&str)) -> Result<Facts, SourceError>);
async_fn!(relay::look_at_server(source: &SourceOptions, database: &source::postgres::Database, say: impl Fn(&str) + Send + Sync) -> Result<Facts, SourceError>);
async_fn!(relay::look_at_standbys(database: &source::postgres::Database, slot: &SlotName) -> Result<Option<Finding>, SourceError>);
function!(relay::of_polled_database(error: &RelayError, config: PolledConfig<'_>) -> Finding);
local_async_fn!(relay::peek(config: &Config, tell: &mut dyn FnMut(Peeked) -> ControlFlow<()>) -> Result<(), RelayError>);
local_async_fn!(relay::peek_changes(config: &SqlServerConfig, tell: &mut dyn FnMut(Result<PeekedRecord, String>, LogPosition) -> ControlFlow<()>) -> Result<(), RelayError>);
local_async_fn!(relay::peek_polled(config: PolledConfig<'_>, tell: &mut dyn FnMut(Result<PeekedRecord, String>) -> ControlFlow<()>) -> Result<(), RelayError>);
local_async_fn!(relay::run(config: &AnyConfig, stop: &Stop, status: &Connector, company: Company) -> Result<(), RunError>);
async_fn!(relay::run_all(connectors: Vec<(AnyConfig, Connector)>, requested: CancellationToken) -> Result<(), RunError>);
async_fn!(relay::run_together(connectors: Vec<(AnyConfig, Connector)>, requested: CancellationToken) -> Result<(), RunError>);
local_async_fn!([T] relay::saying_who_holds_up(source: &SourceOptions, server: &Server, backend: i32, say: impl Fn(&str), work: impl Future<Output = T>) -> T);
async_fn!([T: Send] relay::saying_who_holds_up(source: &SourceOptions, server: &Server, backend: i32, say: impl Fn(&str) + Send + Sync, work: impl Future<Output = T> + Send + Sync) -> T);
local_async_fn!(relay::skip(config: &Config, stop: &Stop, status: &Connector, wanted: Skip) -> Result<bool, RunError>);

implements!(AckError: Copy + Eq + std::error::Error + Send + Sync);

implements!(AckWindow: Debug + Send + Sync);
function!(AckWindow::new(limits: Limits) -> AckWindow<Lsn>);
function!(AckWindow::begin(this: &mut AckWindow<Lsn>) -> Result<(), ProtocolViolation>);
function!(AckWindow::commit(this: &mut AckWindow<Lsn>, end: Lsn) -> Result<(), ProtocolViolation>);
function!(AckWindow::idle_position(this: &mut AckWindow<Lsn>, position: Lsn));
function!(AckWindow::abandon_open_transaction(this: &mut AckWindow<Lsn>));
function!(AckWindow::has_room(this: &AckWindow<Lsn>, size: usize) -> bool);
function!(AckWindow::enqueue(this: &mut AckWindow<Lsn>, size: usize) -> Result<Sequence, ProtocolViolation>);
function!(AckWindow::withdraw_last(this: &mut AckWindow<Lsn>));
function!(AckWindow::acknowledge(this: &mut AckWindow<Lsn>, sequence: Sequence) -> Result<(), AckError>);
function!(AckWindow::fail(this: &mut AckWindow<Lsn>, sequence: Sequence));
function!(AckWindow::forget_positions(this: &mut AckWindow<Lsn>));
const_fn!(AckWindow::confirmed(this: &AckWindow<Lsn>) -> Confirmed<Lsn>);
function!(AckWindow::in_flight(this: &AckWindow<Lsn>) -> usize);
const_fn!(AckWindow::acknowledged_in_vain(this: &AckWindow<Lsn>) -> u64);
const_fn!(AckWindow::in_flight_bytes(this: &AckWindow<Lsn>) -> usize);
function!(AckWindow::oldest_unacknowledged(this: &AckWindow<Lsn>) -> Option<Sequence>);
const_fn!(AckWindow::in_transaction(this: &AckWindow<Lsn>) -> bool);
function!(AckWindow::open_events(this: &AckWindow<Lsn>) -> u64);

structure!(Limits {
    events: usize,
    bytes: usize
});
implements!(Limits: Copy + Debug + Eq + Send + Sync);

enumeration!(ProtocolViolation {
    NestedBegin,
    CommitWithoutBegin,
    EventOutsideTransaction
});
implements!(ProtocolViolation: Copy + Eq + std::error::Error + Send + Sync);

structure!(Finding {
    severity: Severity,
    what: String,
    mend: Option<Mend>,
    at_its_place: bool,
    runbook: Option<&'static str>,
});
implements!(Finding: Clone + Debug + Display + Eq + Send + Sync);

enumeration!(Mend { Sql(String), Do(String) });
implements!(Mend: Clone + Debug + Eq + Send + Sync);

enumeration!(Severity {
    Ok,
    Warning,
    Wait,
    Error
});
implements!(Severity: Copy + Debug + Ord + Send + Sync);

enumeration!(SlotUse {
    Unknown,
    InThisProcess
});
implements!(SlotUse: Copy + Debug + Eq + Send + Sync);

implements!(Unfit: Clone + Eq + std::error::Error + Send + Sync);
function!(Unfit::of(findings: &[Finding]) -> Option<Unfit>);
function!(Unfit::runbook(this: &Unfit) -> Option<&'static str>);
function!(Unfit::class(this: &Unfit) -> ErrorClass);

function!(findings::of_broker(asked: &Result<BrokerFacts, BrokerTrouble>, topics: &[TopicName]) -> Vec<Finding>);
function!(findings::of_configuration(finding: &ConfigFinding) -> Finding);
function!(findings::of_database(facts: &Facts, config: &Config, used: SlotUse) -> Vec<Finding>);
function!(findings::of_login(error: &SourceError, source: &SourceOptions) -> Finding);
function!(findings::of_replication_login(error: &SourceError, source: &SourceOptions) -> Finding);
function!(findings::of_rows_before_the_slot(table: &TableName) -> Finding);
function!(findings::of_server(server: &ServerFacts) -> Vec<Finding>);
function!(findings::of_service_bus(host: &str, longest_retry: Duration, asked: &Result<Vec<(String, EntityState)>, String>) -> Vec<Finding>);
function!(findings::of_slot(stream: &StreamFacts, config: &Config, used: SlotUse) -> Vec<Finding>);
function!(findings::of_slot_history(history: SlotHistory, stream: &StreamFacts, config: &Config) -> Option<Finding>);
function!(findings::of_standbys(standbys: &Standbys, still: &[String]) -> Option<Finding>);
function!(findings::of_stream(stream: &StreamFacts, config: &Config, used: SlotUse) -> Vec<Finding>);
function!(findings::of_synchronous(setting: &str) -> Option<Finding>);
function!(findings::of_version(server: &ServerFacts) -> Finding);
function!(findings::topics(router: &Options, values: &[String]) -> (Vec<TopicName>, Vec<Finding>));
