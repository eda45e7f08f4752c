//! An event that can never be sent as it is holds up what is behind it, or goes to the dead-letter
//! topic; nothing overtakes it, nothing is lost, and nothing comes twice.

use std::collections::HashSet;

use crate::support::database::TestDatabase;
use crate::support::outboxd::Setup;
use crate::support::services::Services;
use crate::support::topic::{self, Record};
use crate::support::{eventually, first_copies};

/// What a topic of these tests takes at once.
const SMALL: &str = "3000";

/// Each in a transaction with others, and among many in flight.
const WRITE: &str = "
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
async fn a_record_too_large_stops_before_it_and_goes_on_when_the_limit_is_raised() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let kafka = &database.services.kafka;
    let topic = format!("{}.claim.events", database.name);
    topic::create_small(kafka, &topic, SMALL).await;
    let mut outboxd = Setup::of(&database).start().await;
    database.execute(WRITE).await;
    outboxd.says("Failed.").await;
    let log = outboxd.log();
    for word in [
        "the event 00000000-0000-0000-0000-000000000052 of table public.outbox, in the transaction that commits at ",
        &format!("a record for topic {topic} was not delivered"),
        "raise message.max.bytes",
        "records in flight was refused",
    ] {
        assert!(log.contains(word), "{word} is missing in {log}");
    }
    assert_eq!(
        outboxd.metric("outboxd_poison_events_total").await,
        Some(1.0)
    );
    assert_eq!(outboxd.get("/health/ready").await.0, 503);
    // The one before it in its transaction is there, and nothing behind it.
    assert_eq!(numbers(&topic::read_all(kafka, &topic)).last(), Some(&51));

    topic::set(kafka, &topic, "max.message.bytes", "1000000").await;
    database.all_confirmed().await;
    let records = topic::read_all(kafka, &topic);
    // Those that were in flight with it may have come again; each first copy is in its order.
    let first = first_copies(numbers(&records));
    println!(
        "limit raised: {} records of {} events",
        records.len(),
        first.len()
    );
    assert_eq!(first, (1..=100).collect::<Vec<_>>());
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_record_too_large_goes_to_the_dead_letter_topic_and_the_rest_goes_on() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let kafka = &database.services.kafka;
    let topic = format!("{}.claim.events", database.name);
    let dead_letters = format!("{}.dead", database.name);
    topic::create_small(kafka, &topic, SMALL).await;
    let mut setup = Setup::of(&database);
    setup.set("outboxd.poison.policy", "dead-letter");
    setup.set("outboxd.poison.topic", &dead_letters);
    let mut outboxd = setup.start().await;
    database.execute(WRITE).await;
    database.all_confirmed().await;
    let records = topic::read_all(kafka, &topic);
    let first = first_copies(numbers(&records));
    let expected: Vec<u64> = (1..=100).filter(|number| *number != 52).collect();
    assert_eq!(first, expected);

    let dead = topic::read_all(kafka, &dead_letters);
    assert_eq!(numbers(&dead), [52]);
    let id = "00000000-0000-0000-0000-000000000052";
    assert_eq!(
        (dead[0].id().as_str(), dead[0].key_text().as_str()),
        (id, "k")
    );
    for (name, words) in [
        ("eventType", "t"),
        ("__outboxd.error.topic", topic.as_str()),
        ("__outboxd.error.reason", "was not delivered"),
        ("__outboxd.error.table", "public.outbox"),
        ("__outboxd.error.lsn", "0/"),
        ("__outboxd.error.event.id", id),
    ] {
        let value = dead[0].header(name).unwrap_or_default();
        assert!(value.contains(words), "{name}: {value}");
    }
    assert_eq!(
        outboxd.metric("outboxd_dead_letters_total").await,
        Some(1.0)
    );
    assert_eq!(
        outboxd.metric("outboxd_poison_events_total").await,
        Some(0.0)
    );
    eventually("it is ready", async || {
        (outboxd.get("/health/ready").await.0 == 200).then_some(())
    })
    .await;
    assert!(outboxd.log().contains("went to the dead-letter topic"));
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
}

/// What is acknowledged of its transaction comes again before it, in any number.
#[tokio::test(flavor = "multi_thread")]
async fn a_record_refused_late_in_its_transaction_is_found() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let kafka = &database.services.kafka;
    let topic = format!("{}.claim.events", database.name);
    topic::create_small(kafka, &topic, SMALL).await;
    let mut setup = Setup::of(&database);
    setup.set("max.queue.size", "5");
    setup.set("outboxd.poison.policy", "dead-letter");
    setup.set("outboxd.poison.topic", &format!("{}.dead", database.name));
    let mut outboxd = setup.start().await;
    // As one message, so that the events before BEGIN belong to its transaction.
    database.execute(WRITE).await;
    database.all_confirmed().await;
    let first = first_copies(numbers(&topic::read_all(kafka, &topic)));
    let expected: Vec<u64> = (1..=100).filter(|number| *number != 52).collect();
    assert_eq!(first, expected);
    let log = outboxd.log();
    let refusals = log.matches("records in flight was refused").count();
    assert_eq!(refusals, 1, "{log}");
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
}

/// The broker holds whole batches against the topic's limit.
#[tokio::test(flavor = "multi_thread")]
async fn records_that_are_too_large_only_together_go_in_smaller_batches() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let kafka = &database.services.kafka;
    let topic = format!("{}.claim.events", database.name);
    topic::create_small(kafka, &topic, SMALL).await;
    let mut setup = Setup::of(&database);
    // Time enough for a batch to grow.
    setup.set("producer.override.linger.ms", "50");
    let mut outboxd = setup.start().await;
    for from in [1, 501] {
        let write = format!(
            "INSERT INTO outbox SELECT gen_random_uuid(), 'claim', 'k', 't', jsonb_build_object('n', n)
             FROM generate_series({from}, {from} + 499) AS n"
        );
        database.execute(&write).await;
        database.all_confirmed().await;
    }
    let log = outboxd.log();
    assert!(
        log.contains(&format!("Topic {topic} takes {SMALL} bytes")),
        "{log}"
    );
    assert_eq!(
        log.matches("records in flight was refused").count(),
        1,
        "{log}"
    );
    let first = first_copies(numbers(&topic::read_all(kafka, &topic)));
    assert_eq!(first, (1..=1000).collect::<Vec<_>>());
    assert_eq!(
        outboxd.metric("outboxd_poison_events_total").await,
        Some(0.0)
    );
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
}

/// The producer has a limit of its own: nothing that is in flight has to come again.
#[tokio::test(flavor = "multi_thread")]
async fn a_record_over_the_producers_own_limit_is_known_before_it_is_sent() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let kafka = &database.services.kafka;
    let mut setup = Setup::of(&database);
    setup.set("producer.override.message.max.bytes", SMALL);
    let mut outboxd = setup.start().await;
    database.execute(WRITE).await;
    outboxd.says("Failed.").await;
    let log = outboxd.log();
    assert!(log.contains("the event 00000000-0000-0000-0000-000000000052 of table public.outbox"));
    assert!(!log.contains("records in flight was refused"), "{log}");
    let topic = format!("{}.claim.events", database.name);
    let expected: Vec<u64> = (1..=51).collect();
    assert_eq!(numbers(&topic::read_all(kafka, &topic)), expected);
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
}

#[tokio::test(flavor = "multi_thread")]
async fn an_event_that_goes_nowhere_is_a_dead_letter_as_the_database_has_it() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let kafka = &database.services.kafka;
    let mut setup = Setup::of(&database);
    setup.set("outboxd.poison.policy", "dead-letter");
    setup.set("topic.prefix", &database.name);
    let mut outboxd = setup.start().await;
    database.event("before", "{}").await;
    database
        .execute(
            "INSERT INTO outbox VALUES (gen_random_uuid(), 'not a topic', 'k', 't', '{\"n\": 1}')",
        )
        .await;
    database.event("after", "{}").await;
    database.all_confirmed().await;
    let events = topic::read_all(kafka, &format!("{}.claim.events", database.name));
    let keys: Vec<String> = events.iter().map(Record::key_text).collect();
    assert_eq!(keys, ["before", "after"], "nothing comes twice");
    // The topic that nobody named.
    let dead = topic::read_all(kafka, &format!("{}.dead-letter", database.name));
    assert_eq!(numbers(&dead), [1]);
    assert_eq!(dead[0].key_text(), "k");
    assert_eq!(dead[0].header("__outboxd.error.topic"), None);
    let reason = dead[0].header("__outboxd.error.reason").unwrap();
    assert!(reason.contains("not a topic"), "{reason}");
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dead_letter_that_is_refused_too_stops_and_names_both() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let kafka = &database.services.kafka;
    let topic = format!("{}.claim.events", database.name);
    let dead_letters = format!("{}.dead", database.name);
    topic::create_small(kafka, &topic, SMALL).await;
    // Not even a record without anything.
    topic::create_small(kafka, &dead_letters, "10").await;
    let mut setup = Setup::of(&database);
    setup.set("outboxd.poison.policy", "dead-letter");
    setup.set("outboxd.poison.topic", &dead_letters);
    let mut outboxd = setup.start().await;
    database.execute(WRITE).await;
    outboxd.says("Failed.").await;
    assert!(
        outboxd.log().contains(&format!(
            "a record for topic {dead_letters} was not delivered"
        )),
        "{}",
        outboxd.log()
    );
    topic::set(kafka, &dead_letters, "max.message.bytes", "1000000").await;
    database.all_confirmed().await;
    assert_eq!(numbers(&topic::read_all(kafka, &dead_letters)), [52]);
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
}

/// Three events that are too large, each in another part: value, key, and a header.
const LARGE: &str = "
    INSERT INTO outbox VALUES ('00000000-0000-0000-0000-000000000001', 'claim', 'k', 't',
        jsonb_build_object('filler', repeat('x', 5000)));
    INSERT INTO outbox VALUES ('00000000-0000-0000-0000-000000000002', 'claim', repeat('k', 5000), 't', '{}');
    INSERT INTO outbox VALUES ('00000000-0000-0000-0000-000000000003', 'claim', 'k', repeat('t', 5000), '{}');
    INSERT INTO outbox VALUES ('00000000-0000-0000-0000-000000000004', 'claim', 'k', 't', '{}')";

/// The dead letters of [`LARGE`] are there, each without what is too large.
fn are_cut(mut dead: Vec<Record>) {
    // What was in flight with a refused one may have come twice.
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
async fn a_dead_letter_over_its_topics_limit_goes_without_what_is_too_large() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let kafka = &database.services.kafka;
    let topic = format!("{}.claim.events", database.name);
    let dead_letters = format!("{}.dead", database.name);
    topic::create_small(kafka, &topic, SMALL).await;
    topic::create_small(kafka, &dead_letters, "2000").await;
    let mut setup = Setup::of(&database);
    setup.set("outboxd.poison.policy", "dead-letter");
    setup.set("outboxd.poison.topic", &dead_letters);
    let mut outboxd = setup.start().await;
    database.execute(LARGE).await;
    database.all_confirmed().await;
    are_cut(topic::read_all(kafka, &dead_letters));
    assert_eq!(topic::count(kafka, &topic), 1);
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
}

#[tokio::test(flavor = "multi_thread")]
async fn nor_does_the_producers_own_limit_hold_a_dead_letter_up() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let kafka = &database.services.kafka;
    let dead_letters = format!("{}.dead", database.name);
    let mut setup = Setup::of(&database);
    setup.set("producer.override.max.request.size", SMALL);
    setup.set("outboxd.poison.policy", "dead-letter");
    setup.set("outboxd.poison.topic", &dead_letters);
    let mut outboxd = setup.start().await;
    database.execute(LARGE).await;
    database.all_confirmed().await;
    are_cut(topic::read_all(kafka, &dead_letters));
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
}
