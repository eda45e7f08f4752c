//! Heartbeats match those of a real Debezium, and event delivery does not depend on them.

use serde_json::Value;

use crate::support::connect::ConnectWorker;
use crate::support::database::TestDatabase;
use crate::support::eventually;
use crate::support::outboxd::Setup;
use crate::support::services::{DedicatedKafka, Services};
use crate::support::topic::{self, Record};

const INTERVAL_MS: &str = "300";

/// Partition, key, value and headers.
type Content = (i32, String, Value, Vec<(String, Option<Vec<u8>>)>);

/// Returns the content of a heartbeat without its timestamp.
fn content(record: &Record) -> Content {
    let mut value: Value =
        serde_json::from_str(&record.value_text()).expect("the heartbeat should be valid JSON");
    let time = match value.get("payload") {
        Some(_) => &mut value["payload"]["ts_ms"],
        None => &mut value["ts_ms"],
    };
    let millis = time.as_i64().expect("ts_ms should be an integer");
    // `ts_ms` must be within a minute of the record timestamp.
    assert!(
        millis.abs_diff(record.timestamp.expect("missing record timestamp")) < 60_000,
        "{millis} {:?}",
        record.timestamp
    );
    *time = Value::Null;
    let headers = record.headers.clone();
    (record.partition, record.key_text(), value, headers)
}

#[tokio::test(flavor = "multi_thread")]
async fn heartbeat_records_match_debezium() {
    let kafka = DedicatedKafka::start_with(&["--prop", "num.partitions=3"]);
    let connect = ConnectWorker::start(&kafka);
    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    database.execute("CREATE TABLE beats (n int)").await;
    for (schemas, transforms) in [("true", "outbox"), ("false", "stamp,outbox,elsewhere")] {
        let mut setup = Setup::new(&database);
        for part in ["key", "value"] {
            let converter = format!("{part}.converter");
            setup.set(&converter, "org.apache.kafka.connect.json.JsonConverter");
            setup.set(&format!("{converter}.schemas.enable"), schemas);
        }
        setup.set("heartbeat.interval.ms", INTERVAL_MS);
        setup.set("heartbeat.action.query", "INSERT INTO beats VALUES (1)");
        // A different prefix gives Debezium separate offsets.
        setup.set("topic.prefix", &format!("golden-{schemas}"));
        setup.set("topic.heartbeat.prefix", &format!("beat-{schemas}"));
        setup.set("transforms", transforms);
        for (name, value) in [
            (
                "stamp.type",
                "org.apache.kafka.connect.transforms.InsertHeader",
            ),
            ("stamp.header", "from"),
            ("stamp.value.literal", "claims"),
            (
                "elsewhere.type",
                "org.apache.kafka.connect.transforms.RegexRouter",
            ),
            ("elsewhere.regex", "beat-(.*)"),
            ("elsewhere.replacement", "other-$1"),
        ] {
            setup.set(&format!("transforms.{name}"), value);
        }
        let topic = match schemas {
            "true" => "beat-true.golden-true",
            _ => "other-false.golden-false",
        };
        let wait_for_heartbeats = async |more_than: usize| {
            eventually("heartbeats arrive", async || {
                if !topic::exists(&kafka.address(), topic) {
                    return None;
                }
                let records = topic::read_all(&kafka.address(), topic);
                (records.len() > more_than + 2).then_some(records)
            })
            .await
        };
        connect.resume_connector(&setup.connector).await;
        // Debezium checks whether a heartbeat is due whenever it receives a change.
        database.insert_event("CLM-1", "{}").await;
        wait_for_heartbeats(0).await;
        connect.stop_connector().await;
        let debezium_records = topic::read_all(&kafka.address(), topic);
        let count_actions = "SELECT count(*)::text FROM beats";
        let actions_before = database.query_text(count_actions).await;
        assert_ne!(actions_before.as_deref(), Some("0"));

        let mut outboxd = setup.start().await;
        let records = wait_for_heartbeats(debezium_records.len()).await;
        assert_eq!(outboxd.stop().await, 0);
        assert_ne!(database.query_text(count_actions).await, actions_before);
        let expected = content(&debezium_records[0]);
        println!("heartbeat: {expected:?}");
        for record in &records {
            assert_eq!(content(record), expected);
        }
        database
            .execute(&format!(
                "SELECT pg_drop_replication_slot('{}')",
                database.name
            ))
            .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_heartbeats_do_not_block_delivery() {
    let kafka = DedicatedKafka::shared_without_topic_creation();
    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    let events = format!("{}.claim.events", database.name);
    topic::create(&kafka.address(), &events, 1).await;
    let mut setup = Setup::new(&database);
    setup.set("heartbeat.interval.ms", INTERVAL_MS);
    setup.set("heartbeat.action.query", "INSERT INTO beats VALUES (1)");
    setup.set("producer.override.topic.metadata.propagation.max.ms", "300");
    let mut outboxd = setup.start().await;
    outboxd.wait_for_log("A heartbeat failed").await;
    outboxd.wait_for_log("heartbeat.action.query").await;
    database.insert_event("CLM-1", "{}").await;
    database.wait_until_confirmed().await;
    database.execute("CREATE TABLE beats (n int)").await;
    outboxd.wait_for_log("__debezium-heartbeat.golden").await;
    topic::create(&kafka.address(), "__debezium-heartbeat.golden", 1).await;
    eventually("the next heartbeat arrives", async || {
        let count = topic::count(&kafka.address(), "__debezium-heartbeat.golden");
        (count > 0).then_some(())
    })
    .await;
    outboxd.wait_for_ready_status(200).await;
    assert_eq!(topic::count(&kafka.address(), &events), 1);
    assert_eq!(outboxd.reconnects().await, 0);
    let warnings = outboxd.warnings_except_timeouts();
    assert!(warnings.len() <= 4, "{warnings:?}");
    assert_eq!(outboxd.stop().await, 0);
}
