//! A poison event either blocks later events or is sent to the dead-letter topic.
//!
//! No later event overtakes it, and no event is lost.

use std::collections::HashSet;

use crate::support::database::TestDatabase;
use crate::support::outboxd::{Setup, State};
use crate::support::services::Services;
use crate::support::topic::{self, Record};
use crate::support::{deduplicate, eventually};

/// The `max.message.bytes` limit of the test topics.
const SIZE_LIMIT: &str = "3000";

/// Writes 100 events. Event 52 is oversized and is in flight together with many others.
const INSERT_EVENTS: &str = "
    INSERT INTO outbox SELECT gen_random_uuid(), 'claim', 'k', 't', jsonb_build_object('n', n)
        FROM generate_series(1, 50) AS n;
    BEGIN;
    INSERT INTO outbox VALUES (gen_random_uuid(), 'claim', 'k', 't', '{\"n\": 51}');
    INSERT INTO outbox VALUES ('00000000-0000-0000-0000-000000000052', 'claim', 'k', 't',
        jsonb_build_object('n', 52, 'filler', repeat('x', 5000)));
    INSERT INTO outbox VALUES (gen_random_uuid(), 'claim', 'k', 't', '{\"n\": 53}');
    COMMIT;
    INSERT INTO outbox SELECT gen_random_uuid(), 'claim', 'k', 't', jsonb_build_object('n', n)
        FROM generate_series(54, 100) AS n";

fn numbers(records: &[Record]) -> Vec<u64> {
    let number = |record: &Record| {
        let value: serde_json::Value = serde_json::from_str(&record.value_text()).unwrap();
        value["n"].as_u64().unwrap()
    };
    records.iter().map(number).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn oversized_record_blocks_delivery_until_limit_is_raised() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let kafka = &database.services.kafka;
    let topic = format!("{}.claim.events", database.name);
    topic::create_with_max_message_bytes(kafka, &topic, SIZE_LIMIT).await;
    let setup = Setup::new(&database);
    let mut outboxd = setup.start().await;
    database.execute(INSERT_EVENTS).await;
    outboxd.wait_for_state(State::Failed).await;
    let log = outboxd.log();
    for expected in [
        "event 00000000-0000-0000-0000-000000000052 from table public.outbox, in the transaction that commits at ",
        &format!("could not deliver a record to topic {topic}"),
        &format!("exceeds the topic's limit of {SIZE_LIMIT} bytes"),
        " --id 00000000-0000-0000-0000-000000000052 --reason ",
        "in-flight records was rejected",
    ] {
        assert!(log.contains(expected), "{expected} is missing from {log}");
    }
    assert_eq!(
        outboxd.metric("outboxd_poison_events_total").await,
        Some(1.0)
    );
    assert_eq!(outboxd.get("/health/ready").await.0, 503);
    // The preceding event in the same transaction is delivered, but no later event is.
    assert_eq!(numbers(&topic::read_all(kafka, &topic)).last(), Some(&51));

    let peek = setup.run_command("peek", &["-n", "100"]);
    peek.assert_exit(
        0,
        &[
            "cannot be sent: the record has ",
            "--add-config max.message.bytes=1000000`",
        ],
    );
    assert_eq!(peek.stdout.matches("cannot be sent").count(), 1, "{peek}");

    topic::set_config(kafka, &topic, "max.message.bytes", "1000000").await;
    database.wait_until_confirmed().await;
    let records = topic::read_all(kafka, &topic);
    // Other events that were in flight may be duplicated, but their first copies are in order.
    let first = deduplicate(numbers(&records));
    println!(
        "limit raised: {} records of {} events",
        records.len(),
        first.len()
    );
    assert_eq!(first, (1..=100).collect::<Vec<_>>());
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
}

#[tokio::test(flavor = "multi_thread")]
async fn oversized_record_is_dead_lettered_and_delivery_continues() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let kafka = &database.services.kafka;
    let topic = format!("{}.claim.events", database.name);
    let dead_letters = format!("{}.dead", database.name);
    topic::create_with_max_message_bytes(kafka, &topic, SIZE_LIMIT).await;
    let mut setup = Setup::new(&database);
    setup.set("outboxd.poison.policy", "dead-letter");
    setup.set("outboxd.poison.topic", &dead_letters);
    let mut outboxd = setup.start().await;
    database.execute(INSERT_EVENTS).await;
    database.wait_until_confirmed().await;
    let records = topic::read_all(kafka, &topic);
    let first = deduplicate(numbers(&records));
    let expected: Vec<u64> = (1..=100).filter(|number| *number != 52).collect();
    assert_eq!(first, expected);

    let dead = topic::read_all(kafka, &dead_letters);
    assert_eq!(numbers(&dead), [52]);
    let id = "00000000-0000-0000-0000-000000000052";
    assert_eq!(
        (dead[0].id().as_str(), dead[0].key_text().as_str()),
        (id, "k")
    );
    for (name, fragment) in [
        ("eventType", "t"),
        ("__outboxd.error.topic", topic.as_str()),
        ("__outboxd.error.reason", "could not deliver"),
        ("__outboxd.error.table", "public.outbox"),
        ("__outboxd.error.lsn", "0/"),
        ("__outboxd.error.event.id", id),
    ] {
        let value = dead[0].header(name).unwrap_or_default();
        assert!(value.contains(fragment), "{name}: {value}");
    }
    assert_eq!(
        outboxd.metric("outboxd_dead_letters_total").await,
        Some(1.0)
    );
    assert_eq!(
        outboxd.metric("outboxd_poison_events_total").await,
        Some(0.0)
    );
    eventually("outboxd is ready", async || {
        (outboxd.get("/health/ready").await.0 == 200).then_some(())
    })
    .await;
    assert!(outboxd.log().contains("was sent to dead-letter topic"));
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
}

#[tokio::test(flavor = "multi_thread")]
async fn oversized_batch_is_resent_in_smaller_batches() {
    assert_batches_are_fitted_to("max.message.bytes").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn batch_above_the_segment_size_is_resent_in_smaller_batches() {
    // Kafka 4 accepts a segment.bytes below 1 MiB only under this name.
    assert_batches_are_fitted_to("internal.segment.bytes").await;
}

/// The broker applies a topic's size limits to whole batches.
async fn assert_batches_are_fitted_to(setting: &str) {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let kafka = &database.services.kafka;
    let topic = format!("{}.claim.events", database.name);
    topic::create_with_config(kafka, &topic, 1, &[(setting, SIZE_LIMIT)]).await;
    let mut setup = Setup::new(&database);
    // Allow enough time for batches to grow.
    setup.set("producer.override.linger.ms", "50");
    let mut outboxd = setup.start().await;
    for from in [1, 501] {
        let write = format!(
            "INSERT INTO outbox SELECT gen_random_uuid(), 'claim', 'k', 't', jsonb_build_object('n', n)
             FROM generate_series({from}, {from} + 499) AS n"
        );
        database.execute(&write).await;
        database.wait_until_confirmed().await;
    }

    let log = outboxd.log();
    assert!(!log.contains("in-flight records was rejected"), "{log}");
    let limit = setting.trim_start_matches("internal.");
    outboxd.wait_for_error("starting", limit).await;
    // Nine halvings take the default batch size below the limit.
    assert!(outboxd.reconnects().await <= 9, "{log}");
    let first = deduplicate(numbers(&topic::read_all(kafka, &topic)));
    assert_eq!(first, (1..=1000).collect::<Vec<_>>());
    assert_eq!(
        outboxd.metric("outboxd_poison_events_total").await,
        Some(0.0)
    );
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
}

#[tokio::test(flavor = "multi_thread")]
async fn java_batch_size_yields_to_the_limit_of_the_topic() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let kafka = &database.services.kafka;
    let topic = format!("{}.claim.events", database.name);
    topic::create_with_max_message_bytes(kafka, &topic, "40000").await;
    let mut setup = Setup::new(&database);
    setup.set("producer.override.batch.size", "16384");
    // Allow enough time for batches to grow.
    setup.set("producer.override.linger.ms", "100");
    let mut outboxd = setup.start().await;
    let write = "INSERT INTO outbox
        SELECT gen_random_uuid(), 'claim', 'k', 't', jsonb_build_object('n', n, 'filler', repeat('x', 1500))
        FROM generate_series(1, 200) AS n";
    database.execute(write).await;
    database.wait_until_confirmed().await;

    let first = deduplicate(numbers(&topic::read_all(kafka, &topic)));
    assert_eq!(first, (1..=200).collect::<Vec<_>>());
    assert!(
        outboxd.reconnects().await > 0,
        "a batch should have exceeded the topic's limit, and therefore 16384 bytes"
    );
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
}

/// The producer enforces its own limit before sending, so no event in flight is resent.
#[tokio::test(flavor = "multi_thread")]
async fn record_over_producer_limit_is_detected_before_sending() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let kafka = &database.services.kafka;
    let mut setup = Setup::new(&database);
    setup.set("producer.override.message.max.bytes", SIZE_LIMIT);
    let mut outboxd = setup.start().await;
    database.execute(INSERT_EVENTS).await;
    outboxd.wait_for_state(State::Failed).await;
    let log = outboxd.log();
    assert!(log.contains("event 00000000-0000-0000-0000-000000000052 from table public.outbox"));
    assert!(!log.contains("in-flight records was rejected"), "{log}");
    let topic = format!("{}.claim.events", database.name);
    let expected: Vec<u64> = (1..=51).collect();
    assert_eq!(numbers(&topic::read_all(kafka, &topic)), expected);
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
}

#[tokio::test(flavor = "multi_thread")]
async fn unroutable_event_is_dead_lettered_with_original_content() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let kafka = &database.services.kafka;
    let mut setup = Setup::new(&database);
    setup.set("outboxd.poison.policy", "dead-letter");
    setup.set("topic.prefix", &database.name);
    let mut outboxd = setup.start().await;
    database.insert_event("before", "{}").await;
    database
        .execute(
            "INSERT INTO outbox VALUES (gen_random_uuid(), 'not a topic', 'k', 't', '{\"n\": 1}')",
        )
        .await;
    database.insert_event("after", "{}").await;
    database.wait_until_confirmed().await;
    let events = topic::read_all(kafka, &format!("{}.claim.events", database.name));
    let keys: Vec<String> = events.iter().map(Record::key_text).collect();
    assert_eq!(keys, ["before", "after"], "there should be no duplicates");
    // The default dead-letter topic.
    let dead = topic::read_all(kafka, &format!("{}.dead-letter", database.name));
    assert_eq!(numbers(&dead), [1]);
    assert_eq!(dead[0].key_text(), "k");
    assert_eq!(dead[0].header("__outboxd.error.topic"), None);
    let reason = dead[0].header("__outboxd.error.reason").unwrap();
    assert!(reason.contains("not a topic"), "{reason}");
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
}

/// Writes three events with an oversized value, key and header respectively, then a normal event.
const INSERT_OVERSIZED: &str = "
    INSERT INTO outbox VALUES ('00000000-0000-0000-0000-000000000001', 'claim', 'k', 't',
        jsonb_build_object('filler', repeat('x', 5000)));
    INSERT INTO outbox VALUES ('00000000-0000-0000-0000-000000000002', 'claim', repeat('k', 5000), 't', '{}');
    INSERT INTO outbox VALUES ('00000000-0000-0000-0000-000000000003', 'claim', 'k', repeat('t', 5000), '{}');
    INSERT INTO outbox VALUES ('00000000-0000-0000-0000-000000000004', 'claim', 'k', 't', '{}')";

/// Asserts that each dead letter from [`INSERT_OVERSIZED`] is present, without its oversized part.
fn assert_truncated(mut dead: Vec<Record>) {
    // Records that were in flight with a rejected record may be duplicated.
    let mut seen = HashSet::new();
    dead.retain(|record| seen.insert(record.header("__outboxd.error.event.id")));
    let header = |index: usize, name: &str| dead[index].header(&format!("__outboxd.error.{name}"));
    assert_eq!(dead.len(), 3);
    for (index, record) in dead.iter().enumerate() {
        let id = format!("00000000-0000-0000-0000-00000000000{}", index + 1);
        assert_eq!(header(index, "event.id"), Some(id));
        assert!(header(index, "lsn").unwrap().starts_with("0/"));
        assert!(record.header("__outboxd.error.reason").is_some());
    }
    assert_eq!(dead[0].value, None);
    assert_eq!(dead[0].key_text(), "k");
    assert_eq!(dead[0].header("eventType").as_deref(), Some("t"));
    // {"filler": "…"}
    assert_eq!(header(0, "value.size").as_deref(), Some("5014"));
    assert_eq!(dead[1].key, None);
    assert_eq!(header(1, "key.size").as_deref(), Some("5000"));
    assert_eq!(dead[2].header("eventType"), None);
    assert!(header(2, "headers.size").is_some());
}

#[tokio::test(flavor = "multi_thread")]
async fn dead_letter_over_topic_limit_omits_oversized_part() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let kafka = &database.services.kafka;
    let topic = format!("{}.claim.events", database.name);
    let dead_letters = format!("{}.dead", database.name);
    topic::create_with_max_message_bytes(kafka, &topic, SIZE_LIMIT).await;
    topic::create_with_max_message_bytes(kafka, &dead_letters, "2000").await;
    let mut setup = Setup::new(&database);
    setup.set("outboxd.poison.policy", "dead-letter");
    setup.set("outboxd.poison.topic", &dead_letters);
    let mut outboxd = setup.start().await;
    database.execute(INSERT_OVERSIZED).await;
    database.wait_until_confirmed().await;
    assert_truncated(topic::read_all(kafka, &dead_letters));
    assert_eq!(topic::count(kafka, &topic), 1);
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
}

#[tokio::test(flavor = "multi_thread")]
async fn dead_letter_over_producer_limit_omits_oversized_part() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let kafka = &database.services.kafka;
    let dead_letters = format!("{}.dead", database.name);
    let mut setup = Setup::new(&database);
    setup.set("producer.override.max.request.size", SIZE_LIMIT);
    setup.set("outboxd.poison.policy", "dead-letter");
    setup.set("outboxd.poison.topic", &dead_letters);
    let mut outboxd = setup.start().await;
    database.execute(INSERT_OVERSIZED).await;
    database.wait_until_confirmed().await;
    assert_truncated(topic::read_all(kafka, &dead_letters));
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
}
