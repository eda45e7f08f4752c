//! Metrics for outbox table cleanup.

use std::time::SystemTime;

use metrics::{Counter, Gauge, counter, gauge, with_local_recorder};

use super::names::{DELETED_ROWS, LAST_CLEANUP, OLDEST_ROW, TABLE_ROWS};
use super::{Metrics, u64_to_f64, unix_seconds};
use crate::clock;

/// Metrics for an outbox table whose delivered rows are deleted.
pub struct TableMetrics {
    rows: Gauge,
    oldest_row_age: Gauge,
    deleted_rows: Counter,
    last_cleanup: Gauge,
}

impl TableMetrics {
    pub(in crate::ops) fn register(registry: &Metrics, connector: &str, table: &str) -> Self {
        let labels = [
            ("connector", connector.to_owned()),
            ("table", table.to_owned()),
        ];
        with_local_recorder(&registry.recorder, || Self {
            rows: gauge!(TABLE_ROWS, &labels),
            oldest_row_age: gauge!(OLDEST_ROW, &labels),
            deleted_rows: counter!(DELETED_ROWS, &labels),
            last_cleanup: gauge!(LAST_CLEANUP, &labels),
        })
    }

    /// Records the row count and the creation time of the oldest row, in Unix seconds.
    pub fn set_size(&self, rows: u64, oldest: Option<f64>) {
        self.rows.set(u64_to_f64(rows));
        let age = |oldest: f64| (unix_seconds(clock::wall_time()) - oldest).max(0.0);
        let fallback = if rows == 0 { 0.0 } else { f64::NAN };
        self.oldest_row_age.set(oldest.map_or(fallback, age));
    }

    /// Records deleted rows.
    pub fn record_deleted(&self, rows: u64) {
        self.deleted_rows.increment(rows);
    }

    /// Records that all expired rows have been deleted.
    pub fn record_cleanup(&self, now: SystemTime) {
        self.last_cleanup.set(unix_seconds(now));
    }
}
