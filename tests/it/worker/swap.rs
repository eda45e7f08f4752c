//! Replaces Kafka Connect with outboxd and back, under load, with no step besides the swap.

use std::collections::HashSet;

use serde_json::Value;

use crate::commands::teardown::assert_slot_and_state_stay;
use crate::support::connect::ConnectWorker;
use crate::support::database::TestDatabase;
use crate::support::outboxd::Setup;
use crate::support::services::{DedicatedKafka, Services};
use crate::support::topic::{self, Record};
use crate::support::worker::{RestApi, WorkerSetup, example_connector};
use crate::support::workload::{Workload, verify_delivery};
use crate::support::{deduplicate, eventually};

const STRING_CONVERTER: &str = "org.apache.kafka.connect.storage.StringConverter";
/// The minimum number of events that are delivered in each phase.
const EVENTS_PER_PHASE: i64 = 500;

async fn wait_for_phase(kafka: &str, events: &str) {
    let before = topic::count(kafka, events);
    eventually("events are delivered", async || {
        (topic::count(kafka, events) > before + EVENTS_PER_PHASE).then_some(())
    })
    .await;
}

/// Writes an event, and returns the topic's IDs once it has arrived.
async fn deliver_event(database: &TestDatabase) -> Vec<String> {
    let id = database.insert_event("CLM-1", "{}").await.to_string();
    let events = format!("{}.claim.events", database.name);
    let has_arrived = |records: &[Record]| records.last().is_some_and(|it| it.id() == id);
    let records = topic::read_until(&database.services.kafka, &events, has_arrived);
    records.iter().map(Record::id).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn connectors_registered_once_survive_a_swap_in_each_direction() {
    let kafka = DedicatedKafka::start_with(&["--prop", "num.partitions=3"]);
    let (brokers, services) = (kafka.address(), Services::shared().with_kafka(&kafka));
    let connect = ConnectWorker::start(&kafka);
    let database = TestDatabase::with_outbox(services.clone()).await;
    let events = format!("{}.load.events", database.name);
    let mut first = example_connector(&database);
    for key in ["key.converter", "value.converter"] {
        first.insert(key.to_owned(), STRING_CONVERTER.into());
    }
    let other_database = TestDatabase::with_outbox(services).await;
    let mut second = example_connector(&other_database);
    // Debezium waits two minutes if another connector has the same prefix.
    second.insert("topic.prefix".to_owned(), "second".into());
    // Without an offset, Debezium would send this connector's table again.
    second.insert("snapshot.mode".to_owned(), "initial".into());

    connect.start_connector(&first).await;
    let load = Workload::start_throttled(&database, 2).await;
    wait_for_phase(&brokers, &events).await;

    // While Connect is in the group, outboxd writes and starts nothing.
    let setup = WorkerSetup::in_group(&brokers, "connect");
    let stored = setup.config_records().len();
    let check = setup.run_command(&["check"]);
    check.assert_exit(1, &["errors: 0, waiting: 1"]);
    assert!(!check.stdout.contains("pg_terminate_backend"), "{check}");

    let mut worker = setup.start().await;
    worker.api.wait_for_cause("source_in_use").await;
    // A rolling update stops Connect only after these probes pass.
    worker.api.get("/health").await;
    worker.api.get("/health/ready?connectors=any").await;
    let (code, refusal) = worker.api.register("second", &second).await;
    assert_eq!(code, 503, "{refusal}");
    for (method, path) in [
        ("PUT", "/connectors/test/pause"),
        ("DELETE", "/connectors/test"),
    ] {
        let (code, refusal) = worker.api.request(method, path, &Value::Null).await;
        assert_eq!(code, 503, "{method} {path}: {refusal}");
    }
    wait_for_phase(&brokers, &events).await;
    assert_eq!(setup.config_records().len(), stored);
    let sessions = "SELECT count(*)::text FROM pg_stat_activity
                    WHERE datname = current_database() AND application_name LIKE 'outboxd%'";
    assert_eq!(database.query_text(sessions).await.as_deref(), Some("0"));

    drop(connect);
    wait_for_phase(&brokers, &events).await;
    let (code, response) = worker.api.register("second", &second).await;
    assert_eq!(code, 201, "{response}");
    deliver_event(&other_database).await;
    let sent_by_outboxd = deliver_event(&other_database).await;
    // This makes the offset that Debezium stored unusable.
    database.wait_for_wal_release().await;
    assert_eq!(worker.process.stop().await, 0);

    let connect = ConnectWorker::start(&kafka);
    let api = RestApi::at(connect.address());
    api.wait_until_ready().await;
    wait_for_phase(&brokers, &events).await;
    let sent_by_both = deliver_event(&other_database).await;
    assert_eq!(sent_by_both.len(), sent_by_outboxd.len() + 1);
    assert_eq!(deduplicate(sent_by_both).len(), 3);
    assert_eq!(
        api.get("/connectors/second/config").await["slot.name"],
        other_database.name
    );

    let written = load.finish(&database).await;
    let records = eventually("the remaining events are delivered", async || {
        let records = topic::read_all(&brokers, &events);
        let ids: HashSet<String> = records.iter().map(Record::id).collect();
        written.is_subset(&ids).then_some(records)
    })
    .await;
    let verdict = verify_delivery(&written, &records);
    println!("swap under load: {} events; {verdict:?}", written.len());
    assert_eq!(
        (verdict.missing, verdict.unexpected, verdict.out_of_order),
        (0, 0, 0)
    );

    // A file without the worker's settings does not reveal that the connector is still registered.
    connect.stop_connector().await;
    database.wait_until_slot_is_free().await;
    assert_slot_and_state_stay(&Setup::new(&database), &database).await;
}
