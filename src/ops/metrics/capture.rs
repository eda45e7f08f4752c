//! Metrics for SQL Server change data capture.

use std::sync::Arc;

use metrics::{Gauge, gauge, with_local_recorder};
use parking_lot::Mutex;

use super::names::{CAPTURE_AGE, CAPTURE_LATENCY, CHANGES_LAG, CHANGES_RETENTION};
use super::{Metrics, u64_to_f64};
use crate::model::CaptureView;

/// Metrics for SQL Server change tables.
pub struct CaptureMetrics {
    latest: Arc<Mutex<Option<CaptureView>>>,
    latency: Gauge,
    age: Gauge,
    lag: Gauge,
    retention: Gauge,
}

impl CaptureMetrics {
    /// Registers the metrics. The latest observation is also shared with the HTTP API.
    pub(in crate::ops) fn register(
        registry: &Metrics,
        connector: &str,
        latest: Arc<Mutex<Option<CaptureView>>>,
    ) -> Self {
        let metrics = with_local_recorder(&registry.recorder, || {
            let gauge = |name: &'static str| gauge!(name, "connector" => connector.to_owned());
            Self {
                latest,
                latency: gauge(CAPTURE_LATENCY),
                age: gauge(CAPTURE_AGE),
                lag: gauge(CHANGES_LAG),
                retention: gauge(CHANGES_RETENTION),
            }
        });
        metrics.record(None);
        metrics
    }

    /// Records an observation. `None` means that the database did not respond.
    pub fn record(&self, view: Option<CaptureView>) {
        let or_nan = |seconds: Option<u64>| seconds.map_or(f64::NAN, u64_to_f64);
        self.latency.set(or_nan(view.and_then(|view| view.latency)));
        self.age.set(or_nan(view.map(|view| view.age)));
        self.lag.set(or_nan(view.map(|view| view.lag)));
        self.retention
            .set(or_nan(view.and_then(|view| view.retention)));
        *self.latest.lock() = view;
    }
}
