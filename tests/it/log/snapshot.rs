//! Rows from before the slot (`snapshot.mode=initial`): sent first, once where nothing goes wrong,
//! and again from the beginning where something does.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use crate::commands::skip::UNSENDABLE;
use crate::support::database::TestDatabase;
use crate::support::outboxd::Setup;
use crate::support::services::{OwnKafka, Services};
use crate::support::{eventually, topic};

/// How many rows are there; `OUTBOXD_SNAPSHOT_ROWS` sets another number.
fn rows() -> u64 {
    let rows = std::env::var("OUTBOXD_SNAPSHOT_ROWS").ok();
    rows.map_or(100_000, |rows| rows.parse().expect("a number"))
}

/// Numbered rows with the payload `{"n": number}`.
fn insert(from: u64, to: u64) -> String {
    format!(
        "INSERT INTO outbox SELECT gen_random_uuid(), 'claim', 'k' || n % 100, 't', jsonb_build_object('n', n)
         FROM generate_series({from}, {to}) AS n"
    )
}

fn setup(database: &TestDatabase) -> Setup {
    let mut setup = Setup::of(database);
    setup.set("snapshot.mode", "initial");
    setup
}

/// How often each number came.
fn counts(database: &TestDatabase) -> HashMap<u64, u32> {
    let topic = format!("{}.claim.events", database.name);
    let mut counts = HashMap::new();
    for record in topic::read_all(&database.services.kafka, &topic) {
        let value: serde_json::Value = serde_json::from_str(&record.value_text()).unwrap();
        *counts.entry(value["n"].as_u64().unwrap()).or_default() += 1;
    }
    counts
}

/// Writes row after row from `from` on until told to stop; the number behind the last.
async fn write(database: &TestDatabase, from: u64, stop: Arc<AtomicBool>) -> u64 {
    let session = database.session().await;
    let mut next = from;
    while !stop.load(Ordering::Relaxed) {
        session
            .batch_execute(&insert(next, next + 2))
            .await
            .expect("insert");
        next += 3;
    }
    next
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_before_and_rows_meanwhile_come_exactly_once() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let rows = rows();
    database.execute(&insert(1, rows)).await;
    let stop = Arc::new(AtomicBool::new(false));
    let started = Instant::now();
    let setup = setup(&database);
    let (outboxd, next) = tokio::join!(
        async {
            let mut outboxd = setup.spawn();
            outboxd.says("Streaming ").await;
            stop.store(true, Ordering::Relaxed);
            outboxd
        },
        write(&database, rows + 1, Arc::clone(&stop)),
    );
    let took = started.elapsed();
    let mut outboxd = outboxd;
    database.all_confirmed().await;
    let found = counts(&database);
    let more_than_once = found.values().filter(|count| **count > 1).count();
    println!(
        "{rows} rows before and {} meanwhile: streaming after {took:.1?}, {:.0} rows/s, peak memory {} MiB",
        next - 1 - rows,
        rows as f64 / took.as_secs_f64(),
        outboxd.peak_memory_kib() / 1024
    );
    let missing = (1..next).filter(|n| !found.contains_key(n)).count();
    assert_eq!(
        (missing, more_than_once, found.len() as u64),
        (0, 0, next - 1)
    );
    let sent = outboxd.metric("outboxd_snapshot_rows_total").await.unwrap();
    assert!(sent >= rows as f64, "{sent}");
    assert_eq!(outboxd.metric("outboxd_snapshot_running").await, Some(0.0));
    let log = outboxd.log();
    assert!(
        log.contains("Snapshot: sending ") && log.contains("rows are sent and acknowledged"),
        "{log}"
    );
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());

    // The slot knows where to go on.
    let mut outboxd = setup.start().await;
    assert!(!outboxd.log().contains("Snapshot:"), "{}", outboxd.log());
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
}

#[tokio::test(flavor = "multi_thread")]
async fn one_killed_in_the_middle_begins_again_and_nothing_is_missing() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let rows = rows();
    database.execute(&insert(1, rows)).await;
    let setup = setup(&database);
    for signal in ["KILL", "TERM"] {
        let mut outboxd = setup.spawn();
        eventually("a part is sent", async || {
            outboxd.http_address()?;
            let sent = outboxd.metric("outboxd_snapshot_rows_total").await?;
            (sent > rows as f64 / 20.0).then_some(())
        })
        .await;
        match signal {
            "KILL" => outboxd.kill(),
            _ => assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log()),
        }
        assert!(!outboxd.log().contains("Streaming "), "{}", outboxd.log());
        assert_eq!(database.slot("slot_name").await, None);
    }
    database.execute(&insert(rows + 1, rows + 10)).await;
    let mut outboxd = setup.start().await;
    database.execute(&insert(rows + 11, rows + 20)).await;
    database.all_confirmed().await;
    let found = counts(&database);
    let missing = (1..=rows + 20).filter(|n| !found.contains_key(n)).count();
    assert_eq!((missing, found.len() as u64), (0, rows + 20));
    // Nothing of the attempts is left.
    let slots =
        "SELECT count(*)::text FROM pg_replication_slots WHERE database = current_database()";
    assert_eq!(database.ask(slots).await.as_deref(), Some("1"));
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
}

/// Trying again by itself would send what stands before it again and again.
#[tokio::test(flavor = "multi_thread")]
async fn a_row_that_cannot_be_sent_ends_it_and_names_the_row() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    database.execute(&insert(1, 100)).await;
    database
        .execute("INSERT INTO outbox VALUES ('00000000-0000-0000-0000-000000000101', 'not a topic', 'k', 't', '{\"n\": 101}')")
        .await;
    let mut setup = setup(&database);
    // By its id it comes first, by its number last.
    setup.set("outboxd.snapshot.order.by", "id");
    setup.set(
        "transforms.outbox.route.topic.replacement",
        "${routedByValue}",
    );
    let (code, said) = setup.fails();
    assert_eq!(code, 3, "{said}");
    for words in [
        "00000000-0000-0000-0000-000000000101",
        "which was there before the slot",
        "delete the row",
    ] {
        assert!(said.contains(words), "{words}: {said}");
    }
    assert_eq!(database.slot("slot_name").await, None);

    setup.set("outboxd.poison.policy", "dead-letter");
    let dead = format!("{}.dead", database.name);
    setup.set("outboxd.poison.topic", &dead);
    setup.set(
        "transforms.outbox.route.topic.replacement",
        &format!("{}.${{routedByValue}}.events", database.name),
    );
    let mut outboxd = setup.start().await;
    assert_eq!(counts(&database).len(), 100);
    let letters = topic::read_all(&database.services.kafka, &dead);
    assert_eq!(letters.len(), 1);
    assert_eq!(
        letters[0].header("__outboxd.error.event.id").as_deref(),
        Some("00000000-0000-0000-0000-000000000101")
    );
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
}

/// What a topic of these tests takes at once.
const SMALL: &str = "3000";

/// A hundred rows, of which those with these numbers are larger than a small topic takes.
async fn insert_with_large(database: &TestDatabase, large: &str) {
    let sql = format!(
        "INSERT INTO outbox SELECT gen_random_uuid(), 'claim', 'k', 't',
           jsonb_build_object('n', n, 'filler', repeat('x', CASE WHEN n IN ({large}) THEN 5000 ELSE 0 END))
         FROM generate_series(1, 100) AS n"
    );
    database.execute(&sql).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_that_the_broker_refuses_are_dead_letters_and_the_snapshot_goes_on() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let kafka = &database.services.kafka;
    let dead = format!("{}.dead", database.name);
    topic::create_small(kafka, &format!("{}.claim.events", database.name), SMALL).await;
    insert_with_large(&database, "20, 21, 60, 100").await;
    let mut setup = setup(&database);
    setup.set("max.queue.size", "10");
    setup.set("max.batch.size", "5");
    setup.set("outboxd.poison.policy", "dead-letter");
    setup.set("outboxd.poison.topic", &dead);
    let mut outboxd = setup.start().await;
    let found = counts(&database);
    let numbers: Vec<u64> = (1..=100).filter(|n| !found.contains_key(n)).collect();
    assert_eq!(numbers, [20, 21, 60, 100]);
    assert_eq!(topic::read_all(kafka, &dead).len(), 4);
    let log = outboxd.log();
    assert_eq!(log.matches("Snapshot: sending").count(), 1, "{log}");
    // What was in flight with a refused one comes again, and nothing else.
    let again = found.values().filter(|count| **count > 1).count();
    assert!(again <= 30, "{again} came more than once");
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
}

/// Its topic can come, and the rows before it are not sent again meanwhile.
#[tokio::test(flavor = "multi_thread")]
async fn a_row_whose_topic_is_missing_waits_for_it() {
    let kafka = OwnKafka::start_with(&["--prop", "auto.create.topics.enable=false"]);
    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    let topic = format!("{}.claim.events", database.name);
    let missing = format!("{}.other.events", database.name);
    topic::create(&kafka.address(), &topic, 1).await;
    database.execute(&insert(1, 100)).await;
    database
        .execute("INSERT INTO outbox VALUES (gen_random_uuid(), 'other', 'k', 't', '{}')")
        .await;
    database.execute(&insert(101, 200)).await;
    let mut setup = setup(&database);
    setup.set("outboxd.poison.policy", "dead-letter");
    setup.set("producer.override.topic.metadata.propagation.max.ms", "300");
    let mut outboxd = setup.spawn();
    outboxd.says("create the topic").await;
    outboxd.says("Not delivering: the event").await;
    topic::create(&kafka.address(), &missing, 1).await;
    outboxd.says("Streaming ").await;
    assert_eq!(topic::count(&kafka.address(), &missing), 1);
    let found = counts(&database);
    assert_eq!(found.len(), 200);
    assert!(found.values().all(|count| *count <= 2), "{found:?}");
    let log = outboxd.log();
    assert_eq!(log.matches("Snapshot: sending").count(), 1, "{log}");
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_row_that_the_server_cannot_read_is_named_by_the_one_before_it() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    database.execute(UNSENDABLE).await;
    // The first fetch brings fifty.
    database.execute(&insert(1, 49)).await;
    let last = database.event("k", r#"{"n": 50}"#).await.to_string();
    database
        .execute(
            "INSERT INTO outbox (id, aggregate_type, aggregate_id, type, payload, more)
             VALUES (gen_random_uuid(), 'claim', 'k', 't', '{}', '5')",
        )
        .await;
    let (code, said) = setup(&database).fails();
    assert_eq!(code, 3, "{said}");
    let named = format!("the rows of table public.outbox behind the event {last} cannot be read");
    assert!(said.contains(&named), "{said}");
}

/// A topic that takes no record at all.
const NOTHING: &str = "10";

#[tokio::test(flavor = "multi_thread")]
async fn a_row_whose_dead_letter_is_refused_too_ends_it_and_names_the_row_in_any_company() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let kafka = &database.services.kafka;
    let dead = format!("{}.dead", database.name);
    topic::create_small(kafka, &dead, NOTHING).await;
    database.execute(&insert(1, 100)).await;
    let id = "00000000-0000-0000-0000-000000000101";
    let poison = format!("INSERT INTO outbox VALUES ('{id}', 'not a topic', 'k', 't', '{{}}')");
    database.execute(&poison).await;
    let mut setup = setup(&database);
    setup.set("outboxd.poison.policy", "dead-letter");
    setup.set("outboxd.poison.topic", &dead);
    let (code, said) = setup.fails();
    assert_eq!(code, 3, "{said}");
    assert!(said.contains(id) && said.contains(&dead), "{said}");

    let other = TestDatabase::with_outbox(Services::shared()).await;
    setup.others = vec![("other".to_owned(), Setup::of(&other).connector)];
    let mut outboxd = setup.spawn();
    outboxd
        .says("relay{connector=test}: Failed for good.")
        .await;
    outboxd.says("relay{connector=other}: Streaming ").await;
    assert!(outboxd.log().contains(id), "{}", outboxd.log());
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
    assert_eq!(database.slot("slot_name").await, None);
}
