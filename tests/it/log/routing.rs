//! Selection and ordering of the rows that become events.

use crate::support::database::TestDatabase;
use crate::support::outboxd::Setup;
use crate::support::services::Services;
use crate::support::topic::{self, Record};

/// Runs the statements while outboxd is streaming and returns the records in the claim topic.
async fn run_and_collect(statements: &[&str]) -> Vec<Record> {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let _outboxd = Setup::new(&database).start().await;
    for statement in statements {
        database.execute(statement).await;
    }
    // A final event ensures that the topic exists and marks the end of the records.
    database.insert_event("last", "{}").await;
    database.wait_until_confirmed().await;
    let mut records = topic::read_all(
        &database.services.kafka,
        &format!("{}.claim.events", database.name),
    );
    let last = records.pop().expect("the topic should not be empty");
    assert_eq!(last.key_text(), "last");
    records
}

fn keys(records: &[Record]) -> Vec<String> {
    records.iter().map(Record::key_text).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn row_deleted_in_same_transaction_produces_one_event() {
    let records = run_and_collect(&[
        "BEGIN; INSERT INTO outbox VALUES (gen_random_uuid(), 'claim', 'brief', 't', '{}'); DELETE FROM outbox; COMMIT",
        "INSERT INTO outbox VALUES (gen_random_uuid(), 'claim', 'kept', 't', '{}')",
        "UPDATE outbox SET type = 'changed'",
        "DELETE FROM outbox",
        "TRUNCATE outbox",
    ])
    .await;
    assert_eq!(keys(&records), ["brief", "kept"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn interleaved_transactions_are_delivered_in_commit_order() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let _outboxd = Setup::new(&database).start().await;
    let slow = database.open_session().await;
    let insert = |key: &str| {
        format!("INSERT INTO outbox VALUES (gen_random_uuid(), 'claim', '{key}', 't', '{{}}')")
    };
    slow.batch_execute(&format!("BEGIN; {}", insert("A1")))
        .await
        .unwrap();
    database.execute(&insert("B")).await;
    slow.batch_execute(&format!("{}; COMMIT", insert("A2")))
        .await
        .unwrap();
    database.wait_until_confirmed().await;
    let records = topic::read_all(
        &database.services.kafka,
        &format!("{}.claim.events", database.name),
    );
    assert_eq!(keys(&records), ["B", "A1", "A2"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn copy_rows_sharing_an_lsn_are_all_delivered() {
    let records = run_and_collect(&[
        "CREATE TABLE staged AS SELECT gen_random_uuid() AS id, 'claim' AS aggregate_type, 'k' || i AS aggregate_id, 't' AS type, '{}'::jsonb AS payload, now() AS created_at FROM generate_series(1, 500) AS i",
        "COPY staged TO PROGRAM 'cat > /tmp/outboxd-copy-$PPID'",
        "COPY outbox FROM PROGRAM 'cat /tmp/outboxd-copy-$PPID; rm /tmp/outboxd-copy-$PPID'",
    ])
    .await;
    let expected: Vec<String> = (1..=500).map(|i| format!("k{i}")).collect();
    assert_eq!(keys(&records), expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn other_published_tables_are_ignored() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    database
        .execute(&format!(
            "CREATE TABLE other (payload text);
             CREATE PUBLICATION {} FOR TABLE outbox, other WITH (publish = 'insert')",
            database.name
        ))
        .await;
    let mut setup = Setup::new(&database);
    setup.set("publication.autocreate.mode", "disabled");
    let _outboxd = setup.start().await;
    database
        .execute("INSERT INTO other SELECT 'x' FROM generate_series(1, 1000)")
        .await;
    database.insert_event("CLM-1", "{}").await;
    database.wait_until_confirmed().await;
    let records = topic::read_all(
        &database.services.kafka,
        &format!("{}.claim.events", database.name),
    );
    assert_eq!(keys(&records), ["CLM-1"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn events_from_existing_and_new_partitions_are_delivered() {
    let database = TestDatabase::empty(Services::shared()).await;
    database
        .execute(
            "CREATE TABLE outbox (id uuid, aggregate_type text, aggregate_id text, type text, payload jsonb, n int)
                 PARTITION BY RANGE (n);
             CREATE TABLE outbox_1 PARTITION OF outbox FOR VALUES FROM (0) TO (10)",
        )
        .await;
    let mut outboxd = Setup::new(&database).start().await;
    let event = |key: &str, n: u32| {
        format!(
            "INSERT INTO outbox VALUES (gen_random_uuid(), 'claim', '{key}', 't', '{{}}', {n});"
        )
    };
    database.execute(&event("first", 1)).await;
    database
        .execute(&format!(
            "CREATE TABLE outbox_2 PARTITION OF outbox FOR VALUES FROM (10) TO (20);
             {} TRUNCATE outbox_1; DROP TABLE outbox_1; {}",
            event("second", 11),
            event("third", 12)
        ))
        .await;
    database.wait_until_confirmed().await;
    let records = topic::read_all(
        &database.services.kafka,
        &format!("{}.claim.events", database.name),
    );
    assert_eq!(keys(&records), ["first", "second", "third"]);
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
}

#[tokio::test(flavor = "multi_thread")]
async fn added_column_is_ignored_and_missing_column_is_reported() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut setup = Setup::new(&database);
    setup.set("outboxd.on.fatal", "exit");
    let mut outboxd = setup.start().await;
    database.insert_event("before", "{}").await;
    database
        .execute("ALTER TABLE outbox ADD COLUMN tenant text DEFAULT 'x'")
        .await;
    database.insert_event("after", "{}").await;
    database.wait_until_confirmed().await;

    database
        .execute("ALTER TABLE outbox RENAME COLUMN aggregate_id TO renamed")
        .await;
    database
        .execute("INSERT INTO outbox (id, aggregate_type, renamed, type, payload) VALUES (gen_random_uuid(), 'claim', 'waits', 't', '{}')")
        .await;
    assert_eq!(outboxd.wait_for_exit().await, 1);
    // The slot has not advanced, so the next start fails on the same row.
    let mut restarted = setup.spawn();
    assert_eq!(restarted.wait_for_exit().await, 1);
    for log in [outboxd.log(), restarted.log()] {
        assert!(
            log.contains("aggregate_id") && log.contains("public.outbox"),
            "{log}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn key_partitioning_matches_java_client() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let topic = format!("{}.claim.events", database.name);
    topic::create(&database.services.kafka, &topic, 12).await;
    let _outboxd = Setup::new(&database).start().await;
    // Computed by org.apache.kafka.clients.producer.internals.BuiltInPartitioner:
    // toPositive(murmur2(key)) % 12.
    let expected = [
        ("21", -973932308_i32),
        ("foobar", -790332482),
        ("a-little-bit-long-string", -985981536),
        // An empty key is hashed like any other.
        ("", 275646681),
    ];
    for (key, _) in expected {
        database.insert_event(key, "{}").await;
    }
    database.wait_until_confirmed().await;
    let records = topic::read_all(&database.services.kafka, &topic);
    for (key, hash) in expected {
        let record = records
            .iter()
            .find(|record| record.key_text() == key)
            .expect("the event should be delivered");
        assert_eq!(record.partition, (hash & 0x7fff_ffff) % 12, "{key}");
    }
}
