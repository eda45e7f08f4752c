//! Makes a system days old in seconds: its offsets topic, and an outbox that keeps its rows.
//!
//! Use it to measure anything that searches a topic or scans a table.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use rdkafka::ClientConfig;
use rdkafka::admin::{NewTopic, TopicReplication};
use rdkafka::error::RDKafkaErrorCode;
use rdkafka::message::{Header, OwnedHeaders};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use serde_json::Value;
use tokio_postgres::{Client, Row};

use super::database::execute;
use super::topic::isolation::{self, Isolation};
use super::topic::{self, Record};
use super::{POLL_INTERVAL, WAIT_TIMEOUT};

pub const DAY: Duration = Duration::from_secs(24 * 3600);
/// The value of `outboxd.cleanup.after` for which [`OldEvents`] are made.
pub const CLEANUP_AFTER: &str = "2 days";

/// The age of the oldest event.
const HISTORY_HOURS: usize = 62;
/// The oldest events span this time, and have no rows. As many of the newest have reused their space.
const DELETED_HOURS: usize = 12;
const PARTITIONS: i32 = 6;

/// Appends the copies of each connector's latest position that commit 0eb633f0 would have written in
/// `age`, and keeps them from being compacted. Returns the number of positions that it has found.
///
/// The copies have the current time. If a connector is running, they can hide its latest position
/// until it writes another.
pub async fn age_offsets(kafka: &str, name: &str, age: Duration) -> usize {
    let records = isolation::read_visible(kafka, name, Isolation::ReadCommitted);
    let latest = BTreeMap::from_iter(records.iter().map(|record| (&record.key, record)));
    let with_interval = |record| Some((record, write_interval_seconds(record)?));
    let positions = Vec::from_iter(latest.into_values().filter_map(with_interval));
    if positions.is_empty() {
        return 0;
    }

    let settings = [
        ("cleanup.policy", "compact"),
        ("segment.bytes", "52428800"),
        ("min.compaction.lag.ms", "86400000"),
    ];
    topic::set_configs(kafka, name, &settings).await;

    let mut writer = BulkWriter::open(kafka, name);
    for second in 0..age.as_secs() {
        for (record, interval) in &positions {
            if second % interval == 0 {
                let mut copy = BaseRecord::to(name).partition(record.partition);
                copy.key = record.key.as_deref();
                copy.payload = record.value.as_deref();
                writer.send(copy);
            }
        }
    }
    writer.finish();
    positions.len()
}

/// Returns how often a busy connector writes this record, or `None` if it is not a position.
fn write_interval_seconds(record: &Record) -> Option<u64> {
    let value: Value = serde_json::from_slice(record.value.as_ref()?).ok()?;
    let is_binlog = value.get("file").is_some();
    let is_exactly_once = value.get("outboxd_format").is_some();
    if is_binlog || is_exactly_once {
        Some(1)
    } else {
        value.get("lsn").map(|_| 5)
    }
}

/// The delivered events of the last 62 hours, of 1 KB each. Cleanup is two hours behind: the rows
/// are up to 50 hours old, and the newest lie in the space of those that it has deleted.
///
/// The records prove their rows' delivery only to a connector with `StringConverter`.
pub struct OldEvents<'a> {
    /// A table like that of `sql/outbox.sql`, or one with the event router's column names.
    pub table: &'a str,
    pub aggregate_type: &'a str,
    /// The topic of that type, which must not exist yet.
    pub topic: &'a str,
    /// The connector's `topic.prefix`.
    pub topic_prefix: &'a str,
    pub count: usize,
}

impl OldEvents<'_> {
    /// Writes the rows as the table's owner, and their records. A slot that exists already would
    /// deliver the rows again.
    pub async fn write(&self, session: &Client, kafka: &str) {
        let new_topic = NewTopic::new(self.topic, PARTITIONS, TopicReplication::Fixed(-1));
        topic::create_topic(kafka, new_topic.set("message.timestamp.type", "CreateTime")).await;
        let mut writer = BulkWriter::open(kafka, self.topic);
        let deleted = self.count * DELETED_HOURS / HISTORY_HOURS;
        let first_reusing = self.count - deleted;

        // Unlike a deletion, a rollback frees the space whatever snapshots the server has.
        execute(session, "BEGIN").await;
        self.append(0..deleted, session, &mut writer).await;
        execute(session, "ROLLBACK").await;
        self.append(deleted..first_reusing, session, &mut writer)
            .await;

        execute(session, &format!("VACUUM {}", self.table)).await;
        self.append(first_reusing..self.count, session, &mut writer)
            .await;
        execute(session, &format!("ANALYZE {}", self.table)).await;
        writer.finish();
    }

    async fn append(&self, numbers: Range<usize>, session: &Client, writer: &mut BulkWriter) {
        let Self {
            table,
            aggregate_type,
            count,
            ..
        } = self;
        let Range { start, end } = numbers;

        // The ID is valid as a UUID and as a number. Fields without a column are ignored.
        let sql = format!(
            "INSERT INTO {table} AS inserted
             SELECT event.*
             FROM generate_series({start}, {end} - 1) n,
                  concat('old-', n % 100) key,
                  jsonb_populate_record(NULL::{table}, jsonb_build_object(
                      'id', lpad((1000000000 + n)::text, 32, '0'), 'type', 'Old',
                      'aggregatetype', '{aggregate_type}', 'aggregateid', key,
                      'aggregate_type', '{aggregate_type}', 'aggregate_id', key,
                      'payload', jsonb_build_object('text', repeat(md5(n::text), 31)),
                      'created_at', now() - interval '{HISTORY_HOURS} hours' * (1 - n::float8 / {count}))) event
             RETURNING id::text, coalesce(to_jsonb(inserted) ->> 'aggregateid', to_jsonb(inserted) ->> 'aggregate_id'),
                       payload::text, (extract(epoch FROM created_at) * 1000)::bigint"
        );
        for row in session.query(&sql, &[]).await.expect("insert old rows") {
            writer.send(self.to_record(&row));
        }
    }

    fn to_record<'r>(&'r self, row: &'r Row) -> BaseRecord<'r, [u8], [u8]> {
        let text = |column: usize| row.get::<_, &str>(column);
        let header = |key, value| Header {
            key,
            value: Some(value),
        };
        let headers = OwnedHeaders::new()
            .insert(header("id", text(0)))
            .insert(header(
                "__debezium.context.connectorLogicalName",
                self.topic_prefix,
            ));

        BaseRecord::to(self.topic)
            .key(text(1).as_bytes())
            .payload(text(2).as_bytes())
            .headers(headers)
            .timestamp(row.get(3))
    }
}

/// Returns whether cleanup has caught up with a table's [`OldEvents`].
pub async fn is_cleaned_up(session: &Client, table: &str) -> bool {
    let sql = format!("SELECT FROM {table} WHERE created_at < now() - interval '49 hours' LIMIT 1");
    let rows = session.query(&sql, &[]).await;
    rows.expect("look for old rows").is_empty()
}

/// A producer of many records for a topic that exists.
struct BulkWriter {
    producer: BaseProducer,
    reader: topic::TopicReader,
    /// The least sum of the topic's end offsets once all records have arrived.
    expected_end: i64,
}

impl BulkWriter {
    fn open(kafka: &str, name: &str) -> Self {
        let reader = isolation::connect(kafka, name, Isolation::ReadUncommitted);
        let producer = ClientConfig::new()
            .set("bootstrap.servers", kafka)
            .set("enable.idempotence", "true")
            .set("partitioner", "murmur2_random")
            // A consumer gets whole batches, so large ones would inflate a read of the last record.
            .set("batch.size", "32768")
            .create()
            .expect("create a producer");
        Self {
            producer,
            expected_end: reader.end_offset_sum(),
            reader,
        }
    }

    fn send(&mut self, mut record: BaseRecord<'_, [u8], [u8]>) {
        while let Err((error, unsent)) = self.producer.send(record) {
            let code = error.rdkafka_error_code();
            assert_eq!(code, Some(RDKafkaErrorCode::QueueFull), "{error}");
            self.producer.poll(POLL_INTERVAL);
            record = unsent;
        }
        self.expected_end += 1;
    }

    fn finish(self) {
        let flushed = self.producer.flush(WAIT_TIMEOUT);
        flushed.expect("flush the producer");
        let is_complete = self.reader.end_offset_sum() >= self.expected_end;
        assert!(is_complete, "{} has rejected records", self.reader.topic);
    }
}
