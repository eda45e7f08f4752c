//! Former method names in `ops`.

use crate::model::{CaptureView, ClientStatistics, ConfirmedLsn, ErrorClass, SlotView};
use crate::ops::{
    CaptureMetrics, Connector, DesiredState, EventFinder, QueueMetrics, Runbook, Stages,
    TableMetrics,
};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

impl CaptureMetrics {
    alias!(fn observed => record(self: &Self, view: Option<CaptureView>));
}

impl Connector {
    alias!(async fn no_longer => wait_for_change(self: &Self, seen: DesiredState));
    alias!(fn acknowledged => record_acknowledged(self: &Self, latency: Duration));
    alias!(fn capture => capture_metrics(self: &Self) -> CaptureMetrics);
    alias!(fn client => record_client_statistics(self: &Self, statistics: ClientStatistics));
    alias!(fn dead_letter => record_dead_letter(self: &Self));
    alias!(fn degraded => set_degraded(self: &Self, reason: &str));
    alias!(fn delivered => record_delivered(self: &Self, topic: &str, events: u64));
    alias!(fn delivering => clear_degraded(self: &Self));
    alias!(fn error => record_error(self: &Self, class: ErrorClass, reason: &str));
    alias!(fn failed => set_failed(self: &Self, reason: &str));
    alias!(fn finds_events => set_event_finder(self: &Self, finder: Arc<EventFinder>));
    alias!(fn finishing => set_finishing(self: &Self, reason: &str));
    alias!(fn in_flight => set_in_flight(self: &Self, events: usize, bytes: usize, oldest: Option<Instant>));
    alias!(fn paused => set_paused(self: &Self));
    alias!(fn poisoned => record_poison_event(self: &Self));
    alias!(fn progressed => record_progress(self: &Self, now: SystemTime, any_events: bool, confirmed: ConfirmedLsn));
    alias!(fn queue => queue_metrics(self: &Self, table: &str) -> QueueMetrics);
    alias!(fn slot => record_slot(self: &Self, view: Option<&SlotView>));
    alias!(fn slot_unanswered => record_slot_query_failure(self: &Self, begun: Instant));
    alias!(fn snapshot => set_snapshot_running(self: &Self, runs: bool));
    alias!(fn standing_by => set_standby(self: &Self, reason: &str));
    alias!(fn starting => set_starting(self: &Self));
    alias!(fn streaming => set_streaming(self: &Self, problem: Option<&str>));
    alias!(fn table => table_metrics(self: &Self, table: &str) -> TableMetrics);
    alias!(fn token => record_token_expiry(self: &Self, purpose: &'static str, expiry: SystemTime));
    alias!(fn transaction => record_transaction(self: &Self, id: u32));
    alias!(fn turned => record_alive(self: &Self));
    alias!(fn waiting => set_waiting(self: &Self, reason: &str));
    alias!(fn wanted => desired_state(self: &Self) -> DesiredState);
    alias!(fn went_through => record_stages(self: &Self, stages: &Stages));
}

impl QueueMetrics {
    alias!(fn cleaned_up => record_cleanup(self: &Self, now: SystemTime));
    alias!(fn deleted => record_deleted(self: &Self, rows: u64));
    alias!(fn does_not_clean_up => clear_last_cleanup(self: &Self));
    alias!(fn is_not_counted => clear_backlog(self: &Self));
    alias!(fn marked => record_marked(self: &Self, took: Duration, by_others: u64));
    alias!(fn read => record_read(self: &Self, took: Duration));
    alias!(fn waits => set_backlog(self: &Self, pending: u64, dead: u64, oldest: f64, is_ours: bool));
}

impl Runbook {
    alias!(fn for_trouble => select_for_reason(reason: &str) -> &'static str);
    alias!(fn pointed_at => append_reference(reason: &str, name: &str) -> String);
}

impl TableMetrics {
    alias!(fn cleaned_up => record_cleanup(self: &Self, now: SystemTime));
    alias!(fn deleted => record_deleted(self: &Self, rows: u64));
    alias!(fn has => set_size(self: &Self, rows: u64, oldest: Option<f64>));
}
