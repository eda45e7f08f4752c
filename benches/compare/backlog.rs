//! Backlogs for the throughput benchmark.

use tokio_postgres::Client;

use crate::run::BenchRun;
use crate::support::database::execute;
use crate::testbed::Testbed;

/// The benchmark's tables and the procedure that fills them.
pub const SCHEMA: &str = include_str!("backlog.sql");

/// The size and transaction layout of a backlog.
#[derive(Debug, Clone, Copy)]
pub struct BacklogShape {
    pub name: &'static str,
    pub description: &'static str,
    pub events: u64,
    size: &'static str,
    /// Events per transaction; 0 puts all events in one transaction.
    pub per_transaction: u64,
    pub unrelated_rows: u32,
    /// The number of topics, with one partition each, if not the usual eight.
    pub topic_count: Option<usize>,
    /// The number of record keys, if not the usual 100,000.
    pub key_count: Option<usize>,
    pub format: Format,
}

impl BacklogShape {
    /// Returns the shape with a fraction of its events.
    pub fn scaled(self, scale: f64) -> Self {
        let events = ((self.events as f64 * scale) as u64).max(1000) / 50 * 50;
        Self { events, ..self }
    }
}

/// The format of record keys and values.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Format {
    Text,
    /// Avro with Apicurio's converter, in which the payload is a string.
    Avro,
    /// Avro in which the payload is expanded into a record.
    ExpandedAvro,
    /// JsonConverter without schemas, with an expanded payload.
    ExpandedJson,
    /// Debezium's change envelope, as JSON without schemas.
    Envelope,
    /// The envelope with its schema in each record, which is Kafka Connect's default.
    EnvelopeWithSchemas,
    /// The row that `ExtractNewRecordState` leaves, as JSON without schemas.
    FlatRow,
}

impl Format {
    pub fn has_router(self) -> bool {
        matches!(
            self,
            Self::Text | Self::Avro | Self::ExpandedAvro | Self::ExpandedJson
        )
    }
}

pub const SHAPES: [BacklogShape; 15] = [
    shape("single", "1 per transaction", 500_000, "300", 1, 0),
    shape("fifty", "50 per transaction", 1_000_000, "300", 50, 0),
    shape("million", "1 transaction", 1_000_000, "300", 0, 0),
    shape("1k", "1 KB, 1 per transaction", 300_000, "1k", 1, 0),
    shape("10k", "10 KB, 1 per transaction", 60_000, "10k", 1, 0),
    shape("foreign", "90% unrelated WAL", 200_000, "300", 1, 9),
    shape("single-5m", "1 per transaction", 5_000_000, "300", 1, 0),
    spread("topics-50", "1 per transaction, 50 topics", 50),
    spread("topics-500", "1 per transaction, 500 topics", 500),
    BacklogShape {
        format: Format::ExpandedJson,
        ..shape(
            "expanded",
            "1 per transaction, expanded JSON",
            500_000,
            "400",
            1,
            0,
        )
    },
    formatted("avro", "1 per transaction, Avro", Format::Avro),
    formatted(
        "avro-expanded",
        "1 per transaction, Avro of expanded JSON",
        Format::ExpandedAvro,
    ),
    formatted("envelope", "1 per transaction, envelope", Format::Envelope),
    formatted(
        "envelope-schemas",
        "1 per transaction, envelope with schemas",
        Format::EnvelopeWithSchemas,
    ),
    formatted("flat", "1 per transaction, flat row", Format::FlatRow),
];

const fn formatted(name: &'static str, description: &'static str, format: Format) -> BacklogShape {
    BacklogShape {
        format,
        ..shape(name, description, 500_000, "300", 1, 0)
    }
}

const fn spread(name: &'static str, description: &'static str, topic_count: usize) -> BacklogShape {
    BacklogShape {
        topic_count: Some(topic_count),
        ..shape(name, description, 300_000, "300", 1, 0)
    }
}

/// Returns a backlog with one event per transaction, spread at random over `key_count` keys.
pub const fn keyed(
    name: &'static str,
    description: &'static str,
    events: u64,
    key_count: usize,
) -> BacklogShape {
    BacklogShape {
        key_count: Some(key_count),
        ..shape(name, description, events, "300", 1, 0)
    }
}

pub const fn shape(
    name: &'static str,
    description: &'static str,
    events: u64,
    size: &'static str,
    per_transaction: u64,
    unrelated_rows: u32,
) -> BacklogShape {
    BacklogShape {
        name,
        description,
        events,
        size,
        per_transaction,
        unrelated_rows,
        topic_count: None,
        key_count: None,
        format: Format::Text,
    }
}

/// A database with a backlog and a slot positioned before it. Each run reads a copy of the slot.
pub struct Backlog<'s> {
    testbed: &'s Testbed,
    pub shape: BacklogShape,
    pub database: String,
    sql: Client,
    /// The end LSN of the last event's transaction.
    end_lsn: String,
}

impl<'s> Backlog<'s> {
    pub async fn create(testbed: &'s Testbed, shape: BacklogShape, scale: f64) -> Self {
        let shape = shape.scaled(scale);
        let database = format!("bench_{}", shape.name.replace('-', "_"));
        testbed
            .execute(&format!("CREATE DATABASE {database}"))
            .await;
        let sql = testbed.session(&database).await;
        execute(&sql, SCHEMA).await;
        if let Some(count) = shape.topic_count {
            let kind = format!(
                "CREATE OR REPLACE FUNCTION kind(i bigint) RETURNS text LANGUAGE sql IMMUTABLE
                 AS $$ SELECT 'type' || i % {count} $$"
            );
            execute(&sql, &kind).await;
        }
        if let Some(count) = shape.key_count {
            let aggregate = format!(
                "CREATE OR REPLACE FUNCTION aggregate(i bigint) RETURNS text LANGUAGE sql IMMUTABLE
                 AS $$ SELECT md5((i % {count})::text)::uuid::text $$"
            );
            execute(&sql, &aggregate).await;
        }
        execute(
            &sql,
            &format!("SELECT pg_create_logical_replication_slot('{database}', 'pgoutput')"),
        )
        .await;
        execute(&sql, "SET synchronous_commit = off").await;
        // The procedure would otherwise plan its insert again for each transaction.
        execute(&sql, "SET plan_cache_mode = force_generic_plan").await;
        let per_transaction = match shape.per_transaction {
            0 => shape.events,
            per_transaction => per_transaction,
        };
        execute(
            &sql,
            &format!(
                "CALL fill({}, '{}', {per_transaction}, {})",
                shape.events, shape.size, shape.unrelated_rows
            ),
        )
        .await;
        let row = sql
            .query_one("SELECT pg_current_wal_insert_lsn()::text", &[])
            .await
            .expect("the current LSN");
        Self {
            testbed,
            shape,
            database,
            end_lsn: row.get(0),
            sql,
        }
    }

    pub fn testbed(&self) -> &'s Testbed {
        self.testbed
    }

    /// Creates the topics and copies the slot for one run.
    pub async fn begin_run(&self) -> BenchRun<'s> {
        let run = if self.shape.format.has_router() {
            BenchRun::with_topic_count(self.testbed, self.shape.topic_count).await
        } else {
            BenchRun::with_table_topic(self.testbed).await
        };
        self.copy_slot(&run.slot).await;
        run
    }

    pub async fn copy_slot(&self, slot: &str) {
        let sql = format!(
            "SELECT pg_copy_logical_replication_slot('{}', '{slot}')",
            self.database
        );
        self.sql
            .batch_execute(&sql)
            .await
            .expect("a copy of the slot");
    }

    /// Returns whether the slot's confirmed position has reached the end of the backlog.
    pub async fn is_confirmed(&self, slot: &str) -> bool {
        let sql = format!(
            "SELECT (confirmed_flush_lsn >= '{}'::pg_lsn)::text FROM pg_replication_slots WHERE slot_name = '{slot}'",
            self.end_lsn
        );
        self.testbed.query_value(&sql).await.as_deref() == Some("true")
    }

    /// Returns the slot's confirmed position.
    pub async fn confirmed_lsn(&self, slot: &str) -> Option<String> {
        let sql = format!(
            "SELECT confirmed_flush_lsn::text FROM pg_replication_slots WHERE slot_name = '{slot}'"
        );
        self.testbed.query_value(&sql).await
    }

    /// Returns the bytes that sessions which have ended wrote to temporary files.
    pub async fn temporary_bytes(&self) -> f64 {
        let sql = format!(
            "SELECT temp_bytes::text FROM pg_stat_database WHERE datname = '{}'",
            self.database
        );
        let bytes = self.testbed.query_value(&sql).await;
        bytes.expect("statistics").parse().expect("a number")
    }

    /// Drops the slot and the database.
    pub async fn remove(self) {
        drop(self.sql);
        self.testbed.drop_slot(&self.database).await;
        self.testbed
            .execute(&format!("DROP DATABASE {} WITH (FORCE)", self.database))
            .await;
    }
}
