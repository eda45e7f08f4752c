//! Under a quota, exactly-once delivery keeps up with the default mode.
//!
//! The connectors start one after another, which distorts the result for a much smaller backlog.

use std::time::Instant;

use super::fixture::{Outbox, Source};
use crate::support::outboxd::Outboxd;
use crate::support::services::{DedicatedKafka, Services};
use crate::support::topic::isolation::{self, Isolation};
use crate::support::{eventually, exactly_once, size_from_env};

const QUOTA: &str = "producer_byte_rate=262144";
const EVENT_BYTES: usize = 8000;

/// Starts a connector that has a backlog, and a quota of its own.
async fn start(
    kafka: &DedicatedKafka,
    source: Source,
    is_once: bool,
    rows: usize,
) -> (Outbox, Outboxd) {
    let outbox = Outbox::create(source, Services::shared().with_kafka(kafka)).await;
    outbox.create_topic("claim").await;
    let mut setup = outbox.at_least_once_setup();
    if is_once {
        exactly_once::enable(&mut setup, &outbox.database);
    }
    setup.set("producer.override.client.id", &outbox.database.name);
    setup.use_real_timers();
    let sql = format!(
        "INSERT INTO outbox SELECT gen_random_uuid(), 'claim', n, 't', to_jsonb(repeat('x', {EVENT_BYTES}))
         FROM generate_series(1, {rows}) AS n"
    );
    outbox.database.execute(&sql).await;
    let outboxd = setup.spawn();
    (outbox, outboxd)
}

#[tokio::test(flavor = "multi_thread")]
async fn backlog_is_committed_almost_as_fast_as_without_transactions() {
    let rows = size_from_env("OUTBOXD_TEST_ROWS", 12_000);
    let kafka = DedicatedKafka::start();
    let quota = format!("--alter --add-config {QUOTA} --entity-type clients --entity-default");
    kafka.run_tool("configs", &Vec::from_iter(quota.split(' ')));
    let mut connectors = Vec::new();
    for source in [Source::Wal, Source::Polling] {
        // The default mode starts first, so that any head start is to its advantage.
        for is_once in [false, true] {
            connectors.push(start(&kafka, source, is_once, rows).await);
        }
    }
    let readers = Vec::from_iter(connectors.iter().map(|(outbox, _)| {
        isolation::connect(
            outbox.kafka(),
            &outbox.topic("claim"),
            Isolation::ReadCommitted,
        )
    }));
    let started = Instant::now();
    for step in 1..=18 {
        eventually("the default mode delivers more", async || {
            (readers[0].end_offset_sum() >= (rows * step / 20) as i64).then_some(())
        })
        .await;
        let offsets = Vec::from_iter(readers.iter().map(|it| it.end_offset_sum()));
        println!(
            "stable offsets after {:.0?}: {offsets:?}",
            started.elapsed()
        );
    }
    let rewinds = r#"outboxd_errors_total,class="rewind""#;
    for (_, outboxd) in &mut connectors {
        assert_eq!(
            outboxd.metric(rewinds).await,
            Some(0.0),
            "{}",
            outboxd.log()
        );
    }
    connectors
        .iter_mut()
        .for_each(|(_, outboxd)| outboxd.kill());
    let count = |(outbox, _): &(Outbox, Outboxd)| {
        isolation::read_visible(
            outbox.kafka(),
            &outbox.topic("claim"),
            Isolation::ReadCommitted,
        )
        .len()
    };
    let ratios = Vec::from_iter(connectors.chunks(2).map(|pair| {
        let (source, delivered, committed) = (pair[0].0.source, count(&pair[0]), count(&pair[1]));
        let ratio = committed as f64 / delivered as f64;
        println!("{source:?}: {committed} exactly once, {delivered} by default, ratio {ratio:.2}");
        ratio
    }));
    assert!(ratios.iter().all(|ratio| *ratio >= 0.8), "{ratios:?}");
}
