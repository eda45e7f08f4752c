//! Samples the confirmed LSN to detect confirmations that are ahead of Kafka.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use rdkafka::ClientConfig;
use rdkafka::consumer::{BaseConsumer, Consumer};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio_postgres::Client;
use tokio_postgres::types::PgLsn;

use crate::support::database::{TestDatabase, connect_with_retry};
use crate::support::second_slot::CommitLog;
use crate::support::topic::Record;

const SAMPLE_INTERVAL: Duration = Duration::from_millis(10);

/// The slot's confirmed LSN, and the high watermarks of the partitions read just afterwards.
#[derive(Debug, Clone)]
pub struct Sample {
    pub confirmed: u64,
    /// The end offset of each partition, in partition order, or `None` if it was unavailable.
    pub end_offsets: Vec<Option<i64>>,
}

/// A request that the sampler find every partition's leader. A deposed leader answers with its old
/// offsets for a while after it resumes, so the sampler must know its successor before that.
#[derive(Clone, Default)]
pub struct LeaderLookup(watch::Sender<bool>);

impl LeaderLookup {
    pub async fn run(&self) {
        self.0.send_replace(true);
        let mut changes = self.0.subscribe();
        let outcome = changes.wait_for(|is_wanted| !is_wanted).await;
        drop(outcome.expect("the sender is alive"));
    }

    fn is_wanted(&self) -> bool {
        *self.0.borrow()
    }

    fn finish(&self) {
        self.0.send_replace(false);
    }
}

pub struct Sampler {
    stop: Arc<AtomicBool>,
    task: JoinHandle<Vec<Sample>>,
}

impl Sampler {
    pub fn start(
        database: &TestDatabase,
        topic: &str,
        partitions: i32,
        lookup: LeaderLookup,
    ) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let worker = Worker {
            port: database.services.pg_port,
            name: database.name.clone(),
            topic: topic.to_owned(),
            partitions,
            lookup,
            kafka: database.services.kafka.clone(),
            stop: Arc::clone(&stop),
        };
        let task = tokio::spawn(worker.run());
        Self { stop, task }
    }

    pub async fn stop(self) -> Vec<Sample> {
        self.stop.store(true, Ordering::Relaxed);
        self.task.await.expect("the sampler should not panic")
    }
}

struct Worker {
    port: u16,
    name: String,
    topic: String,
    partitions: i32,
    kafka: String,
    lookup: LeaderLookup,
    stop: Arc<AtomicBool>,
}

impl Worker {
    async fn run(self) -> Vec<Sample> {
        let mut samples: Vec<Sample> = Vec::new();
        let mut consumer = self.create_consumer();
        while !self.stop.load(Ordering::Relaxed) {
            let session = connect_with_retry(self.port, &self.name).await;
            // Sample until the session is closed, for example by a server restart.
            while let Some(confirmed) = self.query_confirmed_lsn(&session).await
                && !self.stop.load(Ordering::Relaxed)
            {
                let is_new = samples
                    .last()
                    .is_none_or(|last| last.confirmed != confirmed);
                let is_lookup = self.lookup.is_wanted();
                if is_new || is_lookup {
                    let end_offsets =
                        tokio::task::block_in_place(|| self.fetch_end_offsets(&consumer));
                    // The consumer would keep asking a silent leader.
                    if end_offsets.contains(&None) {
                        let old = std::mem::replace(&mut consumer, self.create_consumer());
                        tokio::task::spawn_blocking(move || drop(old));
                    } else if is_lookup {
                        self.lookup.finish();
                    }
                    samples.push(Sample {
                        confirmed,
                        end_offsets,
                    });
                }
                tokio::time::sleep(SAMPLE_INTERVAL).await;
            }
        }
        samples
    }

    fn create_consumer(&self) -> BaseConsumer {
        ClientConfig::new()
            .set("bootstrap.servers", &self.kafka)
            // The markers of a transaction reach its partitions after the commit has succeeded.
            .set("isolation.level", "read_uncommitted")
            .create()
            .expect("failed to create the Kafka consumer")
    }

    async fn query_confirmed_lsn(&self, session: &Client) -> Option<u64> {
        let sql = "SELECT coalesce(confirmed_flush_lsn, '0/0') FROM pg_replication_slots WHERE slot_name = $1";
        let row = session.query_one(sql, &[&self.name]).await.ok()?;
        Some(row.get::<_, PgLsn>(0).into())
    }

    /// Fetches the end offsets in parallel, because each request is slow. Returns `None` for a
    /// partition whose leader does not respond: an offset fetched later would be weaker evidence.
    fn fetch_end_offsets(&self, consumer: &BaseConsumer) -> Vec<Option<i64>> {
        let end = |partition| {
            let timeout = Duration::from_millis(500);
            let watermarks = consumer.fetch_watermarks(&self.topic, partition, timeout);
            Some(watermarks.ok()?.1)
        };
        std::thread::scope(|scope| {
            let threads: Vec<_> = (0..self.partitions)
                .map(|partition| scope.spawn(move || end(partition)))
                .collect();
            threads
                .into_iter()
                .map(|thread| thread.join().expect("the fetch thread should not panic"))
                .collect()
        })
    }
}

/// Counts the samples in which the confirmed LSN had passed an event that was not yet in Kafka.
pub fn count_premature_confirmations(
    samples: &[Sample],
    log: &CommitLog,
    records: &[Record],
) -> usize {
    let mut first_copies: HashMap<String, (usize, i64)> = HashMap::new();
    for record in records {
        let partition =
            usize::try_from(record.partition).expect("partition should be non-negative");
        first_copies
            .entry(record.id())
            .or_insert((partition, record.offset));
    }
    // For each transaction, the end offset that each partition must reach before it is confirmed.
    let mut needed = vec![0; samples.first().map_or(0, |sample| sample.end_offsets.len())];
    let mut required_offsets = Vec::with_capacity(log.transactions.len());
    for transaction in &log.transactions {
        for event in &transaction.events {
            match first_copies.get(event) {
                Some((partition, offset)) => {
                    needed[*partition] = needed[*partition].max(offset + 1);
                }
                None => needed.fill(i64::MAX),
            }
        }
        required_offsets.push(needed.clone());
    }
    let is_early = |sample: &Sample| {
        let transactions = &log.transactions;
        let confirmed =
            transactions.partition_point(|transaction| transaction.end_lsn <= sample.confirmed);
        let needed = confirmed.checked_sub(1).map(|last| &required_offsets[last]);
        needed.is_some_and(|needed| {
            let mut partitions = needed.iter().zip(&sample.end_offsets);
            partitions.any(|(required, end)| end.is_some_and(|end| *required > end))
        })
    };

    let early = Vec::from_iter((0..samples.len()).filter(|index| is_early(&samples[*index])));
    if let Some(&index) = early.first() {
        // An end offset that goes back is from a broker that has not noticed its successor yet.
        let context = &samples[index.saturating_sub(1)..samples.len().min(index + 2)];
        println!("the first premature sample, between its neighbours: {context:?}");
    }
    early.len()
}
