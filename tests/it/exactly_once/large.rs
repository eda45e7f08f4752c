//! A large transaction is delivered once and in bounded memory, although outboxd is killed halfway.
//!
//! `make exactly-once-large ROWS=1000000` runs these tests against a release build.

use std::fmt::Write as _;

use bytes::Bytes;
use futures_util::SinkExt as _;

use super::fixture::{Outbox, Source, wait_for_transactions};
use crate::log::gap_matrix::comment;
use crate::support::exactly_once;
use crate::support::services::Services;
use crate::support::topic::TopicReader;
use crate::support::topic::isolation::{self, Isolation};
use crate::support::{eventually, memory, size_from_env};

const DEFAULT_ROWS: usize = 6000;
/// The default of `max.queue.size`.
const DEFAULT_WINDOW: usize = 8192;
const KEYS: usize = 1000;
const TEXT_BYTES: usize = 300;
const COLUMNS: &str = "outbox (id, aggregate_type, aggregate_id, type, payload)";

#[derive(Debug, Clone, Copy)]
enum Statement {
    Insert,
    /// Writes many rows per WAL record, so that an LSN does not identify a row.
    Copy,
}

impl Statement {
    async fn write(self, outbox: &Outbox, rows: usize) {
        let text = "x".repeat(TEXT_BYTES);
        match self {
            Self::Insert => {
                let sql = format!(
                    "INSERT INTO {COLUMNS} SELECT gen_random_uuid(), 'bulk', 'k' || n % {KEYS}, 'Written',
                     jsonb_build_object('n', n, 'text', '{text}') FROM generate_series(1, {rows}) AS n"
                );
                outbox.database.execute(&sql).await;
            }
            Self::Copy => {
                let sql = format!("COPY {COLUMNS} FROM STDIN");
                let sink = outbox.database.client.copy_in(&sql).await.unwrap();
                let mut sink = std::pin::pin!(sink);
                for n in 0..rows {
                    let (id, key) = (uuid::Uuid::new_v4(), n % KEYS);
                    let mut line = format!("{id}\tbulk\tk{key}\tWritten\t");
                    writeln!(line, r#"{{"n": {n}, "text": "{text}"}}"#).unwrap();
                    sink.feed(Bytes::from(line)).await.unwrap();
                }
                sink.finish().await.unwrap();
            }
        }
    }
}

/// Waits until `count` offsets are stable. Only a lack of progress times out.
async fn wait_for_offsets(reader: &TopicReader, count: usize) {
    let mut reached = 0;
    while reached < count as i64 {
        let progress = async || Some(reader.end_offset_sum()).filter(|end| *end > reached);
        reached = eventually("more records are committed", progress).await;
    }
}

async fn kill_halfway(source: Source, statement: Statement) {
    let rows = size_from_env("OUTBOXD_TEST_ROWS", DEFAULT_ROWS);
    let outbox = Outbox::create(source, Services::shared()).await;
    let (kafka, topic) = (outbox.kafka(), outbox.topic("bulk"));
    outbox.create_topic("bulk").await;
    let reader = isolation::connect(kafka, &topic, Isolation::ReadCommitted);
    let mut setup = outbox.setup();
    if rows / 10 < DEFAULT_WINDOW {
        setup.set("max.queue.size", &(rows / 10).to_string());
    }
    // Where there are failpoints, the process cannot finish even if the kill comes late.
    let pause = format!("after-enqueue={}*off->pause", rows * 9 / 10);
    setup.environment.push(("FAILPOINTS".to_owned(), pause));
    let mut first = setup.spawn();
    wait_for_transactions(&first).await;
    first.wait_for_ready_status(200).await;
    let idle_kib = first.peak_memory_kib();

    statement.write(&outbox, rows).await;
    wait_for_offsets(&reader, rows / 2).await;
    let first_peak_kib = first.peak_memory_kib();
    first.kill();
    let committed = isolation::read_visible(kafka, &topic, Isolation::ReadCommitted).len();
    println!("{source:?}, {statement:?}: killed after {committed} of {rows} rows");
    assert!((rows / 4..rows).contains(&committed));

    let log_filter = "info,outboxd::relay::gaps=debug".to_owned();
    setup.environment = vec![("OUTBOXD_LOG".to_owned(), log_filter)];
    let second = setup.spawn();
    wait_for_offsets(&reader, rows).await;
    outbox.assert_delivered_once("bulk").await;
    if source == Source::Wal {
        // An audit of the period before the kill would load every row.
        eventually("that period is accounted for", async || {
            let stored = comment::read(&outbox.database).await?;
            stored["open"].get(0).is_none().then_some(())
        })
        .await;
        assert!(
            !second.log().contains("background audit"),
            "{}",
            second.log()
        );
    }
    assert_eq!(exactly_once::find_fallback(&setup.combined_log()), None);
    memory::assert_bounded(idle_kib, first_peak_kib.max(second.peak_memory_kib()));
}

#[tokio::test(flavor = "multi_thread")]
async fn insert_killed_halfway_arrives_once() {
    kill_halfway(Source::Wal, Statement::Insert).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn copy_killed_halfway_arrives_once() {
    kill_halfway(Source::Wal, Statement::Copy).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn polled_copy_killed_halfway_arrives_once() {
    kill_halfway(Source::Polling, Statement::Copy).await;
}
