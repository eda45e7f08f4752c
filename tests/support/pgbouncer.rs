//! Runs Debian's PgBouncer in front of a test database.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use tokio_postgres::{Client, SimpleQueryMessage};

use super::database::{TestDatabase, connect_with_retry};
use super::outboxd::Setup;
use super::services::{scratch_dir, send_signal, tool_path};
use super::{free_port, sleep_poll_interval};

/// Lists all session state that one client could leak to the next user of a server connection.
const SESSION_STATE: &str = "
    SELECT name || '=' || setting FROM pg_settings
        WHERE source NOT IN ('default', 'override') OR name LIKE 'transaction\\_%'
    UNION ALL SELECT 'prepared ' || name FROM pg_prepared_statements
    UNION ALL SELECT 'cursor ' || name FROM pg_cursors
    UNION ALL SELECT 'listening ' || pg_listening_channels()
    UNION ALL SELECT 'lock ' || objid FROM pg_locks WHERE locktype = 'advisory' AND pid = pg_backend_pid()
    UNION ALL SELECT 'process ' || pg_backend_pid()
    ORDER BY 1";

/// A running PgBouncer process, which is killed when dropped.
pub struct PgBouncer {
    process: Child,
    port: u16,
    database: String,
    file: PathBuf,
}

impl PgBouncer {
    /// Starts PgBouncer. `settings` are configuration lines, such as `pool_mode=transaction`.
    pub async fn start(database: &TestDatabase, settings: &[&str]) -> Self {
        Self::start_as(database, "postgres", "postgres", settings).await
    }

    /// Starts PgBouncer with one pool for all clients, whose server connections use this role.
    pub async fn start_as(
        database: &TestDatabase,
        role: &str,
        password: &str,
        settings: &[&str],
    ) -> Self {
        let (dir, port) = (scratch_dir("pgbouncer"), free_port());
        let file = dir.join("pgbouncer.ini");
        let configuration = format!(
            "[databases]
{} = host=127.0.0.1 port={} user={role} password={password}
[pgbouncer]
listen_addr=127.0.0.1
listen_port={port}
unix_socket_dir=
auth_type=any
{}
",
            database.name,
            database.services.pg_port,
            settings.join("\n")
        );
        std::fs::write(&file, configuration).expect("write the configuration");
        let pooler = Self {
            process: spawn(&file),
            port,
            database: database.name.clone(),
            file,
        };
        pooler.client().await;
        pooler
    }

    pub fn port(&self) -> u16 {
        self.port
    }

    /// Sends a signal, kills the process unless it exits within `grace`, and starts a new one.
    pub async fn restart(&mut self, signal: &str, grace: Duration) {
        send_signal(&self.process.id().to_string(), signal);
        let deadline = Instant::now() + grace;
        while Instant::now() < deadline && matches!(self.process.try_wait(), Ok(None)) {
            sleep_poll_interval().await;
        }
        self.kill();
        self.process = spawn(&self.file);
    }

    fn kill(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }

    /// Opens an application session through the pooler.
    pub async fn client(&self) -> Client {
        connect_with_retry(self.port, &self.database).await
    }

    /// Points the connector at the pooler.
    pub fn configure(&self, setup: &mut Setup) {
        setup.set("database.hostname", "127.0.0.1");
        setup.set("database.port", &self.port.to_string());
        setup.set("database.sslmode", "disable");
    }

    /// Returns the session state of the server connection that the application receives next.
    pub async fn session_state(&self) -> Vec<String> {
        let messages = self.client().await.simple_query(SESSION_STATE).await;
        let rows = messages.expect("query the session state").into_iter();
        rows.filter_map(|message| match message {
            SimpleQueryMessage::Row(row) => row.get(0).map(str::to_owned),
            _ => None,
        })
        .collect()
    }
}

impl Drop for PgBouncer {
    fn drop(&mut self) {
        self.kill();
    }
}

fn spawn(file: &Path) -> Child {
    let mut command = Command::new(tool_path("pgbouncer"));
    // PgBouncer refuses to run as root.
    if file.metadata().expect("read the file metadata").uid() == 0 {
        command.args(["--user", "nobody"]);
    }
    let process = command.arg(file).stderr(Stdio::null()).spawn();
    process.expect("start PgBouncer")
}
