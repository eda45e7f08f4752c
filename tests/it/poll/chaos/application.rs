//! The writers that fill the application's outbox table.
//!
//! Each key belongs to one writer, which serialises its writes as a lock on the aggregate would.
//! The creation times of a key therefore increase in commit order. Across keys they do not: a
//! writer reads its own clock before it begins a transaction, and may commit much later.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime};

use serde_json::{Value, json};
use tokio::sync::RwLock;
use tokio::task::JoinHandle;
use tokio::time::sleep;
use tokio_postgres::Client;
use tokio_postgres::error::SqlState;
use uuid::Uuid;

use super::table::{self, Shape};
use super::verdict::Kind;
use crate::support::chaos::milliseconds;
use crate::support::database::connect_with_retry;

/// The size of the largest payloads. Most are smaller than 300 bytes.
pub const LARGE_PAYLOAD_BYTES: usize = 8000;

const WRITERS: usize = 6;
const KEYS_PER_WRITER: usize = 12;
/// The offsets of the first writers' clocks in a run with clock skew, in microseconds.
const CLOCK_OFFSETS: [i64; 3] = [-3_600_000_000, -2_000_000, 3_600_000_000];
/// The average number of a writer's transactions from one bulk insert to the next.
const BULK_INTERVAL: u32 = 200;
/// The rows of a bulk insert, which take several polls to read.
const BULK_ROWS: std::ops::Range<usize> = 4000..12_000;
/// The backlog above which a bulk insert waits. Tests make every instance count the backlog each
/// second, so a larger one would leave a small machine no time to deliver it.
const MAX_BACKLOG_ROWS: usize = 30_000;
/// Every so many transactions, other inserts wait too if the backlog is twice as large.
const BACKLOG_CHECK_INTERVAL: u32 = 100;

/// A lock for which bulk inserts wait.
pub type BulkGate = Arc<RwLock<()>>;

/// The writers, which run until [`Self::finish`] is called and reconnect if their session closes.
pub struct Application {
    stop: Arc<AtomicBool>,
    writers: Vec<JoinHandle<Transactions>>,
}

/// The numbers of unusual transactions.
#[derive(Default)]
pub struct Transactions {
    late: usize,
    rolled_back: usize,
    bulk: usize,
}

impl std::fmt::Display for Transactions {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "{} late commits, {} rollbacks, {} bulk inserts",
            self.late, self.rolled_back, self.bulk
        )
    }
}

impl Application {
    /// Starts the writers. `port` is that of the server or of a pooler.
    pub fn start(
        port: u16,
        database: &str,
        shape: Shape,
        mut random: fastrand::Rng,
        has_clock_skew: bool,
        bulk_gate: &BulkGate,
    ) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let spawn = |index: usize| {
            let offset = CLOCK_OFFSETS.get(index).filter(|_| has_clock_skew);
            let writer = Writer {
                index,
                shape,
                random: random.fork(),
                clock_offset: offset.copied().unwrap_or(0),
                last_created: 0,
                attempts: 0,
                late_key: None,
                // Every run has a backlog, however short it is.
                until_bulk: (index == WRITERS - 1).then_some(10),
                bulk_gate: Arc::clone(bulk_gate),
                transactions: Transactions::default(),
            };
            tokio::spawn(writer.write_until(port, database.to_owned(), Arc::clone(&stop)))
        };
        let writers = (0..WRITERS).map(spawn).collect();
        Self { stop, writers }
    }

    pub async fn finish(self) -> Transactions {
        self.stop.store(true, Ordering::Relaxed);
        let mut total = Transactions::default();
        for writer in self.writers {
            let transactions = writer.await.expect("the writer should not panic");
            total.late += transactions.late;
            total.rolled_back += transactions.rolled_back;
            total.bulk += transactions.bulk;
        }
        total
    }
}

struct Writer {
    index: usize,
    shape: Shape,
    random: fastrand::Rng,
    clock_offset: i64,
    /// The number of transactions that were started.
    attempts: u32,
    /// The latest creation time that was used, in microseconds.
    last_created: i64,
    /// A key of the previous transaction, if that committed late. It is written again at once, so
    /// that a reader that has moved past the late row would send the two out of order.
    late_key: Option<usize>,
    /// The number of transactions until the next bulk insert, if it has been chosen.
    until_bulk: Option<u32>,
    bulk_gate: BulkGate,
    transactions: Transactions,
}

impl Writer {
    async fn write_until(
        mut self,
        port: u16,
        database: String,
        stop: Arc<AtomicBool>,
    ) -> Transactions {
        let mut session = connect_with_retry(port, &database).await;
        while !stop.load(Ordering::Relaxed) {
            if let Err(error) = self.run_transaction(&mut session, &stop).await {
                // A server that shuts down sends a FATAL error or a warning, but never an ERROR.
                // PgBouncer reports all of its own errors as protocol violations.
                let severity = error.as_db_error().map(|error| error.severity());
                let is_from_pooler = error.code() == Some(&SqlState::PROTOCOL_VIOLATION);
                assert!(severity != Some("ERROR") || is_from_pooler, "{error:?}");
                session = connect_with_retry(port, &database).await;
            }
            if self.late_key.is_none() {
                sleep(milliseconds(&mut self.random, 0..80)).await;
            }
        }
        self.transactions
    }

    async fn run_transaction(
        &mut self,
        session: &mut Client,
        stop: &AtomicBool,
    ) -> Result<(), tokio_postgres::Error> {
        let next_bulk = self.random.u32(..2 * BULK_INTERVAL);
        self.until_bulk = self.until_bulk.unwrap_or(next_bulk).checked_sub(1);
        let is_bulk = self.until_bulk.is_none();
        self.attempts += 1;
        let is_checked = is_bulk || self.attempts.is_multiple_of(BACKLOG_CHECK_INTERVAL);
        let limit = MAX_BACKLOG_ROWS * if is_bulk { 1 } else { 2 };
        while is_checked && table::exceeds_backlog(session, limit).await? {
            if stop.load(Ordering::Relaxed) {
                return Ok(());
            }
            sleep(Duration::from_secs(1)).await;
        }
        if is_bulk {
            drop(self.bulk_gate.read().await);
        }
        let (rows, key) = self.generate_rows(is_bulk);
        let max_delay = if self.random.u8(..20) == 0 { 5000 } else { 700 };
        let delay = milliseconds(&mut self.random, 50..max_delay);
        let (before_begin, before_commit) = match self.random.u8(..12) {
            0 => (delay, Duration::ZERO),
            1 => (Duration::ZERO, delay),
            _ => (Duration::ZERO, Duration::ZERO),
        };
        let is_rolled_back = !is_bulk && self.random.u8(..15) == 0;

        sleep(before_begin).await;
        let transaction = session.transaction().await?;
        if self.random.bool() {
            // The rows then have a transaction ID that no snapshot lists.
            transaction.batch_execute("SAVEPOINT before_insert").await?;
        }
        // A prepared statement would be session state.
        let insert = format!("SELECT write_events($rows${rows}$rows$)");
        transaction.batch_execute(&insert).await?;
        sleep(before_commit).await;
        if is_rolled_back {
            self.transactions.rolled_back += 1;
            return transaction.rollback().await;
        }
        transaction.commit().await?;
        self.transactions.bulk += usize::from(is_bulk);
        if !(before_begin + before_commit).is_zero() {
            self.transactions.late += 1;
            self.late_key = Some(key);
        }
        Ok(())
    }

    /// Returns the rows of a transaction as JSON, and the first of their keys.
    fn generate_rows(&mut self, is_bulk: bool) -> (String, usize) {
        let (count, keys) = match is_bulk {
            true => (self.random.usize(BULK_ROWS), KEYS_PER_WRITER),
            false => (self.random.usize(1..=8), self.random.usize(1..=4)),
        };
        let any_key = self.random.usize(..KEYS_PER_WRITER);
        let first_key = self.late_key.take().unwrap_or(any_key);
        let now = SystemTime::UNIX_EPOCH.elapsed().expect("after 1970");
        let start = (now.as_micros() as i64 + self.clock_offset).max(self.last_created + 1);
        let mut rows = Vec::with_capacity(count);
        for number in 0..count {
            // Rows of different keys have equal times, so the id must break ties.
            self.last_created = start + (number / keys) as i64;
            rows.push(self.generate_row((first_key + number % keys) % KEYS_PER_WRITER));
        }
        if self.shape == Shape::Uuid {
            // The physical order of the rows must not help the reader.
            self.random.shuffle(&mut rows);
        }
        (Value::Array(rows).to_string(), first_key)
    }

    fn generate_row(&mut self, key: usize) -> Value {
        const DAY_MILLIS: u64 = 86_400_000;
        let (kind, delay) = match self.random.u8(..100) {
            0..4 if self.shape == Shape::Sequence => (Kind::Immediate, None),
            0..3 => (Kind::Scheduled, Some(self.random.u64(100..2000))),
            3 => (Kind::Postponed, Some(DAY_MILLIS)),
            4..6 => (Kind::Abandoned, None),
            _ => (Kind::Immediate, None),
        };
        let id = Uuid::from_u128(self.random.u128(..)).to_string();
        let padding = match self.random.u8(..100) {
            0 => LARGE_PAYLOAD_BYTES,
            _ => self.random.usize(..200),
        };
        let padding = "x".repeat(padding);
        json!({
            "key": format!("k'{}-{key}", self.index),
            "kind": kind.name(),
            "payload": format!("{{\"id\":  \"{id}\",\n\"text\": \"\\\\ ' żółć 🦀 {padding}\"}}"),
            "id": id,
            "created": self.last_created,
            "delay": delay,
        })
    }
}
