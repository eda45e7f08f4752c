//! A test's own connection to MySQL or MariaDB.

use mysql_async::prelude::Queryable;
use mysql_async::{Conn, OptsBuilder, Row, Value};
use tokio::sync::Mutex;

use super::super::eventually;
use super::Server;

/// A session whose methods panic on errors, unless their names start with `try_`.
pub struct Session {
    connection: Mutex<Conn>,
    id: u32,
    /// Whether the server still uses `MASTER` in its statements.
    has_old_syntax: bool,
}

impl Session {
    pub(super) async fn connect(
        server: &Server,
        user: &str,
        password: &str,
    ) -> mysql_async::Result<Self> {
        let options = OptsBuilder::default()
            .ip_or_hostname("127.0.0.1")
            .tcp_port(server.port())
            .user(Some(user))
            .pass(Some(password))
            .max_allowed_packet(Some(1 << 30))
            .prefer_socket(false);
        let mut connection = Conn::new(options).await?;
        // The driver's collation would conflict with that of the tables.
        connection.query_drop("SET NAMES utf8mb4").await?;
        Ok(Self {
            id: connection.id(),
            connection: Mutex::new(connection),
            has_old_syntax: server.is_mariadb() || server.version() == "8.0",
        })
    }

    /// Returns the ID that `KILL` and the process list use.
    pub fn id(&self) -> u32 {
        self.id
    }

    /// Executes one or more statements.
    pub async fn execute(&self, sql: &str) {
        let result = self.try_execute(sql).await;
        result.unwrap_or_else(|error| panic!("{error}: {sql:.2000}"));
    }

    pub async fn try_execute(&self, sql: &str) -> mysql_async::Result<()> {
        self.connection.lock().await.query_drop(sql).await
    }

    /// Executes an INSERT and returns the first ID that it generated.
    pub async fn insert_returning_id(&self, sql: &str) -> u64 {
        let mut connection = self.connection.lock().await;
        let result = connection.query_drop(sql).await;
        result.unwrap_or_else(|error| panic!("{error}: {sql:.2000}"));
        connection.last_insert_id().expect("a generated ID")
    }

    /// Returns the rows of a query as text.
    pub async fn query(&self, sql: &str) -> Vec<Vec<Option<String>>> {
        let rows: mysql_async::Result<Vec<Row>> = self.connection.lock().await.query(sql).await;
        let rows = rows.unwrap_or_else(|error| panic!("{error}: {sql:.2000}"));
        let to_text = |value| match value {
            Value::Bytes(bytes) => Some(String::from_utf8_lossy(&bytes).into_owned()),
            _ => None,
        };
        let to_cells = |row: Row| row.unwrap().into_iter().map(to_text).collect();
        rows.into_iter().map(to_cells).collect()
    }

    /// Returns the first cell of a query's first row, or `None` if it is NULL or there is no row.
    pub async fn query_text(&self, sql: &str) -> Option<String> {
        self.query(sql).await.into_iter().next()?.swap_remove(0)
    }

    /// Returns the current binlog file and its size.
    pub async fn binlog_end(&self) -> (String, u64) {
        let sql = match self.has_old_syntax {
            true => "SHOW MASTER STATUS",
            false => "SHOW BINARY LOG STATUS",
        };
        let rows = self.query(sql).await;
        let cell = |index: usize| rows[0][index].clone().expect("a binlog position");
        (cell(0), cell(1).parse().expect("parse the position"))
    }

    /// Returns MySQL's `gtid_executed`, without line breaks.
    pub async fn executed_gtids(&self) -> String {
        let set = self.query_text("SELECT @@GLOBAL.gtid_executed").await;
        set.unwrap_or_default().replace('\n', "")
    }

    /// Waits until this server has executed a GTID set.
    pub async fn wait_for_gtids(&self, set: &str) {
        let sql = format!("SELECT GTID_SUBSET('{set}', @@GLOBAL.gtid_executed)");
        eventually("the server has executed the GTIDs", async || {
            (self.query_text(&sql).await? == "1").then_some(())
        })
        .await;
    }

    pub async fn rotate_binlog(&self) {
        self.execute("FLUSH BINARY LOGS").await;
    }

    /// Starts a new binlog file and removes all others. Waits while a reader still has one open.
    pub async fn purge_binlogs(&self) {
        self.rotate_binlog().await;
        let (file, _) = self.binlog_end().await;
        eventually("the old binlog files are purged", async || {
            (self.execute(&format!("PURGE BINARY LOGS TO '{file}'"))).await;
            (self.query_text("SHOW BINARY LOGS").await? == file).then_some(())
        })
        .await;
    }

    /// Removes all binlog files and GTIDs, so that their numbers start again.
    pub async fn reset_binlog(&self) {
        let sql = match self.has_old_syntax {
            true => "RESET MASTER",
            false => "RESET BINARY LOGS AND GTIDS",
        };
        self.execute(sql).await;
    }

    /// Ends replication to this server. Transactions that it has not applied are lost.
    pub async fn promote(&self) {
        self.execute("STOP REPLICA; RESET REPLICA ALL").await;
    }
}
