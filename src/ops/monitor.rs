//! Aggregated health and metrics of all connectors in the process.

use std::sync::{Arc, OnceLock, Weak};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use serde::Serialize;

use super::metrics::{self, AbandonedSlot, Metrics};
use super::overview::{ConnectorHistory, ConnectorState, Overview, unix_seconds};
use super::{ConnectorInfo, ConnectorStatus, ProblemView, WorkerStatus, trend};
use crate::clock;
use crate::model::{ConnectorClass, DatabaseKind};

/// The registry of all connectors in the process.
#[derive(Clone)]
pub struct Monitor {
    metrics: Arc<Metrics>,
    connectors: Arc<Mutex<Vec<ConnectorStatus>>>,
    abandoned_slots: Arc<Mutex<Vec<Weak<Metrics>>>>,
    worker: Arc<OnceLock<WorkerStatus>>,
    started_at: Instant,
}

/// A diagnostic report covering the lifetime of the process.
#[derive(Debug, Serialize)]
pub struct ProcessReport {
    version: &'static str,
    commit: &'static str,
    up_seconds: u64,
    connectors: Vec<ConnectorHistory>,
}

/// The data shown on the status page.
#[derive(Debug, Serialize)]
pub struct ProcessOverview {
    version: &'static str,
    /// The current time in Unix seconds.
    now: u64,
    up_seconds: u64,
    connectors: Vec<Overview>,
    #[serde(skip_serializing_if = "Option::is_none")]
    worker: Option<ProblemView>,
}

/// The overall result of a health check and the result for each connector.
#[derive(Debug, Serialize)]
pub struct HealthResponse {
    /// Whether the process passes the check.
    pub ok: bool,
    connectors: Vec<ConnectorState>,
    /// The reason that a worker cannot store or start connectors.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) worker: Option<ProblemView>,
}

impl HealthResponse {
    pub(super) fn connectors(&self) -> &[ConnectorState] {
        &self.connectors
    }
}

impl Monitor {
    /// Creates a monitor without connectors. `client` is the version of the Kafka client.
    pub fn new(client: &str) -> Self {
        let metrics = Metrics::new();
        metrics.set_build_info(client);
        Self {
            metrics: Arc::new(metrics),
            connectors: Arc::default(),
            abandoned_slots: Arc::default(),
            worker: Arc::default(),
            started_at: clock::now(),
        }
    }

    /// Adds a connector. Its database kind comes from `connector.class` and defaults to PostgreSQL.
    pub fn connector(&self, info: ConnectorInfo) -> ConnectorStatus {
        self.add_connector_with_database(info, DatabaseKind::Postgres)
    }

    /// Adds a connector with an explicit database kind, for use when `connector.class` is masked.
    pub(crate) fn add_connector_with_database(
        &self,
        info: ConnectorInfo,
        database: DatabaseKind,
    ) -> ConnectorStatus {
        let class_name = info.settings.get(ConnectorClass::KEY);
        let class = class_name.and_then(|name| ConnectorClass::find(name.trim()));
        let class = class.unwrap_or(database.class());
        let connector = ConnectorStatus::new(info, class, Arc::new(Metrics::new()));
        self.connectors.lock().push(connector.clone());
        connector
    }

    /// Removes a connector with its metrics.
    pub(crate) fn remove(&self, connector: &ConnectorStatus) {
        self.connectors.lock().retain(|it| !it.is_same(connector));
    }

    /// Returns the connector with this name.
    pub(crate) fn find(&self, name: &str) -> Option<ConnectorStatus> {
        let connectors = self.connectors.lock();
        connectors.iter().find(|it| it.name() == name).cloned()
    }

    pub(crate) fn connector_names(&self) -> Vec<String> {
        let connectors = self.connectors.lock();
        connectors.iter().map(|it| it.name().to_owned()).collect()
    }

    /// Makes the process a worker, which is not ready until that is reported.
    pub(crate) fn enable_worker(&self) -> WorkerStatus {
        let new_status = || WorkerStatus::new(Arc::clone(&self.metrics));
        self.worker.get_or_init(new_status).clone()
    }

    pub(super) fn worker(&self) -> Option<&WorkerStatus> {
        self.worker.get()
    }

    pub(super) fn worker_problem(&self) -> Option<ProblemView> {
        Some((&self.worker()?.problem()?).into())
    }

    pub(crate) fn add_abandoned_slot(&self, connector: &str, slot: &str) -> AbandonedSlot {
        let slot = AbandonedSlot::new(connector, slot);
        let mut slots = self.abandoned_slots.lock();
        slots.retain(|it| it.strong_count() > 0);
        slots.push(Arc::downgrade(&slot.registry));
        slot
    }

    /// Renders all metrics in the Prometheus text format.
    pub fn metrics(&self) -> String {
        let now = clock::now();
        self.metrics.collect_process();
        let mut texts = vec![self.metrics.render()];
        for connector in self.connectors() {
            connector.update_interruptions(now);
            connector.refresh_metrics(now);
            texts.push(connector.registry().render());
        }
        let slots = self.abandoned_slots.lock().clone();
        texts.extend(slots.iter().filter_map(|it| Some(it.upgrade()?.render())));
        metrics::merge(&texts)
    }

    /// Checks that the process needs no restart. That would interrupt every connector, so a stalled
    /// one counts only if all have stalled, or if it has been stalled for ten minutes.
    pub fn live(&self) -> HealthResponse {
        let now = clock::now();
        let is_hung = |connector: &ConnectorStatus| connector.health().is_hung(now);

        let mut health = self.check_all(|connector| connector.live(now));
        let is_any_live = health.connectors.iter().any(|state| state.ok);
        health.ok |= is_any_live && !self.connectors().iter().any(is_hung);
        health
    }

    /// Checks that every connector is streaming and delivering.
    pub fn ready(&self) -> HealthResponse {
        let now = clock::now();
        self.check_all(|connector| connector.ready(now))
    }

    /// Checks that every connector is delivering or is on standby.
    pub fn ready_or_standby(&self) -> HealthResponse {
        let now = clock::now();
        self.check_all(|connector| connector.ready_or_standby(now))
    }

    /// Returns the error and interruption history of the process, for troubleshooting.
    pub fn report(&self) -> ProcessReport {
        let now = clock::now();
        let connectors = self.connectors();
        ProcessReport {
            version: env!("CARGO_PKG_VERSION"),
            commit: super::COMMIT,
            up_seconds: self.up_seconds(now),
            connectors: connectors
                .iter()
                .map(|connector| connector.history(now))
                .collect(),
        }
    }

    /// Returns the current state of all connectors and their trends over the last hour.
    pub fn overview(&self) -> ProcessOverview {
        let now = clock::now();
        let connectors = self.connectors();
        ProcessOverview {
            version: env!("CARGO_PKG_VERSION"),
            now: unix_seconds(clock::wall_time()),
            up_seconds: self.up_seconds(now),
            connectors: connectors
                .iter()
                .map(|connector| {
                    let other_replica = match self.foreign_report(connector) {
                        Some(report) => Some(report.worker_id),
                        None => connector.active_replica().as_ref().map(ToString::to_string),
                    };
                    connector.overview(now, other_replica)
                })
                .collect(),
            worker: self.worker_problem(),
        }
    }

    fn up_seconds(&self, now: Instant) -> u64 {
        now.saturating_duration_since(self.started_at).as_secs()
    }

    /// Aggregates metrics between scrapes, repeats lasting problems in the log, and samples the
    /// trends. Runs until dropped.
    pub async fn upkeep(self) {
        let mut last_sampled_at = clock::now();
        loop {
            tokio::time::sleep(Duration::from_secs(1)).await;
            for connector in self.connectors() {
                connector.registry().upkeep();
                connector.update_interruptions(clock::now());
                connector.log_lasting_problems(clock::now());
            }
            if clock::elapsed(last_sampled_at) >= trend::SAMPLE_INTERVAL {
                // Advance by a fixed step, so that a late tick does not cause drift.
                last_sampled_at += trend::SAMPLE_INTERVAL;
                for connector in self.connectors() {
                    connector.sample();
                }
            }
        }
    }

    pub(super) fn check_all(
        &self,
        check: impl Fn(&ConnectorStatus) -> ConnectorState,
    ) -> HealthResponse {
        let connectors: Vec<ConnectorState> = self.connectors().iter().map(check).collect();
        HealthResponse {
            ok: connectors.iter().all(|state| state.ok),
            connectors,
            worker: None,
        }
    }

    pub(super) fn connectors(&self) -> Vec<ConnectorStatus> {
        self.connectors.lock().clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{
        BrokerStatistics, ClientStatistics, ErrorClass, GapState, GapView, SlotView, WalStatus,
    };
    use crate::model::{Cause, Problem};
    use crate::ops::{Registration, Stages};

    /// Returns the value of a series, given with its labels in the exposition format.
    fn value(monitor: &Monitor, series: &str) -> Option<String> {
        let text = monitor.metrics();
        let line = text.lines().find_map(|line| line.strip_prefix(series))?;
        Some(line.trim().to_owned())
    }

    #[test]
    fn metrics_are_labelled_with_the_connector() {
        let monitor = Monitor::new("2");
        let connector = monitor.connector(ConnectorInfo::named("claims"));
        connector.report_streaming(None);
        connector.record_delivered("claim.events", 3);
        connector.record_delivered("claim.events", 4);
        connector.record_acknowledged(Duration::from_millis(3));
        connector.record_stages(&Stages {
            commit_to_decoded: Duration::from_millis(1),
            decoded_to_enqueued: Duration::ZERO,
            enqueued_to_acknowledged: Duration::from_millis(2),
        });
        connector.record_problem(
            ErrorClass::Rewind,
            &Problem::new(Cause::EventRejected, "the record was rejected"),
        );
        connector.set_in_flight(2, 300, Some(Instant::now()));
        for (series, expected) in [
            (
                r#"outboxd_events_delivered_total{connector="claims",topic="claim.events"}"#,
                "7",
            ),
            (
                r#"outboxd_errors_total{connector="claims",class="rewind"}"#,
                "1",
            ),
            (
                r#"outboxd_errors_total{connector="claims",class="fatal"}"#,
                "0",
            ),
            (r#"outboxd_in_flight_bytes{connector="claims"}"#, "300"),
            (r#"outboxd_ready{connector="claims"}"#, "1"),
            (
                r#"outboxd_enqueued_to_acknowledged_seconds_sum{connector="claims"}"#,
                "0.002",
            ),
            (
                r#"debezium_metrics_MilliSecondsBehindSource{plugin="postgres",name="claims",context="streaming"}"#,
                "1",
            ),
            (
                r#"debezium_metrics_TotalNumberOfEventsSeen{plugin="postgres",name="claims",context="streaming"}"#,
                "9",
            ),
            (
                r#"outboxd_commit_to_acknowledged_seconds_bucket{connector="claims",le="0.002"}"#,
                "0",
            ),
            (
                r#"outboxd_commit_to_acknowledged_seconds_bucket{connector="claims",le="0.005"}"#,
                "1",
            ),
            (
                r#"outboxd_commit_to_acknowledged_seconds_bucket{connector="claims",le="60"}"#,
                "1",
            ),
        ] {
            assert_eq!(
                value(&monitor, series).as_deref(),
                Some(expected),
                "{series}"
            );
        }
    }

    #[test]
    fn unknown_slot_metrics_are_nan() {
        let monitor = Monitor::new("2");
        let connector = monitor.connector(ConnectorInfo::named("claims"));
        let metric_value =
            |metric: &str| value(&monitor, &format!(r#"{metric}{{connector="claims"}}"#));
        let status = |label: &str| {
            let series =
                format!(r#"outboxd_slot_wal_status{{connector="claims",status="{label}"}}"#);
            value(&monitor, &series)
        };
        // An unknown value must not look like zero to an alerting rule.
        assert_eq!(metric_value("outboxd_slot_active").as_deref(), Some("NaN"));
        connector.record_slot(Some(&SlotView {
            retained_wal: Some(500),
            safe_wal_size: Some(-7),
            wal_status: Some(WalStatus::Unreserved),
            active: true,
            catalog_xmin_age: Some(42),
            invalidation_reason: Some("idle_timeout".to_owned()),
            ..SlotView::default()
        }));
        assert_eq!(
            metric_value("outboxd_slot_catalog_xmin_age").as_deref(),
            Some("42")
        );
        let series = r#"outboxd_slot_invalidated{connector="claims",reason="idle_timeout"}"#;
        assert_eq!(value(&monitor, series).as_deref(), Some("1"));
        assert_eq!(
            metric_value("outboxd_slot_retained_wal_bytes").as_deref(),
            Some("500")
        );
        assert_eq!(
            metric_value("outboxd_slot_safe_wal_size_bytes").as_deref(),
            Some("-7")
        );
        assert_eq!(
            metric_value("outboxd_slot_confirmed_lag_bytes").as_deref(),
            Some("NaN")
        );
        assert_eq!(metric_value("outboxd_slot_active").as_deref(), Some("1"));
        assert_eq!(status("unreserved").as_deref(), Some("1"));
        assert_eq!(status("lost").as_deref(), Some("0"));
        connector.record_slot(None);
        assert_eq!(metric_value("outboxd_slot_missing").as_deref(), Some("1"));
        assert_eq!(metric_value("outboxd_slot_active").as_deref(), Some("0"));
        assert_eq!(status("unreserved").as_deref(), Some("0"));
    }

    #[test]
    fn gaps_are_exported_once_reported_and_keep_readiness() {
        let monitor = Monitor::new("2");
        let connector = monitor.connector(ConnectorInfo::named("claims"));
        connector.report_streaming(None);
        let values = || {
            [
                r#"outboxd_open_gaps{connector="claims",state="missing"}"#,
                r#"outboxd_open_gaps{connector="claims",state="unknown"}"#,
                r#"outboxd_missing_events{connector="claims"}"#,
                r#"outboxd_gaps_stored{connector="claims"}"#,
                r#"outboxd_check_failing{connector="claims"}"#,
            ]
            .map(|series| value(&monitor, series).unwrap_or_default())
        };
        assert_eq!(values(), [""; 5]);
        let gap = GapView {
            period: Default::default(),
            id: 7,
            state: GapState::Missing,
            missing: 4,
            description: "Text.".to_owned(),
        };
        connector.set_gaps(vec![gap], true);
        connector.set_check_failure(Some("timed out"));
        assert_eq!(values(), ["1", "0", "4", "1", "1"]);
        assert!(monitor.ready().ok);
        let overview = serde_json::to_value(monitor.overview()).expect("JSON");
        let overview = &overview["connectors"][0];
        assert_eq!(
            overview["gaps"],
            serde_json::json!([{
                "id": 7, "state": "missing", "missing": 4, "description": "Text.",
                "since": null, "until": null, "detected": null,
            }])
        );
        assert_eq!(overview["gaps_stored"], true);
        assert_eq!(overview["runbook"], "gap");
        assert_eq!(overview["cause"], "gap_open");
        connector.set_gaps(Vec::new(), false);
        connector.set_check_failure(None);
        assert_eq!(values(), ["0"; 5]);
    }

    #[test]
    fn connector_registered_as_paused_has_lost_no_slot() {
        let monitor = Monitor::new("2");
        let connector = monitor.connector(ConnectorInfo::named("claims"));
        connector.set_registration(Registration::Stored {
            config: Default::default(),
            version: 0,
            state: None,
            is_left: false,
            freshness: Arc::default(),
            last_confirmed: None,
        });
        connector.set_paused();
        let is_lost = || {
            connector.record_slot(None);
            let problems = connector.verdict(clock::now()).others;
            problems.iter().any(|it| it.cause == Cause::PositionLost)
        };
        assert!(!is_lost());
        connector.record_slot(Some(&SlotView::default()));
        assert!(is_lost());
    }

    /// A removed broker must not be reported as connected.
    #[test]
    fn removed_broker_metrics_become_nan() {
        let monitor = Monitor::new("2");
        let connector = monitor.connector(ConnectorInfo::named("claims"));
        let broker = |name: &str| BrokerStatistics {
            name: name.to_owned(),
            state: "UP".to_owned(),
            state_seconds: 1,
            waiting_requests: 3,
            unanswered_requests: 1,
            failed_requests: [0, 0, 0],
            connections: [1, 0],
            round_trip_micros: Some([1500, 2500]),
            throttled_millis: Some(40),
        };
        let mut statistics = ClientStatistics {
            at: 0,
            age_seconds: 1,
            queued_records: 2,
            queued_bytes: 100,
            sent_records: 5,
            batch_records: Some(2.5),
            batch_bytes: None,
            cluster_id: None,
            brokers: vec![broker("a:1/1"), broker("b:1/2")],
        };
        connector.record_client_statistics(statistics.clone());
        let metric_value = |metric: &str, broker: &str, extra_labels: &str| {
            let series =
                format!(r#"{metric}{{connector="claims",broker="{broker}"{extra_labels}}}"#);
            value(&monitor, &series)
        };
        let p99 = r#",quantile="0.99""#;
        assert_eq!(
            metric_value("outboxd_broker_round_trip_seconds", "a:1/1", p99).as_deref(),
            Some("0.0025")
        );
        assert_eq!(
            metric_value("outboxd_broker_throttle_seconds", "b:1/2", "").as_deref(),
            Some("0.04")
        );
        statistics.brokers.pop();
        connector.record_client_statistics(statistics);
        assert_eq!(
            metric_value("outboxd_broker_up", "a:1/1", "").as_deref(),
            Some("1")
        );
        assert_eq!(
            metric_value("outboxd_broker_up", "b:1/2", "").as_deref(),
            Some("NaN")
        );
        let batch = r#"outboxd_client_batch_records{connector="claims"}"#;
        assert_eq!(value(&monitor, batch).as_deref(), Some("2.5"));
    }

    #[test]
    fn topics_over_the_limit_share_one_label() {
        let monitor = Monitor::new("2");
        let connector = monitor.connector(ConnectorInfo::named("claims"));
        for number in 0..3000 {
            connector.record_delivered(&format!("topic-{number}"), 1);
        }
        let text = monitor.metrics();
        let series = text
            .lines()
            .filter(|line| line.starts_with("outboxd_events_delivered_total{"));
        assert_eq!(series.count(), 1001);
        let overflow =
            r#"outboxd_events_delivered_total{connector="claims",topic="(further topics)"}"#;
        assert_eq!(value(&monitor, overflow).as_deref(), Some("2000"));
        assert_eq!(connector.delivered_topics().len(), 1000);
    }

    #[tokio::test(start_paused = true)]
    async fn stalled_connector_fails_liveness_only_if_a_restart_is_needed() {
        let monitor = Monitor::new("2");
        assert!(monitor.live().ok);
        let _stalled = monitor.connector(ConnectorInfo::named("claims"));
        let other = monitor.connector(ConnectorInfo::named("orders"));

        tokio::time::advance(Duration::from_secs(31)).await;
        assert!(!monitor.live().ok, "both have stalled");
        other.record_alive();
        let health = monitor.live();
        assert!(health.ok && !health.connectors[0].ok);

        tokio::time::advance(Duration::from_secs(600)).await;
        other.record_alive();
        assert!(!monitor.live().ok, "one hangs");
    }

    #[test]
    fn readiness_requires_all_connectors_and_reports_reasons() {
        let monitor = Monitor::new("2");
        let claims = monitor.connector(ConnectorInfo::named("claims"));
        let orders = monitor.connector(ConnectorInfo::named("orders"));
        claims.report_streaming(None);
        // The connector is still starting, so this does not make it degraded.
        orders.report_degraded(Problem::new(
            Cause::BrokerUnavailable,
            "no broker responded",
        ));
        assert!(!monitor.ready().ok && monitor.live().ok);
        orders.report_waiting(Problem::new(Cause::Other, "no route to host"));
        let json = serde_json::to_string(&monitor.ready()).expect("JSON");
        assert_eq!(
            json,
            r#"{"ok":false,"connectors":[{"connector":"claims","state":"streaming","ok":true},{"connector":"orders","state":"waiting","ok":false,"reason":"no route to host","runbook":"README","cause":"other","severity":"page"}]}"#
        );
        orders.report_streaming(None);
        assert!(monitor.ready().ok);
        orders.report_degraded(Problem::new(
            Cause::BrokerUnavailable,
            "no broker responded",
        ));
        assert!(!monitor.ready().ok);
        orders.clear_degraded();
        assert!(monitor.ready().ok);
    }
}
