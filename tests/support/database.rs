//! A database, replication slot and publication dedicated to one test.

mod application;

use std::path::Path;
use std::process::Command;
use std::sync::Mutex;
use std::time::Instant;

use tokio_postgres::{Client, NoTls};

use super::outboxd::CommandOutput;
use super::services::{Services, postgres_version};
use super::{WAIT_TIMEOUT, eventually, sleep_poll_interval, topic};

/// The DDL of the example tables, as shipped to users.
pub const EXAMPLE_DDL: &str = include_str!("../../sql/outbox.sql");
/// The same tables without the identity column, which most applications' outboxes lack.
pub const OUTBOX_DDL: &str = "
CREATE TABLE IF NOT EXISTS public.claims (
    id         text PRIMARY KEY,
    amount     numeric(12, 2) NOT NULL,
    currency   text NOT NULL,
    status     text NOT NULL DEFAULT 'submitted',
    created_at timestamptz NOT NULL DEFAULT now()
);
CREATE TABLE IF NOT EXISTS public.outbox (
    id             uuid PRIMARY KEY,
    aggregate_type text NOT NULL,
    aggregate_id   text NOT NULL,
    type           text NOT NULL,
    payload        jsonb,
    created_at     timestamptz NOT NULL DEFAULT now()
);
";

/// Executes SQL that returns no rows. Panics on error.
pub async fn execute(session: &Client, sql: &str) {
    session
        .batch_execute(sql)
        .await
        .unwrap_or_else(|error| panic!("{error:?}: {sql}"));
}

/// A fresh database. Dropping it removes the database, its slots and its topics.
pub struct TestDatabase {
    pub services: Services,
    /// The name of the database, slot and publication, and the prefix of the topic names.
    pub name: String,
    pub client: Client,
    /// The IDs of the events that have yet to be found in a topic.
    expected: Mutex<Vec<String>>,
}

impl TestDatabase {
    /// Creates a database with the tables of [`OUTBOX_DDL`].
    pub async fn with_outbox(services: Services) -> Self {
        let database = Self::empty(services).await;
        database.execute(OUTBOX_DDL).await;
        database
    }

    pub async fn empty(services: Services) -> Self {
        let name = format!("t_{}", uuid::Uuid::new_v4().simple());
        // From PostgreSQL 15, the default strategy writes the whole template to the WAL, which
        // every slot must then read.
        let strategy = match postgres_version() {
            ..15 => "",
            _ => "STRATEGY FILE_COPY",
        };
        connect(services.pg_port, "postgres")
            .await
            .batch_execute(&format!("CREATE DATABASE {name} {strategy}"))
            .await
            .expect("create the database");
        let client = connect(services.pg_port, &name).await;
        Self {
            services,
            name,
            client,
            expected: Mutex::default(),
        }
    }

    /// Replaces the session, for use after a server restart.
    pub async fn reconnect(&mut self) {
        self.client = connect_with_retry(self.services.pg_port, &self.name).await;
    }

    /// Opens an additional session.
    pub async fn open_session(&self) -> Client {
        connect(self.services.pg_port, &self.name).await
    }

    /// Runs one of the server's own programs, such as `pg_dump`, on this database.
    pub async fn run_client(&self, program: &str, arguments: &[&str]) {
        let directory = "SELECT setting FROM pg_config WHERE name = 'BINDIR'";
        let directory = self.query_text(directory).await.unwrap();
        let (port, name) = (self.services.pg_port, &self.name);
        let url = format!("postgres://postgres:postgres@localhost:{port}/{name}");

        let mut command = Command::new(Path::new(&directory).join(program));
        let output = command.args(["--dbname", &url]).args(arguments).output();
        CommandOutput::from_output(output.expect(program)).assert_exit(0, &[]);
    }

    pub async fn execute(&self, sql: &str) {
        execute(&self.client, sql).await;
    }

    /// Runs a query that returns exactly one row, and returns its first column as text.
    pub async fn query_text(&self, sql: &str) -> Option<String> {
        let row = self
            .client
            .query_one(sql, &[])
            .await
            .unwrap_or_else(|error| panic!("{error:?}: {sql}"));
        row.get(0)
    }

    /// Returns a column of this database's slot from `pg_replication_slots`, as text.
    pub async fn slot_column(&self, column: &str) -> Option<String> {
        self.query_text(&format!(
            "SELECT (SELECT {column}::text FROM pg_replication_slots WHERE slot_name = '{}')",
            self.name
        ))
        .await
    }

    /// Waits until no client is using the slot. The server releases it after the client has gone.
    pub async fn wait_until_slot_is_free(&self) {
        eventually("the slot is inactive", async || {
            (self.slot_column("active").await? == "false").then_some(())
        })
        .await;
    }

    /// Waits until a replication connection has the slot.
    pub async fn wait_until_slot_is_streamed(&self) {
        let sql = "SELECT max(slot_name::text) FROM pg_replication_slots JOIN pg_stat_replication ON pid = active_pid
                   WHERE slot_name = current_database()";
        eventually("the slot is streamed", async || self.query_text(sql).await).await;
    }

    /// Returns whether the slot's confirmed LSN has reached `lsn`.
    pub async fn is_confirmed(&self, lsn: &str) -> bool {
        let sql = format!(
            "SELECT coalesce((SELECT confirmed_flush_lsn >= '{lsn}'::pg_lsn FROM pg_replication_slots WHERE slot_name = '{}'), false)::text",
            self.name
        );
        self.query_text(&sql).await.as_deref() == Some("true")
    }

    /// Returns the current WAL insert position.
    pub async fn wal_end(&self) -> String {
        self.query_text("SELECT pg_current_wal_insert_lsn()::text")
            .await
            .unwrap()
    }

    /// Waits until everything written so far is confirmed, and asserts that the events of
    /// [`Self::insert_event`] are in this database's topics. A dropped event is confirmed too.
    pub async fn wait_until_confirmed(&self) {
        let expected = std::mem::take(&mut *self.expected.lock().unwrap());
        self.wait_for_confirmed_lsn().await;
        let (kafka, prefix) = (self.services.kafka.clone(), self.name.clone());
        let search = move || topic::find_missing_ids(&kafka, &prefix, expected);
        let missing = tokio::task::spawn_blocking(search).await;
        let missing = missing.expect("read the topics");
        assert!(
            missing.is_empty(),
            "confirmed but not delivered: {missing:?}"
        );
    }

    /// Waits until everything written so far is confirmed, without reading any topic.
    pub async fn wait_for_confirmed_lsn(&self) {
        let end = self.wal_end().await;
        eventually(
            "the slot's confirmed LSN reaches the end of the WAL",
            async || self.is_confirmed(&end).await.then_some(()),
        )
        .await;
    }

    /// Waits until outboxd has read everything written so far, whether or not it was delivered:
    /// the server has sent the WAL and has since received two status updates.
    pub async fn wait_until_read(&self) {
        let end = self.wal_end().await;
        let reply_time = async || {
            let sql = format!(
                "SELECT max(reply_time)::text FROM pg_stat_replication JOIN pg_replication_slots ON pid = active_pid
                 WHERE slot_name = '{}' AND sent_lsn >= '{end}'::pg_lsn",
                self.name
            );
            self.query_text(&sql).await
        };
        let mut last = eventually("the server has sent all WAL", reply_time).await;
        for _ in 0..2 {
            last = eventually("outboxd sends a status update", async || {
                reply_time().await.filter(|time| *time != last)
            })
            .await;
        }
    }

    /// Waits until the slot no longer retains any WAL written before this call.
    pub async fn wait_for_wal_release(&self) {
        let now = self.wal_end().await;
        eventually("the slot releases the old WAL", async || {
            self.execute("CHECKPOINT").await;
            let restart_lsn = self.slot_column("restart_lsn").await.unwrap();
            let is_past = format!("SELECT ('{restart_lsn}'::pg_lsn > '{now}'::pg_lsn)::text");
            (self.query_text(&is_past).await.as_deref() == Some("true")).then_some(())
        })
        .await;
    }

    /// Inserts one event in its own transaction and returns its ID. If the slot exists, the next
    /// [`Self::wait_until_confirmed`] requires its delivery.
    pub async fn insert_event(&self, aggregate_id: &str, payload: &str) -> uuid::Uuid {
        let has_slot = self.slot_column("confirmed_flush_lsn").await.is_some();
        let id = self.insert_unchecked_event(aggregate_id, payload).await;
        if has_slot {
            self.expected.lock().unwrap().push(id.to_string());
        }
        id
    }

    /// Inserts an event that is meant to bypass the stream, or that goes to another destination.
    pub async fn insert_unchecked_event(&self, aggregate_id: &str, payload: &str) -> uuid::Uuid {
        let id = uuid::Uuid::new_v4();
        self.execute(&format!(
            "INSERT INTO outbox (id, aggregate_type, aggregate_id, type, payload)
             VALUES ('{id}', 'claim', '{aggregate_id}', 'ClaimSubmitted', '{payload}')"
        ))
        .await;
        id
    }
}

pub async fn connect(port: u16, database: &str) -> Client {
    try_connect(port, database)
        .await
        .expect("connect to the test server")
}

/// Connects, retrying until the server accepts the connection.
pub async fn connect_with_retry(port: u16, database: &str) -> Client {
    let deadline = Instant::now() + WAIT_TIMEOUT;
    loop {
        match try_connect(port, database).await {
            Ok(client) => return client,
            Err(error) => assert!(
                Instant::now() < deadline,
                "timed out connecting to the server: {error:?}"
            ),
        }
        sleep_poll_interval().await;
    }
}

pub async fn try_connect(port: u16, database: &str) -> Result<Client, tokio_postgres::Error> {
    let (client, connection) = tokio_postgres::Config::new()
        .host("localhost")
        .port(port)
        .user("postgres")
        .password("postgres")
        .dbname(database)
        .connect(NoTls)
        .await?;
    tokio::spawn(connection);
    Ok(client)
}

impl Drop for TestDatabase {
    fn drop(&mut self) {
        let (port, name) = (self.services.pg_port, self.name.clone());
        let services = self.services.clone();
        // A leftover slot would make the server retain WAL for the rest of the run.
        let cleanup = std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()
                .unwrap();
            runtime.block_on(async {
                // With many topics, outboxd probes the cluster less often and at a higher cost.
                if services.has_shared_kafka() {
                    topic::delete_with_prefix(&services.kafka, &name).await;
                }
                // A dedicated server may already have been stopped.
                let Ok(server) = try_connect(port, "postgres").await else {
                    return;
                };
                let drop_slot = format!(
                    "SELECT pg_terminate_backend(active_pid) FROM pg_replication_slots WHERE slot_name = '{name}' AND active;
                     SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE database = '{name}' AND NOT active"
                );
                eventually("the slots are dropped", async || {
                    server.batch_execute(&drop_slot).await.ok()?;
                    let remaining = server
                        .query_one("SELECT count(*) FROM pg_replication_slots WHERE database = $1", &[&name])
                        .await
                        .ok()?;
                    (remaining.get::<_, i64>(0) == 0).then_some(())
                })
                .await;
                let _ = server.batch_execute(&format!("DROP DATABASE {name} WITH (FORCE)")).await;
            });
        });
        let _ = cleanup.join();
    }
}
