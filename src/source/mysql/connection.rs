//! Connects to MySQL or MariaDB and runs statements, in the text protocol.

use std::fmt;
use std::io;
use std::ops::ControlFlow;
use std::str::FromStr;
use std::time::Duration;

use futures_util::FutureExt;
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, DriverError, IoError, OptsBuilder, Value};
use secrecy::ExposeSecret;
use tokio::sync::Mutex;

use super::error::{CONNECTING, MySqlError};
use super::login::{self, MAX_PACKET_BYTES};
use super::options::MySqlOptions;
use super::tls;
use crate::model::TableName;

/// The initial session settings, which override any that the server gives new sessions.
///
/// - Configured SQL is parsed for this `sql_mode`, which also accepts the zero dates of existing rows.
/// - Without the lock timeout, an abandoned statement would wait for a table's definition for a year.
/// - MySQL cannot sort if a JSON value that the query reads exceeds the buffer. It allocates only
///   what it needs, unlike MariaDB. Each server skips the other's comment.
pub(super) const SESSION_SETTINGS_SQL: &str = "SET NAMES utf8mb4; \
    SET SESSION sql_mode = 'STRICT_ALL_TABLES', autocommit = 1, completion_type = 'NO_CHAIN', \
    sql_safe_updates = 0, sql_select_limit = 18446744073709551615, lock_wait_timeout = 30 \
    /*!80012 , max_execution_time = 0, sort_buffer_size = 33554432 */ \
    /*M! , max_statement_time = 0 */; \
    SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED";

const KEEPALIVE_IDLE_TIME: Duration = Duration::from_secs(5);
const RUNNING: &str = "running a statement";

/// A session that runs one statement at a time. Cancelling a statement closes the connection.
pub(crate) struct Connection {
    /// `None` while a statement is running and after the connection has been closed.
    client: Mutex<Option<Conn>>,
    id: u32,
    server: ServerInfo,
    /// The longest time without a response, or zero for no limit.
    timeout: Duration,
}

/// The server of a connection.
#[derive(Debug, Clone, Default)]
pub(crate) struct ServerInfo {
    /// `host:port`.
    pub(crate) address: String,
    pub(crate) is_mariadb: bool,
    pub(crate) version: (u16, u16, u16),
}

/// A row of a result, with each value as the server sent it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct TextRow(pub(crate) Vec<Option<Vec<u8>>>);

impl Connection {
    /// Connects with the current credentials, and selects the default database if it can.
    ///
    /// # Errors
    /// Fails if the server is unreachable or rejects the login.
    pub(crate) async fn open(options: &MySqlOptions) -> Result<Self, MySqlError> {
        let options = login::current_options(options)?;
        let opening = Self::set_up(&options).boxed();
        let mut connection = login::within_timeout(&options, opening).await?;
        connection.timeout = options.query_timeout;
        Ok(connection)
    }

    async fn set_up(options: &MySqlOptions) -> Result<Self, MySqlError> {
        let client = log_in(options).await?;
        let mut connection = Self {
            id: client.id(),
            client: Mutex::new(Some(client)),
            server: ServerInfo {
                address: login::address(options),
                ..ServerInfo::default()
            },
            timeout: Duration::ZERO,
        };
        let sql = format!("{SESSION_SETTINGS_SQL}; SELECT VERSION()");
        let rows = connection.query(&sql).await?;
        let version = rows.first().and_then(|it| it.text(0)).unwrap_or_default();
        let mut numbers = version.split(['.', '-']).map(|it| it.parse().unwrap_or(0));
        let mut number = || numbers.next().unwrap_or(0);
        connection.server.version = (number(), number(), number());
        connection.server.is_mariadb = version.contains("MariaDB");
        connection.server.require_supported_version()?;

        if let Some(database) = &options.database {
            // The checks report a missing database or privilege, with the fix.
            match connection
                .execute(&format!("USE {}", quote(database)))
                .await
            {
                Err(error) if error.class().is_transient() => return Err(error),
                _ => {}
            }
        }
        Ok(connection)
    }

    /// Returns the session's `CONNECTION_ID()`.
    pub(crate) const fn id(&self) -> u32 {
        self.id
    }

    pub(crate) const fn server(&self) -> &ServerInfo {
        &self.server
    }

    /// Returns a SELECT statement in a form that the server cancels after this time.
    pub(crate) fn with_time_limit(&self, query: &str, limit: Duration) -> String {
        if self.server().is_mariadb {
            let seconds = limit.as_secs_f64();
            return format!("SET STATEMENT max_statement_time = {seconds} FOR {query}");
        }
        let hinted = format!("SELECT /*+ MAX_EXECUTION_TIME({}) */", limit.as_millis());
        query.replacen("SELECT", &hinted, 1)
    }

    /// Runs one or more statements, and returns the rows of all their results.
    ///
    /// # Errors
    /// Fails if the server rejects a statement, or the connection is lost or times out.
    pub(crate) async fn query(&self, sql: &str) -> Result<Vec<TextRow>, MySqlError> {
        let mut rows = Vec::new();
        let collect = |row| {
            rows.push(row);
            ControlFlow::Continue(())
        };
        self.visit(sql, collect).await?;
        Ok(rows)
    }

    /// Passes each row to `visitor` as it arrives. After a break, the remaining rows are still
    /// received, and discarded, so a query that may stop early needs a `LIMIT`.
    pub(crate) async fn visit(
        &self,
        sql: &str,
        mut visitor: impl FnMut(TextRow) -> ControlFlow<()> + Send,
    ) -> Result<(), MySqlError> {
        self.run(sql, &mut visitor).await.map(drop)
    }

    /// Runs one or more statements, and returns the number of rows that the last one matched,
    /// whether or not it changed them.
    pub(crate) async fn execute(&self, sql: &str) -> Result<u64, MySqlError> {
        self.run(sql, &mut |_| ControlFlow::Break(())).await
    }

    /// Returns the session's account as `GRANT` names it.
    pub(crate) async fn current_account(&self) -> Result<String, MySqlError> {
        let rows = self.query("SELECT CURRENT_USER()").await?;
        let account = rows.first().and_then(|row| row.text(0)).unwrap_or_default();
        let (user, host) = account.rsplit_once('@').unwrap_or((account, "%"));
        Ok(format!("{}@{}", literal(user), literal(host)))
    }

    /// Returns the time at which the server was started, in Unix seconds. It can be a second late.
    pub(crate) async fn server_start(&self) -> Result<u32, MySqlError> {
        let sql = "SHOW GLOBAL STATUS LIKE 'Uptime'; SELECT UNIX_TIMESTAMP()";
        let start = match self.query(sql).await?.as_slice() {
            [uptime, now] => now.parse::<u32>(0).zip(uptime.parse(1)),
            _ => None,
        };

        let start = start.map(|(now, uptime)| now.saturating_sub(uptime));
        start.ok_or_else(|| MySqlError::Protocol("the uptime is not a number".to_owned()))
    }

    /// Checks that the session is alive, and restarts its `wait_timeout`.
    pub(crate) async fn ping(&self) -> Result<(), MySqlError> {
        self.execute("DO 0").await.map(drop)
    }

    async fn run(&self, sql: &str, visitor: &mut Visitor<'_>) -> Result<u64, MySqlError> {
        #[cfg(test)]
        if self.server.address.is_empty() {
            return tests::run_recorded(sql, visitor);
        }

        let mut slot = self.client.lock().await;
        let Some(mut client) = slot.take() else {
            let source = io::ErrorKind::NotConnected.into();
            return Err(MySqlError::from_io(&self.server.address, RUNNING, source));
        };
        let outcome = self.exchange(&mut client, sql, visitor).boxed().await;
        let is_usable = !outcome.as_ref().is_err_and(mysql_async::Error::is_fatal);
        *slot = is_usable.then_some(client);
        outcome.map_err(|error| {
            convert(error, &self.server.address, RUNNING).during(describe_statement(sql))
        })
    }

    async fn exchange(
        &self,
        client: &mut Conn,
        sql: &str,
        visitor: &mut Visitor<'_>,
    ) -> mysql_async::Result<u64> {
        let mut results = self.limit(client.query_iter(sql)).await?;
        let mut is_wanted = true;
        loop {
            match self.limit(results.next()).await? {
                Some(row) if is_wanted => is_wanted = visitor(TextRow::from(row)).is_continue(),
                None if results.is_empty() => break,
                _ => {}
            }
        }
        // The library holds back the error of a later statement until this call.
        self.limit(results.next()).await?;
        Ok(results.affected_rows())
    }

    async fn limit<T>(
        &self,
        response: impl Future<Output = mysql_async::Result<T>>,
    ) -> mysql_async::Result<T> {
        if self.timeout.is_zero() {
            return response.await;
        }
        let outcome = tokio::time::timeout(self.timeout, response).await;
        outcome.unwrap_or_else(|_| Err(io::Error::from(io::ErrorKind::TimedOut).into()))
    }
}

type Visitor<'a> = dyn FnMut(TextRow) -> ControlFlow<()> + Send + 'a;

/// Names a statement by its start, up to the first condition or text, which can have a row's values.
fn describe_statement(sql: &str) -> String {
    const MAX_WORDS: usize = 8;
    let is_harmless = |word: &&str| !["WHERE", "IN", "="].contains(word) && !word.contains('\'');

    let words = sql.split_whitespace().take_while(is_harmless);
    let start = Vec::from_iter(words.take(MAX_WORDS)).join(" ");
    let ellipsis = if start == sql { "" } else { " ..." };
    format!("running {start}{ellipsis}")
}

async fn log_in(options: &MySqlOptions) -> Result<Conn, MySqlError> {
    let settings = OptsBuilder::default()
        .ip_or_hostname(login::host(options))
        .tcp_port(options.port)
        .user(Some(&options.user))
        .pass(Some(options.password.expose_secret()))
        .prefer_socket(false)
        .tcp_keepalive(Some(KEEPALIVE_IDLE_TIME))
        .client_found_rows(true)
        // With these two, the library does not query the server's values.
        .max_allowed_packet(Some(MAX_PACKET_BYTES))
        .wait_timeout(Some(0));
    let failed = |error| convert(error, &login::address(options), CONNECTING);
    if let Some(policy) = tls::policy(options) {
        let tls = tls::library_settings(options, &policy)?;
        let encrypted = settings.clone().ssl_opts(tls).enable_cleartext_plugin(true);
        match Conn::new(encrypted).await {
            Err(mysql_async::Error::Driver(DriverError::NoClientSslFlagFromServer)) => {
                tls::allow_plain_text(options)?;
            }
            outcome => return outcome.map_err(failed),
        }
    }
    Conn::new(settings).await.map_err(failed)
}

fn convert(error: mysql_async::Error, server: &str, doing: &'static str) -> MySqlError {
    use mysql_async::Error::{Driver, Io};
    let source = match error {
        mysql_async::Error::Server(error) => {
            return MySqlError::from_packet(error.code, &error.state, &error.message, doing);
        }
        Driver(DriverError::UnknownAuthPlugin { name }) => return MySqlError::from_plugin(&name),
        Driver(DriverError::CleartextPluginDisabled) => {
            return MySqlError::from_plugin("mysql_clear_password");
        }
        Driver(DriverError::MysqlOldPasswordDisabled) => {
            return MySqlError::from_plugin("mysql_old_password");
        }
        Driver(DriverError::ConnectionClosed) => io::ErrorKind::UnexpectedEof.into(),
        Io(IoError::Io(error)) => error,
        Io(IoError::Tls(error)) => io::Error::other(error.to_string()),
        error => return MySqlError::Protocol(error.to_string()),
    };
    MySqlError::from_io(server, doing, source)
}

impl TextRow {
    /// Returns a value, or `None` if it is NULL or the row has no such column.
    pub(crate) fn bytes(&self, index: usize) -> Option<&[u8]> {
        self.0.get(index)?.as_deref()
    }

    /// Like [`Self::bytes`], and also returns `None` if the value is not UTF-8.
    pub(crate) fn text(&self, index: usize) -> Option<&str> {
        str::from_utf8(self.bytes(index)?).ok()
    }

    /// Like [`Self::text`], and also returns `None` if the value is not a `T`.
    pub(crate) fn parse<T: FromStr>(&self, index: usize) -> Option<T> {
        self.text(index)?.parse().ok()
    }
}

impl From<mysql_async::Row> for TextRow {
    fn from(row: mysql_async::Row) -> Self {
        let cells = row.unwrap_raw().into_iter().map(|value| match value {
            Some(Value::Bytes(bytes)) => Some(bytes),
            _ => None,
        });
        Self(cells.collect())
    }
}

impl ServerInfo {
    /// Fails if neither the binlog nor polling works with this server.
    fn require_supported_version(&self) -> Result<(), MySqlError> {
        if self.is_mariadb || self.version.0 >= 8 {
            return Ok(());
        }
        Err(MySqlError::Unusable(format!(
            "{self} at {} is not supported; outboxd requires MySQL 8.0 or later",
            self.address
        )))
    }
}

/// The product and its version, such as "MySQL 8.4.2".
impl fmt::Display for ServerInfo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let product = if self.is_mariadb { "MariaDB" } else { "MySQL" };
        let (major, minor, patch) = self.version;
        write!(f, "{product} {major}.{minor}.{patch}")
    }
}

/// Quotes an identifier.
pub(crate) fn quote(name: &str) -> String {
    format!("`{}`", name.replace('`', "``"))
}

pub(crate) fn quote_table(table: &TableName) -> String {
    format!("{}.{}", quote(&table.schema), quote(&table.name))
}

/// Returns a string literal that has the same value under every `sql_mode`.
pub(crate) fn literal(text: &str) -> String {
    // NO_BACKSLASH_ESCAPES changes a backslash, and MariaDB's EMPTY_STRING_IS_NULL an empty string.
    match text.is_empty() || text.contains(|it: char| it == '\\' || it.is_control()) {
        true => format!("_utf8mb4 X'{}'", hex::encode(text)),
        false => format!("'{}'", text.replace('\'', "''")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::source::poll::snapshots::record;

    #[test]
    fn mysql_before_8_is_refused() {
        let check = |version| {
            ServerInfo {
                version,
                ..ServerInfo::default()
            }
            .require_supported_version()
        };
        assert!(
            check((5, 7, 44))
                .unwrap_err()
                .to_string()
                .starts_with("MySQL 5.7.44")
        );
        assert!(check((8, 0, 1)).is_ok());
    }

    impl Connection {
        /// Returns a connection without a server, whose statements are recorded.
        pub(in crate::source::mysql) fn recording() -> Self {
            Self {
                client: Mutex::default(),
                id: 1,
                server: ServerInfo::default(),
                timeout: Duration::ZERO,
            }
        }
    }

    /// Visits the rows of the prepared reply, which also count as the affected rows.
    pub(super) fn run_recorded(sql: &str, visitor: &mut Visitor<'_>) -> Result<u64, MySqlError> {
        let rows = record(sql).map_err(|code| MySqlError::from_server(code, "refused"))?;
        let count = rows.len() as u64;
        let _ = rows.into_iter().try_for_each(|row| {
            let values = row.into_iter().map(|value| value.map(String::into_bytes));
            visitor(TextRow(values.collect()))
        });
        Ok(count)
    }

    #[test]
    fn statement_is_named_without_its_values() {
        for (sql, expected) in [
            ("SHOW BINARY LOGS", "running SHOW BINARY LOGS"),
            ("DELETE FROM t WHERE id IN (7)", "running DELETE FROM t ..."),
            ("SELECT a, LOWER('a key')", "running SELECT a, ..."),
        ] {
            assert_eq!(describe_statement(sql), expected);
        }
    }

    #[test]
    fn text_cannot_end_its_quotes() {
        assert_eq!(quote("a`b\\"), "`a``b\\`");
        assert_eq!(literal("it's \"é\""), "'it''s \"é\"'");
        assert_eq!(literal("\\'"), "_utf8mb4 X'5c27'");
        assert_eq!(literal("a\0"), "_utf8mb4 X'6100'");
        assert_eq!(literal(""), "_utf8mb4 X''");
    }

    #[test]
    fn session_reads_every_committed_row_whatever_the_server_defaults() {
        for setting in [
            "ISOLATION LEVEL READ COMMITTED",
            "autocommit = 1",
            "completion_type = 'NO_CHAIN'",
            "sql_select_limit = 18446744073709551615",
            "sql_mode = 'STRICT_ALL_TABLES'",
        ] {
            assert!(SESSION_SETTINGS_SQL.contains(setting), "{setting}");
        }
    }
}
