//! Replicas that share a worker's connectors through a consumer group.

use std::collections::{BTreeSet, HashSet};
use std::time::Duration;

use serde_json::{Value, json};
use tokio_postgres::Client;
use tokio_util::sync::CancellationToken;

use crate::support::database::TestDatabase;
use crate::support::outboxd::TIMER_SPEEDUP_VAR;
use crate::support::services::{DedicatedPostgres, Services};
use crate::support::worker::{Worker, WorkerSetup, example_connector};
use crate::support::workload::verify_delivery;
use crate::support::{eventually, topic};

const STRING_CONVERTER: &str = "org.apache.kafka.connect.storage.StringConverter";

/// Returns a worker whose replicas divide an offsets topic like Kafka Connect's.
async fn sharing_worker(database: &TestDatabase, partitions: i32) -> WorkerSetup {
    let mut setup = WorkerSetup::new(database);
    let offsets = setup.environment["OFFSET_STORAGE_TOPIC"].clone();
    let kafka = &database.services.kafka;
    topic::create(kafka, &offsets, partitions).await;
    topic::set_config(kafka, &offsets, "cleanup.policy", "compact").await;
    setup.set("KEY_CONVERTER", STRING_CONVERTER);
    setup.set("VALUE_CONVERTER", STRING_CONVERTER);
    setup.set("CONNECT_OUTBOXD_SHARING_TOPIC", &offsets);
    setup
}

/// Registers a connector with its own slot, which sends the outbox to the topic `DATABASE.NAME`.
async fn register(worker: &Worker, database: &TestDatabase, name: &str) {
    let topic = format!("{}.{name}", database.name);
    topic::create(&database.services.kafka, &topic, 1).await;

    let mut config = example_connector(database);
    let slot = format!("{}_{name}", database.name);
    for (key, value) in [
        ("slot.name", &slot),
        ("publication.name", &slot),
        ("transforms.outbox.route.topic.replacement", &topic),
    ] {
        config.insert(key.to_owned(), value.as_str().into());
    }
    let (code, body) = worker.api.register(name, &config).await;
    assert_eq!(code, 201, "{body}");
}

/// Returns the connectors that a replica is delivering.
async fn delivering(worker: &Worker) -> BTreeSet<String> {
    let overview = worker.api.get("/overview").await;
    let connectors = overview["connectors"].as_array().unwrap().iter();
    let streaming = connectors.filter(|connector| connector["state"] == "streaming");
    let name = |connector: &Value| connector["connector"].as_str().unwrap().to_owned();
    streaming.map(name).collect()
}

/// Waits until every connector is being delivered, and each replica has about its part.
async fn wait_for_balance(replicas: &[Worker], connectors: usize) -> Vec<BTreeSet<String>> {
    let even = connectors / replicas.len();
    eventually("the replicas share the connectors", async || {
        let mut parts = Vec::new();
        for replica in replicas {
            parts.push(delivering(replica).await);
        }

        let is_fair = |part: &BTreeSet<String>| part.len().abs_diff(even) <= even / 10;
        let is_complete = BTreeSet::from_iter(parts.iter().flatten()).len() == connectors;
        (is_complete && parts.iter().all(is_fair)).then_some(parts)
    })
    .await
}

/// Writes numbered events, and returns their IDs. `Workload` is too fast to be sent thirty times.
async fn write_until(stop: CancellationToken, session: Client) -> HashSet<String> {
    let sql = "INSERT INTO outbox (id, aggregate_type, aggregate_id, type, payload)
               SELECT gen_random_uuid(), 'load', 'k' || key, 'Counted', jsonb_build_object('n', $1::int)
               FROM generate_series(1, 4) AS key RETURNING id::text";
    let mut rate = tokio::time::interval(Duration::from_millis(100));
    let mut written = HashSet::new();
    for number in (1_i32..).take_while(|_| !stop.is_cancelled()) {
        rate.tick().await;
        let rows = session.query(sql, &[&number]).await.unwrap();
        written.extend(rows.iter().map(|row| row.get::<_, String>(0)));
    }
    written
}

#[tokio::test(flavor = "multi_thread")]
async fn second_replica_gets_a_connector_and_nothing_is_repeated() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let kafka = &database.services.kafka;
    let setup = sharing_worker(&database, 2).await;
    let mut replicas = vec![setup.start().await];
    for name in ["a", "b"] {
        register(&replicas[0], &database, name).await;
    }
    wait_for_balance(&replicas, 2).await;
    let first = database.insert_unchecked_event("CLM-1", "{}").await;

    replicas.push(setup.start().await);
    let parts = wait_for_balance(&replicas, 2).await;
    let second = database.insert_unchecked_event("CLM-1", "{}").await;

    let ids = [first, second].map(|id| id.to_string());
    for name in ["a", "b"] {
        let topic = format!("{}.{name}", database.name);
        let records = topic::read_until(kafka, &topic, |records| {
            records.last().is_some_and(|record| record.id() == ids[1])
        });
        assert_eq!(Vec::from_iter(records.iter().map(|it| it.id())), ids);
    }

    let moved = parts[1].first().unwrap();
    let runner = &replicas[1].api.address;
    let path = |resource| format!("/connectors/{moved}/{resource}");
    eventually("the replicas give the same answers", async || {
        let mut answers = Vec::new();
        for replica in &replicas {
            let status = replica.api.get(&path("status")).await;
            let topics = replica.api.get(&path("topics")).await;
            // The runner's position is live, and can be ahead of its last report.
            let offsets = replica.api.get(&path("offsets")).await;
            let has_lsn = offsets["offsets"][0]["offset"]["lsn"].is_u64();
            answers.push((status, topics, has_lsn));
        }

        let (status, topics, has_lsn) = &answers[0];
        let is_complete = status["tasks"][0]["worker_id"] == *runner
            && topics[moved]["topics"] == json!([format!("{}.{moved}", database.name)])
            && *has_lsn;
        (is_complete && answers[0] == answers[1]).then_some(())
    })
    .await;

    let skip = json!({"id": ids[0], "table": "public.outbox", "reason": "a test"});
    let (code, refusal) = replicas[0].api.request("POST", &path("skip"), &skip).await;
    assert_eq!(code, 409);
    assert!(refusal["message"].as_str().unwrap().contains(runner));

    let check = setup.run_command(&["check"]);
    assert!(check.stdout.contains("too few partitions"), "{check}");
}

#[tokio::test(flavor = "multi_thread")]
async fn thirty_connectors_survive_a_rolling_update_and_a_kill() {
    const CONNECTORS: usize = 30;
    let postgres = DedicatedPostgres::start_with(&[
        "max_replication_slots=100",
        "max_wal_senders=100",
        "max_connections=400",
    ]);
    let database = TestDatabase::with_outbox(Services::shared().with_postgres(&postgres)).await;
    let kafka = &database.services.kafka;
    let mut setup = sharing_worker(&database, 25).await;
    // Thirty connectors with hurried timers would leave the load no CPU time.
    setup.set(TIMER_SPEEDUP_VAR, "1");
    let names = Vec::from_iter((0..CONNECTORS).map(|number| format!("c{number}")));
    let topics = Vec::from_iter(names.iter().map(|name| format!("{}.{name}", database.name)));

    let mut replicas = vec![setup.start().await];
    for name in &names {
        register(&replicas[0], &database, name).await;
    }
    wait_for_balance(&replicas, CONNECTORS).await;
    let stop = CancellationToken::new();
    let load = tokio::spawn(write_until(stop.clone(), database.open_session().await));
    for _ in 0..2 {
        replicas.push(setup.start().await);
    }
    wait_for_balance(&replicas, CONNECTORS).await;

    for _ in 0..3 {
        let successor = setup.start().await;
        eventually("the new replica is ready", async || {
            let path = "/health/ready?connectors=any";
            let (code, _) = successor.api.request("GET", path, &Value::Null).await;
            (code == 200).then_some(())
        })
        .await;
        replicas.push(successor);
        assert_eq!(replicas.remove(0).process.stop().await, 0);
    }
    let parts = wait_for_balance(&replicas, CONNECTORS).await;
    let counts = Vec::from_iter(parts.iter().map(BTreeSet::len));
    assert!(counts.iter().all(|count| *count <= 15), "{counts:?}");

    let before_kill = Vec::from_iter(topics.iter().map(|name| topic::count(kafka, name)));
    replicas.remove(0).process.kill();
    wait_for_balance(&replicas, CONNECTORS).await;

    stop.cancel();
    let written = load.await.unwrap();
    let last = database.insert_unchecked_event("CLM-1", "{}").await;
    let mut duplicates = 0;
    for (name, planned) in topics.iter().zip(before_kill) {
        let mut records = topic::read_until(kafka, name, |records| {
            let record = records.last();
            record.is_some_and(|record| record.id() == last.to_string())
        });
        records.pop();

        let before = verify_delivery(&written, &records[..planned as usize]);
        assert_eq!(before.duplicates, 0, "{name}");
        let all = verify_delivery(&written, &records);
        let anomalies = (all.missing, all.unexpected, all.out_of_order);
        assert_eq!(anomalies, (0, 0, 0), "{name}");
        duplicates += all.duplicates;
    }
    println!(
        "{counts:?} connectors, {} events each; {duplicates} duplicates after the kill",
        written.len()
    );
}
