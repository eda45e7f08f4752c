//! What 395c426 added to `outboxd::source::poll`. Never edit this file.

use std::fmt::Debug;
use std::hash::Hash;
use std::time::{Duration, SystemTime};

use futures_util::stream::BoxStream;
use outboxd::config::Polling;
use outboxd::model::{ErrorClass, Finding, KeySource};
use outboxd::source::poll::{
    Batch, Cursor, EventColumns, EventPlanner, HeldRows, Inspection, OpenTransaction, PollSession,
    PollSource, PolledRow, Purge, PurgedPage, ReadRequest, Rejection, RequestCharge, RowHandle,
    RowId, RowSet, TableMapping,
};
use outboxd::source::postgres::{
    Backlog, DeadRow, DeadSelection, Instance, RowCondition, Share, Sharing, StoredRow,
};
use outboxd::source::table::{Table, TableReader};
use outboxd::source::{DatabaseError, HeartbeatTarget, SourceOrigin, postgres};
use serde::Serialize;
use uuid::Uuid;

enumeration!(Batch { Rows { rows: Vec<PolledRow>, has_more: bool }, Stale });
implements!(Batch: Send + Sync);

implements!(Cursor: Debug + Default + Send + Sync);
function!(Cursor::forward_only() -> Cursor);
function!(Cursor::restart(this: &mut Cursor));
function!(Cursor::reset(this: &mut Cursor));
function!(Cursor::expect_change(this: &mut Cursor, row: &RowId));

structure!(EventColumns { id: String, key: String, key_index: usize, key_source: KeySource, route: String, used: Vec<usize> });
implements!(EventColumns: Clone + Debug + Default + Send + Sync);

function!(EventPlanner::plan(this: &mut dyn EventPlanner, table: &Table, findings: &mut Vec<Finding>) -> Option<EventColumns>);

structure!(HeldRows<'static> { routes: Vec<&'static str>, up_to: Option<&'static RowId>, blocks_keys: bool, has_dead_keys: bool });
implements!(HeldRows<'static>: Clone + Debug + Default + Send + Sync);

structure!(Inspection { tables: Vec<TableMapping>, findings: Vec<Finding> });
implements!(Inspection: Default + Send + Sync);

implements!(OpenTransaction: Clone + Debug + Send + Serialize + Sync);

function!(PollSession::server(this: &dyn PollSession) -> String);
async_fn!(PollSession::inspect(this: &dyn PollSession, polling: &Polling, planner: &mut dyn EventPlanner) -> Result<Inspection, DatabaseError>);
async_fn!(PollSession::catalog_version(this: &dyn PollSession) -> Result<Option<String>, DatabaseError>);
async_fn!(PollSession::prepare_for_delivery(this: &dyn PollSession, instance: Uuid) -> Result<(), DatabaseError>);
async_fn!(PollSession::make_marks_durable(this: &dyn PollSession) -> Result<(), DatabaseError>);
function!(PollSession::stall_timeout(this: &dyn PollSession) -> Duration);
async_fn!(PollSession::read(this: &dyn PollSession, table: &TableMapping, share: &Share, cursor: &mut Cursor, request: ReadRequest<'_>) -> Result<Batch, DatabaseError>);
async_fn!(PollSession::mark_delivered(this: &dyn PollSession, table: &TableMapping, rows: &[RowHandle]) -> Result<u64, DatabaseError>);
async_fn!(PollSession::record_rejection(this: &dyn PollSession, table: &TableMapping, row: &RowHandle, rejection: Rejection<'_>) -> Result<Option<i32>, DatabaseError>);
async_fn!(PollSession::dead_keys(this: &dyn PollSession, table: &TableMapping, limit: usize) -> Result<Vec<String>, DatabaseError>);
async_fn!(PollSession::purge(this: &dyn PollSession, table: &TableMapping, after: Option<&RowId>, purge: Purge) -> Result<PurgedPage, DatabaseError>);
async_fn!(PollSession::notified(this: &dyn PollSession));
function!(PollSession::is_closed(this: &dyn PollSession) -> bool);
function!(PollSession::heartbeat_target(this: &dyn PollSession) -> Option<Box<dyn HeartbeatTarget>>);
function!(PollSession::take_request_charge(this: &dyn PollSession) -> Option<RequestCharge>);
async_fn!(PollSession::register(this: &dyn PollSession, table: &TableMapping, sharing: Sharing) -> Result<Share, DatabaseError>);
async_fn!(PollSession::claim(this: &dyn PollSession, share: &mut Share) -> Result<usize, DatabaseError>);
async_fn!(PollSession::claim_all(this: &dyn PollSession, shares: &mut [&mut Share]) -> Result<Vec<usize>, DatabaseError>);
async_fn!(PollSession::release(this: &dyn PollSession, share: &mut Share, parts: usize) -> Result<(), DatabaseError>);
async_fn!(PollSession::unregister(this: &dyn PollSession, share: &mut Share) -> Result<(), DatabaseError>);
async_fn!(PollSession::find_frozen_instance(this: &dyn PollSession, table: &TableMapping) -> Result<Option<String>, DatabaseError>);
async_fn!(PollSession::unlock_rows(this: &dyn PollSession) -> Result<(), DatabaseError>);
async_fn!(PollSession::deregister(this: &dyn PollSession) -> Result<(), DatabaseError>);
async_fn!(PollSession::backlog(this: &dyn PollSession, table: &TableMapping) -> Result<Backlog, DatabaseError>);
async_fn!(PollSession::rejected_rows(this: &dyn PollSession, table: &TableMapping) -> Result<u64, DatabaseError>);
async_fn!(PollSession::open_transactions(this: &dyn PollSession, tables: &[TableMapping]) -> Result<Vec<OpenTransaction>, DatabaseError>);
async_fn!(PollSession::instances(this: &dyn PollSession, table: &TableMapping) -> Result<Option<Vec<Instance>>, DatabaseError>);
async_fn!(PollSession::dead_rows(this: &dyn PollSession, table: &TableMapping, selection: &DeadSelection, limit: usize) -> Result<Vec<DeadRow>, DatabaseError>);
async_fn!(PollSession::retry(this: &dyn PollSession, table: &TableMapping, selection: &DeadSelection) -> Result<Vec<DeadRow>, DatabaseError>);
async_fn!(PollSession::discard(this: &dyn PollSession, table: &TableMapping, selection: &DeadSelection, reason: &str) -> Result<Vec<DeadRow>, DatabaseError>);
async_fn!(PollSession::check_server(this: &dyn PollSession) -> Result<Vec<Finding>, DatabaseError>);
async_fn!(PollSession::check_table(this: &dyn PollSession, table: &TableMapping) -> Result<Vec<Finding>, DatabaseError>);
async_fn!(PollSession::sample_routes(this: &dyn PollSession, table: &TableMapping) -> Result<Vec<String>, DatabaseError>);
async_fn!(PollSession::lock_waits(this: &dyn PollSession) -> Result<BoxStream<'static, String>, DatabaseError>);
function!(PollSession::delivered_condition(this: &dyn PollSession, table: &TableMapping) -> RowCondition);
function!(PollSession::sendable_condition(this: &dyn PollSession, table: &TableMapping) -> Option<RowCondition>);
function!(PollSession::in_column_zone(this: &dyn PollSession, table: &TableMapping, condition: RowCondition) -> RowCondition);
async_fn!(PollSession::into_reader(this: Box<dyn PollSession>) -> Result<Box<dyn TableReader>, DatabaseError>);

function!(PollSource::database(this: &dyn PollSource) -> &str);
function!(PollSource::location(this: &dyn PollSource) -> String);
function!(PollSource::origin(this: &dyn PollSource) -> SourceOrigin<'_>);
function!(PollSource::token_expiry(this: &dyn PollSource) -> Option<SystemTime>);
async_fn!(PollSource::connect(this: &dyn PollSource) -> Result<Box<dyn PollSession>, DatabaseError>);
function!(PollSource::diagnose(this: &dyn PollSource, error: &(dyn std::error::Error + 'static), class: ErrorClass) -> Finding);

structure!(PolledRow {
    handle: RowHandle,
    values: StoredRow
});
implements!(PolledRow: Send + Sync);
const_fn!(PolledRow::id(this: &PolledRow) -> &RowId);

enumeration!(Purge { Count, Delete });
implements!(Purge: Copy + Debug + Eq + Send + Sync);

structure!(PurgedPage { resume_after: Option<RowId>, rows: u64 });
implements!(PurgedPage: Debug + Default + Send + Sync);

structure!(ReadRequest<'static> { limit: usize, max_bytes: usize, in_flight: &'static RowSet, blocked_rows: Vec<&'static RowId>, blocked_keys: Vec<&'static str>, held: HeldRows<'static> });
implements!(ReadRequest<'static>: Send + Sync);
function!(['r] ReadRequest::new(limit: usize, in_flight: &'r RowSet) -> ReadRequest<'r>);

structure!(Rejection<'static> { reason: &'static str, count: i32 });
implements!(Rejection<'static>: Copy + Debug + Send + Sync);

implements!(RequestCharge: Send + Sync);

implements!(RowHandle: Clone + Debug + Eq + Send + Sync);
const_fn!(RowHandle::id(this: &RowHandle) -> &RowId);

implements!(RowId: Clone + Debug + Eq + Hash + Send + Sync);
function!(RowId::from_bytes(key: &[u8]) -> RowId);

implements!(RowSet: Debug + Default + Send + Sync);
function!(RowSet::insert(this: &mut RowSet, row: &RowId));

same_type!(TableMapping, postgres::Queue);
const_fn!(TableMapping::table(this: &TableMapping) -> &Table);
function!(TableMapping::has_creation_time(this: &TableMapping) -> bool);
function!(TableMapping::has_retention_time(this: &TableMapping) -> bool);
function!(TableMapping::updated_columns(this: &TableMapping) -> Vec<&str>);
