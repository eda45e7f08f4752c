//! A MySQL server with default replication settings, in the database's network namespace.

use std::path::PathBuf;
use std::process::{Command, Stdio};

use mysql_async::prelude::Queryable as _;
use mysql_async::{Conn, OptsBuilder};
use tokio::sync::Mutex;

use crate::backlog::BacklogShape;
use crate::network::{Link, Network};
use crate::support::services::{dev_script_path, scratch_dir};
use crate::{BenchOptions, machine};

const SCHEMA: &str = include_str!("backlog.sql");
const EXISTING_ROWS: &str = include_str!("existing_rows.sql");
const READERS_SQL: &str =
    "SELECT id FROM information_schema.processlist WHERE command LIKE 'Binlog Dump%'";

/// Killed when dropped.
pub struct Server {
    dir: PathBuf,
    namespace: Option<String>,
    pub link: Link,
    pub port: u16,
}

impl Server {
    pub fn start(options: &BenchOptions) -> Self {
        let network = Network::find(options);
        let link = network.as_ref().map(|network| network.links[0].clone());
        let mut server = Self {
            dir: scratch_dir("mysql"),
            namespace: network.map(|network| network.namespace),
            link: link.unwrap_or_else(Link::loopback),
            port: 0,
        };
        let address = format!("--bind-address=127.0.0.1,{}", server.link.host);
        let mut arguments = vec!["--", "--innodb-buffer-pool-size=2G"];
        arguments.push("--innodb-redo-log-capacity=1G");
        arguments.extend(server.namespace.as_ref().map(|_| address.as_str()));
        let port = server.run("start", &arguments);
        server.port = port.trim().parse().expect("a port");
        // The bare reader has no code for passwords.
        server.execute("CREATE USER bare; GRANT REPLICATION SLAVE ON *.* TO bare");
        server
    }

    /// Runs a command of `dev/servers/mysql`, and returns its output.
    fn run(&self, name: &str, arguments: &[&str]) -> String {
        let mut command = Command::new("env");
        if let Some(namespace) = &self.namespace {
            command.args(["ip", "netns", "exec", namespace]);
        }
        command.arg(dev_script_path("servers/mysql")).arg(name);
        let command = command.arg(&self.dir).args(arguments);
        let output = command.stderr(Stdio::inherit()).output().expect("a script");
        assert!(output.status.success(), "dev/servers/mysql {name} failed");
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    fn execute(&self, sql: &str) {
        self.run("client", &["-e", sql]);
    }

    /// Starts again with empty tables and an empty binlog.
    pub fn create_tables(&self, shape: BacklogShape) {
        self.execute("DROP DATABASE IF EXISTS bench; RESET BINARY LOGS AND GTIDS");
        self.execute(SCHEMA);
        self.for_each_tenant(shape, |table| format!("CREATE TABLE {table} LIKE outbox;"));
    }

    /// Writes the backlog, and returns its size in the binlog.
    pub fn fill(&self, shape: BacklogShape) -> f64 {
        let before = self.sum("SHOW BINARY LOGS");
        let tenants = self.for_each_tenant(shape, |table| {
            format!("INSERT INTO {table} VALUES (UUID(), 'order', 'a', 'b', '{{}}', NOW()); ALTER TABLE {table} ADD note int;")
        });
        if shape.name == "large-row" {
            self.execute("INSERT INTO bench.business (note) VALUES (REPEAT('x', 60000000))");
        }

        let events = shape.events - tenants;
        let per = match shape.per_transaction {
            0 => events,
            per => per,
        };
        let is_xa = shape.name == "xa";
        self.execute(&format!("CALL bench.fill({events}, {per}, {is_xa})"));
        self.sum("SHOW BINARY LOGS") - before
    }

    /// Fills the outbox with rows that are not in the binlog.
    pub fn insert_existing_rows(&self, rows: u64) {
        self.execute(&format!("SET @rows = {rows}; {EXISTING_ROWS}"));
    }

    /// Runs SQL for the table of each tenant that the shape has, and returns their number.
    fn for_each_tenant(&self, shape: BacklogShape, sql: impl Fn(String) -> String) -> u64 {
        let count = shape
            .name
            .strip_prefix("tenants-")
            .map_or(0, |count| count.parse().unwrap());
        let statements = String::from_iter((0..count).map(|number| sql(format!("outbox{number}"))));
        self.execute(&format!("USE bench; {statements}"));
        count
    }

    pub fn bytes_sent(&self) -> f64 {
        self.sum("SHOW GLOBAL STATUS LIKE 'Bytes_sent'")
    }

    /// Returns the sum of a result's second column.
    fn sum(&self, sql: &str) -> f64 {
        let rows = self.run("client", &["--batch", "--skip-column-names", "-e", sql]);
        let value = |row: &str| row.split('\t').nth(1)?.parse::<f64>().ok();
        rows.lines().map(|row| value(row).expect("a number")).sum()
    }

    pub fn address(&self) -> String {
        format!("{}:{}", self.link.host, self.port)
    }

    fn pid(&self) -> u32 {
        let pid = std::fs::read_to_string(self.dir.join("pid")).expect("the server's process ID");
        pid.trim().parse().expect("a number")
    }

    pub fn cpu_seconds(&self) -> f64 {
        machine::cpu_seconds(self.pid()).expect("the server is running")
    }

    /// Returns the size of the sessions' temporary tables and of the sort files, which have no names.
    pub fn temporary_bytes(&self) -> u64 {
        let size = |entry: std::io::Result<std::fs::DirEntry>| {
            let descriptor = entry.ok()?.path();
            let target = descriptor.read_link().ok()?.display().to_string();
            let is_temporary = target.ends_with("(deleted)") || target.contains("#innodb_temp");
            is_temporary.then_some(descriptor.metadata().ok()?.len())
        };
        let descriptors = std::fs::read_dir(format!("/proc/{}/fd", self.pid()));
        descriptors
            .expect("the server's files")
            .filter_map(size)
            .sum()
    }

    pub async fn session(&self) -> Session {
        let options = OptsBuilder::default()
            .ip_or_hostname(&self.link.host)
            .tcp_port(self.port)
            .prefer_socket(false)
            .user(Some("root"))
            .pass(Some("root"));
        Session(Mutex::new(Conn::new(options).await.expect("a session")))
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.run("stop", &["kill"]);
        let _ = std::fs::remove_dir_all(&self.dir);
    }
}

/// A session that watches the readers of the binlog.
pub struct Session(Mutex<Conn>);

impl Session {
    async fn readers(&self) -> Vec<u64> {
        let readers = self.0.lock().await.query(READERS_SQL).await;
        readers.expect("the sessions")
    }

    /// Returns the values of a query's only column.
    pub async fn texts(&self, sql: &str) -> Vec<String> {
        self.0.lock().await.query(sql).await.expect("a result")
    }

    pub async fn has_reader(&self) -> bool {
        !self.readers().await.is_empty()
    }

    /// The server notices that a reader has gone only when it next writes to it.
    pub async fn disconnect_readers(&self) {
        for id in self.readers().await {
            let _ = self.0.lock().await.query_drop(format!("KILL {id}")).await;
        }
    }
}
