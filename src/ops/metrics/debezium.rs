//! Debezium-compatible metrics.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use metrics::{Gauge, gauge};

use super::names::{
    DEBEZIUM_BEHIND_SOURCE, DEBEZIUM_CONNECTED, DEBEZIUM_ERRONEOUS, DEBEZIUM_EVENTS_SEEN,
    DEBEZIUM_LAST_TRANSACTION, DEBEZIUM_QUEUE_BYTES, DEBEZIUM_QUEUE_BYTES_TOTAL,
    DEBEZIUM_QUEUE_REMAINING, DEBEZIUM_QUEUE_TOTAL, DEBEZIUM_SINCE_LAST_EVENT,
    DEBEZIUM_SNAPSHOT_RUNNING, DEBEZIUM_TRANSACTIONS,
};
use super::{DebeziumSample, bool_to_f64, u64_to_f64};
use crate::model::DatabaseKind;

/// The metrics that Debezium dashboards use, under the names produced by its JMX exporter rules
/// (Debezium documentation, "Monitoring Debezium"; `debezium-examples`, `monitoring`).
pub(super) struct DebeziumMetrics {
    connected: Gauge,
    source_lag: Gauge,
    since_last_event: Gauge,
    events_seen: Gauge,
    transactions: Gauge,
    last_transaction: Gauge,
    erroneous_events: Gauge,
    queue_remaining: Gauge,
    queue_bytes: Gauge,
    snapshot_running: Gauge,
    queue_total: Gauge,
    queue_bytes_total: Gauge,
    max_events: AtomicUsize,
}

impl DebeziumMetrics {
    /// Registers the metrics. `logical_name` is the value of `topic.prefix`.
    pub(super) fn register(database: DatabaseKind, logical_name: &str) -> Self {
        let plugin = database.metrics_label();
        let context_gauge = |metric: &'static str, context: &'static str| gauge!(metric, "plugin" => plugin, "name" => logical_name.to_owned(), "context" => context);
        let streaming = |metric: &'static str| context_gauge(metric, "streaming");
        Self {
            connected: streaming(DEBEZIUM_CONNECTED),
            source_lag: streaming(DEBEZIUM_BEHIND_SOURCE),
            since_last_event: streaming(DEBEZIUM_SINCE_LAST_EVENT),
            events_seen: streaming(DEBEZIUM_EVENTS_SEEN),
            transactions: streaming(DEBEZIUM_TRANSACTIONS),
            last_transaction: streaming(DEBEZIUM_LAST_TRANSACTION),
            erroneous_events: streaming(DEBEZIUM_ERRONEOUS),
            queue_remaining: streaming(DEBEZIUM_QUEUE_REMAINING),
            queue_bytes: streaming(DEBEZIUM_QUEUE_BYTES),
            snapshot_running: context_gauge(DEBEZIUM_SNAPSHOT_RUNNING, "snapshot"),
            queue_total: streaming(DEBEZIUM_QUEUE_TOTAL),
            queue_bytes_total: streaming(DEBEZIUM_QUEUE_BYTES_TOTAL),
            max_events: AtomicUsize::new(0),
        }
    }

    pub(super) fn set_limits(&self, events: usize, bytes: usize) {
        self.queue_total.set(u64_to_f64(events as u64));
        self.queue_bytes_total.set(u64_to_f64(bytes as u64));
        self.max_events.store(events, Relaxed);
    }

    pub(super) fn set(&self, sample: &DebeziumSample) {
        let millis = |time: Duration| time.as_secs_f64() * 1e3;
        self.connected.set(bool_to_f64(sample.connected));
        self.source_lag.set(millis(sample.source_lag).round());
        let since = sample.since_last_event;
        self.since_last_event
            .set(since.map_or(-1.0, |since| millis(since).round()));
        self.events_seen.set(u64_to_f64(sample.events));
        self.transactions.set(u64_to_f64(sample.transactions));
        self.last_transaction
            .set(u64_to_f64(sample.last_transaction));
        self.erroneous_events
            .set(u64_to_f64(sample.erroneous_events));
        let max_events = self.max_events.load(Relaxed);
        let remaining = max_events.saturating_sub(sample.in_flight_events);
        self.queue_remaining.set(u64_to_f64(remaining as u64));
        self.queue_bytes
            .set(u64_to_f64(sample.in_flight_bytes as u64));
        self.snapshot_running
            .set(bool_to_f64(sample.is_snapshot_running));
    }
}
