//! Atomic activity counters for the status page and the HTTP API.

use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, AtomicUsize, Ordering};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use parking_lot::Mutex;

use super::SnapshotProgress;
use super::metrics::DebeziumSample;
use super::trend::Totals;
use crate::clock;
use crate::model::{ConfirmedLsn, Lsn};

/// A connector's activity counters, readable without going through Prometheus.
#[derive(Debug, Default)]
pub(super) struct ActivityCounters {
    events: AtomicU64,
    latency_count: AtomicU64,
    latency_micros: AtomicU64,
    /// The maximum latency since the last trend point; 0 if nothing was observed.
    max_latency_micros: AtomicU64,
    source_lag_micros: AtomicU64,
    /// Time of the last acknowledgement in Unix milliseconds; 0 before the first one.
    last_event_millis: AtomicI64,
    transactions: AtomicU64,
    last_transaction: AtomicU64,
    erroneous_events: AtomicU64,
    in_flight_events: AtomicUsize,
    in_flight_bytes: AtomicUsize,
    confirmed: AtomicU64,
    is_snapshot_running: AtomicBool,
    pub(super) snapshot_progress: Mutex<Option<SnapshotProgress>>,
    /// The time at which the current snapshot began, or last had a row acknowledged.
    pub(super) snapshot_progressed_at: Mutex<Option<Instant>>,
}

impl ActivityCounters {
    /// Counts delivered events. Returns whether they are the first.
    pub(super) fn record_delivered(&self, events: u64) -> bool {
        self.events.fetch_add(events, Ordering::Relaxed) == 0 && events > 0
    }

    pub(super) fn events(&self) -> u64 {
        self.events.load(Ordering::Relaxed)
    }

    pub(super) fn record_latency(&self, latency: Duration) {
        let micros = micros(latency);
        self.latency_count.fetch_add(1, Ordering::Relaxed);
        self.latency_micros.fetch_add(micros, Ordering::Relaxed);
        // Store at least 1, because 0 means "no observation".
        self.max_latency_micros
            .fetch_max(micros.max(1), Ordering::Relaxed);
    }

    pub(super) fn record_source_lag(&self, source_lag: Duration) {
        self.source_lag_micros
            .store(micros(source_lag), Ordering::Relaxed);
    }

    pub(super) fn record_transaction(&self, id: u32) {
        self.transactions.fetch_add(1, Ordering::Relaxed);
        self.last_transaction.store(id.into(), Ordering::Relaxed);
    }

    pub(super) fn record_erroneous_event(&self) {
        self.erroneous_events.fetch_add(1, Ordering::Relaxed);
    }

    /// Records an acknowledgement or a newly confirmed position.
    pub(super) fn record_progress(
        &self,
        now: SystemTime,
        any_events: bool,
        confirmed: ConfirmedLsn,
    ) {
        if any_events {
            self.last_event_millis.store(millis(now), Ordering::Relaxed);
        }
        // Each connection begins without a position.
        if confirmed != ConfirmedLsn::NONE {
            self.confirmed
                .store(confirmed.lsn().offset(), Ordering::Relaxed);
        }
    }

    pub(super) fn set_in_flight(&self, events: usize, bytes: usize) {
        self.in_flight_events.store(events, Ordering::Relaxed);
        self.in_flight_bytes.store(bytes, Ordering::Relaxed);
    }

    /// Returns the number of unacknowledged events and their size in bytes.
    pub(super) fn unacknowledged(&self) -> (usize, usize) {
        let load = |count: &AtomicUsize| count.load(Ordering::Relaxed);
        (load(&self.in_flight_events), load(&self.in_flight_bytes))
    }

    pub(super) fn is_snapshot_running(&self) -> bool {
        self.is_snapshot_running.load(Ordering::Relaxed)
    }

    pub(super) fn set_snapshot_running(&self, is_running: bool) {
        *self.snapshot_progressed_at.lock() = is_running.then(clock::now);
        self.is_snapshot_running
            .store(is_running, Ordering::Relaxed);
    }

    /// Returns the last LSN confirmed by this process, if any.
    pub(super) fn confirmed(&self) -> Option<Lsn> {
        match self.confirmed.load(Ordering::Relaxed) {
            0 => None,
            lsn => Some(Lsn::new(lsn)),
        }
    }

    /// Returns the time since the last acknowledged event.
    pub(super) fn since_last_event(&self, now: SystemTime) -> Option<Duration> {
        match self.last_event_millis.load(Ordering::Relaxed) {
            0 => None,
            last_millis => {
                let elapsed_millis = millis(now).saturating_sub(last_millis);
                Some(Duration::from_millis(
                    u64::try_from(elapsed_millis).unwrap_or(0),
                ))
            }
        }
    }

    pub(super) fn totals(&self) -> Totals {
        let load = |count: &AtomicU64| count.load(Ordering::Relaxed);
        Totals {
            events: load(&self.events),
            latency_count: load(&self.latency_count),
            latency_micros: load(&self.latency_micros),
        }
    }

    /// Returns and resets the maximum latency.
    pub(super) fn take_max_latency(&self) -> Option<Duration> {
        match self.max_latency_micros.swap(0, Ordering::Relaxed) {
            0 => None,
            micros => Some(Duration::from_micros(micros)),
        }
    }

    pub(super) fn debezium_sample(&self, connected: bool, now: SystemTime) -> DebeziumSample {
        let load = |count: &AtomicU64| count.load(Ordering::Relaxed);
        let (in_flight_events, in_flight_bytes) = self.unacknowledged();
        DebeziumSample {
            connected,
            source_lag: Duration::from_micros(load(&self.source_lag_micros)),
            since_last_event: self.since_last_event(now),
            events: load(&self.events) + in_flight_events as u64,
            transactions: load(&self.transactions),
            last_transaction: load(&self.last_transaction),
            erroneous_events: load(&self.erroneous_events),
            in_flight_events,
            in_flight_bytes,
            is_snapshot_running: self.is_snapshot_running(),
        }
    }
}

fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}

fn millis(time: SystemTime) -> i64 {
    let millis = time.duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(millis.as_millis()).unwrap_or(i64::MAX)
}
