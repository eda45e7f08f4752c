//! Ends a session whose connection has gone silent (rule R10).
//!
//! A proxy that has stopped forwarding still answers TCP keepalives, so neither side notices. A fixed
//! timeout cannot help, because a statement may rightly wait for a lock or sort a table for hours. The
//! watchdog therefore asks the server, over a new connection, what the session is doing.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::login::{self, SessionKind};
use super::server_list::Server;
use crate::model::{ErrorChain, ExponentialBackoff};
use crate::source::DatabaseErrorKind;
use crate::source::postgres::{APPLICATION_NAME, SourceError, SourceOptions};

/// The time without a response after which the server is asked. A response that the server has already
/// sent then has as long again to arrive.
const QUIET_TIME: Duration = Duration::from_secs(5);
/// The time that the server has for the watchdog's own statements.
const QUERY_TIMEOUT: Duration = Duration::from_secs(10);
/// The longest silence if new connections fail too.
const UNREACHABLE_TIMEOUT: Duration = Duration::from_secs(60);
/// The longest silence if the server is there but cannot be asked, as when it has no free connection.
const UNKNOWN_TIMEOUT: Duration = Duration::from_secs(600);

/// The time for which an unreachable server is retried, to end a session that it may still have.
const MAX_TERMINATION_TIME: Duration = Duration::from_secs(24 * 3600);
const MAX_TERMINATION_DELAY: Duration = Duration::from_secs(30);

/// The watchdog of one session. Its clones share their state.
#[derive(Clone)]
pub(crate) struct Watchdog(Arc<WatchedSession>);

struct WatchedSession {
    options: SourceOptions,
    server: Server,
    /// `None` if the session is not watched.
    process: Mutex<Option<ServerProcess>>,
    /// The last time at which a wait began, data arrived, or the server showed the session as busy.
    last_sign_of_life: Mutex<Instant>,
    is_abandoned: AtomicBool,
}

#[derive(Debug, Clone, Copy)]
struct ServerProcess {
    pid: i32,
    /// Whether a query has returned the id. A pooler invents the one that it reports at the login.
    is_confirmed: bool,
    /// A time at which the process existed. One that has started since only reuses its id.
    seen_at: Instant,
}

/// What the server shows of a session that owes a response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ServerView {
    /// It is running the statement, or waiting for anything but its client.
    Busy,
    WaitingForClient,
    Absent,
    /// The server has refused to tell.
    Unknown,
    Unreachable,
}

impl ServerView {
    /// Returns the time without a response after which the session is given up, and the reason.
    fn silence_limit(self, is_pid_confirmed: bool) -> Option<(Duration, &'static str)> {
        Some(match self {
            Self::Busy => return None,
            Self::WaitingForClient => (Duration::ZERO, "the server is waiting for outboxd"),
            Self::Absent if is_pid_confirmed => (Duration::ZERO, "the server has lost the session"),
            Self::Absent => (UNREACHABLE_TIMEOUT, "the server does not know the session"),
            Self::Unknown => (UNKNOWN_TIMEOUT, "the server does not show why"),
            Self::Unreachable => (UNREACHABLE_TIMEOUT, "new connections fail too"),
        })
    }
}

impl Watchdog {
    /// `reported_pid` is the process id that the server reported at the login.
    pub(crate) fn new(options: &SourceOptions, server: &Server, reported_pid: Option<i32>) -> Self {
        let process = ServerProcess {
            pid: reported_pid.unwrap_or_default(),
            is_confirmed: false,
            seen_at: Instant::now(),
        };
        Self(Arc::new(WatchedSession {
            options: options.clone(),
            server: server.clone(),
            process: Mutex::new(Some(process)),
            last_sign_of_life: Mutex::new(Instant::now()),
            is_abandoned: AtomicBool::new(false),
        }))
    }

    /// Records the process id that the session itself has returned.
    pub(crate) fn confirm_pid(&self, pid: i32) {
        *self.0.process.lock() = Some(ServerProcess {
            pid,
            is_confirmed: true,
            seen_at: Instant::now(),
        });
    }

    /// Stops watching a session that has timeouts of its own, or no server process of its own.
    pub(crate) fn release(&self) {
        *self.0.process.lock() = None;
    }

    pub(super) fn is_watching(&self) -> bool {
        self.process().is_some()
    }

    /// Records that the server cannot be relied on to notice the end of the connection.
    pub(crate) fn abandon(&self) {
        self.0.is_abandoned.store(true, Ordering::Relaxed);
    }

    pub(super) fn is_abandoned(&self) -> bool {
        self.0.is_abandoned.load(Ordering::Relaxed)
    }

    pub(super) fn record_sign_of_life(&self) {
        *self.0.last_sign_of_life.lock() = Instant::now();
    }

    /// Awaits a response.
    ///
    /// # Errors
    /// Fails if the connection has gone silent. The caller must then close it.
    pub(crate) async fn watch<T>(&self, response: impl Future<Output = T>) -> io::Result<T> {
        tokio::select! {
            biased;
            output = response => Ok(output),
            error = self.wait_for_silence() => Err(error),
        }
    }

    /// Returns once the connection counts as silent. It must be polled only while a response is due.
    pub(crate) fn wait_for_silence(&self) -> BoxFuture<'static, io::Error> {
        let watchdog = self.clone();
        async move {
            watchdog.record_sign_of_life();
            loop {
                let quiet_since = watchdog.last_sign_of_life();
                sleep_until(quiet_since + QUIET_TIME).await;

                if let Some(error) = Box::pin(watchdog.check(quiet_since)).await {
                    watchdog.abandon();
                    return error;
                }
            }
        }
        .boxed()
    }

    /// Returns an error if nothing has arrived since this time, and the server does not explain that.
    async fn check(&self, quiet_since: Instant) -> Option<io::Error> {
        let Some(process) = self.process() else {
            return std::future::pending().await;
        };
        if self.last_sign_of_life() != quiet_since {
            return None;
        }

        let view = self.ask_server(process.pid).await;
        let Some((limit, reason)) = view.silence_limit(process.is_confirmed) else {
            self.record_sign_of_life();
            return None;
        };

        // The statement may have finished just now.
        sleep(QUIET_TIME).await;
        let silence = quiet_since.elapsed();
        if self.last_sign_of_life() != quiet_since || silence < limit {
            return None;
        }

        let message = format!(
            "no response within {} s, and {reason}; check the network and any proxy in front of the server",
            silence.as_secs()
        );
        Some(io::Error::new(io::ErrorKind::TimedOut, message))
    }

    async fn ask_server(&self, pid: i32) -> ServerView {
        const OPERATION: &str = "checking on a silent session";

        // A walsender responds before it begins to stream, and stays busy afterwards. Unlike `state`,
        // the wait event does not depend on `track_activities`.
        let sql = format!(
            "SELECT (SELECT (wait_event IN ('ClientRead', 'ClientWrite')
                             OR (pg_catalog.starts_with(query, 'START_REPLICATION')
                                 AND wait_event_type IS DISTINCT FROM 'Lock')) IS TRUE
                     FROM pg_catalog.pg_stat_activity WHERE pid = {pid} AND usename = session_user)"
        );
        let answer = self.query(OPERATION, || sql).await;

        match answer.as_ref().map(Option::as_deref) {
            Ok(Some("t")) => ServerView::WaitingForClient,
            Ok(Some(_)) => ServerView::Busy,
            Ok(None) => ServerView::Absent,
            // A full pool accepts the login, and then queues the query.
            Err(SourceError::Io { doing, .. }) if *doing != OPERATION => ServerView::Unreachable,
            Err(_) => ServerView::Unknown,
        }
    }

    /// Has the server end the session, which would otherwise keep its locks, its snapshot and its claim
    /// on the slot. A role may always end its own sessions.
    pub(super) async fn terminate(&self, closed_at: Instant) {
        let Some(process) = self.process() else {
            return;
        };
        let deadline = Instant::now() + MAX_TERMINATION_TIME;
        let mut delays = ExponentialBackoff::new(Duration::from_secs(1), MAX_TERMINATION_DELAY);

        while let Err(error) = self.try_terminate(process, closed_at).await {
            let is_unavailable = error.kind() == DatabaseErrorKind::Unavailable;
            if !is_unavailable || Instant::now() >= deadline {
                tracing::warn!(
                    "Could not end a session whose connection has gone silent: {}. If server process {} still \
                     exists, end it with pg_terminate_backend.",
                    ErrorChain(&error),
                    process.pid
                );
                return;
            }
            sleep(delays.next_delay()).await;
        }
    }

    /// A process id alone proves nothing. The server reuses it, a failover puts another server at the
    /// address, and a pooler invents ids and gives its processes to other clients. So the process must
    /// be old enough, must have begun no statement since the close, and must have our name, or still be
    /// before the statement that sets it.
    async fn try_terminate(
        &self,
        process: ServerProcess,
        closed_at: Instant,
    ) -> Result<(), SourceError> {
        let sql = || {
            format!(
                "SELECT count(pg_catalog.pg_terminate_backend(pid)) FROM pg_catalog.pg_stat_activity
                 WHERE pid = {} AND usename = session_user AND datname = pg_catalog.current_database()
                   AND pid <> pg_catalog.pg_backend_pid()
                   AND extract(epoch FROM now() - backend_start) >= {}
                   AND extract(epoch FROM now() - greatest(backend_start, query_start)) >= {}
                   AND (application_name ~ '^{APPLICATION_NAME}(-peek)?$'
                        OR (application_name = '' AND state = 'idle'
                            AND query IN ('', 'SELECT pg_catalog.pg_backend_pid()')))",
                process.pid,
                process.seen_at.elapsed().as_secs().saturating_sub(1),
                closed_at.elapsed().as_secs_f64()
            )
        };
        self.query("ending a silent session", sql).await.map(drop)
    }

    /// Returns the one value of a query. It sets nothing in its session, so it is safe behind any pooler.
    /// The text is built after the login, so that the ages in it are current.
    async fn query(
        &self,
        operation: &'static str,
        sql: impl FnOnce() -> String,
    ) -> Result<Option<String>, SourceError> {
        let mut connection = login::open(&self.0.options, &self.0.server, SessionKind::Sql).await?;
        let sql = sql();
        let Ok(row) = timeout(QUERY_TIMEOUT, connection.query_row(operation, &sql)).await else {
            return Err(SourceError::Io {
                server: self.0.server.to_string(),
                doing: operation,
                source: io::ErrorKind::TimedOut.into(),
            });
        };
        Ok(row?.into_iter().next().flatten())
    }

    fn process(&self) -> Option<ServerProcess> {
        *self.0.process.lock()
    }

    fn last_sign_of_life(&self) -> Instant {
        *self.0.last_sign_of_life.lock()
    }
}
