//! Connectors and positions stay in their topics, or their loss is reported.

use serde_json::Value;

use crate::support::database::TestDatabase;
use crate::support::mysql::{OUTBOX_DDL, Outbox, Server};
use crate::support::request_proxy::RequestProxy;
use crate::support::services::{DedicatedKafka, Services};
use crate::support::worker::{WorkerSetup, example_connector, registrable};
use crate::support::{eventually, topic};

#[tokio::test(flavor = "multi_thread")]
async fn early_end_of_a_partition_hides_no_record() {
    let kafka = DedicatedKafka::borrow();
    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    let proxy = RequestProxy::start(&kafka, "unused".to_owned()).await;
    proxy.end_partitions_early();
    let setup = WorkerSetup::in_group(&proxy.address(), &database.name);

    let mut worker = setup.start().await;
    let (code, response) = worker
        .api
        .register("test", &example_connector(&database))
        .await;
    assert_eq!(code, 201, "{response}");
    worker.api.wait_for_state("test", "RUNNING").await;
    assert_eq!(worker.process.stop().await, 0);

    let worker = setup.start().await;
    for (action, state) in [("pause", "PAUSED"), ("resume", "RUNNING")] {
        let path = format!("/connectors/test/{action}");
        worker.api.expect("PUT", &path, &Value::Null).await;
        worker.api.wait_for_state("test", state).await;
    }

    database.insert_event("CLM-1", "{}").await;
    database.wait_until_confirmed().await;
    let audit = setup.run_command(&["audit", "connector:test", "--all"]);
    audit.assert_exit(0, &["delivered      1"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn expired_config_topic_is_a_problem_until_it_is_compacted() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let kafka = &database.services.kafka;
    let setup = WorkerSetup::new(&database);
    let configs = &setup.environment["CONFIG_STORAGE_TOPIC"];
    topic::create(kafka, configs, 1).await;
    setup.store("lost", &example_connector(&database));
    topic::delete_all_records(kafka, configs).await;
    setup.store("kept", &example_connector(&database));
    setup
        .run_command(&["check"])
        .assert_exit(1, &["have expired"]);

    let worker = setup.start().await;
    worker.api.wait_for_cause("state_expired").await;
    let health = async || worker.api.request("GET", "/health", &Value::Null).await.0;
    assert_eq!(health().await, 503);
    worker.api.wait_for_state("kept", "RUNNING").await;

    topic::set_config(kafka, configs, "cleanup.policy", "compact").await;
    eventually("the worker is healthy", async || {
        (health().await == 200).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn expired_position_opens_a_gap() {
    let outbox = Outbox::new().await;
    topic::create(&outbox.kafka, &outbox.offsets_topic, 1).await;
    assert_eq!(outbox.start().await.stop().await, 0);
    outbox.insert("ORD-1", "{}").await;
    topic::delete_all_records(&outbox.kafka, &outbox.offsets_topic).await;

    let outboxd = outbox.start().await;
    outboxd.wait_for_cause("state_expired").await;
    outboxd.wait_for_cause("gap_open").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn position_is_stored_with_the_workers_login() {
    let kafka = DedicatedKafka::shared_secured();
    let services = Services::without_postgres().with_kafka(&kafka);
    let outbox = Outbox::with_services(&Server::shared(), OUTBOX_DDL, services).await;
    let worker = WorkerSetup::in_group(&outbox.kafka, &outbox.name)
        .start()
        .await;

    // This listener has no TLS, so the producer can do nothing.
    let mut config = registrable(&outbox.setup);
    config.insert(
        "producer.override.security.protocol".to_owned(),
        "SSL".into(),
    );
    assert_eq!(worker.api.register("test", &config).await.0, 201);
    eventually("the position is stored", async || outbox.stored_offset()).await;
    let id = outbox.insert("ORD-1", "{}").await;

    // A producer for another cluster continues from the worker's position.
    let other = Services::without_postgres().kafka;
    let mut config = registrable(&outbox.setup);
    config.insert(
        "producer.override.bootstrap.servers".to_owned(),
        other.clone().into(),
    );
    worker
        .api
        .expect("PUT", "/connectors/test/config", &config.into())
        .await;
    let records = topic::read_until(&other, &outbox.topic, |records| !records.is_empty());
    assert_eq!(records[0].id(), id.to_string());
}
