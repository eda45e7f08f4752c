//! The confirmed LSN never passes an unacknowledged event (rules R1 to R3).
//!
//! This applies even if later events are acknowledged while one topic rejects writes.

use std::collections::BTreeSet;

use crate::support::cluster::DedicatedCluster;
use crate::support::database::TestDatabase;
use crate::support::outboxd::Setup;
use crate::support::second_slot::SecondSlot;
use crate::support::services::Services;
use crate::support::topic::{self, Record};
use crate::support::{deduplicate, eventually};

const SLOW: &str = "slow";

fn insert_sql(aggregate_type: &str, key: &str) -> String {
    format!(
        "INSERT INTO outbox (id, aggregate_type, aggregate_id, type, payload)
         VALUES (gen_random_uuid(), '{aggregate_type}', '{key}', 't', '{{}}');"
    )
}

/// Starts a cluster and stops one broker, so that the `slow` topic, which requires all replicas to
/// be in sync, rejects writes. Returns the cluster, the ID of the stopped broker and a database.
async fn start_with_slow_topic() -> (DedicatedCluster, i32, TestDatabase) {
    let cluster = tokio::task::block_in_place(DedicatedCluster::start);
    let services = Services {
        kafka: cluster.bootstrap_servers(),
        ..Services::shared()
    };
    let database = TestDatabase::with_outbox(services).await;
    let [slow, fast] = topics(&database);
    let min_isr = ("min.insync.replicas", "3");
    topic::create_with_config(&cluster.bootstrap_servers(), &slow, 3, &[min_isr]).await;
    topic::create_replicated(&cluster.bootstrap_servers(), &fast, 1, 3).await;
    let stopped_broker = cluster.wait_for_leader(&slow, 0).await % 3 + 1;
    cluster.broker(stopped_broker).stop(true);
    (cluster, stopped_broker, database)
}

fn topics(database: &TestDatabase) -> [String; 2] {
    [SLOW, "fast"].map(|kind| format!("{}.{kind}.events", database.name))
}

fn keys(records: &[Record]) -> Vec<String> {
    records.iter().map(Record::key_text).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn confirmed_lsn_does_not_pass_event_in_flight() {
    let (cluster, stopped_broker, database) = start_with_slow_topic().await;
    let kafka = cluster.bootstrap_servers();
    let [slow, fast] = topics(&database);
    let mut setup = Setup::new(&database);
    setup.set("outboxd.ready.max.unacknowledged.ms", "250");
    let mut outboxd = setup.start().await;
    let second_slot = SecondSlot::create(&database).await;
    // This transaction writes the first row to the WAL, but commits after another transaction.
    let late = database.open_session().await;
    late.batch_execute(&format!("BEGIN; {}", insert_sql(SLOW, "A1")))
        .await
        .unwrap();
    database.execute(&insert_sql("fast", "B")).await;
    let pending = uuid::Uuid::new_v4();
    let last = insert_sql(SLOW, "A2").replace("gen_random_uuid()", &format!("'{pending}'"));
    late.batch_execute(&format!("{last} COMMIT")).await.unwrap();
    let commit = second_slot
        .commit_lsn(&database, &pending.to_string())
        .await;
    for number in 0..49 {
        database
            .execute(&insert_sql("fast", &number.to_string()))
            .await;
    }
    let has_all_fast_events = async || (topic::count(&kafka, &fast) >= 50).then_some(());
    eventually("all events reach the fast topic", has_all_fast_events).await;
    database.wait_until_read().await;
    assert!(!database.is_confirmed(&commit).await);
    outboxd.kill();
    let mut outboxd = setup.start().await;
    database.wait_until_read().await;
    assert!(!database.is_confirmed(&commit).await);
    let body = outboxd.wait_for_ready_status(503).await;
    for expected in [
        slow.as_str(),
        "2 of 3 replicas are in sync",
        "min.insync.replicas",
    ] {
        assert!(body.contains(expected), "{body}");
    }
    outboxd.wait_for_log("Not delivering").await;

    tokio::task::block_in_place(|| cluster.broker(stopped_broker).restart());
    database.wait_until_confirmed().await;
    // The leader may have stored records from the killed process without acknowledging them.
    let slow_keys = keys(&topic::read_all(&kafka, &slow));
    assert!(slow_keys.len() <= 4, "{slow_keys:?}");
    assert_eq!(deduplicate(slow_keys), ["A1", "A2"]);
    let fast_records = topic::read_all(&kafka, &fast);
    let ids: BTreeSet<String> = fast_records.iter().map(Record::id).collect();
    assert_eq!(ids.len(), 50);
    assert_eq!(outboxd.reconnects().await, 0);
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
}

/// Loads around the batch size, with a small queue.
#[tokio::test(flavor = "multi_thread")]
async fn no_record_is_lost_at_batch_boundaries() {
    const BATCH_SIZE: usize = 100;
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut setup = Setup::new(&database);
    setup.set("max.queue.size", &BATCH_SIZE.to_string());
    setup.worker = Some(format!(
        "producer.batch.num.messages={BATCH_SIZE}\n\
         producer.batch.size=1000000\n\
         producer.linger.ms=5\n\
         producer.client.id={}\n",
        "x".repeat(300)
    ));
    let mut outboxd = setup.start().await;
    let mut expected = Vec::new();
    for (wave, count) in [BATCH_SIZE - 1, BATCH_SIZE, BATCH_SIZE + 1, 5_000]
        .into_iter()
        .enumerate()
    {
        database
            .execute(&format!(
                "INSERT INTO outbox SELECT gen_random_uuid(), 'claim', 'wave-{wave}-' || i, 't', to_jsonb(repeat('v' || i, 400))
                 FROM generate_series(1, {count}) AS i"
            ))
            .await;
        expected.extend((1..=count).map(|i| {
            let value = format!("\"{}\"", format!("v{i}").repeat(400));
            (format!("wave-{wave}-{i}"), value)
        }));
        database.wait_until_confirmed().await;
    }
    // The second record does not fit in the same batch as the first.
    for (key, size) in [("large", 990_000), ("next", 30_000)] {
        database
            .execute(&format!(
                "INSERT INTO outbox VALUES (gen_random_uuid(), 'claim', '{key}', 't', to_jsonb(repeat('x', {size})))"
            ))
            .await;
        expected.push((key.to_owned(), format!("\"{}\"", "x".repeat(size))));
    }
    database.wait_until_confirmed().await;
    let records = topic::read_all(
        &database.services.kafka,
        &format!("{}.claim.events", database.name),
    );
    let actual: Vec<(String, String)> = records
        .iter()
        .map(|record| (record.key_text(), record.value_text()))
        .collect();
    assert!(
        actual == expected,
        "records should arrive once, in order and unchanged"
    );
    assert!(
        outboxd.warnings_except_timeouts().is_empty(),
        "{:?}",
        outboxd.warnings_except_timeouts()
    );
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
}
