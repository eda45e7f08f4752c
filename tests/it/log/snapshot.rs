//! Delivery of rows that predate the slot (`snapshot.mode=initial`).
//!
//! These rows are sent first, and exactly once unless a failure restarts the snapshot.

mod large_tables;

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use crate::commands::skip::ADD_UNSENDABLE_COLUMN;
use crate::support::database::TestDatabase;
use crate::support::on_call::OnCall;
use crate::support::outboxd::{Outboxd, Setup};
use crate::support::services::{DedicatedKafka, DedicatedPostgres, Services, send_signal};
use crate::support::{eventually, size_from_env, topic};

/// Returns the number of existing rows. By default, they fill the queue more than twice.
fn row_count() -> u64 {
    size_from_env("OUTBOXD_SNAPSHOT_ROWS", 20_000) as u64
}

/// Returns a statement that inserts numbered rows with the payload `{"n": number}`.
fn insert_sql(from: u64, to: u64) -> String {
    format!(
        "INSERT INTO outbox SELECT gen_random_uuid(), 'claim', 'k' || n % 100, 't', jsonb_build_object('n', n)
         FROM generate_series({from}, {to}) AS n"
    )
}

const BAD_ID: &str = "00000000-0000-0000-0000-000000000bad";
/// Inserts a row whose route is invalid in a topic's name.
const BAD_ROW: &str = "INSERT INTO outbox VALUES ('00000000-0000-0000-0000-000000000bad', 'not a topic', 'k', 't', '{}')";

async fn wait_for_bad_row(setup: &Setup, outboxd: &Outboxd) {
    outboxd.wait_for_cause("event_rejected").await;
    OnCall { setup, outboxd }.wait_for_blocker(BAD_ID).await;
}

fn setup(database: &TestDatabase) -> Setup {
    let mut setup = Setup::new(database);
    setup.set("snapshot.mode", "initial");
    setup
}

/// Returns the number of records delivered for each row number.
fn counts(database: &TestDatabase) -> HashMap<u64, u32> {
    let topic = format!("{}.claim.events", database.name);
    let mut counts = HashMap::new();
    for record in topic::read_all(&database.services.kafka, &topic) {
        let value: serde_json::Value = serde_json::from_str(&record.value_text()).unwrap();
        *counts.entry(value["n"].as_u64().unwrap()).or_default() += 1;
    }
    counts
}

/// Writes rows numbered from `from` until `stop` is set or the table has doubled. Returns the next
/// unused number.
async fn write_until_stopped(database: &TestDatabase, from: u64, stop: Arc<AtomicBool>) -> u64 {
    let session = database.open_session().await;
    let mut next = from;
    while !stop.load(Ordering::Relaxed) && next < 2 * from {
        session
            .batch_execute(&insert_sql(next, next + 2))
            .await
            .expect("failed to insert rows");
        next += 3;
    }
    next
}

#[tokio::test(flavor = "multi_thread")]
async fn existing_and_concurrent_rows_are_delivered_exactly_once() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let row_count = row_count();
    database.execute(&insert_sql(1, row_count)).await;
    let stop = Arc::new(AtomicBool::new(false));
    let started = Instant::now();
    let setup = setup(&database);
    let (outboxd, next) = tokio::join!(
        async {
            let outboxd = setup.spawn();
            outboxd.wait_until_reading().await;
            stop.store(true, Ordering::Relaxed);
            outboxd
        },
        write_until_stopped(&database, row_count + 1, Arc::clone(&stop)),
    );
    let elapsed = started.elapsed();
    let mut outboxd = outboxd;
    database.wait_until_confirmed().await;
    let delivered = counts(&database);
    let duplicates = delivered.values().filter(|count| **count > 1).count();
    println!(
        "{row_count} existing and {} concurrent rows: streaming after {elapsed:.1?}, {:.0} rows/s, peak memory {} MiB",
        next - 1 - row_count,
        row_count as f64 / elapsed.as_secs_f64(),
        outboxd.peak_memory_kib() / 1024
    );
    let missing = (1..next).filter(|n| !delivered.contains_key(n)).count();
    assert_eq!(
        (missing, duplicates, delivered.len() as u64),
        (0, 0, next - 1)
    );
    let sent = outboxd.metric("outboxd_snapshot_rows_total").await.unwrap();
    assert!(sent >= row_count as f64, "{sent}");
    assert_eq!(outboxd.metric("outboxd_snapshot_running").await, Some(0.0));
    let log = outboxd.log();
    assert!(
        log.contains("Snapshot: sending ") && log.contains("rows sent and acknowledged"),
        "{log}"
    );
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());

    // A restart resumes from the slot without a snapshot.
    let mut outboxd = setup.start().await;
    assert!(!outboxd.log().contains("Snapshot:"), "{}", outboxd.log());
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
}

/// The topic may be created later, and the snapshot is not restarted in the meantime.
#[tokio::test(flavor = "multi_thread")]
async fn snapshot_waits_for_missing_topic() {
    let kafka = DedicatedKafka::shared_without_topic_creation();
    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    let topic = format!("{}.claim.events", database.name);
    let missing = format!("{}.other.events", database.name);
    topic::create(&kafka.address(), &topic, 1).await;
    database.execute(&insert_sql(1, 100)).await;
    database
        .execute("INSERT INTO outbox VALUES (gen_random_uuid(), 'other', 'k', 't', '{}')")
        .await;
    database.execute(&insert_sql(101, 200)).await;
    let mut setup = setup(&database);
    setup.set("outboxd.poison.policy", "dead-letter");
    setup.set("producer.override.topic.metadata.propagation.max.ms", "300");
    let mut outboxd = setup.spawn();
    outboxd.wait_for_log("create the topic").await;
    outboxd.wait_for_log("Not delivering: event ").await;
    topic::create(&kafka.address(), &missing, 1).await;
    outboxd.wait_until_reading().await;
    assert_eq!(topic::count(&kafka.address(), &missing), 1);
    let delivered = counts(&database);
    assert_eq!(delivered.len(), 200);
    assert!(delivered.values().all(|count| *count <= 2), "{delivered:?}");
    let log = outboxd.log();
    assert_eq!(log.matches("Snapshot: sending").count(), 1, "{log}");
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
}

#[tokio::test(flavor = "multi_thread")]
async fn unreadable_row_is_identified_by_preceding_event() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    database.execute(ADD_UNSENDABLE_COLUMN).await;
    // The first fetch returns 50 rows.
    database.execute(&insert_sql(1, 49)).await;
    let last = database.insert_event("k", r#"{"n": 50}"#).await.to_string();
    database
        .execute(
            "INSERT INTO outbox (id, aggregate_type, aggregate_id, type, payload, more)
             VALUES (gen_random_uuid(), 'claim', 'k', 't', '{}', '5')",
        )
        .await;
    let (code, output) = setup(&database).run_until_exit();
    assert_eq!(code, 3, "{output}");
    let expected = format!("could not read rows from table public.outbox after event {last}");
    assert!(output.contains(&expected), "{output}");
}

/// A size limit that is too small for any record.
const TINY_SIZE_LIMIT: &str = "10";

/// The server shuts down only once every session has ended (rule R11).
#[tokio::test(flavor = "multi_thread")]
async fn row_with_a_rejected_dead_letter_blocks_the_snapshot_but_not_a_smart_shutdown() {
    let postgres = DedicatedPostgres::start();
    let database = TestDatabase::with_outbox(Services::shared().with_postgres(&postgres)).await;
    let kafka = &database.services.kafka;
    let dead_letter_topic = format!("{}.dead", database.name);
    topic::create_with_max_message_bytes(kafka, &dead_letter_topic, TINY_SIZE_LIMIT).await;
    database.execute(&insert_sql(1, 100)).await;
    database.execute(BAD_ROW).await;
    database.execute(&insert_sql(101, 110)).await;

    let mut setup = setup(&database);
    setup.set("outboxd.poison.policy", "dead-letter");
    setup.set("outboxd.poison.topic", &dead_letter_topic);
    let outboxd = setup.spawn();
    wait_for_bad_row(&setup, &outboxd).await;
    assert_eq!(
        counts(&database),
        HashMap::from_iter((1..=100).map(|n| (n, 1)))
    );
    let pending = outboxd.metric("outboxd_snapshot_pending_rows").await;
    assert_eq!(pending, Some(11.0));

    send_signal(&postgres.pid(), "TERM");
    let terminate_self = "SELECT pg_terminate_backend(pg_backend_pid())";
    let outcome = database.client.batch_execute(terminate_self).await;
    outcome.expect_err("the session should be terminated");
    eventually("the server stops", async || {
        (!postgres.data_dir().join("postmaster.pid").exists()).then_some(())
    })
    .await;
    assert_eq!(outboxd.exit_status(), None, "{}", outboxd.log());
    postgres.restart(&[]);
}

#[tokio::test(flavor = "multi_thread")]
async fn envelopes_follow_the_table_list_and_have_generated_columns() {
    let database = TestDatabase::empty(Services::shared()).await;
    let sql = "CREATE TABLE a (id int PRIMARY KEY, twice int GENERATED ALWAYS AS (id * 2) STORED);
               CREATE TABLE b (LIKE a INCLUDING ALL);
               CREATE TABLE emptied (LIKE a INCLUDING ALL);
               INSERT INTO a VALUES (1); INSERT INTO b VALUES (1);
               INSERT INTO emptied VALUES (1); DELETE FROM emptied";
    database.execute(sql).await;

    let mut setup = Setup::minimal(&database);
    setup.set("topic.prefix", &database.name);
    setup.set("table.include.list", "public.b,public.a,public.emptied");
    setup.set(
        "value.converter",
        "org.apache.kafka.connect.json.JsonConverter",
    );
    setup.set("value.converter.schemas.enable", "false");
    let _outboxd = setup.start().await;

    for (table, marker) in [("b", "first"), ("a", "last")] {
        let topic = format!("{}.public.{table}", database.name);
        let records = topic::read_until(&database.services.kafka, &topic, |records| {
            !records.is_empty()
        });
        let value: serde_json::Value = serde_json::from_str(&records[0].value_text()).unwrap();
        assert_eq!(value["source"]["snapshot"], marker);
        assert_eq!(value["after"]["twice"], 2);
    }
}
