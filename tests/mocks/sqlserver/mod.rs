//! A mock SQL Server for tests and demos.
//!
//! The mock implements the TDS protocol, rows, locks, transactions and permissions. It interprets
//! statements on tables (`sql`), matches the others against those listed in `catalog`, `cdc`,
//! `locks`, `protection`, `application` and `scripts`, and reports any that it cannot parse. A
//! passing test therefore shows how outboxd handles a server that behaves as documented, not that a
//! real SQL Server accepts the statements.

#![allow(
    dead_code,
    reason = "tests and the demo each use only part of this module"
)]

pub mod application;
pub mod backup;
pub mod catalog;
pub mod cdc;
mod channel;
pub mod locks;
pub mod outbox;
pub mod pattern;
pub mod permissions;
pub mod protection;
mod scripts;
mod sql;
mod statement_log;
pub mod table;
mod transaction;
pub mod value;
pub mod wire;

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::SystemTime;

use tokio::net::{TcpListener, TcpStream};

use pattern::normalize_sql;
use permissions::Permissions;
use table::Table;
use value::{DataType, Value};
use wire::{Request, ResultSet, SqlError, TdsConnection};

/// A member of `sysadmin`.
pub const ADMINISTRATOR: &str = "sa";
/// The user of [`DATABASE`]. It has the privileges that `outboxd setup` grants for polling or, after
/// [`MockSqlServer::enable_cdc`], for CDC.
pub const USER: &str = "claims_relay";
pub const PASSWORD: &str = "secret";
pub const DATABASE: &str = "claims";

/// A handle to the mock server, which runs until the process exits.
#[derive(Clone)]
pub struct MockSqlServer {
    state: Arc<Mutex<DatabaseState>>,
    pub port: u16,
}

/// The state of one database.
pub struct DatabaseState {
    name: String,
    pub tables: Vec<Table>,
    pub cdc: cdc::CdcState,
    pub permissions: Permissions,
    pub protection: protection::Protection,
    alias_types: scripts::AliasTypes,
    /// The offset of the server's zone, in minutes east of UTC.
    pub utc_offset: i64,
    /// The session that holds each application lock.
    pub locks: BTreeMap<String, u64>,
    /// The number of seconds by which the time in the names of locks is advanced.
    pub lock_clock_offset: i64,
    /// The number of requests to acquire application locks.
    pub lock_request_count: usize,
    sessions: BTreeMap<u64, Session>,
    next_session: u64,
    faults: VecDeque<Fault>,
    /// The unrecognised statements received by any database.
    unknown_statements: Arc<Mutex<Vec<String>>>,
    /// Additional databases created by clients.
    databases: BTreeMap<String, Arc<Mutex<DatabaseState>>>,
    /// The host and port to which clients are redirected.
    pub redirect: Option<(&'static str, u16)>,
    /// The acceptor with the certificate that a test has chosen.
    acceptor: Option<Arc<openssl::ssl::SslAcceptor>>,
    /// Whether the database is a mirror, which no login can open.
    pub is_mirror: bool,
    pub refusals: Option<Refusals>,
    /// Whether statements get no response.
    pub is_silent: bool,
    /// Whether the language of the logins puts the day before the month.
    pub is_day_first: bool,
    /// The session that commits during a scan, and the number of scans before that one.
    commit_during_scan: Option<(u64, usize)>,
}

/// Returns the error for a statement that is refused. It is not asked for the administrator.
pub type Refusals = Box<dyn Fn(&str) -> Option<SqlError> + Send>;

/// A client session, or a transaction opened directly by a test.
#[derive(Default)]
struct Session {
    /// The database user, or `None` for the administrator.
    user: Option<String>,
    /// Whether the session has applied the `SET` options with which outboxd starts every session.
    has_session_options: bool,
    /// `@@TRANCOUNT`
    transaction_depth: usize,
    undo: Vec<transaction::UndoEntry>,
}

/// A fault injected into the next statement that contains the given text.
pub struct Fault {
    pub pattern: &'static str,
    pub kind: FaultKind,
}

#[derive(Clone, Copy)]
pub enum FaultKind {
    /// The statement fails and its transaction is rolled back.
    Error(SqlError),
    /// The statement returns its rows, then fails and is rolled back.
    ErrorAfterRows(SqlError),
    /// The statement succeeds, but the connection closes before the response is sent.
    ConnectionReset,
}

/// An error after which the server closes the connection, and that outboxd does not list.
pub const SEVERE_ERROR: SqlError = SqlError {
    number: 3624,
    message: "A system assertion check has failed.",
};
pub const NO_PLAN: SqlError = SqlError {
    number: 8622,
    message: "The hints leave no query plan.",
};
pub const DEADLOCK: SqlError = SqlError {
    number: 1205,
    message: "Transaction was deadlocked on lock resources with another process and has been chosen as the deadlock victim. Rerun the transaction.",
};
pub const LOCK_TIMEOUT: SqlError = SqlError {
    number: 1222,
    message: "Lock request time out period exceeded.",
};
pub const FAILOVER: SqlError = SqlError {
    number: 40197,
    message: "The service has encountered an error processing your request. Please try again.",
};
pub const SESSION_KILLED: SqlError = SqlError {
    number: 596,
    message: "Cannot continue the execution because the session is in the kill state.",
};
pub const READ_ONLY: SqlError = SqlError {
    number: 3906,
    message: "Failed to update database because the database is read-only.",
};
const READPAST_NOT_ALLOWED: SqlError = SqlError {
    number: 650,
    message: "You can only specify the READPAST lock in the READ COMMITTED or REPEATABLE READ isolation levels.",
};
const TOO_MANY_PARAMETERS: SqlError = SqlError {
    number: 8003,
    message: "The incoming request has too many parameters. The server supports a maximum of 2100 parameters.",
};
const LOGIN_FAILED: SqlError = SqlError {
    number: 18456,
    message: "Login failed for user.",
};
const CANNOT_OPEN_DATABASE: SqlError = SqlError {
    number: 4060,
    message: "Cannot open the database that was requested by the login. The login failed.",
};

const SET_SESSION_OPTIONS: &str = "SET ANSI_NULLS, ANSI_PADDING, ANSI_WARNINGS, ARITHABORT, CONCAT_NULL_YIELDS_NULL, QUOTED_IDENTIFIER ON; SET NUMERIC_ROUNDABORT OFF; SET TRANSACTION ISOLATION LEVEL READ COMMITTED; SET XACT_ABORT ON; SET LOCK_TIMEOUT 10000;";

/// The result of a statement, or `None` if the handler does not recognise it.
pub type StatementResult = Option<Result<Vec<ResultSet>, SqlError>>;

impl MockSqlServer {
    /// Starts a server with the given tables on a free port.
    pub fn start(tables: Vec<Table>) -> Self {
        Self::start_on_port(0, tables)
    }

    pub fn start_on_port(port: u16, tables: Vec<Table>) -> Self {
        let mut state = DatabaseState::new(DATABASE, tables, Arc::default());
        state.permissions = Permissions::with_polling_user();
        for table in &state.tables {
            state.permissions.on_table_created(&table.name);
        }
        let state = Arc::new(Mutex::new(state));
        let listener = std::net::TcpListener::bind(("127.0.0.1", port)).expect("bind the listener");
        listener.set_nonblocking(true).unwrap();
        let mock = Self {
            state,
            port: listener.local_addr().unwrap().port(),
        };
        let server = mock.clone();
        // Use a separate thread so that the server responds while a test blocks on a child process.
        std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build();
            runtime.unwrap().block_on(server.listen(listener));
        });
        mock
    }

    async fn listen(self, listener: std::net::TcpListener) {
        let listener = TcpListener::from_std(listener).unwrap();
        let acceptor = Arc::new(channel::create_tls_acceptor("localhost").0);
        while let Ok((socket, _)) = listener.accept().await {
            let chosen = self.state().acceptor.clone();
            let (mock, acceptor) = (self.clone(), chosen.unwrap_or(Arc::clone(&acceptor)));
            // Ignore errors caused by clients that disconnect.
            tokio::spawn(async move { mock.serve(socket, &acceptor).await.ok() });
        }
    }

    async fn serve(
        &self,
        socket: TcpStream,
        acceptor: &openssl::ssl::SslAcceptor,
    ) -> io::Result<()> {
        socket.set_nodelay(true)?;
        let mut connection = TdsConnection::accept(socket, acceptor).await?;
        let mut session = None;
        while let Some(request) = connection.read_request().await? {
            let (sql, values) = match request {
                Request::Login {
                    user,
                    password,
                    database,
                } => {
                    let target = self.database(&database).unwrap_or_else(|| self.clone());
                    if !target.state().permissions.accepts_login(&user, &password) {
                        return connection.send_response(&[], Some(LOGIN_FAILED)).await;
                    }
                    let redirect = self.state().redirect;
                    if let Some((host, port)) = redirect {
                        return connection.send_redirect(host, port).await;
                    }
                    let handle = self.database(&database).filter(|it| !it.state().is_mirror);
                    let Some(database_handle) = handle else {
                        return connection
                            .send_response(&[], Some(CANNOT_OPEN_DATABASE))
                            .await;
                    };
                    connection.send_login_ack().await?;
                    session = Some(SessionGuard::new(database_handle, user));
                    continue;
                }
                Request::Batch(sql) => (sql, Vec::new()),
                Request::Statement(sql, values) => (sql, values),
            };
            let Some(SessionGuard { mock, id }) = &session else {
                return Err(io::Error::other("received a statement before login"));
            };
            if mock.state().is_silent {
                continue;
            }
            let (results, error, is_reset) = mock.state().execute(*id, &sql, &values);
            if is_reset {
                return Ok(());
            }
            connection.send_response(&results, error).await?;
            if error.is_some_and(SqlError::ends_session) {
                return Ok(());
            }
        }
        Ok(())
    }

    /// Returns a handle to the database with the given name.
    pub fn database(&self, name: &str) -> Option<Self> {
        if [DATABASE, application::MASTER].contains(&&*name.to_lowercase()) {
            return Some(self.clone());
        }
        let state = self.state().databases.get(name).cloned()?;
        let port = self.port;
        Some(Self { state, port })
    }

    pub fn state(&self) -> MutexGuard<'_, DatabaseState> {
        self.state
            .lock()
            .unwrap_or_else(|poisoned| poisoned.into_inner())
    }

    /// Injects a one-time fault into the next statement that contains `pattern`.
    pub fn inject_fault(&self, pattern: &'static str, kind: FaultKind) {
        self.state().faults.push_back(Fault { pattern, kind });
    }

    /// Returns whether all injected faults have been triggered.
    pub fn all_faults_triggered(&self) -> bool {
        self.state().faults.is_empty()
    }

    /// Ends a session, as `KILL` does.
    pub fn kill(&self, session: u64) {
        self.state().end_session(session);
    }

    /// Redirects all new clients to another server.
    pub fn redirect_to(&self, other: &Self) {
        self.state().redirect = Some(("localhost", other.port));
    }

    /// Presents a new certificate for this host name or address, and returns it as PEM.
    pub fn use_certificate(&self, host: &str) -> Vec<u8> {
        let (acceptor, certificate) = channel::create_tls_acceptor(host);
        self.state().acceptor = Some(Arc::new(acceptor));
        certificate
    }

    /// Returns the statements that the mock did not recognise.
    pub fn unknown_statements(&self) -> Vec<String> {
        self.state().unknown_statements.lock().unwrap().clone()
    }

    /// Panics if the mock received a statement that it did not recognise.
    #[track_caller]
    pub fn assert_no_unknown_statements(&self) {
        assert_eq!(
            self.unknown_statements(),
            Vec::<String>::new(),
            "unknown statements"
        );
    }
}

/// A guard that ends a client session when dropped.
struct SessionGuard {
    mock: MockSqlServer,
    id: u64,
}

impl SessionGuard {
    fn new(mock: MockSqlServer, user: String) -> Self {
        let id = mock.state().begin_session();
        mock.state().session(id).user = (user != ADMINISTRATOR).then_some(user);
        Self { mock, id }
    }
}

impl Drop for SessionGuard {
    fn drop(&mut self) {
        self.mock.state().end_session(self.id);
    }
}

impl DatabaseState {
    fn new(name: &str, tables: Vec<Table>, unknown_statements: Arc<Mutex<Vec<String>>>) -> Self {
        Self {
            name: name.to_owned(),
            tables,
            cdc: cdc::CdcState::default(),
            permissions: Permissions::default(),
            protection: protection::Protection::default(),
            alias_types: scripts::AliasTypes::default(),
            locks: BTreeMap::new(),
            lock_clock_offset: 0,
            lock_request_count: 0,
            sessions: BTreeMap::new(),
            next_session: 1,
            faults: VecDeque::new(),
            unknown_statements,
            databases: BTreeMap::new(),
            utc_offset: 0,
            redirect: None,
            acceptor: None,
            is_mirror: false,
            refusals: None,
            is_silent: false,
            is_day_first: false,
            commit_during_scan: None,
        }
    }

    fn begin_session(&mut self) -> u64 {
        let id = self.next_session;
        self.next_session += 1;
        self.sessions.insert(id, Session::default());
        id
    }

    /// Rolls back the session's open transaction and releases its locks.
    fn end_session(&mut self, id: u64) {
        self.roll_back(id);
        self.locks.retain(|_, owner| *owner != id);
        self.sessions.remove(&id);
    }

    fn execute(
        &mut self,
        id: u64,
        sql: &str,
        values: &[Value],
    ) -> (Vec<ResultSet>, Option<SqlError>, bool) {
        // The connection of a killed session is closed.
        if !self.sessions.contains_key(&id) {
            return (Vec::new(), None, true);
        }
        if self.session(id).user.is_some()
            && let Some(error) = self.refusals.as_ref().and_then(|refuse| refuse(sql))
        {
            self.roll_back(id);
            return (Vec::new(), Some(error), false);
        }

        self.lock_request_count += usize::from(sql.contains("sp_getapplock"));
        let fault = self
            .faults
            .iter()
            .position(|fault| sql.contains(fault.pattern));
        let fault = fault.and_then(|index| self.faults.remove(index));
        let kind = fault.map(|fault| fault.kind);
        if let Some(FaultKind::Error(error)) = kind {
            self.roll_back(id);
            return (Vec::new(), Some(error), false);
        }
        if matches!(kind, Some(FaultKind::ErrorAfterRows(_))) {
            self.session(id).transaction_depth += 1;
        }
        self.permissions.current_user = self.session(id).user.clone();
        let result = self.dispatch(id, sql, values);
        if self.permissions.current_user.take().is_some() {
            statement_log::record(sql, result.as_ref().err().map(|error| error.number));
        }
        let (results, error) = match result {
            Ok(results) => (results, None),
            Err(error) => {
                // With XACT_ABORT ON, any error rolls back the transaction.
                self.roll_back(id);
                (Vec::new(), Some(error))
            }
        };
        match kind {
            Some(FaultKind::ErrorAfterRows(error)) => {
                self.roll_back(id);
                (results, Some(error), false)
            }
            kind => {
                if self.session(id).transaction_depth == 0 {
                    self.commit(id);
                }
                (
                    results,
                    error,
                    matches!(kind, Some(FaultKind::ConnectionReset)),
                )
            }
        }
    }

    fn dispatch(
        &mut self,
        id: u64,
        batch: &str,
        values: &[Value],
    ) -> Result<Vec<ResultSet>, SqlError> {
        let sql = &normalize_sql(batch);
        if sql == SET_SESSION_OPTIONS {
            self.session(id).has_session_options = true;
            return Ok(Vec::new());
        }
        // The statement and its parameter declarations count too.
        if values.len() + 2 > 2100 {
            return Err(TOO_MANY_PARAMETERS);
        }
        // A reused session could have arbitrary settings left by another client.
        if !self.session(id).has_session_options {
            return Err(READPAST_NOT_ALLOWED);
        }
        self.authorise(sql)?;
        let result = cdc::execute(self, sql, values)
            .or_else(|| protection::execute(self, sql, values))
            .or_else(|| catalog::execute(self, sql, values))
            .or_else(|| locks::execute(self, id, sql, values));
        let is_script = self.permissions.is_administrator() && values.is_empty();
        let result = result.unwrap_or_else(|| match is_script {
            true => scripts::execute(self, id, batch),
            false => sql::execute(self, id, batch, values),
        });
        if result
            .as_ref()
            .is_err_and(|error| error.number == sql::SYNTAX_ERROR)
        {
            self.unknown_statements.lock().unwrap().push(sql.to_owned());
        }
        result
    }

    fn session(&mut self, id: u64) -> &mut Session {
        self.sessions.entry(id).or_default()
    }
}

/// Returns the current server time.
pub fn now() -> Value {
    let since_epoch = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
    Value::Time(i64::try_from(since_epoch.unwrap().as_nanos() / 100).unwrap())
}

/// Builds a result set with a single row.
pub fn single_row(values: Vec<(DataType, Value)>) -> Vec<ResultSet> {
    let (columns, cells) = values.into_iter().unzip();
    vec![ResultSet {
        columns,
        rows: vec![cells],
    }]
}
