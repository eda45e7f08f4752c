//! A rejected record aborts its transaction, but duplicates and reorders no other event.

use super::fixture::{Outbox, Source};
use crate::support::eventually;
use crate::support::exactly_once::position_topic;
use crate::support::outboxd::Setup;
use crate::support::services::Services;
use crate::support::topic::{self, isolation};
use crate::support::workload::Anomalies;

const OVERSIZED_ID: &str = "00000000-0000-0000-0000-000000000052";

async fn outbox_with_size_limit(source: Source) -> Outbox {
    let outbox = Outbox::create(source, Services::shared()).await;
    topic::create_with_max_message_bytes(outbox.kafka(), &outbox.topic("claim"), "3000").await;
    outbox
}

/// Writes 100 events, of which the broker rejects the one in the middle.
async fn insert_events(outbox: &Outbox) {
    outbox.insert("claim", 50).await;
    let sql = format!(
        "INSERT INTO outbox VALUES ('{OVERSIZED_ID}', 'claim', '0', 't', to_jsonb(repeat('x', 5000)))"
    );
    outbox.database.execute(&sql).await;
    outbox.insert("claim", 49).await;
}

fn dead_letter_setup(outbox: &Outbox) -> Setup {
    let mut setup = outbox.setup();
    setup.set("outboxd.poison.policy", "dead-letter");
    setup.set("outboxd.poison.topic", &outbox.topic("dead"));
    setup
}

async fn assert_replaced_by_one_dead_letter(outbox: &Outbox) {
    let source = outbox.source;
    let expected = Anomalies {
        missing: 1,
        ..Anomalies::default()
    };
    assert_eq!(outbox.verify("claim").await, (100, expected), "{source:?}");
    let letters = isolation::read_committed(outbox.kafka(), &outbox.topic("dead"));
    let ids: Vec<_> = letters.iter().map(topic::Record::id).collect();
    assert_eq!(ids, [OVERSIZED_ID], "{source:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn dead_letter_is_committed_once_in_place_of_its_event() {
    let outbox = outbox_with_size_limit(Source::Wal).await;
    let setup = dead_letter_setup(&outbox);
    insert_events(&outbox).await;
    let mut outboxd = setup.spawn();
    outboxd.wait_for_log("sent to dead-letter topic").await;
    outboxd.wait_for_ready_status(200).await;
    outboxd.kill();
    let _outboxd = setup.spawn();
    assert_replaced_by_one_dead_letter(&outbox).await;
}

/// Polling stops waiting for a missing topic, but the letter can still arrive if it appears.
#[tokio::test(flavor = "multi_thread")]
async fn dead_letter_that_waits_for_its_topic_is_reported_and_committed_once() {
    let outbox = outbox_with_size_limit(Source::Polling).await;
    let mut setup = dead_letter_setup(&outbox);
    setup.set("producer.override.allow.auto.create.topics", "false");
    insert_events(&outbox).await;
    let outboxd = setup.spawn();
    outboxd.wait_for_cause("event_rejected").await;
    outboxd.wait_for_log("is being sent to dead-letter").await;
    outbox.create_topic("dead").await;
    assert_replaced_by_one_dead_letter(&outbox).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn missing_topic_blocks_no_consumer_of_earlier_events() {
    for source in [Source::Wal, Source::Polling] {
        let outbox = Outbox::create(source, Services::shared()).await;
        outbox.create_topic("claim").await;
        let mut setup = outbox.setup();
        setup.set("producer.override.allow.auto.create.topics", "false");
        outbox.insert("claim", 10).await;
        outbox.insert("absent", 1).await;
        let mut outboxd = setup.spawn();
        let claims = eventually("the earlier events are committed", async || {
            let records = isolation::read_committed(outbox.kafka(), &outbox.topic("claim"));
            (records.len() >= 10).then_some(records)
        });
        assert_eq!(claims.await.len(), 10);
        outbox.create_topic("absent").await;
        outbox.insert("claim", 10).await;
        outbox.assert_delivered_once("claim").await;
        outbox.assert_delivered_once("absent").await;
        assert_eq!(outboxd.stop().await, 0);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn rejected_position_is_not_blamed_on_an_event() {
    let outbox = Outbox::create(Source::Wal, Services::shared()).await;
    let positions = position_topic(&outbox.database);
    topic::create_with_max_message_bytes(outbox.kafka(), &positions, "250").await;
    let mut setup = outbox.setup();
    setup.set("outboxd.poison.policy", "dead-letter");
    outbox.insert("claim", 3).await;
    let outboxd = setup.spawn();
    outboxd
        .wait_for_problem("exactly_once_failed", "the position cannot be stored")
        .await;
    topic::set_config(outbox.kafka(), &positions, "max.message.bytes", "1000000").await;
    outbox.assert_delivered_once("claim").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn oversized_batch_of_polled_rows_is_not_blamed_on_an_event() {
    let outbox = outbox_with_size_limit(Source::Polling).await;
    let mut setup = outbox.setup();
    setup.set("producer.override.linger.ms", "50");
    outbox.insert("claim", 150).await;
    let outboxd = setup.spawn();

    outbox.assert_delivered_once("claim").await;
    let log = outboxd.log();
    assert!(!log.contains("in-flight records was rejected"), "{log}");
    assert!(log.contains("exceeds max.message.bytes"), "{log}");
}
