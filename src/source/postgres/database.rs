//! Ordinary SQL sessions.
//!
//! [`Database`] is the session itself. This file connects and configures it, `requests` and
//! `repeated` run its statements, and `shared_backend` keeps its settings and transactions behind a
//! pooler, which `pooler` detects.
//!
//! The statements are elsewhere, by subject, in one of two forms:
//!
//! - A function or a small type borrows the session. This is the form for new code, and that of
//!   everything in `queue`, which has the statements for polled tables.
//! - A method of `Database` is in a file of `session`, whose summary lists the subjects. Most of
//!   them are released, or implement [`SlotSession`](super::SlotSession) for the WAL loop.

mod repeated;
mod requests;
mod shared_backend;
#[cfg(test)]
mod tests;

use std::collections::HashMap;
use std::future::poll_fn;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::FutureExt;
use parking_lot::Mutex;
use postgres_protocol::escape::escape_identifier;
use tokio::sync::{Notify, oneshot};
use tokio::task::JoinHandle;
use tokio_postgres::error::SqlState;
use tokio_postgres::{AsyncMessage, Client, NoTls, Statement};

use super::connect::authenticated_stream::AuthenticatedStream;
use super::connect::connection::ServerMessage;
use super::connect::login::{self, SessionKind};
use super::connect::watchdog::Watchdog;
use super::connect::watched_socket::CLOSE_TIMEOUT;
use super::pooler::Backend;
use super::session::observation::LastRecovery;
use super::settings::{FAST_KEEPALIVE, NO_TIMEOUTS, POLLING, SQL_SESSION, TEXT_FORMAT};
use super::stream::is_missing_publication;
use super::version::require_supported_version;
use super::{APPLICATION_NAME, Server, SourceError, SourceOptions};
use crate::model::{ErrorClass, SentTimes, TableName};
use crate::source::advisory::Advisory;
use crate::source::table::{CapturedTable, Table};
use shared_backend::SharedBackend;

pub(super) use repeated::array_text;
pub(super) use requests::{TextRows, only_row};
pub(super) use shared_backend::Pinger;

/// An ordinary SQL session for inspecting and preparing the server. Closed on drop.
pub struct Database {
    pub(super) client: Arc<Client>,
    server: Server,
    notified: Arc<Notify>,
    /// Whether the server has warned that it decodes a slot without its publication.
    pub(super) has_skipped_publication: Arc<AtomicBool>,
    /// The session's state, if a pooler shares its backend with other clients.
    shared: Option<SharedBackend>,
    /// The statements of [`Self::query_repeated`], by their text.
    prepared: Mutex<HashMap<String, Statement>>,
    /// A statement that precedes each request in text format. See [`Self::set_guard`].
    guard: Mutex<String>,
    /// The time after which the client gives up a request and closes the connection.
    response_timeout: Mutex<Option<Duration>>,
    pub(super) watchdog: Watchdog,
    /// The signal that limits the time which the connection task has left, once this is dropped.
    _on_drop: oneshot::Sender<()>,
    pub(super) last_recovery: OnceLock<LastRecovery>,
    /// The columns whose time zones are read with a table's facts.
    pub(super) sent_times: SentTimes,
    /// The connection task. Exits when the client is dropped or the server closes the session.
    pub(super) session: JoinHandle<Result<(), tokio_postgres::Error>>,
}

impl CapturedTable {
    /// Returns the table name quoted for SQL.
    pub fn quoted(&self) -> String {
        quoted(&self.name)
    }

    /// Returns the FROM clause target that selects only this table's rows. Inheritance children are
    /// excluded because the stream reports their rows under the children's names.
    pub(super) fn sql_target(&self) -> String {
        format_sql_target(&self.name, self.partitioned)
    }
}

impl Table {
    pub(super) fn quoted(&self) -> String {
        quoted(self.name())
    }

    /// See [`CapturedTable::sql_target`].
    pub(super) fn sql_target(&self) -> String {
        format_sql_target(self.name(), self.is_partitioned)
    }
}

pub(super) fn format_sql_target(table: &TableName, is_partitioned: bool) -> String {
    match is_partitioned {
        true => quoted(table),
        false => format!("ONLY {}", quoted(table)),
    }
}

/// The time that the server has to report that its statement timeout has expired.
const RESPONSE_MARGIN: Duration = Duration::from_secs(10);

/// The channel on which a polled table's trigger sends notifications of new rows.
pub const NOTIFICATIONS: &str = "outboxd";

/// Returns the table name quoted for SQL.
pub fn quoted(table: &TableName) -> String {
    format!(
        "{}.{}",
        escape_identifier(&table.schema),
        escape_identifier(&table.name)
    )
}

/// Returns when a dropped session has had its time to close. Its connection task would otherwise wait
/// for ever for the response to a cancelled request.
async fn abandon_after(dropped: oneshot::Receiver<()>, watchdog: Watchdog) {
    let _ = dropped.await;
    tokio::time::sleep(CLOSE_TIMEOUT).await;
    watchdog.abandon();
}

impl Database {
    /// Connects to the first primary in the server list. Host names are resolved on each call, and
    /// every address is tried.
    ///
    /// # Errors
    /// Returns a retryable error that lists each server's failure if no server is usable. As in
    /// libpq, an error that requires operator action stops the search.
    pub async fn connect(options: &SourceOptions) -> Result<Self, SourceError> {
        Self::connect_with(options, Backend::Dedicated).await
    }

    /// Like [`connect`](Self::connect), but can accept a pooler in transaction mode.
    pub(crate) async fn connect_with(
        options: &SourceOptions,
        backend: Backend,
    ) -> Result<Self, SourceError> {
        let options = &*options.reload()?;
        let mut failures = Vec::new();
        for host in options.servers.iter() {
            let servers = match host.resolve(options.connect_timeout).await {
                Ok(servers) => servers,
                Err(error) => {
                    failures.push((host.to_string(), error));
                    continue;
                }
            };
            for server in servers {
                match Self::connect_to_with(options, &server, backend).await {
                    Err(error) if error.class() == ErrorClass::Retry => {
                        failures.push((server.to_string(), error));
                    }
                    outcome => return outcome,
                }
            }
        }
        Err(SourceError::from_server_failures(failures))
    }

    /// Connects to the given server only.
    ///
    /// # Errors
    /// Fails if the server is unreachable, rejects the credentials, is in recovery, or is a pooler
    /// that shares sessions.
    pub async fn connect_to(options: &SourceOptions, server: &Server) -> Result<Self, SourceError> {
        Self::connect_to_with(options, server, Backend::Dedicated).await
    }

    pub(super) async fn connect_to_with(
        options: &SourceOptions,
        server: &Server,
        backend: Backend,
    ) -> Result<Self, SourceError> {
        let (mut database, backend_pid) = Self::log_in(options, server).boxed().await?;
        if database
            .detect_pooler(options, backend_pid, backend)
            .await?
        {
            database.shared = Some(SharedBackend::default());
            database.watchdog.release();
        }
        let name = [("application_name", APPLICATION_NAME)];
        database
            .set(&[SQL_SESSION, NO_TIMEOUTS, &name].concat())
            .await?;
        Ok(database)
    }

    /// Opens a session without changing any setting. Also returns the reported backend process id.
    pub(super) async fn log_in(
        options: &SourceOptions,
        server: &Server,
    ) -> Result<(Self, Option<i32>), SourceError> {
        let connection = login::open(options, server, SessionKind::Sql).await?;
        let (connection, watchdog) = connection.watched(options, server);
        let backend_pid = connection.backend_pid();
        let version = connection.major_version();
        let (client, mut connection) = tokio_postgres::Config::new()
            // Only used in the startup message, which is discarded.
            .user(&options.user)
            .ssl_mode(tokio_postgres::config::SslMode::Disable)
            .connect_raw(AuthenticatedStream::new(connection), NoTls)
            .await
            .map_err(|error| SourceError::from_client("connecting", server, error))?;
        let notified = Arc::new(Notify::new());
        let notify = Arc::clone(&notified);
        let has_skipped_publication = Arc::new(AtomicBool::new(false));
        let has_skipped = Arc::clone(&has_skipped_publication);
        let (on_drop, dropped) = oneshot::channel();
        let mut overdue = Box::pin(abandon_after(dropped, watchdog.clone()));
        let session = async move {
            let result = loop {
                let message = tokio::select! {
                    biased;
                    () = &mut overdue => break Ok(()),
                    message = poll_fn(|cx| connection.poll_message(cx)) => message,
                };
                match message {
                    Some(Ok(AsyncMessage::Notification(_))) => notify.notify_one(),
                    Some(Ok(AsyncMessage::Notice(notice)))
                        if is_missing_publication(&ServerMessage::from(&notice)) =>
                    {
                        has_skipped.store(true, Ordering::SeqCst)
                    }
                    Some(Ok(_)) => {}
                    Some(Err(error)) => break Err(error),
                    None => break Ok(()),
                }
            };
            // Drop first, so that the woken task sees the client as closed.
            drop(connection);
            notify.notify_one();
            result
        };
        let database = Self {
            client: Arc::new(client),
            server: server.clone(),
            notified,
            has_skipped_publication,
            shared: None,
            prepared: Mutex::default(),
            guard: Mutex::default(),
            response_timeout: Mutex::default(),
            watchdog,
            _on_drop: on_drop,
            last_recovery: OnceLock::new(),
            sent_times: options.tables.sent_times.clone(),
            session: tokio::spawn(session),
        };

        require_supported_version(&database, version).await?;
        Ok((database, backend_pid))
    }

    /// Configures the session for polling, with the text format of the replication stream. A session
    /// with a dedicated backend also listens for notifications.
    ///
    /// # Errors
    /// Fails if the query fails.
    pub async fn prepare_for_polling(
        &self,
        statement_timeout: Duration,
    ) -> Result<(), SourceError> {
        self.set_response_timeout(Some(statement_timeout + RESPONSE_MARGIN));
        self.watchdog.release();

        self.set(&[TEXT_FORMAT, POLLING].concat()).await?;
        self.limit_statements(statement_timeout).await?;
        if self.has_shared_backend() {
            return Ok(());
        }
        self.set(FAST_KEEPALIVE).await?;

        let listen = format!("LISTEN {NOTIFICATIONS}");
        let result = self.execute("setting up the session", &listen).await;
        result.or_log("for new rows between polls").map(drop)
    }

    /// Limits the wait for each response, for a session whose statements are all short. Unlike the
    /// watchdog, this also works behind a pooler.
    pub(super) fn set_response_timeout(&self, timeout: Option<Duration>) {
        *self.response_timeout.lock() = timeout;
    }

    /// Has a statement run before each later request in text format, in the same transaction. It
    /// must return no rows, and can veto the request by failing. [`Self::query`] is not guarded.
    pub(super) fn set_guard(&self, statement: String) {
        *self.guard.lock() = statement;
    }

    pub(super) fn is_closed(&self) -> bool {
        self.client.is_closed()
    }

    /// Waits for a notification (`LISTEN`) or for the session to close. Cancel-safe.
    pub async fn notified(&self) {
        self.notified.notified().await;
    }

    /// Waits for the session to close, and returns whether a shutdown or an administrator
    /// terminated it (SQLSTATE 57P01). Must not be called again after it completes. Cancel-safe.
    pub async fn ended(&mut self) -> bool {
        match (&mut self.session).await {
            Ok(Err(error)) => error.code() == Some(&SqlState::ADMIN_SHUTDOWN),
            Ok(Ok(())) | Err(_) => false,
        }
    }

    /// Sets the statement timeout for the rest of the session.
    ///
    /// # Errors
    /// Fails if the query fails.
    pub async fn limit_statements(&self, limit: Duration) -> Result<(), SourceError> {
        let milliseconds = limit.as_millis().to_string();
        self.set(&[("statement_timeout", &milliseconds)]).await
    }

    /// Returns the server that this session is connected to.
    pub fn server(&self) -> &Server {
        &self.server
    }

    /// Returns this session's backend process id.
    ///
    /// # Errors
    /// Fails if the connection is lost.
    pub async fn backend(&self) -> Result<i32, SourceError> {
        const OPERATION: &str = "querying the backend process id";
        // Not a prepared statement, because this query also runs through poolers.
        let rows = self
            .query_text_rows(OPERATION, "SELECT pg_catalog.pg_backend_pid()")
            .await?;
        let backend = rows.first().and_then(|row| row.get(0)?.parse().ok());
        backend.ok_or_else(|| SourceError::Protocol {
            doing: OPERATION,
            what: "no process id was returned".to_owned(),
        })
    }
}
