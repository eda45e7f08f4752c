//! Polled tables whose identity, order and row states are configured.

mod commands;
mod cost;
mod delivery;
mod rejections;
mod stranded;
mod validation;

use crate::support::database::TestDatabase;
use crate::support::eventually;
use crate::support::outboxd::{Outboxd, Setup};
use crate::support::services::Services;

/// The columns that all shapes share. Each test row has a unique label as its payload.
const COLUMNS: &str = "aggregate_id text, type text NOT NULL DEFAULT 'order', payload text NOT NULL,
    status text NOT NULL DEFAULT 'NEW', attempts int NOT NULL DEFAULT 0, last_error varchar(60),
    available_at timestamptz, sent_at timestamptz, created_at timestamptz NOT NULL DEFAULT clock_timestamp()";
/// An event type that is invalid in a topic name, so that the event is rejected.
pub(super) const INVALID_TYPE: &str = "not a topic!";

#[derive(Debug, Clone, Copy)]
pub(super) enum Shape {
    Uuid,
    Sequence,
    /// A composite key whose text needs quoting.
    Partitioned,
}

impl Shape {
    const ALL: [Self; 3] = [Self::Uuid, Self::Sequence, Self::Partitioned];

    fn ddl(self) -> String {
        match self {
            Self::Uuid => format!(
                "CREATE TABLE outbox (id uuid PRIMARY KEY DEFAULT gen_random_uuid(), {COLUMNS})"
            ),
            Self::Sequence => format!("CREATE TABLE outbox (id bigserial PRIMARY KEY, {COLUMNS})"),
            Self::Partitioned => format!(
                r#"CREATE TABLE outbox (id text DEFAULT 'a''"\, {{' || gen_random_uuid(), {COLUMNS}, PRIMARY KEY (id, created_at))
                   PARTITION BY HASH (created_at);
                   CREATE TABLE even PARTITION OF outbox FOR VALUES WITH (MODULUS 2, REMAINDER 0);
                   CREATE TABLE odd PARTITION OF outbox FOR VALUES WITH (MODULUS 2, REMAINDER 1)"#
            ),
        }
    }
}

/// A table with a status column, and a connector that prints its events.
pub(super) struct MappedTable {
    pub(super) database: TestDatabase,
    pub(super) setup: Setup,
}

impl MappedTable {
    /// Creates the table, and with `outboxd setup` the connector's role. `options` are
    /// `outboxd.poll.*` options in addition to the status mapping.
    pub(super) async fn create(shape: Shape, options: &[(&str, &str)]) -> Self {
        let database = TestDatabase::empty(Services::shared()).await;
        database.execute(&shape.ddl()).await;
        let mut setup = Setup::minimal(&database);
        setup.use_polling();
        setup.set("table.include.list", "public.outbox");
        setup.set("database.user", &format!("r_{}", database.name));
        setup.set("outboxd.sink.type", "stdout");
        setup.set(
            "value.converter",
            "org.apache.kafka.connect.storage.StringConverter",
        );
        let mut table = Self { database, setup };
        table.set(&[
            ("pending", "status = 'NEW'"),
            ("on.delivered", "status = 'SENT', sent_at = now()"),
            ("interval.ms", "50"),
        ]);
        table.set(options);
        let port = table.database.services.pg_port;
        let admin = format!("postgres://postgres:postgres@localhost:{port}");
        let output = table
            .setup
            .run_command("setup", &["--apply", "--as", &admin]);
        output.assert_exit(0, &["done: role"]);
        table
    }

    /// Returns a copy of the setup with its own log, for another instance.
    pub(super) fn another_setup(&self) -> Setup {
        let mut setup = Setup::minimal(&self.database);
        setup.connector.clone_from(&self.setup.connector);
        setup
    }

    fn set(&mut self, options: &[(&str, &str)]) {
        for (option, value) in options {
            self.setup.set(&format!("outboxd.poll.{option}"), value);
        }
    }

    /// Inserts a pending row for each label. A label's first letter is its key.
    pub(super) async fn insert(&self, labels: &str) {
        let sql = format!(
            "INSERT INTO outbox (aggregate_id, payload)
             SELECT left(label, 1), label FROM unnest(string_to_array('{labels}', ' ')) label"
        );
        self.database.execute(&sql).await;
    }

    async fn update(&self, label: &str, assignments: &str) {
        let sql = format!("UPDATE outbox SET {assignments} WHERE payload = '{label}'");
        self.database.execute(&sql).await;
    }

    /// Returns the labels of the matching rows, in alphabetical order.
    async fn labels(&self, condition: &str) -> String {
        let sql = format!(
            "SELECT string_agg(payload, ' ' ORDER BY payload COLLATE \"C\") FROM outbox WHERE {condition}"
        );
        self.database.query_text(&sql).await.unwrap_or_default()
    }

    pub(super) async fn wait_until(&self, label: &str, condition: &str) {
        let condition = format!("payload = '{label}' AND {condition}");
        eventually(&condition, async || {
            (self.labels(&condition).await == label).then_some(())
        })
        .await;
    }

    /// Returns a checksum of the versions of the matching rows.
    async fn versions(&self, condition: &str) -> Option<String> {
        let sql = format!(
            "SELECT string_agg(payload || xmin, ' ' ORDER BY payload) FROM outbox WHERE {condition}"
        );
        self.database.query_text(&sql).await
    }
}

/// Returns the labels of the events that have been printed, in order.
pub(super) fn sent(outboxd: &Outboxd) -> String {
    let output = outboxd.stdout();
    let labels = output
        .lines()
        .filter_map(|line| line.split("value=").nth(1));
    labels.collect::<Vec<_>>().join(" ")
}
