//! Follows docs/start/from-strimzi.md from a real Debezium connector to outboxd and back.

mod cluster;

use super::application::Application;
use crate::support::connect::ConnectWorker;
use crate::support::database::TestDatabase;
use crate::support::guide::{Guide, Shell};
use crate::support::services::{DedicatedKafka, Services};
use crate::support::topic::{self, Record};
use crate::support::{deduplicate, eventually};
use cluster::{Cluster, CommandListener};

#[tokio::test(flavor = "multi_thread")]
async fn move_and_way_back_keep_the_keys_and_lose_nothing() {
    let kafka = DedicatedKafka::start();
    let connect = ConnectWorker::start(&kafka);
    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    let mut cluster = Cluster::start(&connect, &database).await;
    let application = Application::start(&database).await;
    application.wait_for_first_record(&database).await;
    // Debezium stores an offset after its snapshot before it confirms a position.
    database.wait_until_confirmed().await;

    let listener = CommandListener::open().await;
    let mut shell = Shell::open(&[
        ("PATH", &listener.search_path()),
        ("CONNECT", "claims-connect"),
        ("NAME", "test"),
        ("IMAGE", "registry.example/outboxd"),
    ]);
    let follow_guide = async {
        let mut guide = Guide::open("docs/start/from-strimzi.md", &[], &mut shell);
        guide.run_through("stopped").await;
        database.wait_until_slot_is_free().await;
        guide.run_through("idle=false").await;
        database.wait_until_confirmed().await;
        guide.run_through("idle=true").await;
        database.wait_until_slot_is_free().await;
        guide.finish().await;
    };
    tokio::select! {
        () = follow_guide => {}
        () = cluster.serve(&listener) => {}
    }
    assert!(cluster.has_set_offsets());

    let brokers = kafka.address();
    let topic = application.topic.clone();
    database.wait_until_confirmed().await;
    let count = application.stop().await;
    let written: Vec<String> = (1..=count).map(|number| number.to_string()).collect();
    let records = eventually("every event arrives", async || {
        let records = topic::read_all(&brokers, &topic);
        let ids = deduplicate(records.iter().map(Record::id));
        (ids.len() == written.len()).then_some(records)
    })
    .await;

    let payload = |record: &Record| {
        let value: serde_json::Value = serde_json::from_str(&record.value_text()).expect("JSON");
        value["payload"].as_str().expect("a payload").to_owned()
    };
    assert_eq!(deduplicate(records.iter().map(payload)), written);
    assert_eq!(deduplicate(records.iter().map(Record::key_text)).len(), 1);
}
