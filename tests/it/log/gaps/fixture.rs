//! A connector with a least-privilege role, and ways to make it lose events.

use serde_json::Value;

use crate::support::database::{OUTBOX_DDL, TestDatabase, execute};
use crate::support::missing_events::{OpenGap, wait_until_gaps_close};
use crate::support::outboxd::{Outboxd, Setup, State};
use crate::support::services::Services;
use crate::support::{eventually, topic};

pub(super) const PASSWORD: &str = "relay-password";

/// The connector's database role.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    /// The role that `outboxd setup` creates.
    Owner,
    /// A role that does not own the publication, and therefore cannot store gaps.
    Reader,
}

pub(super) struct Fixture {
    pub(super) database: TestDatabase,
    pub(super) setup: Setup,
    role: Role,
}

/// Returns the statement that writes `count` events with the keys `PREFIX-1`, `PREFIX-2` and so on.
pub(super) fn insert(prefix: &str, count: usize) -> String {
    format!(
        "INSERT INTO outbox SELECT gen_random_uuid(), 'claim', '{prefix}-' || n, 'T', '{{}}'
         FROM generate_series(1, {count}) n"
    )
}

/// Returns the keys that [`insert`] writes.
pub(super) fn keys(prefix: &str, count: usize) -> Vec<String> {
    (1..=count).map(|n| format!("{prefix}-{n}")).collect()
}

impl Fixture {
    /// Sets up the example outbox on the shared servers.
    pub(super) async fn new() -> Self {
        Self::create(Services::shared(), OUTBOX_DDL, Role::Owner).await
    }

    /// Runs `schema`, then creates the role and the publication.
    pub(super) async fn create(services: Services, schema: &str, role: Role) -> Self {
        let database = TestDatabase::empty(services).await;
        database.execute(schema).await;
        let name = &database.name;
        let mut setup = Setup::new(&database);
        setup.set("database.user", name);
        setup.set("database.password", PASSWORD);
        match role {
            Role::Owner => {
                let port = database.services.pg_port;
                let url = format!("postgres://postgres:postgres@localhost:{port}");
                let output = setup.run_command("setup", &["--apply", "--as", &url]);
                output.assert_exit(0, &[]);
            }
            Role::Reader => {
                let sql = format!(
                    "CREATE ROLE {name} LOGIN REPLICATION PASSWORD '{PASSWORD}'; GRANT SELECT ON outbox TO {name};
                     CREATE PUBLICATION {name} FOR TABLE outbox WITH (publish = 'insert')"
                );
                database.execute(&sql).await;
            }
        }
        let fixture = Self {
            database,
            setup,
            role,
        };
        topic::create(fixture.kafka(), &fixture.topic(), 1).await;
        fixture
    }

    pub(super) fn kafka(&self) -> &str {
        &self.database.services.kafka
    }

    pub(super) fn topic(&self) -> String {
        format!("{}.claim.events", self.database.name)
    }

    /// Starts a second process with a log of its own, and waits until it stands by.
    pub(super) async fn start_standby(&self) -> Outboxd {
        let services = self.database.services.clone();
        let standby = Setup::from_connector(self.setup.connector.clone(), services).spawn();
        standby.wait_for_state(State::Standby).await;
        standby
    }

    /// Starts outboxd, and waits until it knows a time at which nothing was missing. A process that
    /// creates the slot knows one from the start.
    pub(super) async fn start_with_checkpoint(&self) -> Outboxd {
        let outboxd = self.setup.start().await;
        let comment = "SELECT obj_description(oid, 'pg_publication') FROM pg_publication";
        let prefix = format!("outboxd gaps of {}: ", self.database.name);
        if self.role == Role::Owner {
            eventually("a checkpoint with a time is stored", async || {
                let comment = self.database.query_text(comment).await?;
                let json = comment
                    .split("; ")
                    .find_map(|part| part.strip_prefix(&prefix))?;
                let stored: Value = serde_json::from_str(json).expect("JSON");
                stored["checkpoint"]["mark"]["time"].as_i64()
            })
            .await;
        }
        outboxd
    }

    /// Writes one event, and waits until it is delivered.
    pub(super) async fn deliver(&self, prefix: &str) {
        self.run_in_new_session(&insert(prefix, 1)).await;
        self.database.wait_until_confirmed().await;
    }

    /// Runs `sql` while the outbox is not in the publication. A single transaction is used, so that
    /// outboxd never finds the publication unusable.
    pub(super) async fn run_unpublished(&self, sql: &str) {
        let name = &self.database.name;
        self.run_in_new_session(&format!(
            "ALTER PUBLICATION {name} DROP TABLE outbox; {sql}; ALTER PUBLICATION {name} ADD TABLE outbox"
        ))
        .await;
    }

    /// Runs `sql` in a session that then ends, which makes it report its statistics.
    pub(super) async fn run_in_new_session(&self, sql: &str) {
        execute(&self.database.open_session().await, sql).await;
    }

    /// Waits until a counter of the outbox in `pg_stat_user_tables` has reached `count`.
    pub(super) async fn wait_for_counter(&self, name: &str, count: usize) {
        let sql = format!(
            "SELECT ({name} >= {count})::text FROM pg_stat_user_tables WHERE relname = 'outbox'"
        );
        eventually(&format!("{name} reaches {count}"), async || {
            (self.database.query_text(&sql).await? == "true").then_some(())
        })
        .await;
    }

    pub(super) async fn create_slot(&self) {
        let name = &self.database.name;
        let sql = format!("SELECT pg_create_logical_replication_slot('{name}', 'pgoutput')");
        self.database.execute(&sql).await;
    }

    pub(super) async fn advance_slot(&self) {
        let name = &self.database.name;
        let sql = format!("SELECT pg_replication_slot_advance('{name}', pg_current_wal_lsn())");
        self.database.execute(&sql).await;
    }

    /// Runs the gap's command, asserts its exit code, and returns the keys that it sent.
    pub(super) fn send(&self, gap: &OpenGap, code: i32) -> Vec<String> {
        let (kafka, topic) = (self.kafka(), self.topic());
        let start = topic::count(kafka, &topic);
        if code == 0 {
            gap.repair();
        } else {
            gap.run_command().assert_exit(code, &[]);
        }
        let end = topic::count(kafka, &topic);
        let records = topic::read_until(kafka, &topic, |records| {
            records.last().map_or(start, |last| last.offset + 1) == end
        });
        let sent = records.iter().filter(|record| record.offset >= start);
        sent.map(topic::Record::key_text).collect()
    }

    /// Asserts that the gap contains the `count` events with the prefix `lost`, and that its command
    /// sends exactly these and closes it.
    pub(super) async fn assert_repairs(&self, outboxd: &Outboxd, gap: &OpenGap, count: usize) {
        assert_eq!(gap.missing, count as u64, "{gap:?}");
        assert_eq!(self.send(gap, 0), keys("lost", count), "{gap:?}");
        wait_until_gaps_close(outboxd).await;
    }
}

/// Pauses outboxd, so that it audits nothing until it is resumed. It must not have been paused
/// before.
pub(super) async fn pause(outboxd: &mut Outboxd) {
    outboxd.send_control("pause").await;
    outboxd.wait_for_state(State::Paused).await;
}
