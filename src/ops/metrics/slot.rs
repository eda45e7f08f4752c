//! Metrics for the replication slot.

use std::time::{Duration, SystemTime};

use metrics::{Gauge, gauge};

use super::names::{
    SLOT_ACTIVE, SLOT_CATALOG_XMIN_AGE, SLOT_CONFIRMED_LAG, SLOT_INACTIVE, SLOT_INVALIDATED,
    SLOT_MISSING, SLOT_OBSERVED, SLOT_RETAINED_WAL, SLOT_SAFE_WAL, SLOT_WAL_LIMIT, SLOT_WAL_STATUS,
};
use super::{bool_to_f64, u64_to_f64, unix_seconds};
use crate::model::{SlotView, WalStatus};

/// Reasons for slot invalidation (PostgreSQL documentation, "pg_replication_slots",
/// `invalidation_reason`).
const INVALIDATION_REASONS: [&str; 4] = [
    "wal_removed",
    "rows_removed",
    "wal_level_insufficient",
    "idle_timeout",
];

/// Gauges for the state of a replication slot.
pub(super) struct SlotMetrics {
    retained_wal: Gauge,
    confirmed_lag: Gauge,
    safe_wal: Gauge,
    wal_limit: Gauge,
    wal_status: [(WalStatus, Gauge); 4],
    active: Gauge,
    inactive_seconds: Gauge,
    missing: Gauge,
    invalidated: [(&'static str, Gauge); 4],
    catalog_xmin_age: Gauge,
    observed_at: Gauge,
}

impl SlotMetrics {
    /// Registers the gauges. Unknown values start as NaN, which never crosses an alert threshold.
    pub(super) fn register(connector: &str) -> Self {
        let nan_gauge = |metric: &'static str| {
            let gauge = gauge!(metric, "connector" => connector.to_owned());
            gauge.set(f64::NAN);
            gauge
        };
        Self {
            retained_wal: nan_gauge(SLOT_RETAINED_WAL),
            confirmed_lag: nan_gauge(SLOT_CONFIRMED_LAG),
            safe_wal: nan_gauge(SLOT_SAFE_WAL),
            wal_limit: nan_gauge(SLOT_WAL_LIMIT),
            wal_status: WalStatus::ALL.map(|status| {
                let label = status.as_str();
                let gauge =
                    gauge!(SLOT_WAL_STATUS, "connector" => connector.to_owned(), "status" => label);
                (status, gauge)
            }),
            active: nan_gauge(SLOT_ACTIVE),
            inactive_seconds: nan_gauge(SLOT_INACTIVE),
            missing: nan_gauge(SLOT_MISSING),
            invalidated: INVALIDATION_REASONS.map(|reason| {
                let gauge = gauge!(SLOT_INVALIDATED, "connector" => connector.to_owned(), "reason" => reason);
                (reason, gauge)
            }),
            catalog_xmin_age: nan_gauge(SLOT_CATALOG_XMIN_AGE),
            observed_at: nan_gauge(SLOT_OBSERVED),
        }
    }

    /// Marks the slot's activity as unknown because the server is not responding. The other gauges
    /// keep their last values.
    pub(super) fn mark_stale(&self) {
        self.active.set(f64::NAN);
        self.inactive_seconds.set(f64::NAN);
    }

    /// Records the state of the slot and the time since it last had a consumer. `retaining` is the slot
    /// that holds back the server, which is another one after a loss.
    pub(super) fn record(
        &self,
        view: Option<&SlotView>,
        retaining: Option<&SlotView>,
        inactive_duration: Duration,
        now: SystemTime,
    ) {
        self.observed_at.set(unix_seconds(now));
        self.missing.set(bool_to_f64(view.is_none()));
        let or_nan = |value: Option<u64>| value.map_or(f64::NAN, u64_to_f64);
        self.retained_wal
            .set(or_nan(retaining.and_then(|view| view.retained_wal)));
        self.confirmed_lag
            .set(or_nan(view.and_then(|view| view.confirmed_lag)));
        let safe_bytes = retaining.and_then(|view| view.safe_wal_size);
        self.safe_wal.set(safe_bytes.map_or(f64::NAN, |safe_bytes| {
            u64_to_f64(safe_bytes.unsigned_abs()).copysign(if safe_bytes < 0 { -1.0 } else { 1.0 })
        }));
        self.wal_limit
            .set(or_nan(retaining.and_then(|view| view.wal_limit)));
        self.active
            .set(bool_to_f64(view.is_some_and(|view| view.active)));
        self.inactive_seconds.set(inactive_duration.as_secs_f64());
        self.catalog_xmin_age
            .set(or_nan(retaining.and_then(|view| view.catalog_xmin_age)));
        let status = view.and_then(|view| view.wal_status);
        for (label, gauge) in &self.wal_status {
            gauge.set(bool_to_f64(status == Some(*label)));
        }
        let reason = view.and_then(|view| view.invalidation_reason.as_deref());
        for (label, gauge) in &self.invalidated {
            gauge.set(bool_to_f64(reason == Some(*label)));
        }
    }
}
