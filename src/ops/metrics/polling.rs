//! Metrics for polled tables.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use parking_lot::Mutex;
use serde::Serialize;

use metrics::{Counter, Gauge, Histogram, counter, gauge, histogram, with_local_recorder};

use super::names::{
    DEAD_ROWS, DELETED_ROWS, LAST_CLEANUP, OUTBOX_LAG, PENDING_ROWS, ROWS_MARKED,
    ROWS_MARKED_ELSEWHERE, ROWS_READ,
};
use super::stranded::StrandedMetrics;
use super::{Metrics, u64_to_f64, unix_seconds};
use crate::clock;
use crate::model::{Cause, OldestEvent, Problem};

/// The backlog of a polled table.
#[derive(Debug, Clone, Copy, Default, Serialize)]
pub(in crate::ops) struct TableBacklog {
    pub(in crate::ops) pending_rows: u64,
    dead_rows: u64,
    /// Null if unknown.
    stranded_rows: Option<u64>,
    /// Whether `stranded_rows` is only a lower bound.
    stranded_rows_partial: bool,
    /// The rows that this instance is retrying.
    rejected_rows: usize,
    #[serde(skip)]
    has_default_mark: bool,
    oldest_pending_seconds: f64,
    /// Whether the table has no creation time, so that the age above is always zero.
    #[serde(skip)]
    is_undated: bool,
    /// Whether the counts are still being refreshed.
    #[serde(skip)]
    pub(in crate::ops) is_current: bool,
    /// Whether the server keeps refusing to count the rows.
    #[serde(skip)]
    is_refused: bool,
    /// Whether this instance handles any part of the table.
    pub(in crate::ops) is_ours: bool,
    /// The time at which the rows were last counted.
    #[serde(skip)]
    pub(in crate::ops) seen: Option<Instant>,
}

impl TableBacklog {
    pub(in crate::ops) fn oldest_row(&self) -> OldestEvent {
        if !self.is_current {
            return OldestEvent::Unknown;
        }

        let age = (!self.is_undated).then_some(self.oldest_pending_seconds);
        OldestEvent::of_rows(self.pending_rows, age)
    }

    /// Returns the reasons why the table's rows need attention.
    pub(in crate::ops) fn problems(&self, table: &str) -> Vec<Problem> {
        let dead = self.dead_rows;
        let rejected = self.rejected_rows;

        let mut problems = Vec::new();
        let mut add = |cause, detail| problems.push(Problem::new(cause, detail));
        if dead > 0 {
            let detail = format!(
                "Dead rows in {table}: {dead}. They are not retried, and may block their keys; run outboxd dead list FILE."
            );
            add(Cause::RowsDead, detail);
        }
        if rejected > 0 {
            let detail = format!(
                "Rejected rows in {table}: {rejected}. They are retried, and may block their keys meanwhile."
            );
            add(Cause::RowsRejected, detail);
        }
        if self.is_refused {
            let detail = format!(
                "The rows of {table} cannot be counted, so dead and late rows raise no alert; run outboxd check FILE."
            );
            add(Cause::CheckFailing, detail);
        }
        if self.has_default_mark {
            let detail = format!(
                "A new row of {table} may look delivered because of a default, so no marked row is deleted; run outboxd check FILE."
            );
            add(Cause::DefaultMark, detail);
        }
        if let Some(rows @ 1..) = self.stranded_rows {
            let bound = if self.stranded_rows_partial {
                " or more"
            } else {
                ""
            };
            let detail = format!(
                "Stranded rows in {table}: {rows}{bound}. They are neither pending, delivered nor dead; run outboxd status FILE."
            );
            add(Cause::RowsStranded, detail);
        }
        problems
    }
}

/// Metrics for one polled table.
pub struct QueueMetrics {
    backlog: Arc<Mutex<TableBacklog>>,
    lag: Gauge,
    pending_rows: Gauge,
    dead_rows: Gauge,
    stranded: StrandedMetrics,
    read_duration: Histogram,
    mark_duration: Histogram,
    marked_elsewhere: Counter,
    deleted_rows: Counter,
    last_cleanup: Gauge,
}

impl QueueMetrics {
    /// Registers the metrics. The backlog is also shared with the HTTP API.
    pub(in crate::ops) fn register(
        registry: &Arc<Metrics>,
        connector: &str,
        table: &str,
        backlog: Arc<Mutex<TableBacklog>>,
    ) -> Self {
        let labels = [
            ("connector", connector.to_owned()),
            ("table", table.to_owned()),
        ];
        let metrics = with_local_recorder(&registry.recorder, || Self {
            backlog,
            lag: gauge!(OUTBOX_LAG, &labels),
            pending_rows: gauge!(PENDING_ROWS, &labels),
            dead_rows: gauge!(DEAD_ROWS, &labels),
            stranded: StrandedMetrics::register(registry, labels.iter().map(Into::into).collect()),
            read_duration: histogram!(ROWS_READ, &labels),
            mark_duration: histogram!(ROWS_MARKED, &labels),
            marked_elsewhere: counter!(ROWS_MARKED_ELSEWHERE, &labels),
            deleted_rows: counter!(DELETED_ROWS, &labels),
            last_cleanup: gauge!(LAST_CLEANUP, &labels),
        });
        metrics.clear_last_cleanup();
        metrics
    }

    /// Records the backlog. `oldest` is the oldest pending row's age in seconds, and `is_owned`
    /// is false if this instance is on standby for the whole table.
    pub fn set_backlog(&self, pending: u64, dead: u64, oldest: f64, is_owned: bool) {
        self.pending_rows.set(u64_to_f64(pending));
        self.dead_rows.set(u64_to_f64(dead));
        self.lag.set(oldest);
        let mut backlog = self.backlog.lock();
        *backlog = TableBacklog {
            pending_rows: pending,
            dead_rows: dead,
            rejected_rows: 0,
            oldest_pending_seconds: oldest,
            is_current: true,
            is_ours: is_owned,
            seen: Some(clock::now()),
            ..*backlog
        };
    }

    /// Adds the number of rows that are waiting for a retry to the recorded backlog.
    pub(crate) fn set_rejected_rows(&self, rows: usize) {
        self.backlog.lock().rejected_rows = rows;
    }

    /// Records a takeover or a handover, which must not wait for the next count.
    pub(crate) fn set_owned(&self, is_owned: bool) {
        self.backlog.lock().is_ours = is_owned;
    }

    pub(crate) fn set_count_refused(&self, is_refused: bool) {
        self.backlog.lock().is_refused = is_refused;
    }

    pub(crate) fn set_undated(&self, is_undated: bool) {
        self.backlog.lock().is_undated = is_undated;
    }

    pub(crate) fn set_default_mark(&self, has_default_mark: bool) {
        self.backlog.lock().has_default_mark = has_default_mark;
    }

    /// Records the stranded rows. Their number is unknown if a partial search has found none.
    pub(crate) fn set_stranded_rows(
        &mut self,
        total: u64,
        by_state: &BTreeMap<String, u64>,
        is_partial: bool,
    ) {
        let total = (total > 0 || !is_partial).then_some(total);
        let mut backlog = self.backlog.lock();
        (backlog.stranded_rows, backlog.stranded_rows_partial) = (total, is_partial);
        match total {
            Some(total) => self.stranded.set(total, by_state, is_partial),
            None => self.stranded.clear(),
        }
    }

    /// Marks the backlog as unknown, for example while the connector is paused or has failed.
    pub fn clear_backlog(&self) {
        self.backlog.lock().is_current = false;
        self.set_count_refused(false);
        self.stranded.clear();
        for gauge in [&self.pending_rows, &self.dead_rows, &self.lag] {
            gauge.set(f64::NAN);
        }
    }

    /// Records the duration of a read.
    pub fn record_read(&self, duration: Duration) {
        self.read_duration.record(duration);
    }

    /// Records the time taken to mark or delete delivered rows, and the number of rows that another
    /// process had already changed.
    pub fn record_marked(&self, duration: Duration, already_marked: u64) {
        self.mark_duration.record(duration);
        self.marked_elsewhere.increment(already_marked);
    }

    /// Records deleted rows. More expired rows may remain.
    pub fn record_deleted(&self, rows: u64) {
        self.deleted_rows.increment(rows);
    }

    /// Records that this instance does not run cleanup.
    pub fn clear_last_cleanup(&self) {
        self.last_cleanup.set(f64::NAN);
    }

    /// Records that cleanup has completed, or has been enabled on this instance.
    pub fn record_cleanup(&self, now: SystemTime) {
        self.last_cleanup.set(unix_seconds(now));
    }
}
