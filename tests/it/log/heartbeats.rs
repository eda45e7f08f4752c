//! Heartbeats are those of the real Debezium, and no event depends on them.

use serde_json::Value;

use crate::support::connect::Connect;
use crate::support::database::TestDatabase;
use crate::support::eventually;
use crate::support::outboxd::Setup;
use crate::support::services::{OwnKafka, Services};
use crate::support::topic::{self, Record};

const EVERY: &str = "300";

/// Partition, key, value and headers.
type Content = (i32, String, Value, Vec<(String, Option<Vec<u8>>)>);

/// All there is to a heartbeat but when it was.
fn content(record: &Record) -> Content {
    let mut value: Value = serde_json::from_str(&record.value_text()).expect("JSON");
    let time = match value.get("payload") {
        Some(_) => &mut value["payload"]["ts_ms"],
        None => &mut value["ts_ms"],
    };
    let millis = time.as_i64().expect("when it was");
    // Within a minute of what the broker knows.
    assert!(
        millis.abs_diff(record.timestamp.expect("a timestamp")) < 60_000,
        "{millis} {:?}",
        record.timestamp
    );
    *time = Value::Null;
    let headers = record.headers.clone();
    (record.partition, record.key_text(), value, headers)
}

#[tokio::test(flavor = "multi_thread")]
async fn they_are_what_debezium_sends() {
    let kafka = OwnKafka::start_with(&["--prop", "num.partitions=3"]);
    let connect = Connect::start(&kafka);
    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    database.execute("CREATE TABLE beats (n int)").await;
    for (schemas, transforms) in [("true", "outbox"), ("false", "stamp,outbox,elsewhere")] {
        let mut setup = Setup::of(&database);
        for part in ["key", "value"] {
            let converter = format!("{part}.converter");
            setup.set(&converter, "org.apache.kafka.connect.json.JsonConverter");
            setup.set(&format!("{converter}.schemas.enable"), schemas);
        }
        setup.set("heartbeat.interval.ms", EVERY);
        setup.set("heartbeat.action.query", "INSERT INTO beats VALUES (1)");
        // Other offsets of Debezium's.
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
        let beats = async |more_than: usize| {
            eventually("heartbeats come", async || {
                if !topic::exists(&kafka.address(), topic) {
                    return None;
                }
                let records = topic::read_all(&kafka.address(), topic);
                (records.len() > more_than + 2).then_some(records)
            })
            .await
        };
        connect.run_again(&setup.connector).await;
        // Debezium looks for whether one is due whenever something comes.
        database.event("CLM-1", "{}").await;
        beats(0).await;
        connect.stop_connector().await;
        let by_debezium = topic::read_all(&kafka.address(), topic);
        let acted = "SELECT count(*)::text FROM beats";
        let acted_before = database.ask(acted).await;
        assert_ne!(acted_before.as_deref(), Some("0"));

        let mut outboxd = setup.start().await;
        let records = beats(by_debezium.len()).await;
        assert_eq!(outboxd.stop().await, 0);
        assert_ne!(database.ask(acted).await, acted_before);
        let expected = content(&by_debezium[0]);
        println!("a heartbeat: {expected:?}");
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
async fn ones_that_fail_hold_nothing_up() {
    let kafka = OwnKafka::start_with(&["--prop", "auto.create.topics.enable=false"]);
    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    let events = format!("{}.claim.events", database.name);
    topic::create(&kafka.address(), &events, 1).await;
    let mut setup = Setup::of(&database);
    setup.set("heartbeat.interval.ms", EVERY);
    setup.set("heartbeat.action.query", "INSERT INTO beats VALUES (1)");
    setup.set("producer.override.topic.metadata.propagation.max.ms", "300");
    let mut outboxd = setup.start().await;
    outboxd.says("A heartbeat failed").await;
    outboxd.says("heartbeat.action.query").await;
    database.event("CLM-1", "{}").await;
    database.all_confirmed().await;
    database.execute("CREATE TABLE beats (n int)").await;
    outboxd.says("__debezium-heartbeat.golden").await;
    topic::create(&kafka.address(), "__debezium-heartbeat.golden", 1).await;
    eventually("the next one comes", async || {
        let count = topic::count(&kafka.address(), "__debezium-heartbeat.golden");
        (count > 0).then_some(())
    })
    .await;
    outboxd.ready_becomes(200).await;
    assert_eq!(topic::count(&kafka.address(), &events), 1);
    assert_eq!(outboxd.log().matches("Streaming ").count(), 1);
    let complaints = outboxd.complaints();
    assert!(complaints.len() <= 4, "{complaints:?}");
    assert_eq!(outboxd.stop().await, 0);
}
