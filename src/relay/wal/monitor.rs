//! A background monitor for the PostgreSQL server, slot and publication.
//!
//! It repeats the startup checks every 10 s. If the slot, the publication or every outbox is
//! unusable, delivery stops with a reason, and nothing is created, changed or confirmed until it is
//! fixed (rule R8).
//!
//! This file has the task and its session, through which it also detects a shutdown of the server.
//!
//! - `slot_check` checks the slot, the publication and the tables.
//! - `standby_poll` checks whether commits wait for the stream, or the stream for standbys.
//! - `catalog` answers the stream's catalog queries, with the help of `facts_cache`.

mod catalog;
mod facts_cache;
mod slot_check;
mod standby_poll;

use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::{Notify, mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::error::Elapsed;
use tokio::time::{MissedTickBehavior, interval, sleep, timeout};
use tracing::Instrument as _;

use catalog::CatalogRequest;
pub(super) use catalog::MonitorCatalog;
use facts_cache::FactsCache;
use slot_check::{Primary, SlotCheck};
use standby_poll::StandbyPoll;

use super::disconnect::{DisconnectReason, DisconnectSender, DisconnectSignal, StreamObservation};
use super::findings::SchemaGuard;
use crate::clock;
use crate::config::PostgresSettings;
use crate::model::finding::Finding;
use crate::model::{ErrorChain, Lsn, PauseRequest, Problem, scale_check_interval};
use crate::ops::ConnectorStatus;
use crate::relay::error::PreflightError;
use crate::relay::gaps::wal::Gaps;
use crate::source::postgres::{Server, SlotSession, SourceError};

/// The interval between full checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// The interval between the connection attempts that detect a smart shutdown. Each starts a server
/// process, and costs more than a check. `pg_ctl stop` waits for 60 s.
const PROBE_INTERVAL: Duration = Duration::from_secs(30);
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
    wal_end: watch::Receiver<Lsn>,
    smart_shutdown: Arc<Notify>,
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
        let smart_shutdown = Arc::new(Notify::new());
        let (requests, request_rx) = mpsc::channel(1);
        let (stream, current_stream) = watch::channel(CurrentStream::default());

        let config = Arc::new(config.clone());
        let slot_check = SlotCheck::new(
            config.clone(),
            status.clone(),
            gaps.clone(),
            schema_guard,
            preflight_error_tx,
        );
        let wal_end = slot_check.wal_end.subscribe();
        let mut tasks = JoinSet::new();
        tasks.spawn(gaps.clone().sync_topic().in_current_span());
        let task = MonitorTask {
            config,
            status: status.clone(),
            gaps,
            session: None,
            connected_at: clock::now(),
            probed_at: clock::now(),
            smart_shutdown: Arc::clone(&smart_shutdown),
            current_stream,
            disconnect: DisconnectSender(disconnect_tx),
            slot_check,
            standbys: StandbyPoll::new(stall_reason_tx),
            facts_cache: None,
        };
        tasks.spawn(task.run(request_rx).in_current_span());

        Self {
            disconnect,
            preflight_error,
            stall_reason,
            wal_end,
            smart_shutdown,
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

    /// Returns the end of the WAL at the last check.
    pub(crate) fn wal_end(&self) -> Lsn {
        *self.wal_end.borrow()
    }

    /// Waits until a check finds that the server rejects all connections. The caller must then close
    /// its session, because a smart shutdown waits for it.
    pub(crate) async fn smart_shutdown(&self) {
        self.smart_shutdown.notified().await;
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
            observation
                .as_ref()
                .is_some_and(|observation| observation.stream == stream)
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

/// The background task, which owns the session and runs each check when it is due.
struct MonitorTask {
    config: Arc<PostgresSettings>,
    status: ConnectorStatus,
    gaps: Gaps,
    session: Option<Box<dyn SlotSession>>,
    connected_at: Instant,
    probed_at: Instant,
    smart_shutdown: Arc<Notify>,
    current_stream: watch::Receiver<CurrentStream>,
    disconnect: DisconnectSender,
    slot_check: SlotCheck,
    standbys: StandbyPoll,
    /// The cache for the stream with this number.
    facts_cache: Option<(u64, FactsCache)>,
}

impl MonitorTask {
    async fn run(mut self, mut request_rx: mpsc::Receiver<CatalogRequest>) {
        let ticker = |period| {
            let mut ticks = interval(period);
            ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
            ticks
        };
        let mut checks = ticker(scale_check_interval(CHECK_INTERVAL));
        let mut standby_polls = ticker(STANDBY_POLL_INTERVAL);
        let mut checked_at = clock::now();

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
                    checked_at = clock::now();
                }
                _ = standby_polls.tick() => {
                    self.poll_standbys().await;
                    // Another replica may have been asked to resume.
                    let is_paused =
                        self.status.desired_state().paused && self.status.follows_stored_pause();
                    if is_paused && clock::elapsed(checked_at) >= PauseRequest::RESUME_CHECK_INTERVAL {
                        checks.reset_immediately();
                    }
                }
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
            // The next check connects again if this fails.
            Ok(database) => drop(self.on_connected(database).await),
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
                let reason = DisconnectReason::ShuttingDown(clock::now());
                self.disconnect.request(stream, reason);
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
    async fn on_connected(&mut self, database: Box<dyn SlotSession>) -> Result<(), SourceError> {
        self.connected_at = clock::now();
        self.slot_check.last_inspection = None;
        let result = database.limit_statements(CHECK_TIMEOUT / 2).await;
        self.session = result.is_ok().then_some(database);
        result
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

        // A session outlives a role that a rotation has dropped, or left without its privileges.
        if let Ok(Err(error)) = &result
            && matches!(error.sqlstate(), Some("42501" | "42704"))
        {
            self.on_session_ended(false).await;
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
            let reason = DisconnectReason::SmartShutdown(clock::now());
            self.disconnect.request_if_unset(stream, reason);
            self.smart_shutdown.notify_waiters();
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
        self.slot_check.follow(&self.current_stream.borrow());

        match &self.session {
            Some(_) if clock::elapsed(self.probed_at) < scale_check_interval(PROBE_INTERVAL) => {}
            Some(database) => {
                self.probed_at = clock::now();
                let servers = self.gaps.servers();
                servers
                    .check_accepts_connections(&self.config.source, database.server())
                    .await?;
            }
            None => {
                let database = self.connect(None).await?;
                self.on_connected(database).await?;
            }
        }
        let Some(database) = self.session.as_deref() else {
            return Ok(());
        };

        match self.slot_check.run(database).await? {
            Primary::Same => {}
            // The next check connects to the new primary.
            Primary::Moved => self.session = None,
        }
        Ok(())
    }

    async fn poll_standbys(&mut self) {
        let stream = self.current_stream.borrow().number;
        let session = self.session.as_deref();
        let slot = &self.config.source.slot;

        let poll = self.standbys.poll(session, slot, stream, &self.disconnect);
        let result = timeout(CHECK_TIMEOUT, poll).await;
        self.handle_check_result(result).await;
    }
}
