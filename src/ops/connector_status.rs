//! The handle through which a relay reports its state and receives control requests.

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use parking_lot::{Mutex, MutexGuard};

use super::ConnectorInfo;
use super::catch_up::CatchUpLog;
use super::connect::EventFinder;
use super::control::{AssignedLimits, Control, DesiredState};
use super::counters::ActivityCounters;
use super::delay::DelayWatch;
use super::gap_watch::GapWatch;
use super::health::{ConnectorHealthState, Health};
use super::interruptions::{InterruptionKind, Interruptions};
use super::metrics::{
    CaptureMetrics, ConnectorMetrics, Handles, HealthSample, Metrics, OVERFLOW_TOPIC_LABEL,
    QueueMetrics, Stages, TableBacklog, TableMetrics, bool_to_f64, u64_to_f64, unix_seconds,
};
use super::progress::ProgressWatch;
use super::recent_errors::RecentErrors;
use super::registrar::Registration;
use super::skips::Skips;
use super::slot_watch::SlotWatch;
use super::traces::Tracer;
use super::trend::{Trend, TrendSample};
use super::verdict::VerdictState;
use crate::clock;
use crate::model::{
    CaptureView, Cause, ClientStatistics, ConfirmedLsn, ConnectorClass, ErrorClass, GapView, Lsn,
    Problem, ReplicaAddress, SlotView, UnsentReason,
};
use crate::spelling::{Spelling, SpellingScope};

/// A handle for reporting a connector's state and reading its desired state.
///
/// It is cheap to clone and to call, and never blocks. Problems are exposed at `/health/ready`, so
/// they must not contain secrets or payloads.
#[derive(Clone)]
pub struct ConnectorStatus {
    shared: Arc<StatusInner>,
}

struct StatusInner {
    info: ConnectorInfo,
    class: ConnectorClass,
    registry: Arc<Metrics>,
    metrics: ConnectorMetrics,
    health: Health,
    control: Control,
    skips: Skips,
    limits: AssignedLimits,
    /// The limits that apply now, which differ from those while the window has grown.
    published_limits: AssignedLimits,
    counters: ActivityCounters,
    recent_errors: Mutex<RecentErrors>,
    interruptions: Mutex<Interruptions>,
    client: Mutex<Option<ClientStatistics>>,
    slot: Mutex<SlotWatch>,
    gaps: Mutex<GapWatch>,
    verdict: Mutex<VerdictState>,
    delay: Mutex<DelayWatch>,
    catch_up: Mutex<CatchUpLog>,
    logs_first_delivery: AtomicBool,
    progress: Mutex<ProgressWatch>,
    trend: Mutex<Trend>,
    /// The backlog of each polled table.
    tables: Mutex<BTreeMap<String, Arc<Mutex<TableBacklog>>>>,
    /// The address of the replica for which this one has last stood by.
    active_replica: Mutex<Option<ReplicaAddress>>,
    registration: OnceLock<Registration>,
    reset_topics: Mutex<Vec<(String, u64)>>,
    finder: OnceLock<Arc<EventFinder>>,
    tracer: OnceLock<Tracer>,
    spelling: OnceLock<Spelling>,
    /// Held during an event search.
    search_lock: tokio::sync::Mutex<()>,
    /// The lag behind SQL Server's capture job or MySQL's binlog, if that is the source.
    capture: Arc<Mutex<Option<CaptureView>>>,
}

/// Interval at which an idle loop reports that it is alive.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(5);

impl ConnectorStatus {
    pub(super) fn new(info: ConnectorInfo, class: ConnectorClass, registry: Arc<Metrics>) -> Self {
        let pause_cause = match info.names.contains_key("SLOT") {
            true => Cause::PausedRetainingLog,
            false => Cause::Paused,
        };
        let shared = StatusInner {
            metrics: registry.register_connector(&info, class.database),
            health: Health::new(info.max_unacknowledged, pause_cause, clock::now()),
            control: Control::default(),
            skips: Skips::default(),
            limits: AssignedLimits::default(),
            published_limits: AssignedLimits::default(),
            counters: ActivityCounters::default(),
            info,
            class,
            registry,
            recent_errors: Mutex::default(),
            interruptions: Mutex::default(),
            client: Mutex::default(),
            slot: Mutex::default(),
            gaps: Mutex::default(),
            verdict: Mutex::default(),
            delay: Mutex::default(),
            catch_up: Mutex::default(),
            logs_first_delivery: AtomicBool::new(false),
            progress: Mutex::default(),
            trend: Mutex::default(),
            tables: Mutex::default(),
            active_replica: Mutex::default(),
            registration: OnceLock::new(),
            reset_topics: Mutex::default(),
            finder: OnceLock::new(),
            tracer: OnceLock::new(),
            spelling: OnceLock::new(),
            search_lock: tokio::sync::Mutex::default(),
            capture: Arc::default(),
        };
        Self {
            shared: Arc::new(shared),
        }
    }

    /// Returns the Kafka Connect connector class that this connector replaces.
    pub(super) fn class(&self) -> ConnectorClass {
        self.shared.class
    }

    // === Control ===

    pub(crate) fn skips(&self) -> &Skips {
        &self.shared.skips
    }

    /// Returns the current desired state.
    pub fn desired_state(&self) -> DesiredState {
        self.shared.control.desired_state()
    }

    /// Waits until the desired state differs from the given state. Cancel-safe.
    pub async fn wait_for_change(&self, last_seen: DesiredState) {
        self.shared.control.wait_for_change(last_seen).await;
    }

    pub(super) fn control(&self) -> &Control {
        &self.shared.control
    }

    /// Returns the last WAL position that this process has confirmed.
    pub(crate) fn confirmed(&self) -> Option<Lsn> {
        self.counters().confirmed()
    }

    pub(crate) fn request_pause(&self, is_paused: bool) {
        self.control().pause(is_paused);
    }

    /// Replaces the configured limits on events and bytes in flight, while the connector runs.
    pub(crate) fn assign_limits(&self, events: usize, bytes: usize) {
        // The connector may have published what it has made of the same limits.
        if self.assigned_limits() != Some((events, bytes)) {
            self.shared.limits.set(events, bytes);
            self.publish_limits(events, bytes);
        }
    }

    /// Shows the limits on events and bytes in flight that apply now.
    pub(crate) fn publish_limits(&self, events: usize, bytes: usize) {
        self.shared.published_limits.set(events, bytes);
        self.shared.metrics.set_limits(events, bytes);
    }

    /// Returns the limits that were last published, if any.
    pub(crate) fn published_limits(&self) -> Option<(usize, usize)> {
        self.shared.published_limits.get()
    }

    /// Returns the limits on events and bytes in flight, if they replace the configured ones.
    pub(crate) fn assigned_limits(&self) -> Option<(usize, usize)> {
        self.shared.limits.get()
    }

    pub(crate) fn set_registration(&self, registration: Registration) {
        // A connector that is registered again gets a new status.
        let _ = self.shared.registration.set(registration);
    }

    /// Waits until a worker has applied the latest changes, before a standby takes over. The other
    /// replica may have released the source because the connector has been paused or deleted.
    pub(crate) async fn wait_for_latest_changes(&self) {
        if let Some(Registration::Stored { freshness, .. }) = self.registration() {
            freshness.wait_for_read().await;
        }
    }

    pub(super) fn registration(&self) -> Option<&Registration> {
        self.shared.registration.get()
    }

    pub(super) fn is_same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.shared, &other.shared)
    }

    /// Returns the events per topic at the last reset of Kafka Connect's list of topics.
    pub(super) fn reset_topics(&self) -> MutexGuard<'_, Vec<(String, u64)>> {
        self.shared.reset_topics.lock()
    }

    /// Enables event search for this connector.
    pub fn set_event_finder(&self, finder: Arc<EventFinder>) {
        // The finder is set only once per connector.
        let _ = self.shared.finder.set(finder);
    }

    pub(super) fn event_finder(&self) -> Option<Arc<EventFinder>> {
        self.shared.finder.get().cloned()
    }

    pub(super) fn set_tracer(&self, tracer: Tracer) {
        // The tracer is set only once per connector.
        let _ = self.shared.tracer.set(tracer);
    }

    /// Returns the connector's tracer, if it exports spans.
    pub(crate) fn tracer(&self) -> Option<Tracer> {
        self.shared.tracer.get().cloned()
    }

    pub(crate) fn set_spelling(&self, spelling: Spelling) {
        // The spelling is set only once per connector.
        let _ = self.shared.spelling.set(spelling);
    }

    /// Selects the connector's spelling on a thread that serves several connectors.
    pub(super) fn enter_spelling(&self) -> Option<SpellingScope> {
        self.shared.spelling.get().map(Spelling::enter)
    }

    pub(super) fn search_lock(&self) -> &tokio::sync::Mutex<()> {
        &self.shared.search_lock
    }

    // === State ===

    /// Records that the relay loop is alive. Must be called at least every 10 s; the liveness check
    /// fails after 30 s without a call.
    pub fn record_alive(&self) {
        self.shared.health.record_alive(clock::now());
    }

    /// Awaits a future while reporting the connector as alive. Use this for waits of unbounded
    /// length, such as a server response or a backoff.
    pub async fn alive_during<T>(&self, future: impl Future<Output = T>) -> T {
        tokio::pin!(future);
        loop {
            self.record_alive();
            tokio::select! {
                biased;
                result = &mut future => return result,
                () = tokio::time::sleep(HEARTBEAT_INTERVAL) => {}
            }
        }
    }

    /// Returns the record of progress, to which the loops report. The guard must not be kept.
    pub(crate) fn progress(&self) -> MutexGuard<'_, ProgressWatch> {
        self.shared.progress.lock()
    }

    /// Reports that the connector is disconnected because of a transient error and will retry.
    pub(crate) fn report_waiting(&self, problem: Problem) {
        self.set_state(ConnectorHealthState::Waiting(problem));
    }

    /// Reports that another instance is delivering and this one will take over when it stops.
    pub(crate) fn report_standby(&self, problem: Problem) {
        self.progress().on_standby();
        self.set_state(ConnectorHealthState::Standby(problem));
    }

    /// Records the address that the holder of the source shows, if any.
    pub(crate) fn set_active_replica(&self, address: Option<ReplicaAddress>) {
        *self.shared.active_replica.lock() = address;
    }

    /// Returns that address, while this replica stands by.
    pub(super) fn active_replica(&self) -> Option<ReplicaAddress> {
        let address = self.shared.active_replica.lock().clone();
        address.filter(|_| self.is_on_standby())
    }

    /// Reports why this standby could not deliver after a takeover, or `None` if it could.
    pub(crate) fn set_standby_problem(&self, problem: Option<Problem>) {
        *self.shared.health.standby_problem() = problem;
    }

    /// Reports that the connector is streaming. If `problem` is set, the connector is degraded.
    pub(crate) fn report_streaming(&self, problem: Option<Problem>) {
        self.set_state(problem.map_or(
            ConnectorHealthState::Streaming,
            ConnectorHealthState::Degraded,
        ));
    }

    /// Reports that the connector is delivering only the events written before an error occurred.
    pub(crate) fn report_finishing(&self, problem: Problem) {
        self.set_state(ConnectorHealthState::Finishing(problem));
    }

    /// Reports that the connector cannot deliver. Has no effect while it is waiting, on standby,
    /// failed or paused.
    pub(crate) fn report_degraded(&self, problem: Problem) {
        self.shared.health.transition(|state| match state {
            ConnectorHealthState::Streaming
            | ConnectorHealthState::Degraded(_)
            | ConnectorHealthState::Finishing(_) => Some(ConnectorHealthState::Degraded(problem)),
            // The connector is still sending its initial snapshot.
            ConnectorHealthState::Starting(_) => {
                Some(ConnectorHealthState::Starting(Some(problem)))
            }
            ConnectorHealthState::Waiting(_)
            | ConnectorHealthState::Standby(_)
            | ConnectorHealthState::Failed(_)
            | ConnectorHealthState::Paused => None,
        });
    }

    /// Reports that delivery has recovered after it was degraded.
    pub fn clear_degraded(&self) {
        self.shared.health.transition(|state| match state {
            ConnectorHealthState::Degraded(_) | ConnectorHealthState::Finishing(_) => {
                Some(ConnectorHealthState::Streaming)
            }
            ConnectorHealthState::Starting(_) => Some(ConnectorHealthState::Starting(None)),
            _ => None,
        });
    }

    /// Reports an error that requires manual intervention.
    pub(crate) fn report_failed(&self, problem: Problem) {
        self.set_state(ConnectorHealthState::Failed(problem));
    }

    /// Returns whether the last attempt ended with such an error.
    pub(crate) fn has_failed(&self) -> bool {
        matches!(self.health().state(), ConnectorHealthState::Failed(_))
    }

    /// Reports that the connector has been paused on request.
    pub fn set_paused(&self) {
        self.set_state(ConnectorHealthState::Paused);
    }

    /// Returns the cause that is reported while the connector is paused.
    pub(crate) fn pause_cause(&self) -> Cause {
        self.shared.health.pause_cause
    }

    /// Reports that the connector is restarting.
    pub fn set_starting(&self) {
        self.set_state(ConnectorHealthState::Starting(None));
    }

    fn set_state(&self, state: ConnectorHealthState) {
        self.shared.health.transition(|_| Some(state));
    }

    /// Reports all open gaps, and whether they survive a restart. Readiness is not affected.
    pub(crate) fn set_gaps(&self, gaps: Vec<GapView>, is_stored: bool) {
        let (registry, mut watch) = (&self.shared.registry, self.gap_watch());
        registry.record_gaps(self.name(), &gaps, is_stored);
        // Export the check's metric before its first failure.
        registry.record_check(self.name(), watch.check_failure.is_some());
        (watch.gaps, watch.is_stored) = (gaps, Some(is_stored));
    }

    /// Reports why the periodic check of the log and the tables failed, or `None` if it succeeded.
    /// Readiness is not affected.
    pub(crate) fn set_check_failure(&self, reason: Option<&str>) {
        let (registry, mut watch) = (&self.shared.registry, self.gap_watch());
        registry.record_check(self.name(), reason.is_some());
        watch.check_failure = reason.map(str::to_owned);
    }

    // === Metrics ===

    /// Returns the metric handles, for updates that affect no other state.
    pub fn metrics(&self) -> &Handles {
        &self.shared.metrics.handles
    }

    /// Makes the connector log its first delivery, which shows that the whole path works. Commands
    /// that send events have their own summary instead.
    pub(crate) fn announce_first_delivery(&self) {
        self.shared
            .logs_first_delivery
            .store(true, Ordering::Relaxed);
    }

    /// Records events that the broker acknowledged for one topic.
    pub fn record_delivered(&self, topic: &str, events: u64) {
        let StatusInner {
            info,
            registry,
            metrics,
            counters,
            ..
        } = &*self.shared;
        metrics.record_delivered(registry, &info.name, topic, events);

        let is_first = counters.record_delivered(events);
        if is_first && self.shared.logs_first_delivery.load(Ordering::Relaxed) {
            let topic = topic.escape_debug();
            tracing::info!("Delivered the first event since the start, to {topic}.");
        }
    }

    /// Records the commit-to-acknowledgement latency of a transaction. Events that are acknowledged
    /// together count as one observation.
    pub fn record_acknowledged(&self, latency: Duration) {
        self.metrics().commit_to_acknowledged.record(latency);
        self.shared.counters.record_latency(latency);
    }

    /// Records the per-stage latencies of a batch of events.
    pub fn record_stages(&self, stages: &Stages) {
        let metrics = self.metrics();
        metrics.commit_to_decoded.record(stages.commit_to_decoded);
        metrics
            .decoded_to_enqueued
            .record(stages.decoded_to_enqueued);
        metrics
            .enqueued_to_acknowledged
            .record(stages.enqueued_to_acknowledged);
        self.shared
            .counters
            .record_source_lag(stages.commit_to_decoded);
    }

    /// Records that a transaction was read.
    pub fn record_transaction(&self, id: u32) {
        self.shared.counters.record_transaction(id);
    }

    /// Records that events were acknowledged (`any_events`) or the confirmed position advanced.
    pub fn record_progress(&self, now: SystemTime, any_events: bool, confirmed: ConfirmedLsn) {
        self.metrics().last_progress.set(unix_seconds(now));
        self.shared
            .counters
            .record_progress(now, any_events, confirmed);
    }

    /// Records a confirmed position that an earlier connection had already reached.
    pub(crate) fn set_confirmed(&self, now: SystemTime, confirmed: ConfirmedLsn) {
        self.shared.counters.record_progress(now, false, confirmed);
    }

    /// Sets the number and size of unacknowledged events, and the enqueue time of the oldest one.
    pub fn set_in_flight(&self, events: usize, bytes: usize, oldest: Option<Instant>) {
        let metrics = self.metrics();
        metrics.in_flight_events.set(u64_to_f64(events as u64));
        metrics.in_flight_bytes.set(u64_to_f64(bytes as u64));
        self.shared.counters.set_in_flight(events, bytes);
        self.shared.health.set_oldest_unacknowledged(oldest);
    }

    /// Records an error that interrupted delivery.
    pub(crate) fn record_problem(&self, class: ErrorClass, problem: &Problem) {
        self.shared.metrics.record_error(class);
        self.recent_errors().add(class, problem, clock::wall_time());
    }

    /// Records the Kafka client's statistics.
    pub fn record_client_statistics(&self, statistics: ClientStatistics) {
        self.shared
            .metrics
            .record_client_statistics(&self.shared.registry, &statistics);
        *self.shared.client.lock() = Some(statistics);
    }

    /// Records the expiry time of the token used for `purpose`. Repeated calls show whether it is
    /// renewed in time.
    pub fn record_token_expiry(&self, purpose: &'static str, expiry: SystemTime) {
        let StatusInner { info, registry, .. } = &*self.shared;
        let is_overdue = self.verdict_state().tokens.observe(purpose, expiry);
        ConnectorMetrics::record_token_expiry(registry, &info.name, purpose, expiry, is_overdue);
    }

    /// Records events that are confirmed, marked or left out without being sent (rule R18).
    pub(crate) fn record_unsent(&self, reason: UnsentReason, events: u64) {
        self.shared.metrics.record_unsent(reason, events);
    }

    /// Records a poison event.
    pub fn record_poison_event(&self) {
        self.metrics().poison_events.increment(1);
        self.shared.counters.record_erroneous_event();
    }

    /// Records that an event was sent to the dead-letter topic.
    pub fn record_dead_letter(&self) {
        self.record_unsent(UnsentReason::DeadLetter, 1);
        self.shared.counters.record_erroneous_event();
    }

    /// Records the start or end of a snapshot.
    pub fn set_snapshot_running(&self, is_running: bool) {
        if self.counters().is_snapshot_running() && !is_running {
            // Otherwise the snapshot's duration would make the rest of the start look blocked.
            self.shared.health.restart_clock();
        }
        self.metrics().snapshot_running.set(bool_to_f64(is_running));
        self.shared.counters.set_snapshot_running(is_running);
    }

    /// Records the state of the slot. `None` means that the slot does not exist.
    pub fn record_slot(&self, view: Option<&SlotView>) {
        if let Some(view) = view {
            self.record_wal_end(view);
        }

        let inactive_duration = self.slot_watch().record(view, clock::now());
        let recovery_slot = self.slot_watch().recovery_slot.clone();
        let retaining = recovery_slot.as_ref().map(|(_, view)| view).or(view);
        self.shared
            .metrics
            .record_slot(view, retaining, inactive_duration, clock::wall_time());
    }

    /// Records the slot that retains WAL in place of a lost one, if there is one.
    pub(crate) fn set_recovery_slot(&self, slot: Option<(String, SlotView)>) {
        self.slot_watch().recovery_slot = slot;
    }

    /// Returns the name of that slot.
    pub(crate) fn recovery_slot(&self) -> Option<String> {
        let slot = self.slot_watch().recovery_slot.clone();
        slot.map(|(name, _)| name)
    }

    /// Records which slot holds the position until the configured one exists, if any does.
    pub(crate) fn set_holding_slot(&self, name: Option<String>) {
        self.slot_watch().holding_slot = name;
    }

    /// Records that a slot query failed or was incomplete. Observations from before the query
    /// started are marked as stale.
    pub fn record_slot_query_failure(&self, started_at: Instant) {
        if self.slot_watch().record_failure(started_at) {
            self.shared.metrics.mark_slot_stale();
        }
    }

    /// Registers the metrics of a polled table.
    pub fn queue_metrics(&self, table: &str) -> QueueMetrics {
        let StatusInner {
            info,
            registry,
            tables,
            ..
        } = &*self.shared;
        let mut tables = tables.lock();
        let backlog = Arc::clone(tables.entry(table.to_owned()).or_default());
        QueueMetrics::register(registry, &info.name, table, backlog)
    }

    /// Removes a table that is no longer polled from the status.
    pub(crate) fn remove_table(&self, table: &str) {
        self.shared.tables.lock().remove(table);
    }

    /// Registers the metrics of a table whose delivered rows are deleted.
    pub fn table_metrics(&self, table: &str) -> TableMetrics {
        TableMetrics::register(&self.shared.registry, &self.shared.info.name, table)
    }

    /// Registers the change data capture metrics.
    pub fn capture_metrics(&self) -> CaptureMetrics {
        let StatusInner {
            info,
            registry,
            capture,
            ..
        } = &*self.shared;
        let database = self.class().database;
        CaptureMetrics::register(registry, &info.name, database, Arc::clone(capture))
    }

    pub(super) fn capture_view(&self) -> Option<CaptureView> {
        (*self.shared.capture.lock()).filter(|_| !self.class().database.has_binlog())
    }

    pub(super) fn binlog_view(&self) -> Option<CaptureView> {
        (*self.shared.capture.lock()).filter(|_| self.class().database.has_binlog())
    }

    /// Returns the backlog of each polled table.
    pub(super) fn tables(&self) -> Vec<(String, TableBacklog)> {
        let tables = self.shared.tables.lock();
        let snapshot = |backlog: &Mutex<TableBacklog>| *backlog.lock();
        tables
            .iter()
            .map(|(table, backlog)| (table.clone(), snapshot(backlog)))
            .collect()
    }

    // === Accessors ===

    /// Returns the connector name.
    pub fn name(&self) -> &str {
        &self.shared.info.name
    }

    pub(super) fn info(&self) -> &ConnectorInfo {
        &self.shared.info
    }

    pub(super) fn health(&self) -> &Health {
        &self.shared.health
    }

    pub(super) fn counters(&self) -> &ActivityCounters {
        &self.shared.counters
    }

    /// Returns the number of delivered events per topic, in descending order.
    pub(crate) fn events_by_topic(&self) -> Vec<(String, u64)> {
        self.shared.metrics.events_by_topic()
    }

    /// Returns the topics that this process has delivered to, up to the metric's limit of 1000.
    pub(crate) fn delivered_topics(&self) -> Vec<String> {
        let topics = self.events_by_topic().into_iter().map(|(topic, _)| topic);
        topics
            .filter(|topic| topic != OVERFLOW_TOPIC_LABEL)
            .collect()
    }

    pub(super) fn gap_watch(&self) -> MutexGuard<'_, GapWatch> {
        self.shared.gaps.lock()
    }

    pub(super) fn recent_errors(&self) -> MutexGuard<'_, RecentErrors> {
        self.shared.recent_errors.lock()
    }

    pub(super) fn client_statistics(&self) -> Option<ClientStatistics> {
        self.shared.client.lock().clone()
    }

    /// Returns the Kafka cluster id, once the client has received it.
    pub(super) fn cluster(&self) -> Option<String> {
        self.client_statistics()?.cluster_id
    }

    pub(super) fn slot_watch(&self) -> MutexGuard<'_, SlotWatch> {
        self.shared.slot.lock()
    }

    pub(super) fn delay_watch(&self) -> MutexGuard<'_, DelayWatch> {
        self.shared.delay.lock()
    }

    pub(super) fn catch_up_log(&self) -> MutexGuard<'_, CatchUpLog> {
        self.shared.catch_up.lock()
    }

    pub(super) fn trend(&self) -> MutexGuard<'_, Trend> {
        self.shared.trend.lock()
    }

    pub(super) fn interruptions(&self) -> MutexGuard<'_, Interruptions> {
        self.shared.interruptions.lock()
    }

    pub(super) fn verdict_state(&self) -> MutexGuard<'_, VerdictState> {
        self.shared.verdict.lock()
    }

    /// Refreshes the metrics that depend on the current time and state.
    pub(super) fn refresh_metrics(&self, now: Instant) {
        let health = &self.shared.health;
        let state = health.state();
        let streaming = state.is_reading();
        let health_sample = HealthSample {
            streaming,
            ready: health.check_ready(now).is_ok(),
            paused: state == ConnectorHealthState::Paused,
            standby: matches!(state, ConnectorHealthState::Standby(_)),
            interruptions: InterruptionKind::ALL
                .map(|kind| (kind, self.interruptions().total(kind))),
            oldest_age: health.oldest_age(now),
            delay: self.oldest_event(now).delay(),
            trend: self.backlog_trend(),
            causes: self
                .verdict(now)
                .problems()
                .iter()
                .map(|it| it.cause)
                .collect(),
        };
        let debezium_sample = self
            .shared
            .counters
            .debezium_sample(streaming, clock::wall_time());
        self.shared
            .metrics
            .update_health(&health_sample, &debezium_sample);
    }

    pub(super) fn registry(&self) -> &Metrics {
        &self.shared.registry
    }

    /// Adds a point to the trend.
    pub(super) fn sample(&self) {
        let counters = &self.shared.counters;
        let now = clock::wall_time().duration_since(UNIX_EPOCH);
        // Do not record stale slot values as a current sample.
        let (retained_wal, confirmed_lag) = match self.slot_watch().last(clock::now()) {
            Some(observation) if !observation.is_stale => observation
                .view
                .map_or((None, None), |view| (view.retained_wal, view.confirmed_lag)),
            _ => (None, None),
        };
        let sample = TrendSample {
            at: now.unwrap_or_default().as_secs(),
            max_latency: counters.take_max_latency(),
            retained_wal,
            confirmed_lag,
        };
        self.trend().add(counters.totals(), sample);
    }
}
