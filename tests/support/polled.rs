//! Fixtures for polled outbox tables, and helpers to compare written and delivered rows.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::task::JoinHandle;
use tokio::time::MissedTickBehavior;

use super::backlog::BacklogLimit;
use super::database::{TestDatabase, connect_with_retry};
use super::outboxd::Setup;
use super::service_bus::AcceptedMessage;
use super::services::Services;
use super::topic::Record;
use super::{deduplicate, eventually};

/// The DDL of the example tables, as shipped to users.
const OUTBOX_MESSAGES_DDL: &str = include_str!("../../sql/outbox-messages.sql");

/// Adds the columns that polling needs to an outbox table designed for WAL streaming.
const ADD_POLLING_COLUMNS: &str = "
    ALTER TABLE outbox ADD position bigint GENERATED ALWAYS AS IDENTITY UNIQUE, ADD processed_on_utc timestamptz,
        ADD attempts int NOT NULL DEFAULT 0, ADD last_error text;
    CREATE INDEX ON outbox (position) WHERE processed_on_utc IS NULL";

/// A database with an outbox table that tracks which rows are processed.
pub struct PolledOutbox {
    pub database: TestDatabase,
    table: &'static str,
    order_column: &'static str,
    id_column: &'static str,
    key_column: &'static str,
}

/// The ordered event IDs of each key.
pub type Sequences = BTreeMap<String, Vec<String>>;

impl PolledOutbox {
    /// Creates the example `claims` and `outbox_messages` tables.
    pub async fn with_claims(services: Services) -> Self {
        let database = TestDatabase::empty(services).await;
        database.execute(OUTBOX_MESSAGES_DDL).await;
        Self {
            database,
            table: "outbox_messages",
            order_column: "id",
            id_column: "message_id",
            key_column: "partition_key",
        }
    }

    /// Creates the WAL outbox table, adapted for polling, so that a workload can write to it.
    pub async fn with_outbox(services: Services) -> Self {
        let database = TestDatabase::with_outbox(services).await;
        database.execute(ADD_POLLING_COLUMNS).await;
        Self {
            database,
            table: "outbox",
            order_column: "position",
            id_column: "id",
            key_column: "aggregate_id",
        }
    }

    /// Returns a setup for a polling instance. `instances` is `single`, `keys` or `any`.
    pub fn instance_setup(&self, instances: &str) -> Setup {
        let mut setup = match self.table {
            "outbox" => Setup::new(&self.database),
            table => {
                let mut setup = Setup::minimal(&self.database);
                setup.set("table.include.list", &format!("public.{table}"));
                setup
            }
        };
        setup.use_polling();
        setup.set("outboxd.poll.instances", instances);
        let levels = "info,outboxd::sent=debug".to_owned();
        setup.environment.push(("OUTBOXD_LOG".to_owned(), levels));
        setup
    }

    /// Sets a claim's status and writes its message in one transaction. Returns the message ID.
    pub async fn write_claim(&self, claim: &str, status: &str) -> String {
        let id = uuid::Uuid::new_v4().to_string();
        let kind = status[..1].to_uppercase() + &status[1..];
        self.database
            .execute(&format!(
                "BEGIN;
                 INSERT INTO claims (id, amount, currency, status) VALUES ('{claim}', 10, 'USD', '{status}')
                 ON CONFLICT (id) DO UPDATE SET status = excluded.status;
                 INSERT INTO outbox_messages (message_id, type, payload, partition_key)
                 VALUES ('{id}', 'Claim{kind}', '{{\"claimId\": \"{claim}\"}}', '{claim}');
                 COMMIT"
            ))
            .await;
        id
    }

    /// Returns the number of rows that satisfy `condition`.
    pub async fn count(&self, condition: &str) -> usize {
        let sql = format!(
            "SELECT count(*)::text FROM {} WHERE {condition}",
            self.table
        );
        let count = self
            .database
            .query_text(&sql)
            .await
            .expect("count should not be NULL");
        count.parse().expect("count should be a number")
    }

    /// Returns the highest row number.
    pub async fn last_row_number(&self) -> String {
        let sql = format!(
            "SELECT max({})::text FROM {}",
            self.order_column, self.table
        );
        self.database
            .query_text(&sql)
            .await
            .expect("table should not be empty")
    }

    /// Waits until every row is marked as processed.
    pub async fn wait_until_processed(&self) {
        eventually("every row is marked as processed", async || {
            (self.count("processed_on_utc IS NULL").await == 0).then_some(())
        })
        .await;
    }

    /// Returns the IDs of the rows that are marked as processed.
    pub async fn processed_ids(&self) -> Vec<String> {
        let rows = self.rows("processed_on_utc IS NOT NULL").await;
        rows.into_iter().map(|(_, id)| id).collect()
    }

    /// Returns the sequences of all rows in the table, which are expected to be delivered.
    pub async fn written_sequences(&self) -> Sequences {
        group_by_key(self.rows("true").await)
    }

    /// Returns the key and ID of the matching rows, in table order.
    async fn rows(&self, condition: &str) -> Vec<(String, String)> {
        let Self {
            table,
            order_column: order,
            id_column: id,
            key_column: key,
            ..
        } = self;
        let sql =
            format!("SELECT {key}, {id}::text FROM {table} WHERE {condition} ORDER BY {order}");
        let rows = self.database.client.query(&sql, &[]).await;
        let rows = rows.expect("read the table");
        rows.iter().map(|row| (row.get(0), row.get(1))).collect()
    }
}

/// Groups delivered messages into sequences by key, ignoring duplicates.
pub fn delivered_sequences<'a, T: 'a + DeliveredMessage>(
    messages: impl IntoIterator<Item = &'a T>,
) -> Sequences {
    group_by_key(deduplicate(
        messages.into_iter().map(DeliveredMessage::key_and_id),
    ))
}

/// Asserts that the sequences are equal. Shows only the first difference, not thousands of IDs.
#[track_caller]
pub fn assert_sequences_eq(delivered: &Sequences, written: &Sequences) {
    let differs = |key: &&String| delivered.get(*key) != written.get(*key);
    let keys = written.keys().chain(delivered.keys());
    let mismatches: Vec<_> = keys
        .filter(differs)
        .map(|key| (key, delivered.get(key), written.get(key)))
        .collect();
    assert!(
        mismatches.is_empty(),
        "{} keys differ; first difference (key, delivered, written): {:?}",
        mismatches.len(),
        mismatches[0]
    );
}

fn group_by_key(rows: Vec<(String, String)>) -> Sequences {
    let mut grouped = Sequences::new();
    for (key, id) in rows {
        grouped.entry(key).or_default().push(id);
    }
    grouped
}

/// A message delivered to a broker.
pub trait DeliveredMessage {
    fn key_and_id(&self) -> (String, String);
}

impl DeliveredMessage for AcceptedMessage {
    fn key_and_id(&self) -> (String, String) {
        (self.key.clone(), self.id.clone())
    }
}

impl DeliveredMessage for Record {
    fn key_and_id(&self) -> (String, String) {
        (self.key_text(), self.id())
    }
}

/// Inserts five events, which gives 500 events per second at [`WRITE_INTERVAL`].
const INSERT_EVENTS: &str = "INSERT INTO outbox (id, aggregate_type, aggregate_id, type, payload)
    SELECT gen_random_uuid(), 'load', 'k' || floor(random() * 20), 'Counted', '{}' FROM generate_series(1, 5)";
const WRITE_INTERVAL: Duration = Duration::from_millis(10);

/// A background writer that inserts events continuously and reconnects if the server restarts.
pub struct BackgroundLoad {
    stop: Arc<AtomicBool>,
    writer: JoinHandle<()>,
}

impl BackgroundLoad {
    pub fn start(database: &TestDatabase) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let (port, name) = (database.services.pg_port, database.name.clone());
        let should_stop = Arc::clone(&stop);
        let writer = tokio::spawn(async move {
            let mut ticker = tokio::time::interval(WRITE_INTERVAL);
            ticker.set_missed_tick_behavior(MissedTickBehavior::Delay);
            let mut session = connect_with_retry(port, &name).await;
            let mut backlog = BacklogLimit::default();
            while !should_stop.load(Ordering::Relaxed) {
                ticker.tick().await;
                if backlog.has_room(&session).await
                    && session.execute(INSERT_EVENTS, &[]).await.is_err()
                {
                    session = connect_with_retry(port, &name).await;
                }
            }
        });
        Self { stop, writer }
    }

    pub async fn finish(self) {
        self.stop.store(true, Ordering::Relaxed);
        self.writer.await.expect("the writer should not panic");
    }
}
