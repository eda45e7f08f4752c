//! A test database on a real or mock SQL Server.
//!
//! `OUTBOXD_TEST_SQLSERVER` holds the connection string of a real server; if it is unset, the mock
//! is used. All access is through SQL, so the same tests can run against either.
//!
//! The tests act as the administrator. outboxd runs as a user that is created, and gets its
//! privileges, with the statements that `outboxd setup` prints.

use std::sync::atomic::{AtomicBool, Ordering};

use outboxd::internals::LoadedFile;
use outboxd::internals::config::Environment;
use outboxd::internals::sqlserver::{Session, SqlServerOptions, row_to_text};
use serde_json::json;
use tiberius::ToSql;
use tokio::sync::{Mutex, MutexGuard};

use crate::sqlserver_mock::application::{self, MASTER};
use crate::sqlserver_mock::outbox::WrittenMessage;
use crate::sqlserver_mock::{ADMINISTRATOR, MockSqlServer, PASSWORD, USER};
use crate::support::outboxd::Setup;
use crate::support::polled::Sequences;
use crate::support::services::Services;
use crate::support::{WAIT_TIMEOUT, eventually};

const SERVER_ENV_VAR: &str = "OUTBOXD_TEST_SQLSERVER";
/// Environment variable that names an empty database, for logins that cannot create one.
const DATABASE_ENV_VAR: &str = "OUTBOXD_TEST_SQLSERVER_DATABASE";

/// The value of `EngineEdition`.
const AZURE_SQL_DATABASE: i64 = 5;

/// Serialises the tests that share the existing database.
static EXISTING_DATABASE_LOCK: Mutex<()> = Mutex::const_new(());

/// A test database that is dropped or emptied when this value is dropped.
pub struct TestServer {
    connection: String,
    name: String,
    /// The name and password of outboxd's user.
    user: (String, String),
    /// Closed before cleanup, because a database that is in use cannot be dropped.
    session: Option<Session>,
    /// Lock that is held while the test uses an existing database.
    existing_lock: Option<MutexGuard<'static, ()>>,
    /// The mock, if no real server is configured.
    mock: Option<MockSqlServer>,
}

/// An application transaction.
pub struct Transaction(Session);

impl TestServer {
    /// Opens a database and creates the standard outbox table.
    pub async fn with_messages() -> Self {
        let server = Self::empty().await;
        server.run(application::TABLES_SCRIPT).await;
        server
    }

    /// Opens a database without tables.
    pub async fn empty() -> Self {
        match std::env::var(SERVER_ENV_VAR)
            .ok()
            .filter(|value| !value.is_empty())
        {
            Some(connection) => {
                let existing = std::env::var(DATABASE_ENV_VAR)
                    .ok()
                    .filter(|value| !value.is_empty());
                Self::open(connection, existing, None).await
            }
            None => Self::on_mock().await,
        }
    }

    /// Opens a database on the mock, even if a real server is configured.
    pub async fn on_mock() -> Self {
        let mock = MockSqlServer::start(Vec::new());
        Self::open(administrator_connection_string(&mock), None, Some(mock)).await
    }

    /// Returns the mock's handle to this database.
    pub fn mock(&self) -> MockSqlServer {
        let mock = self
            .mock
            .as_ref()
            .and_then(|mock| mock.database(&self.name));
        mock.expect("the database is on the mock")
    }

    /// Creates a database, or uses the existing one if it is empty.
    pub async fn open(
        connection: String,
        existing: Option<String>,
        mock: Option<MockSqlServer>,
    ) -> Self {
        let lock = match &existing {
            Some(_) => Some(EXISTING_DATABASE_LOCK.lock().await),
            None => None,
        };
        let name = match existing {
            Some(name) => name,
            None => {
                let name = format!("outboxd_test_{}", uuid::Uuid::new_v4().simple());
                let master = connect(&connection, MASTER).await;
                let create = application::CREATE_DATABASE.replace("{}", &format!("[{name}]"));
                let created = master.batch("creating a database", &create).await;
                created.expect(
                    "the login needs CREATE DATABASE, or set OUTBOXD_TEST_SQLSERVER_DATABASE",
                );
                name
            }
        };
        let session = connect(&connection, &name).await;
        if lock.is_some() {
            let content = query_number(&session, application::COUNT_USER_OBJECTS, &[]).await;
            assert_eq!(
                content, 0,
                "database {name} is not empty; refusing to use it"
            );
        }
        let random = || uuid::Uuid::new_v4().simple();
        let server = Self {
            connection,
            name,
            user: (
                format!("outboxd_test_{}", random()),
                format!("Aa1-{}", random()),
            ),
            session: Some(session),
            existing_lock: lock,
            mock,
        };
        server.create_user().await;
        server
    }

    async fn create_user(&self) {
        let edition = self.query_number(application::SELECT_ENGINE_EDITION).await;
        let label = match edition {
            AZURE_SQL_DATABASE => "--   Azure SQL: ",
            _ => "--   SQL Server: ",
        };
        let script = self.cdc_script();
        let statement = script.lines().find_map(|line| line.strip_prefix(label));
        let statement = statement.expect("setup prints how to create the user");
        let statement = statement.replace("...", &self.user.1);
        let result = self.session().batch("creating a user", &statement).await;
        result.expect("the test login needs ALTER ANY USER and, on SQL Server, ALTER ANY LOGIN");
    }

    fn cdc_script(&self) -> String {
        let mut setup = self.unprepared_setup();
        setup.set("transforms", "outbox");
        setup.set(
            "transforms.outbox.type",
            "io.debezium.transforms.outbox.EventRouter",
        );
        let output = setup.run_command("setup", &[]);
        output.assert_exit(0, &[]);
        output.stdout
    }

    fn session(&self) -> &Session {
        self.session
            .as_ref()
            .expect("the session is open until drop")
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    pub fn user(&self) -> &str {
        &self.user.0
    }

    /// Returns a connector whose user has no privileges until the test grants them.
    pub fn unprepared_setup(&self) -> Setup {
        let mut setup = setup(&self.connection, &self.name);
        setup.set("database.user", &self.user.0);
        setup.set("database.password", &self.user.1);
        setup.set("driver.authentication", "SqlPassword");
        setup
    }

    /// Returns a connector that reads this database's outbox table. If it polls, the grants that
    /// `outboxd setup` prints for its options are run before its first command.
    pub fn setup(&self) -> Setup {
        let mut setup = self.unprepared_setup();
        let (connection, name) = (self.connection.clone(), self.name.clone());
        let is_prepared = AtomicBool::new(false);
        setup.preparation = Some(Box::new(move |setup| {
            let mode = setup.connector.get("outboxd.source.mode");
            if mode.is_none_or(|mode| *mode != "poll") || is_prepared.swap(true, Ordering::Relaxed)
            {
                return;
            }
            let script = setup.run_command("setup", &[]).stdout;
            let grants: String = script
                .lines()
                .filter(|it| it.starts_with("GRANT"))
                .collect();
            let result = block_on(async {
                let session = connect(&connection, &name).await;
                session.batch("granting", &grants).await.map(drop)
            });
            result
                .expect("the grants are run")
                .expect("the grants succeed");
        }));
        setup
    }

    /// Returns the options with which outboxd's user polls this database, and deletes old rows.
    pub fn options(&self) -> SqlServerOptions {
        let mut setup = self.setup();
        setup.set("outboxd.poll.keep.days", "7");
        load_options(setup)
    }

    /// Runs a batch.
    pub async fn run(&self, sql: &str) {
        let result = self.session().batch("preparing a test", sql).await;
        result.unwrap_or_else(|error| panic!("{error}: {sql}"));
    }

    /// Runs a query that returns a single number.
    pub async fn query_number(&self, sql: &str) -> i64 {
        query_number(self.session(), sql, &[]).await
    }

    /// Runs a query and returns its rows as text.
    pub async fn query_rows(&self, sql: &str) -> Vec<Vec<String>> {
        let response = self.session().query("reading", sql, &[]).await;
        let response = response.unwrap_or_else(|error| panic!("{error}: {sql}"));
        let rows = response.into_iter().flatten().map(row_to_text);
        rows.map(|row| row.into_iter().map(Option::unwrap_or_default).collect())
            .collect()
    }

    /// Runs the CDC script of `outboxd setup`, except for its change to the whole server.
    pub async fn enable_cdc(&self) {
        let script = self.cdc_script();
        let sections = script
            .split("\n\n")
            .filter(|it| !it.contains("sp_configure"));
        self.run(&sections.collect::<Vec<_>>().join("\n")).await;
    }

    pub async fn begin(&self) -> Transaction {
        let session = connect(&self.connection, &self.name).await;
        let result = session.batch("beginning", application::BEGIN).await;
        result.expect("a transaction");
        Transaction(session)
    }

    /// Writes a message in its own transaction.
    pub async fn write(&self, claim: &str, kind: &str) -> WrittenMessage {
        write(self.session(), claim, kind).await
    }

    /// Returns each row's key and message id, and whether the row is marked.
    pub async fn messages(&self) -> Vec<(String, String, bool)> {
        let rows = self
            .query_rows(application::SELECT_MESSAGES)
            .await
            .into_iter();
        let rows = rows.map(|row| (row[0].clone(), row[1].clone(), row[2] == "t"));
        rows.collect()
    }

    /// Returns the expected message ids of each claim, in order.
    pub async fn written(&self) -> Sequences {
        let mut written = Sequences::new();
        for (claim, id, _) in self.messages().await {
            written.entry(claim).or_default().push(id);
        }
        written
    }

    pub async fn wait_until_all_marked(&self) {
        eventually("every row is marked", async || {
            let messages = self.messages().await;
            messages
                .iter()
                .all(|(_, _, is_marked)| *is_marked)
                .then_some(())
        })
        .await;
    }

    /// Panics with the first statement that the mock did not recognise.
    #[track_caller]
    pub fn assert_no_unknown_statements(&self) {
        self.mock
            .iter()
            .for_each(MockSqlServer::assert_no_unknown_statements);
    }
}

impl Transaction {
    pub async fn write(&self, claim: &str, kind: &str) -> WrittenMessage {
        write(&self.0, claim, kind).await
    }

    pub async fn commit(self) {
        let result = self.0.batch("committing", application::COMMIT).await;
        result.expect("a commit");
    }
}

impl Drop for TestServer {
    fn drop(&mut self) {
        self.session = None;
        let (connection, name, user) = (&self.connection, &self.name, &self.user.0);
        let is_existing = self.existing_lock.is_some();
        let cleaned = block_on(async {
            let session = connect(connection, name).await;
            let emptied = session.batch("emptying", application::RESET_DATABASE).await;
            let drop_user = format!("DROP USER IF EXISTS [{user}]");
            let mut cleaned = emptied.and(session.batch("emptying", &drop_user).await);
            let edition = query_number(&session, application::SELECT_ENGINE_EDITION, &[]).await;
            if !is_existing {
                drop(session);
                let master = connect(connection, MASTER).await;
                let name = format!("[{name}]");
                let close = application::DISCONNECT_SESSIONS.replace("{}", &name);
                let _ = master.batch("closing", &close).await;
                let drop_sql = application::DROP_DATABASE.replace("{}", &name);
                cleaned = master.batch("dropping", &drop_sql).await;
            }
            if edition != AZURE_SQL_DATABASE {
                let master = connect(connection, MASTER).await;
                let drop_login = format!("DROP LOGIN [{user}]");
                cleaned = cleaned.and(master.batch("dropping", &drop_login).await);
            }
            cleaned.map(drop)
        });
        if !matches!(cleaned, Some(Ok(()))) {
            eprintln!("failed to clean up test database {name} or login {user}: {cleaned:?}");
        }
    }
}

/// Runs a future from synchronous code, also within a runtime. Returns `None` if it panics or times
/// out.
fn block_on<T: Send>(future: impl Future<Output = T> + Send) -> Option<T> {
    std::thread::scope(|scope| {
        let thread = scope.spawn(|| {
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build();
            let future = async { tokio::time::timeout(WAIT_TIMEOUT, future).await };
            runtime.unwrap().block_on(future).ok()
        });
        thread.join().ok()?
    })
}

pub fn administrator_connection_string(mock: &MockSqlServer) -> String {
    connection_string(mock).replace(USER, ADMINISTRATOR)
}

/// Returns a typical connection string for a server with a self-signed certificate.
pub fn connection_string(mock: &MockSqlServer) -> String {
    format!(
        "Server=localhost,{};User ID={USER};Password={PASSWORD};TrustServerCertificate=True",
        mock.port
    )
}

fn setup(connection: &str, database: &str) -> Setup {
    let connector = json!({
        "connector.class": "io.debezium.connector.sqlserver.SqlServerConnector",
        "outboxd.database.connection.string": connection,
        "database.names": database,
        "topic.prefix": "claims",
        "table.include.list": "dbo.OutboxMessages",
        "outboxd.http.port": "0",
    });
    let serde_json::Value::Object(connector) = connector else {
        unreachable!("the literal is a JSON object")
    };
    Setup::from_connector(connector, Services::shared())
}

pub fn options(connection: &str, database: &str) -> SqlServerOptions {
    load_options(setup(connection, database))
}

fn load_options(mut setup: Setup) -> SqlServerOptions {
    // Polling mode does not require an event router.
    setup.set("outboxd.source.mode", "poll");
    let file = setup.write_connector_file();
    let broker = ["bootstrap.servers=localhost:1".to_owned()];
    LoadedFile::new(&file, &broker, &Environment::from_process()).into_sql_server()
}

async fn connect(connection: &str, database: &str) -> Session {
    let session = Session::connect(&options(connection, database), database).await;
    session.expect("the test login succeeds")
}

async fn query_number(session: &Session, sql: &str, values: &[&dyn ToSql]) -> i64 {
    let response = session.query("preparing a test", sql, values).await;
    let response = response.unwrap_or_else(|error| panic!("{error}: {sql}"));
    let row = response.into_iter().flatten().next().map(row_to_text);
    let value = row.and_then(|row| row.into_iter().next()?);
    value.expect("a row").parse().expect("a number")
}

async fn write(session: &Session, claim: &str, kind: &str) -> WrittenMessage {
    let id = uuid::Uuid::new_v4().to_string().to_uppercase();
    let payload = format!(r#"{{"claimId": "{claim}", "amount": 10.50, "currency": "USD"}}"#);
    let values: [&dyn ToSql; 4] = [&id, &kind, &payload, &claim];
    WrittenMessage {
        number: query_number(session, application::INSERT_MESSAGE, &values).await,
        id,
    }
}
