//! A background monitor for the PostgreSQL server, slot and publication.
//!
//! It repeats the startup checks every 10 s. If the slot, the publication or every outbox is
//! unusable, delivery stops with a reason, and nothing is created, changed or confirmed until it is
//! fixed (rule R8).

mod catalog;
mod facts_cache;

use std::time::{Duration, Instant};

use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::error::Elapsed;
use tokio::time::{MissedTickBehavior, interval, sleep, timeout};

use catalog::CatalogRequest;
pub(super) use catalog::MonitorCatalog;
use facts_cache::FactsCache;

use super::disconnect::{DisconnectReason, DisconnectSignal, StreamObservation};
use super::findings;
use super::findings::{SchemaGuard, SlotUse, WarningLog};
use super::former_slots::FormerSlots;
use super::gaps::{Gaps, Occasion};
use super::standby_lag::LaggingStandbys;
use crate::clock;
use crate::config::PostgresSettings;
use crate::model::finding::Finding;
use crate::model::{Cause, ErrorChain, ErrorClass, Problem, advice, scale_check_interval};
use crate::ops::ConnectorStatus;
use crate::relay::error::PreflightError;
use crate::source::postgres::{Server, SlotFacts, SlotSession, SourceError};

/// The interval between full checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// The interval between checks for commits waiting on the stream, or the stream waiting on
/// standbys. It bounds how long such a wait goes undetected.
const STANDBY_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The timeout after which a check and its session are abandoned, because a network partition does
/// not produce an error.
const CHECK_TIMEOUT: Duration = Duration::from_secs(10);

/// A handle to the task that monitors the server. Dropping it stops the task.
///
/// The task runs regardless of the relay's state. It uses a long-lived regular session, which is
/// the only session apart from the stream, and does the following:
///
/// - Every 10 s, it updates the slot metrics and checks the slot, publication and tables, which can
///   change during streaming (rule R8).
/// - It detects a server shutdown (rule R11). The server either terminates regular sessions
///   immediately, or rejects new ones and waits for existing ones. In both cases it waits for
///   streams to close.
/// - It serves the stream's catalog queries.
pub(crate) struct ServerMonitor {
    disconnect: watch::Receiver<Option<StreamObservation<DisconnectReason>>>,
    preflight_error: watch::Receiver<Option<StreamObservation<PreflightError>>>,
    stall_reason: watch::Receiver<Option<Problem>>,
    requests: mpsc::Sender<CatalogRequest>,
    stream: watch::Sender<CurrentStream>,
    _task: JoinSet<()>,
}

/// The current or most recent stream.
#[derive(Default)]
struct CurrentStream {
    /// The stream's sequence number, or 0 before the first. Observations made before a stream
    /// started do not apply to it.
    number: u64,
    /// The findings of the stream's preflight, which have already been logged.
    findings: Vec<Finding>,
}

impl ServerMonitor {
    /// Starts the monitor task.
    pub(crate) fn start(
        config: &PostgresSettings,
        status: &ConnectorStatus,
        schema_guard: SchemaGuard,
        gaps: Gaps,
    ) -> Self {
        let (disconnect_tx, disconnect) = watch::channel(None);
        let (preflight_error_tx, preflight_error) = watch::channel(None);
        let (stall_reason_tx, stall_reason) = watch::channel(None);
        let (requests, request_rx) = mpsc::channel(1);
        let (stream, current_stream) = watch::channel(CurrentStream::default());
        let task = MonitorTask {
            config: config.clone(),
            status: status.clone(),
            session: None,
            connected_at: clock::now(),
            stream: 0,
            warning_log: WarningLog::default(),
            table_problems: Vec::new(),
            facts_cache: None,
            schema_guard,
            gaps,
            lagging_standbys: LaggingStandbys::default(),
            current_stream,
            disconnect: disconnect_tx,
            preflight_error: preflight_error_tx,
            stall_reason: stall_reason_tx,
        };
        let mut tasks = JoinSet::new();
        tasks.spawn(task.run(request_rx));
        Self {
            disconnect,
            preflight_error,
            stall_reason,
            requests,
            stream,
            _task: tasks,
        }
    }

    /// Returns the signal to disconnect the current stream in order to protect the server.
    pub(crate) fn disconnect(&self, grace: Duration) -> DisconnectSignal {
        DisconnectSignal::new(self.disconnect.clone(), self.stream.borrow().number, grace)
    }

    /// Returns the reason the server is sending nothing on a healthy stream, if any.
    pub(crate) fn stall_reason(&self) -> Option<Problem> {
        self.stall_reason.borrow().clone()
    }

    /// Records the start of a stream, with the findings of its preflight.
    pub(crate) fn stream_started(&self, findings: Vec<Finding>) {
        self.stream.send_modify(|stream| {
            stream.number += 1;
            stream.findings = findings;
        });
    }

    /// Waits for a finding that must stop the current stream. Cancel-safe.
    pub(crate) async fn preflight_error(&self) -> PreflightError {
        let stream = self.stream.borrow().number;
        let is_current = |observation: &Option<StreamObservation<PreflightError>>| {
            observation.as_ref().is_some_and(|s| s.stream == stream)
        };
        let mut receiver = self.preflight_error.clone();
        if let Ok(observation) = receiver.wait_for(is_current).await
            && let Some(observation) = observation.as_ref()
        {
            return observation.value.clone();
        }
        // The monitor task has exited.
        std::future::pending().await
    }
}

struct MonitorTask {
    config: PostgresSettings,
    status: ConnectorStatus,
    session: Option<Box<dyn SlotSession>>,
    connected_at: Instant,
    /// The stream number at the last check.
    stream: u64,
    warning_log: WarningLog,
    /// The problems of single outboxes that are on the status page.
    table_problems: Vec<Problem>,
    /// The cache for the stream with this number.
    facts_cache: Option<(u64, FactsCache)>,
    schema_guard: SchemaGuard,
    gaps: Gaps,
    lagging_standbys: LaggingStandbys,
    current_stream: watch::Receiver<CurrentStream>,
    disconnect: watch::Sender<Option<StreamObservation<DisconnectReason>>>,
    preflight_error: watch::Sender<Option<StreamObservation<PreflightError>>>,
    stall_reason: watch::Sender<Option<Problem>>,
}

impl MonitorTask {
    async fn run(mut self, mut request_rx: mpsc::Receiver<CatalogRequest>) {
        let ticker = |period| {
            let mut ticks = interval(period);
            ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
            ticks
        };
        let (mut checks, mut standby_polls) = (
            ticker(scale_check_interval(CHECK_INTERVAL)),
            ticker(STANDBY_POLL_INTERVAL),
        );
        loop {
            let session = &mut self.session;
            let session_end = async {
                match session {
                    Some(database) => database.ended().await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                biased;
                is_ended_by_server = session_end => self.on_session_ended(is_ended_by_server).await,
                Some(request) = request_rx.recv() => self.handle_request(request).await,
                Ok(()) = self.current_stream.changed() => {
                    // Without a session, a shutdown of the stream's server would go undetected.
                    if self.session.is_none() {
                        self.check().await;
                    }
                    self.poll_standbys().await;
                }
                _ = checks.tick() => {
                    self.check().await;
                    // A slow check would otherwise always be due, and no standby would be polled.
                    checks.reset();
                }
                _ = standby_polls.tick() => self.poll_standbys().await,
            }
        }
    }

    /// Reconnects to determine whether the server is shutting down. If an administrator terminated
    /// only this session, the server accepts a new one.
    async fn on_session_ended(&mut self, is_ended_by_server: bool) {
        let stream = self.current_stream.borrow().number;
        let Some(old_session) = self.session.take() else {
            return;
        };
        // Limit the reconnect rate, in case every new session is terminated immediately.
        sleep(STANDBY_POLL_INTERVAL.saturating_sub(clock::elapsed(self.connected_at))).await;
        match self.connect(Some(old_session.server())).await {
            Ok(database) => self.on_connected(database).await,
            // Any other response means that the server accepts connections, and a connection
            // failure alone may only be a network problem.
            Err(error)
                if error.is_cannot_connect_now()
                    || is_ended_by_server && error.sqlstate().is_none() =>
            {
                if is_ended_by_server {
                    tracing::warn!(
                        "PostgreSQL is shutting down. Waiting up to {} ms for in-flight events to be acknowledged.",
                        self.config.delivery.server_shutdown_grace.as_millis()
                    );
                }
                self.request_disconnect(stream, DisconnectReason::ShuttingDown(clock::now()));
            }
            Err(_) => {}
        }
    }

    async fn connect(&self, server: Option<&Server>) -> Result<Box<dyn SlotSession>, SourceError> {
        self.gaps
            .servers()
            .connect(&self.config.source, server)
            .await
    }

    /// Stores the session and sets a statement timeout, so that lock waits also time out on the
    /// server.
    async fn on_connected(&mut self, database: Box<dyn SlotSession>) {
        self.connected_at = clock::now();
        let result = database.limit_statements(CHECK_TIMEOUT / 2).await;
        self.session = result.is_ok().then_some(database);
    }

    /// Requests that the given stream be disconnected.
    fn request_disconnect(&self, stream: u64, reason: DisconnectReason) {
        self.disconnect.send_replace(Some(StreamObservation {
            stream,
            value: reason,
        }));
    }

    /// Requests that the given stream be disconnected, unless a reason is already recorded.
    fn request_disconnect_if_unset(&self, stream: u64, reason: DisconnectReason) {
        self.disconnect.send_if_modified(|observation| {
            let has_reason = observation
                .as_ref()
                .is_some_and(|observation| observation.stream == stream);
            if !has_reason {
                *observation = Some(StreamObservation {
                    stream,
                    value: reason,
                });
            }
            !has_reason
        });
    }

    /// Runs a full check. A failure is shown as a state, and logged only at debug level because the
    /// relay reports an outage itself.
    async fn check(&mut self) {
        let stream = self.current_stream.borrow().number;
        let started_at = clock::now();
        let result = timeout(CHECK_TIMEOUT, self.try_check()).await;
        let failure = match &result {
            Ok(Ok(())) => None,
            Ok(Err(error)) => Some(ErrorChain(error).to_string()),
            Err(_) => Some(format!(
                "it did not finish within {} s",
                CHECK_TIMEOUT.as_secs()
            )),
        };
        self.status.set_check_failure(failure.as_deref());
        if failure.is_some() {
            self.status.record_slot_query_failure(started_at);
        }
        if let Ok(Err(error)) = &result
            && error.is_cannot_connect_now()
        {
            // Without a session, the server may be starting up, and then no stream is affected.
            if self.session.is_some() {
                tracing::warn!(
                    "PostgreSQL no longer accepts connections and will shut down once its clients disconnect. \
                     Delivery will continue until then."
                );
            }
            self.request_disconnect_if_unset(stream, DisconnectReason::SmartShutdown(clock::now()));
        }
        self.handle_check_result(result).await;
    }

    /// Keeps the session unless the check failed because of the session itself.
    async fn handle_check_result(&mut self, result: Result<Result<(), SourceError>, Elapsed>) {
        let message = match result {
            Ok(Ok(())) => return,
            Ok(Err(error)) if error.is_shutdown() => return self.on_session_ended(true).await,
            Ok(Err(error)) => {
                if error.is_cannot_connect_now() || error.sqlstate().is_none() {
                    self.session = None;
                }
                ErrorChain(&error).to_string()
            }
            Err(_) => {
                self.session = None;
                "the server is not responding".to_owned()
            }
        };
        tracing::debug!(error = message, "Server check failed.");
    }

    async fn try_check(&mut self) -> Result<(), SourceError> {
        let source = &self.config.source;
        let stream = {
            let current_stream = self.current_stream.borrow();
            if current_stream.number != self.stream {
                self.stream = current_stream.number;
                self.warning_log.mark_logged(&current_stream.findings);
            }
            current_stream.number
        };
        match &self.session {
            Some(database) => {
                let servers = self.gaps.servers();
                servers
                    .check_accepts_connections(source, database.server())
                    .await?;
            }
            None => {
                let database = self.connect(None).await?;
                self.on_connected(database).await;
            }
        }
        let Some(database) = self.session.as_deref() else {
            return Ok(());
        };
        let source = &self.config.source;
        let slot = database.slot_facts(&source.slot).await?;
        let holding_slot = database.slot_facts(&source.slot.holding()).await?;
        self.report_slots(slot.as_ref(), holding_slot.as_ref());
        if stream == 0 {
            return self.gaps.check(database, Occasion::Check).await;
        }
        if let Some(reason) = self.check_primary(database).await? {
            let observation = StreamObservation {
                stream,
                value: reason,
            };
            self.preflight_error.send_replace(Some(observation));
            self.session = None;
            return Ok(());
        }

        let facts = database.stream_facts_with_slot(source, slot).await?;
        let config = &self.config;
        let former_slots = FormerSlots::find(database, config).await?;
        let mut abandoned = former_slots.findings(&facts, source);
        abandoned.retain(|finding| finding.cause == Some(Cause::SlotAbandoned));
        let details = abandoned.iter().map(Finding::to_string).collect();
        self.status
            .set_standing_problems(Cause::SlotAbandoned, details);

        self.gaps
            .set_facts(&facts, findings::exclusions(&facts, config));
        let findings::Isolated {
            findings: all_findings,
            problems,
        } = findings::check_stream_isolated(&facts, config, SlotUse::InThisProcess);
        for problem in problems
            .iter()
            .filter(|it| !self.table_problems.contains(*it))
        {
            self.status.record_problem(ErrorClass::Fatal, problem);
        }
        let details = problems.iter().map(ToString::to_string).collect();
        self.status
            .set_standing_problems(Cause::TableAtRisk, details);
        self.table_problems = problems;
        self.warning_log.log_warnings(&all_findings);
        let error = self
            .schema_guard
            .evaluate(&all_findings, facts.slot.as_ref());
        let is_healthy = error.is_none();
        let observation = error.map(|value| StreamObservation { stream, value });
        self.preflight_error.send_replace(observation);
        if is_healthy {
            database.remember_external_slot(source, &facts).await?;
        }
        self.gaps.check(database, Occasion::Check).await
    }

    /// Returns the reason to reconnect if the address leads to a new primary that has the slot. If it
    /// lacks the slot, the stream stays, because only this server has the waiting events.
    async fn check_primary(
        &self,
        database: &dyn SlotSession,
    ) -> Result<Option<PreflightError>, SourceError> {
        const FACT: &str =
            "The server has become read-only, and its address leads to a new primary";
        let source = &self.config.source;
        let Some(primary) = database.find_new_primary(source).await? else {
            self.status.set_standstill(None);
            return Ok(None);
        };

        if primary.slot_facts(&source.slot).await?.is_some() {
            self.status.set_standstill(None);
            let finding = Finding::wait(format!("{FACT}."), advice("outboxd reconnects"));
            let finding = finding.with_cause(Cause::DatabaseUnavailable);
            return Ok(PreflightError::from_findings(&[finding]));
        }

        let detail = format!(
            "{FACT}, which lacks replication slot {}. Its events are not sent. Once none are pending here, \
             restart outboxd, and follow the steps for a missing slot.",
            source.slot
        );
        self.status
            .set_standstill(Some(Problem::new(Cause::PrimaryMoved, detail)));
        Ok(None)
    }

    /// Reports the configured slot or, until it exists, the holding slot.
    fn report_slots(&self, slot: Option<&SlotFacts>, holding_slot: Option<&SlotFacts>) {
        let is_held = slot.is_none() && holding_slot.is_some();
        let name = is_held.then(|| self.config.source.slot.holding().to_string());
        self.status.set_holding_slot(name);

        let view = slot.or(holding_slot).map(SlotFacts::view);
        self.status.record_slot(view.as_ref());

        let finding = findings::check_holding_slot(holding_slot, slot, &self.config);
        let left_behind = finding.filter(|finding| finding.cause == Some(Cause::HoldingSlotLeft));
        let details = left_behind.iter().map(Finding::to_string).collect();
        self.status
            .set_standing_problems(Cause::HoldingSlotLeft, details);
    }

    /// Checks for commits that wait on the stream, and for standbys that block it.
    async fn poll_standbys(&mut self) {
        let stream = self.current_stream.borrow().number;
        let result = timeout(CHECK_TIMEOUT, self.try_poll_standbys(stream)).await;
        self.handle_check_result(result).await;
    }

    async fn try_poll_standbys(&mut self, stream: u64) -> Result<(), SourceError> {
        let (Some(database), 1..) = (&self.session, stream) else {
            // The state is unknown without a session and a stream.
            self.stall_reason.send_replace(None);
            return Ok(());
        };
        let standbys = database.standbys(&self.config.source.slot).await?;
        let stalled_slots = self.lagging_standbys.update(&standbys, clock::now());
        let stall_reason = findings::check_standbys(&standbys, &stalled_slots)
            .map(|finding| Problem::new(Cause::ReplicaLagging, finding.to_string()));
        self.stall_reason.send_replace(stall_reason);
        let synchronous_finding = findings::check_synchronous_standby_names(&standbys.synchronous);
        if let Some(error) = PreflightError::from_findings(synchronous_finding.as_slice()) {
            self.request_disconnect(stream, DisconnectReason::BlockingCommits(error));
            // Commits that waited for this stream resume on the standbys' next reply.
            database.request_standby_feedback().await?;
        }
        Ok(())
    }
}
