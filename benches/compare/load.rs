//! A steady-rate load generator, and a consumer that records arrival times.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::{Duration, Instant, SystemTime};

use rdkafka::consumer::{BaseConsumer, Consumer as _};
use rdkafka::message::Message as _;
use rdkafka::topic_partition_list::{Offset, TopicPartitionList};

use crate::destination::Topics;
use crate::support::WAIT_TIMEOUT;
use crate::support::eventually;
use crate::testbed::{Testbed, client_config};

/// The number of writer sessions. Each owns its aggregates, so the event order per key is known.
const WRITERS: i64 = 8;
const AGGREGATES: i64 = 10_000;

/// One transaction that inserts a business row and an event.
pub const INSERT_EVENT: &str = "
    WITH business AS (
        INSERT INTO business (aggregate_id, amount, note) VALUES (aggregate($2), $3::int, 'by the web shop'))
    INSERT INTO outbox (id, aggregate_type, aggregate_id, type, payload)
    SELECT gen_random_uuid(), kind($1), aggregate($2), kind($1) || 'Changed', payload($1, lines)
    FROM blocks WHERE size = '300' AND n = $3";

/// Executes `statement` at an average rate of `per_second`, and returns the number of events.
///
/// The schedule is a Poisson process, independent of response times. Events are numbered from
/// `first`. The statement's parameters are the event number, the aggregate number and the payload
/// number.
pub async fn write(
    testbed: &Testbed,
    database: &str,
    statement: &str,
    per_second: u32,
    duration: Duration,
    first: i64,
) -> i64 {
    let start = Instant::now();
    let mut writers = Vec::new();
    for writer in 0..WRITERS {
        let sql = testbed.session(database).await;
        let statement = sql.prepare(statement).await.expect("the statement");
        writers.push(tokio::spawn(async move {
            let mut random = Random(u64::try_from(writer).unwrap() + 1);
            let gap = WRITERS as f64 / f64::from(per_second);
            let (mut due, mut written) = (0.0, 0);
            loop {
                due -= gap * random.fraction().ln();
                if due > duration.as_secs_f64() {
                    return written;
                }
                let due = start + Duration::from_secs_f64(due);
                tokio::time::sleep_until(due.into()).await;
                let number = first + written * WRITERS + writer;
                let aggregate = writer * AGGREGATES + random.below(AGGREGATES);
                let block = i32::try_from(number % 512).unwrap();
                let parameters: [&(dyn tokio_postgres::types::ToSql + Sync); 3] =
                    [&number, &aggregate, &block];
                sql.execute(&statement, &parameters)
                    .await
                    .expect("an event");
                written += 1;
            }
        }));
    }
    let mut written = 0;
    for writer in writers {
        written += writer.await.expect("a writer");
    }
    written
}

/// A seeded generator (splitmix64), so that the load is reproducible.
struct Random(u64);

impl Random {
    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    /// Returns a number in (0, 1].
    fn fraction(&mut self) -> f64 {
        ((self.next() >> 11) + 1) as f64 / (1_u64 << 53) as f64
    }

    fn below(&mut self, limit: i64) -> i64 {
        i64::try_from(self.next() % u64::try_from(limit).unwrap()).unwrap()
    }
}

/// A consumed record.
#[derive(Debug, Clone)]
pub struct Arrival {
    pub number: i64,
    pub key: Vec<u8>,
    pub at: Instant,
    /// The time from insert to consumption.
    pub latency: Duration,
}

/// A background consumer that reads topics from their current end offsets.
pub struct Arrivals {
    seen: Arc<Mutex<Vec<Arrival>>>,
    done: Arc<AtomicBool>,
    reader: Option<JoinHandle<()>>,
}

impl Arrivals {
    pub fn subscribe(topics: &Topics) -> Self {
        let consumer: BaseConsumer = client_config(&topics.address)
            .set("group.id", "compare")
            .set("enable.auto.commit", "false")
            .set("isolation.level", "read_committed")
            .set("fetch.wait.max.ms", "500")
            .create()
            .expect("a consumer");
        let mut partitions = TopicPartitionList::new();
        for topic in &topics.names {
            for partition in 0..topics.partitions {
                let (_, end) = consumer
                    .fetch_watermarks(topic, partition, WAIT_TIMEOUT)
                    .expect("the end offset");
                let from = Offset::Offset(end);
                partitions
                    .add_partition_offset(topic, partition, from)
                    .expect("a partition");
            }
        }
        consumer.assign(&partitions).expect("the partitions");
        let (seen, done) = (Arc::default(), Arc::new(AtomicBool::new(false)));
        let reader = {
            let (seen, done): (Arc<Mutex<Vec<Arrival>>>, _) =
                (Arc::clone(&seen), Arc::clone(&done));
            std::thread::spawn(move || {
                while !done.load(Ordering::Relaxed) {
                    let Some(record) = consumer.poll(Duration::from_millis(100)) else {
                        continue;
                    };
                    // Ignore connection errors: the client reconnects automatically.
                    let Ok(record) = record else {
                        continue;
                    };
                    let value = record.payload().expect("a value");
                    let written = u64::try_from(number(value, "ts")).unwrap();
                    let now = SystemTime::now()
                        .duration_since(SystemTime::UNIX_EPOCH)
                        .unwrap();
                    seen.lock().unwrap().push(Arrival {
                        number: number(value, "n"),
                        key: record.key().expect("a key").to_vec(),
                        at: Instant::now(),
                        latency: now.saturating_sub(Duration::from_micros(written)),
                    });
                }
            })
        };
        Self {
            seen,
            done,
            reader: Some(reader),
        }
    }

    /// Waits until `count` distinct events have arrived.
    pub async fn wait_for(&self, count: i64) {
        eventually("all events arrive", async || {
            let seen = self.seen.lock().unwrap();
            if seen.len() < usize::try_from(count).unwrap() {
                return None;
            }
            let distinct: HashMap<i64, ()> =
                seen.iter().map(|arrival| (arrival.number, ())).collect();
            (distinct.len() >= usize::try_from(count).unwrap()).then_some(())
        })
        .await;
    }

    /// Returns the records that arrived since the previous call.
    pub fn take(&self) -> Vec<Arrival> {
        std::mem::take(&mut self.seen.lock().unwrap())
    }
}

impl Drop for Arrivals {
    fn drop(&mut self) {
        self.done.store(true, Ordering::Relaxed);
        if let Some(reader) = self.reader.take() {
            let _ = reader.join();
        }
    }
}

/// Extracts a numeric field from JSON, which may itself be embedded in a JSON string.
fn number(value: &[u8], field: &str) -> i64 {
    let text = std::str::from_utf8(value).expect("text");
    let patterns = [format!("\"{field}\": "), format!("\"{field}\\\": ")];
    let found = patterns
        .iter()
        .find_map(|pattern| text.split_once(pattern.as_str()));
    let (_, rest) = found.unwrap_or_else(|| panic!("no {field} in {text}"));
    let end = rest
        .find(|c: char| !c.is_ascii_digit())
        .unwrap_or(rest.len());
    rest[..end].parse().expect("a number")
}
