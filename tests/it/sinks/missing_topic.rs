//! An unauthorised topic or a missing partition blocks its events without losing any.

use crate::support::database::TestDatabase;
use crate::support::deduplicate;
use crate::support::outboxd::{Setup, State};
use crate::support::services::{DedicatedKafka, Services, run_dev_script};
use crate::support::topic::{self, Record};

fn insert_event_sql(aggregate_type: &str, key: &str) -> String {
    format!(
        "INSERT INTO outbox (id, aggregate_type, aggregate_id, type, payload)
         VALUES (gen_random_uuid(), '{aggregate_type}', '{key}', 't', '{{}}');"
    )
}

fn read_keys(kafka: &DedicatedKafka, topic: &str) -> Vec<String> {
    let records = topic::read_all(&kafka.address(), topic);
    records.iter().map(Record::key_text).collect()
}

/// Writes events to two topics, the second of which is unusable until the fix is applied. Asserts
/// that readiness reports the expected text and that all events are delivered afterwards.
async fn assert_blocks_until_fixed(
    kafka: &DedicatedKafka,
    database: &TestDatabase,
    expected: &[&str],
    fix: impl AsyncFnOnce(&str),
) {
    let [first, second] =
        ["first", "second"].map(|kind| format!("{}.{kind}.events", database.name));
    let mut outboxd = Setup::new(database).start().await;
    database
        .execute(&format!(
            "{} {} {} {}",
            insert_event_sql("first", "1"),
            insert_event_sql("second", "2").replace(
                "gen_random_uuid()",
                "'00000000-0000-0000-0000-000000000002'"
            ),
            insert_event_sql("second", "3"),
            insert_event_sql("first", "4"),
        ))
        .await;
    outboxd.wait_for_state(State::Failed).await;
    let body = outboxd.wait_for_ready_status(503).await;
    let event_description = "event 00000000-0000-0000-0000-000000000002 from table public.outbox";
    for fragment in expected.iter().chain(&[event_description, second.as_str()]) {
        assert!(body.contains(fragment), "{fragment} not found in {body}");
    }
    assert!(!database.is_confirmed(&database.wal_end().await).await);

    fix(&second).await;
    database.wait_until_confirmed().await;
    outboxd.wait_for_ready_status(200).await;
    assert_eq!(read_keys(kafka, &second), ["2", "3"]);
    // Other in-flight events may have been resent once to isolate the failing event.
    let first_keys = read_keys(kafka, &first);
    assert!(first_keys.len() <= 4, "{first_keys:?}");
    assert_eq!(deduplicate(first_keys), ["1", "4"]);
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
}

#[tokio::test(flavor = "multi_thread")]
async fn unauthorised_topic_is_reported_and_retried_until_granted() {
    let kafka = DedicatedKafka::shared_without_topic_creation();
    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    for kind in ["first", "second"] {
        let topic = format!("{}.{kind}.events", database.name);
        topic::create(&kafka.address(), &topic, 1).await;
    }
    // Once a topic has an ACL, all other operations on it are denied.
    let second = format!("{}.second.events", database.name);
    let readers = ["--allow-principal", "User:*", "--operation", "Read"];
    let add_acl = ["--add", "--topic", &second];
    kafka.run_tool("acls", &[&add_acl[..], &readers].concat());
    assert_blocks_until_fixed(
        &kafka,
        &database,
        &["grant the client Write"],
        async |second| {
            let writers = ["--allow-principal", "User:*", "--operation", "Write"];
            kafka.run_tool(
                "acls",
                &[&["--add", "--topic", second][..], &writers].concat(),
            );
        },
    )
    .await;
}

/// Asserts that a fixable topic error produces no dead letters, which are for poison events only.
async fn assert_no_dead_letters(
    prepare: impl AsyncFnOnce(&TestDatabase, &str, &mut Setup),
    fragment: &str,
    fix: impl AsyncFnOnce(&str, &str),
) {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let kafka = &database.services.kafka;
    let topic = format!("{}.claim.events", database.name);
    let mut setup = Setup::new(&database);
    setup.set("outboxd.poison.policy", "dead-letter");
    setup.set("outboxd.poison.topic", &format!("{}.dead", database.name));
    prepare(&database, &topic, &mut setup).await;
    let mut outboxd = setup.start().await;
    for key in ["1", "2", "1"] {
        database.insert_event(key, "{}").await;
    }
    outboxd.wait_for_state(State::Failed).await;
    let body = outboxd.wait_for_ready_status(503).await;
    assert!(body.contains(fragment) && body.contains(&topic), "{body}");

    fix(kafka, &topic).await;
    // Restart rather than wait for the automatic retry.
    outboxd.restart_connector().await;
    database.wait_until_confirmed().await;
    let records = topic::read_all(kafka, &topic);
    let record_keys: Vec<String> = records.iter().map(Record::key_text).collect();
    assert_eq!(record_keys, ["1", "2", "1"]);
    let dead_letters = outboxd.metric("outboxd_dead_letters_total").await;
    assert_eq!(dead_letters, Some(0.0));
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
}

#[tokio::test(flavor = "multi_thread")]
async fn partition_added_late_causes_no_dead_letters() {
    assert_no_dead_letters(
        async |database, topic, setup| {
            let add_column = "ALTER TABLE outbox ADD COLUMN place int NOT NULL DEFAULT 1";
            database.execute(add_column).await;
            topic::create(&database.services.kafka, topic, 1).await;
            setup.set(
                "transforms.outbox.table.fields.additional.placement",
                "place:partition",
            );
        },
        "add partitions",
        async |kafka, topic| {
            let partitions = ["--alter", "--topic", topic, "--partitions", "2"];
            let topics = ["topics", "--bootstrap-server", kafka];
            run_dev_script("servers/kafka-tool", &[&topics[..], &partitions].concat());
        },
    )
    .await;
}
