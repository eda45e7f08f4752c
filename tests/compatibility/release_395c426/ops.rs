//! What 395c426 added to `outboxd::ops`. Never edit this file.

use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use outboxd::model::{CaptureView, ClientStatistics, ConfirmedLsn, ErrorClass, SlotView};
use outboxd::ops;
use outboxd::ops::{
    CaptureMetrics, ConnectorInfo, ConnectorStatus, DesiredState, EventFinder, HealthResponse,
    QueueMetrics, Runbook, RunbookVariables, Stages, TableMetrics,
};

function!(CaptureMetrics::record(this: &CaptureMetrics, view: Option<CaptureView>));

same_type!(ConnectorInfo, ops::About);

function!(ConnectorStatus::passed_over(this: &ConnectorStatus));
function!(ConnectorStatus::read_by_snapshot(this: &ConnectorStatus));
function!(ConnectorStatus::reconnected(this: &ConnectorStatus));
function!(ConnectorStatus::skipped(this: &ConnectorStatus, events: u64));
function!(ConnectorStatus::desired_state(this: &ConnectorStatus) -> DesiredState);
async_fn!(ConnectorStatus::wait_for_change(this: &ConnectorStatus, last_seen: DesiredState));
function!(ConnectorStatus::set_event_finder(this: &ConnectorStatus, finder: Arc<EventFinder>));
function!(ConnectorStatus::record_alive(this: &ConnectorStatus));
function!(ConnectorStatus::set_waiting(this: &ConnectorStatus, reason: &str));
function!(ConnectorStatus::set_standby(this: &ConnectorStatus, reason: &str));
function!(ConnectorStatus::set_streaming(this: &ConnectorStatus, problem: Option<&str>));
function!(ConnectorStatus::set_finishing(this: &ConnectorStatus, reason: &str));
function!(ConnectorStatus::set_degraded(this: &ConnectorStatus, reason: &str));
function!(ConnectorStatus::clear_degraded(this: &ConnectorStatus));
function!(ConnectorStatus::set_failed(this: &ConnectorStatus, reason: &str));
function!(ConnectorStatus::set_paused(this: &ConnectorStatus));
function!(ConnectorStatus::set_starting(this: &ConnectorStatus));
function!(ConnectorStatus::record_delivered(this: &ConnectorStatus, topic: &str, events: u64));
function!(ConnectorStatus::record_acknowledged(this: &ConnectorStatus, latency: Duration));
function!(ConnectorStatus::record_stages(this: &ConnectorStatus, stages: &Stages));
function!(ConnectorStatus::record_transaction(this: &ConnectorStatus, id: u32));
function!(ConnectorStatus::record_progress(this: &ConnectorStatus, now: SystemTime, any_events: bool, confirmed: ConfirmedLsn));
function!(ConnectorStatus::set_in_flight(this: &ConnectorStatus, events: usize, bytes: usize, oldest: Option<Instant>));
function!(ConnectorStatus::record_error(this: &ConnectorStatus, class: ErrorClass, message: &str));
function!(ConnectorStatus::record_client_statistics(this: &ConnectorStatus, statistics: ClientStatistics));
function!(ConnectorStatus::record_token_expiry(this: &ConnectorStatus, purpose: &'static str, expiry: SystemTime));
function!(ConnectorStatus::record_poison_event(this: &ConnectorStatus));
function!(ConnectorStatus::record_dead_letter(this: &ConnectorStatus));
function!(ConnectorStatus::set_snapshot_running(this: &ConnectorStatus, is_running: bool));
function!(ConnectorStatus::record_slot(this: &ConnectorStatus, view: Option<&SlotView>));
function!(ConnectorStatus::record_slot_query_failure(this: &ConnectorStatus, started_at: Instant));
function!(ConnectorStatus::queue_metrics(this: &ConnectorStatus, table: &str) -> QueueMetrics);
function!(ConnectorStatus::table_metrics(this: &ConnectorStatus, table: &str) -> TableMetrics);
function!(ConnectorStatus::capture_metrics(this: &ConnectorStatus) -> CaptureMetrics);

same_type!(DesiredState, ops::Wanted);

same_type!(HealthResponse, ops::Answer);

function!(QueueMetrics::set_backlog(this: &QueueMetrics, pending: u64, dead: u64, oldest: f64, is_owned: bool));
function!(QueueMetrics::clear_backlog(this: &QueueMetrics));
function!(QueueMetrics::record_read(this: &QueueMetrics, duration: Duration));
function!(QueueMetrics::record_marked(this: &QueueMetrics, duration: Duration, already_marked: u64));
function!(QueueMetrics::record_deleted(this: &QueueMetrics, rows: u64));
function!(QueueMetrics::clear_last_cleanup(this: &QueueMetrics));
function!(QueueMetrics::record_cleanup(this: &QueueMetrics, now: SystemTime));

function!(Runbook::append_reference(message: &str, name: &str) -> String);
function!(Runbook::select_for_reason(reason: &str) -> &'static str);

same_type!(RunbookVariables, ops::Names);

function!(TableMetrics::set_size(this: &TableMetrics, rows: u64, oldest: Option<f64>));
function!(TableMetrics::record_deleted(this: &TableMetrics, rows: u64));
function!(TableMetrics::record_cleanup(this: &TableMetrics, now: SystemTime));

function!(ops::set_default_connector(connector: &str));
