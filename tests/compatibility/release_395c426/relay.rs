//! What 395c426 added to `outboxd::relay`. Never edit this file.

use std::time::Duration;

use outboxd::config::{AnyConfig, Config, ConfigFinding, Polling, SqlServerConfig};
use outboxd::model::{Finding, SlotName, TableName, TopicName};
use outboxd::relay;
use outboxd::relay::ack::{AckError, AckWindow, ProtocolViolation};
use outboxd::relay::findings::{PreflightError, SlotUse};
use outboxd::relay::{
    Adoption, ChangeTableStatus, ChangesAdoption, EventError, OffsetLookup, PeekedEvent,
    PlannedTable, ProcessMode, RelayError, Replay, Selection, SkipError, SkipRequest, findings,
};
use outboxd::sink::{BrokerError, ClusterInfo, EntityState, SinkError};
use outboxd::source::DatabaseError;
use outboxd::source::cosmos::CosmosError;
use outboxd::source::postgres::{
    Database, Facts, Server, ServerFacts, SlotHistory, SourceError, SourceOptions, Standbys,
    StreamFacts,
};
use outboxd::source::sqlserver::SqlServerError;
use outboxd::source::table::InvalidRow;
use outboxd::translate::{TableError, TranslateError};

const_fn!([P: Copy + Default + Ord] AckWindow::acknowledged_unconfirmed(this: &AckWindow<P>) -> u64);

local_async_fn!(Adoption::inspect(config: &Config) -> Result<Adoption, RelayError>);

same_type!(ChangeTableStatus, relay::ChangesStanding);
async_fn!(ChangeTableStatus::query(config: &SqlServerConfig) -> Result<ChangeTableStatus, RelayError>);

async_fn!(ChangesAdoption::inspect(config: &SqlServerConfig) -> Result<ChangesAdoption, RelayError>);

same_type!(OffsetLookup<String>, relay::FoundOffset<String>);

same_type!(PeekedEvent, relay::Peeked);

async_fn!(PlannedTable::inspect(database: &Database, config: &Config, polling: &Polling) -> Result<Result<Vec<PlannedTable>, String>, RelayError>);

same_type!(PreflightError, findings::Unfit);
function!(PreflightError::from_findings(findings: &[Finding]) -> Option<PreflightError>);

same_type!(ProcessMode, relay::Company);

implements!(RelayError: From<AckError> + From<Box<EventError>> + From<Box<TableError>> + From<CosmosError> + From<DatabaseError> + From<InvalidRow> + From<PreflightError> + From<ProtocolViolation> + From<SinkError> + From<SkipError> + From<SourceError> + From<SqlServerError> + From<TranslateError>);

async_fn!(Replay::new(config: &AnyConfig, selection: &Selection, to_topic: Option<&TopicName>) -> Result<Replay, RelayError>);

same_type!(SkipRequest, relay::Skip);

function!(findings::check_broker(result: &Result<ClusterInfo, BrokerError>, topics: &[TopicName]) -> Vec<Finding>);

async_fn!(relay::check_change_tables(config: &SqlServerConfig) -> Vec<Finding>);

async_fn!(relay::check_cleanup(database: &Database, config: &Config, stream: &StreamFacts) -> Result<Vec<Finding>, SourceError>);

function!(findings::check_database(facts: &Facts, config: &Config, slot_use: SlotUse) -> Vec<Finding>);

function!(findings::check_server(server: &ServerFacts) -> Vec<Finding>);

function!(findings::check_service_bus(host: &str, max_retry_delay: Duration, result: &Result<Vec<(String, EntityState)>, String>) -> Vec<Finding>);

function!(findings::check_slot(stream: &StreamFacts, config: &Config, slot_use: SlotUse) -> Vec<Finding>);

function!(findings::check_slot_history(history: SlotHistory, stream: &StreamFacts, config: &Config) -> Option<Finding>);

async_fn!(relay::check_standby_lag(database: &Database, slot: &SlotName) -> Result<Option<Finding>, SourceError>);

function!(findings::check_standbys(standbys: &Standbys, stalled: &[String]) -> Option<Finding>);

function!(findings::check_stream(stream: &StreamFacts, config: &Config, slot_use: SlotUse) -> Vec<Finding>);

function!(findings::check_synchronous_standby_names(setting: &str) -> Option<Finding>);

function!(findings::check_version(server: &ServerFacts) -> Finding);

function!(findings::config_warning(finding: &ConfigFinding) -> Finding);

function!(findings::diagnose_login(error: &SourceError, source: &SourceOptions) -> Finding);

function!(findings::diagnose_replication_login(error: &SourceError, source: &SourceOptions) -> Finding);

function!(findings::existing_rows_warning(table: &TableName) -> Finding);

local_async_fn!(relay::inspect_server(source: &SourceOptions, database: &Database, report: impl Fn(&str)) -> Result<Facts, SourceError>);
async_fn!(relay::inspect_server(source: &SourceOptions, database: &Database, report: impl Fn(&str) + Send + Sync) -> Result<Facts, SourceError>);

local_async_fn!([T] relay::with_blocker_reports(source: &SourceOptions, server: &Server, backend: i32, report: impl Fn(&str), work: impl Future<Output = T>) -> T);
async_fn!([T: Send] relay::with_blocker_reports(source: &SourceOptions, server: &Server, backend: i32, report: impl Fn(&str) + Send + Sync, work: impl Future<Output = T> + Send + Sync) -> T);
