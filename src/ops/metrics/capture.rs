//! Metrics for SQL Server change data capture and for MySQL's binlog.

use std::sync::Arc;

use metrics::{Gauge, gauge, with_local_recorder};
use parking_lot::Mutex;

use super::names::{
    BINLOG_HEADROOM, BINLOG_LAG, BINLOG_RETENTION, CAPTURE_AGE, CAPTURE_LATENCY, CHANGES_LAG,
    CHANGES_RETENTION,
};
use super::{Metrics, u64_to_f64};
use crate::model::{CaptureView, DatabaseKind};

/// Selects a gauge's value from an observation.
type Reading = fn(CaptureView) -> Option<u64>;

const CHANGE_TABLES: &[(&str, Reading)] = &[
    (CAPTURE_LATENCY, |view| view.latency),
    (CAPTURE_AGE, |view| Some(view.age)),
    (CHANGES_LAG, |view| Some(view.lag)),
    (CHANGES_RETENTION, |view| view.retention),
];
const BINLOG: &[(&str, Reading)] = &[
    (BINLOG_LAG, |view| Some(view.lag)),
    (BINLOG_RETENTION, |view| view.retention),
    (BINLOG_HEADROOM, CaptureView::headroom),
];

/// Metrics for SQL Server change tables, or for MySQL's binlog.
pub struct CaptureMetrics {
    latest: Arc<Mutex<Option<CaptureView>>>,
    gauges: Vec<(Gauge, Reading)>,
}

impl CaptureMetrics {
    /// Registers the metrics. The latest observation is also shared with the HTTP API.
    pub(in crate::ops) fn register(
        registry: &Metrics,
        connector: &str,
        database: DatabaseKind,
        latest: Arc<Mutex<Option<CaptureView>>>,
    ) -> Self {
        let names = match database.has_binlog() {
            true => BINLOG,
            false => CHANGE_TABLES,
        };
        let gauges = with_local_recorder(&registry.recorder, || {
            let gauge = |name: &'static str| gauge!(name, "connector" => connector.to_owned());
            Vec::from_iter(names.iter().map(|&(name, read)| (gauge(name), read)))
        });
        let metrics = Self { latest, gauges };
        metrics.record(None);
        metrics
    }

    /// Records an observation. `None` means that the database did not respond.
    pub fn record(&self, view: Option<CaptureView>) {
        for (gauge, read) in &self.gauges {
            gauge.set(view.and_then(read).map_or(f64::NAN, u64_to_f64));
        }
        *self.latest.lock() = view;
    }
}
