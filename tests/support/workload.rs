//! A concurrent write workload whose delivery order can be verified.
//!
//! Each key has a counter, which is incremented under a row lock in the event's transaction and
//! stored in the payload. The events of a key therefore appear in the WAL in counter order.

pub mod mixed;

use std::collections::{HashMap, HashSet};
use std::fmt::Write as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::SinkExt as _;
use tokio::task::JoinHandle;
use tokio_postgres::{Client, SimpleQueryMessage, Transaction};
use uuid::Uuid;

use super::backlog::BacklogLimit;
use super::database::{TestDatabase, connect_with_retry};
use super::topic::{self, Record};

const KEY_COUNT: usize = 256;

/// Statements prepared once per session, so that the server spends its time on writes.
const PREPARE_STATEMENTS: &str = "
    PREPARE take (text) AS UPDATE counters SET n = n + 1 WHERE key = $1 RETURNING key, n;
    PREPARE event (text, uuid) AS
    WITH next AS (UPDATE counters SET n = n + 1 WHERE key = $1 RETURNING n)
    INSERT INTO outbox (id, aggregate_type, aggregate_id, type, payload)
    SELECT $2, 'load', $1, 'Counted', jsonb_build_object('n', n) FROM next;
    PREPARE filled (text, uuid, int) AS
    WITH next AS (UPDATE counters SET n = n + 1 WHERE key = $1 RETURNING n)
    INSERT INTO outbox (id, aggregate_type, aggregate_id, type, payload)
    SELECT $2, 'load', $1, 'Counted', jsonb_build_object('n', n, 'filling', repeat('f', $3)) FROM next";

type PgResult<T> = Result<T, tokio_postgres::Error>;

/// Writers that run transactions as fast as the [`BacklogLimit`] allows until [`Self::finish`] is called.
///
/// Each transaction writes 1 to 50 rows (at most 3 in half of the cases), using INSERT or COPY.
/// Some roll back to a savepoint and some roll back entirely. A writer reconnects if its session
/// closes.
pub struct Workload {
    stop: Arc<AtomicBool>,
    counts: Arc<Counts>,
    writers: Vec<JoinHandle<()>>,
}

/// Counts of the commits that were acknowledged to the writers.
#[derive(Default)]
struct Counts {
    transactions: AtomicUsize,
    events: AtomicUsize,
}

impl Workload {
    pub async fn start(database: &TestDatabase, writers: u64) -> Self {
        Self::start_with_profile(database, writers, 0, Profile::FullSpeed).await
    }

    /// Starts a rate-limited workload that also produces the other WAL contents of a real database:
    /// large events, logical messages and schema changes.
    pub async fn start_mixed(database: &TestDatabase, writers: u64, seed: u64) -> Self {
        Self::start_with_profile(database, writers, seed, Profile::Mixed).await
    }

    /// Starts a rate-limited workload that writes only ordinary events.
    pub async fn start_throttled(database: &TestDatabase, writers: u64) -> Self {
        Self::start_with_profile(database, writers, 0, Profile::Throttled).await
    }

    async fn start_with_profile(
        database: &TestDatabase,
        writers: u64,
        seed: u64,
        profile: Profile,
    ) -> Self {
        database
            .execute(&format!(
                "CREATE TABLE counters (key text PRIMARY KEY, n bigint NOT NULL);
                 INSERT INTO counters SELECT 'k' || i, 0 FROM generate_series(0, {}) AS i",
                KEY_COUNT - 1
            ))
            .await;
        let stop = Arc::new(AtomicBool::new(false));
        let counts = Arc::new(Counts::default());
        let mut seeds = fastrand::Rng::with_seed(seed);
        let writers = (0..writers)
            .map(|_| {
                let writer = Writer {
                    port: database.services.pg_port,
                    database: database.name.clone(),
                    rng: seeds.fork(),
                    profile,
                    counts: Arc::clone(&counts),
                };
                tokio::spawn(writer.write_until(Arc::clone(&stop)))
            })
            .collect();
        Self {
            stop,
            counts,
            writers,
        }
    }

    /// Returns the number of events whose commit has been acknowledged so far.
    pub fn committed_events(&self) -> usize {
        self.counts.events.load(Ordering::Relaxed)
    }

    /// Returns the number of transactions with events committed so far.
    pub fn committed_transactions(&self) -> usize {
        self.counts.transactions.load(Ordering::Relaxed)
    }

    /// Stops the writers, waits for delivery and verifies the topic. Returns the number of
    /// committed events and the result of the verification.
    pub async fn finish_and_verify(self, database: &TestDatabase) -> (usize, Anomalies) {
        let (written, records) = self.finish_and_read(database).await;
        (written.len(), verify_delivery(&written, &records))
    }

    /// Stops the writers and waits for delivery. Returns the IDs of all committed events and the
    /// records in the topic.
    pub async fn finish_and_read(self, database: &TestDatabase) -> (HashSet<String>, Vec<Record>) {
        let committed = self.finish(database).await;
        database.wait_until_confirmed().await;
        let topic = format!("{}.load.events", database.name);
        (committed, topic::read_all(&database.services.kafka, &topic))
    }

    /// Stops the writers and returns the IDs of all committed events. The IDs are read from the
    /// table, because a writer that loses its session cannot know the result of its last commit.
    pub async fn finish(self, database: &TestDatabase) -> HashSet<String> {
        self.stop.store(true, Ordering::Relaxed);
        for writer in self.writers {
            writer.await.expect("the writer should not panic");
        }
        let session = database.open_session().await;
        let rows = session
            .query(
                "SELECT id::text FROM outbox WHERE aggregate_type = 'load'",
                &[],
            )
            .await
            .expect("read the table");
        rows.iter().map(|row| row.get(0)).collect()
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Profile {
    /// Write as fast as possible.
    FullSpeed,
    /// See [`Workload::start_throttled`].
    Throttled,
    /// See [`Workload::start_mixed`].
    Mixed,
}

/// The maximum delay between two transactions of a rate-limited writer.
const MAX_DELAY: Duration = Duration::from_millis(30);

struct Writer {
    port: u16,
    database: String,
    rng: fastrand::Rng,
    profile: Profile,
    counts: Arc<Counts>,
}

impl Writer {
    async fn write_until(mut self, stop: Arc<AtomicBool>) {
        while !stop.load(Ordering::Relaxed) {
            let mut session = connect_with_retry(self.port, &self.database).await;
            if session.batch_execute(PREPARE_STATEMENTS).await.is_err() {
                continue;
            }
            let mut backlog = BacklogLimit::default();
            while !stop.load(Ordering::Relaxed) {
                if !backlog.has_room(&session).await {
                    continue;
                }
                // Reconnect if the session closed. Its last transaction counts if it committed.
                if self.run_transaction(&mut session).await.is_err() && session.is_closed() {
                    break;
                }
                if self.profile != Profile::FullSpeed {
                    tokio::time::sleep(MAX_DELAY.mul_f64(self.rng.f64())).await;
                }
            }
        }
    }

    async fn run_transaction(&mut self, session: &mut Client) -> PgResult<()> {
        let rng = &mut self.rng;
        let mut keys: Vec<usize> = (0..random_row_count(rng))
            .map(|_| rng.usize(..KEY_COUNT))
            .collect();
        // Acquire locks in a consistent order to avoid deadlocks.
        keys.sort_unstable();
        let transaction = session.transaction().await?;
        if self.profile == Profile::Mixed {
            mixed::maybe_add_noise(&transaction, rng).await?;
        }
        if rng.u8(..) < 32 {
            copy(&transaction, &keys, rng).await?;
        } else {
            // Insert in two steps, so that the rows interleave with those of other writers.
            let (first, second) = keys.split_at(keys.len() / 2);
            if !first.is_empty() {
                insert(&transaction, first, self.profile, rng).await?;
            }
            insert(&transaction, second, self.profile, rng).await?;
        }
        if rng.u8(..) < 16 {
            transaction.batch_execute("SAVEPOINT s").await?;
            insert(&transaction, &keys[keys.len() - 1..], self.profile, rng).await?;
            transaction.batch_execute("ROLLBACK TO s").await?;
        }
        if rng.u8(..) < 16 {
            transaction.rollback().await?;
        } else {
            transaction.commit().await?;
            self.counts.transactions.fetch_add(1, Ordering::Relaxed);
            self.counts.events.fetch_add(keys.len(), Ordering::Relaxed);
        }
        Ok(())
    }
}

/// Returns a random row count from 1 to 50, which is at most 3 in half of the cases.
fn random_row_count(rng: &mut fastrand::Rng) -> usize {
    if rng.bool() {
        rng.usize(1..=3)
    } else {
        // At least 3, with larger counts being less likely.
        (3.0 * 17_f64.powf(rng.f64())) as usize
    }
    .min(50)
}

fn random_id(rng: &mut fastrand::Rng) -> Uuid {
    Uuid::from_u128(rng.u128(..))
}

async fn insert(
    transaction: &Transaction<'_>,
    keys: &[usize],
    profile: Profile,
    rng: &mut fastrand::Rng,
) -> PgResult<()> {
    let mut sql = String::new();
    for key in keys {
        let padding = match profile {
            Profile::FullSpeed | Profile::Throttled => 0,
            Profile::Mixed => mixed::random_padding(rng),
        };
        mixed::add_event(&mut sql, *key, random_id(rng), padding);
    }
    transaction.batch_execute(&sql).await
}

/// Writes events with COPY: first increments all counters, then copies all rows in one batch.
async fn copy(
    transaction: &Transaction<'_>,
    keys: &[usize],
    rng: &mut fastrand::Rng,
) -> PgResult<()> {
    let mut numbers = String::new();
    for key in keys {
        let _ = write!(numbers, "EXECUTE take('k{key}');");
    }
    let mut rows = String::new();
    for message in transaction.simple_query(&numbers).await? {
        if let SimpleQueryMessage::Row(row) = message {
            let (key, number) = (row.get(0).unwrap(), row.get(1).unwrap());
            let id = random_id(rng);
            let _ = writeln!(rows, "{id}\tload\t{key}\tCounted\t{{\"n\": {number}}}");
        }
    }
    let sink = transaction
        .copy_in("COPY outbox (id, aggregate_type, aggregate_id, type, payload) FROM STDIN")
        .await?;
    let mut sink = std::pin::pin!(sink);
    sink.send(Bytes::from(rows)).await?;
    sink.finish().await?;
    Ok(())
}

/// The delivery anomalies found by comparing a topic with the committed events.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Anomalies {
    /// Events that were committed but are not in the topic.
    pub missing: usize,
    /// Events that are in the topic but were never committed.
    pub unexpected: usize,
    /// Additional copies of an event.
    pub duplicates: usize,
    /// Events whose first copy comes after a later event of the same key.
    pub out_of_order: usize,
}

impl Anomalies {
    /// Verifies the records of a single-partition topic, read in order. `committed` is the number
    /// of committed events. `locate` returns an event's sequence name and its 1-based position in
    /// that sequence, or `None` if the event was not committed.
    pub fn detect(
        committed: usize,
        records: &[Record],
        locate: impl Fn(&Record) -> Option<(String, u64)>,
    ) -> Self {
        let mut anomalies = Self::default();
        let mut seen = HashSet::new();
        let mut last: HashMap<String, u64> = HashMap::new();
        for record in records {
            if !seen.insert(record.id()) {
                anomalies.duplicates += 1;
                continue;
            }
            let Some((sequence, number)) = locate(record) else {
                anomalies.unexpected += 1;
                continue;
            };
            let last = last.entry(sequence).or_default();
            if number <= *last {
                anomalies.out_of_order += 1;
            }
            *last = number.max(*last);
        }
        anomalies.missing = committed + anomalies.unexpected - seen.len();
        anomalies
    }
}

/// Verifies a topic against the committed IDs and the counter values in the event payloads.
pub fn verify_delivery(committed: &HashSet<String>, records: &[Record]) -> Anomalies {
    Anomalies::detect(committed.len(), records, |record| {
        if !committed.contains(&record.id()) {
            return None;
        }
        let value: serde_json::Value =
            serde_json::from_str(&record.value_text()).expect("parse JSON");
        let number = value["n"].as_u64().expect("payload should have a counter");
        Some((record.key_text(), number))
    })
}
