//! Registered connectors across restarts and replicas, and as they come and go.

use serde_json::Value;

use crate::support::database::TestDatabase;
use crate::support::eventually;
use crate::support::outboxd::TIMER_SPEEDUP_VAR;
use crate::support::services::Services;
use crate::support::topic;
use crate::support::worker::{Worker, WorkerSetup, example_connector};

async fn connector_state(worker: &Worker) -> Value {
    let request = worker.api.request("GET", "/health/ready", &Value::Null);
    request.await.1["connectors"][0]["state"].clone()
}

async fn wait_for_health(worker: &Worker, state: &str) {
    eventually(&format!("the connector is {state}"), async || {
        (connector_state(worker).await == state).then_some(())
    })
    .await;
}

/// Returns the value of each series of a metric.
async fn series(worker: &Worker, metric: &str) -> Vec<f64> {
    let text = worker.api.get("/metrics").await;
    let lines = text.as_str().unwrap().lines();
    let lines = lines.filter(|line| line.starts_with(&format!("{metric}{{")));
    lines
        .map(|line| line.rsplit(' ').next().unwrap().parse().unwrap())
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn second_replica_follows_stands_by_and_takes_over() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let setup = WorkerSetup::new(&database);
    let mut first = setup.start().await;
    assert_eq!(
        first
            .api
            .register("test", &example_connector(&database))
            .await
            .0,
        201
    );
    wait_for_health(&first, "streaming").await;
    let second = setup.start().await;
    wait_for_health(&second, "standby").await;
    first.process.kill();
    database.insert_event("CLM-1", "{}").await;
    database.wait_until_confirmed().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn standby_does_not_take_over_a_paused_connector() {
    const DELIVERED: &str = "outboxd_events_delivered_total";
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut setup = WorkerSetup::new(&database);
    setup.set(TIMER_SPEEDUP_VAR, "1");
    let replicas = [setup.start().await, setup.start().await];
    let config = example_connector(&database);
    assert_eq!(replicas[0].api.register("test", &config).await.0, 201);
    let is_streaming = async |replica: &Worker| connector_state(replica).await == "streaming";

    for _ in 0..3 {
        let active = eventually("a replica streams", async || {
            let is_first = is_streaming(&replicas[0]).await;
            (is_first || is_streaming(&replicas[1]).await).then_some(usize::from(!is_first))
        })
        .await;
        let (active, standby) = (&replicas[active], &replicas[1 - active]);
        wait_for_health(standby, "standby").await;
        let delivered = series(standby, DELIVERED).await;

        // The standby has then only just read the config topic.
        standby.api.get("/connectors").await;
        let api = &active.api;
        api.expect("PUT", "/connectors/test/pause", &Value::Null)
            .await;
        wait_for_health(active, "paused").await;
        database.insert_event("CLM-1", "{}").await;
        wait_for_health(standby, "paused").await;
        assert_eq!(series(standby, DELIVERED).await, delivered);

        api.expect("PUT", "/connectors/test/resume", &Value::Null)
            .await;
        database.wait_until_confirmed().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn deleted_connector_keeps_its_slot_and_says_so() {
    const ABANDONED: &str = "outboxd_abandoned_slot_retained_wal_bytes";
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let worker = WorkerSetup::new(&database).start().await;
    let mut config = example_connector(&database);
    config.insert("slot.drop.on.stop".to_owned(), "true".into());
    worker.api.register("test", &config).await;
    wait_for_health(&worker, "streaming").await;

    let api = &worker.api;
    api.expect("DELETE", "/connectors/test", &Value::Null).await;
    eventually("the slot's WAL is reported", async || {
        let retained = series(&worker, ABANDONED).await.pop();
        retained.filter(|bytes| *bytes >= 0.0)
    })
    .await;
    assert_eq!(series(&worker, "outboxd_ready").await, [0.0; 0]);

    database.insert_event("CLM-1", "{}").await;
    assert_eq!(api.register("test", &config).await.0, 201);
    database.wait_until_confirmed().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_read_registered_connectors() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut setup = WorkerSetup::new(&database);
    let worker = setup.start().await;
    setup.set("REST_PORT", worker.api.address.rsplit(':').next().unwrap());
    let run = |arguments: &[&str]| setup.run_command(arguments);
    run(&["health"]).assert_exit(0, &[]);
    assert_eq!(run(&["status"]).code, 2);
    worker
        .api
        .register("test", &example_connector(&database))
        .await;
    wait_for_health(&worker, "streaming").await;
    let id = database.insert_event("CLM-1", "{}").await.to_string();
    database.wait_until_confirmed().await;
    run(&["status"]).assert_exit(0, &[&database.name]);
    run(&["explain", "connector:test"]).assert_exit(0, &["slot.name"]);
    run(&["find", "connector:test", &id]).assert_exit(0, &[&id]);
    assert_eq!(run(&["status", "connector:other"]).code, 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn successor_takes_the_slot_of_a_deleted_connector() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let worker = WorkerSetup::new(&database).start().await;
    let mut config = example_connector(&database);
    assert_eq!(worker.api.register("orders", &config).await.0, 201);
    wait_for_health(&worker, "streaming").await;

    let (code, _) = worker
        .api
        .request("DELETE", "/connectors/orders", &Value::Null)
        .await;
    assert_eq!(code, 204);
    database.wait_until_slot_is_free().await;
    database.insert_event("CLM-1", "{}").await;

    let (kafka, new_topic) = (&database.services.kafka, format!("{}.v2", database.name));
    topic::create(kafka, &new_topic, 1).await;
    let route = "transforms.outbox.route.topic.replacement".to_owned();
    config.insert(route, new_topic.as_str().into());
    assert_eq!(worker.api.register("orders-v2", &config).await.0, 201);
    database.wait_until_confirmed().await;
    assert_eq!(topic::count(kafka, &new_topic), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn connectors_that_cannot_move_are_reported_and_their_slots_watched() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let slot = &database.name;
    // The advice begins with this step.
    database
        .execute(&format!("CREATE PUBLICATION {slot} FOR TABLE outbox"))
        .await;
    database
        .execute(&format!(
            "SELECT pg_create_logical_replication_slot('{slot}', 'test_decoding')"
        ))
        .await;
    let id = database.insert_event("CLM-1", "{}").await;

    let setup = WorkerSetup::new(&database);
    let kafka = &database.services.kafka;
    let configs = &setup.environment["CONFIG_STORAGE_TOPIC"];
    topic::create_with_config(kafka, configs, 1, &[("cleanup.policy", "compact")]).await;
    let config = example_connector(&database);
    let mut without_router = config.clone();
    // Without the router, the table list is required.
    without_router.remove("transforms");
    without_router.remove("table.include.list");
    let other_slot = format!("{slot}_envelope");
    database
        .execute(&format!(
            "SELECT pg_copy_logical_replication_slot('{slot}', '{other_slot}')"
        ))
        .await;
    without_router.insert("slot.name".to_owned(), other_slot.into());
    setup.store("envelope", &without_router);
    setup.store("test", &config);

    let check = setup.run_command(&["check"]);
    check.assert_exit(2, &["test_decoding"]);
    assert!(check.stderr.contains("connector:envelope"), "{check}");
    let convert = ["setup", "connector:test", "--apply", "--convert-slot"];
    assert!(check.stdout.contains(&convert.join(" ")), "{check}");
    setup.run_command(&convert).assert_exit(0, &[]);

    let worker = setup.start().await;
    let records = topic::read_until(kafka, &format!("{slot}.claim.events"), |records| {
        !records.is_empty()
    });
    assert_eq!(records[0].id(), id.to_string());
    eventually("both slots' WAL is reported", async || {
        let retained = series(&worker, "outboxd_slot_retained_wal_bytes").await;
        (retained.iter().filter(|bytes| **bytes >= 0.0).count() == 2).then_some(())
    })
    .await;
}
