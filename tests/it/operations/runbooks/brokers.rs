//! Tests of the runbooks for broker problems.

use super::{READY, keys, setup, wait_for_delivery};
use crate::support::database::TestDatabase;
use crate::support::outboxd::State;
use crate::support::runbook::RunbookRunner;
use crate::support::services::{DedicatedKafka, Services};
use crate::support::{eventually, free_port, topic};

#[tokio::test(flavor = "multi_thread")]
async fn poison_event_runbook_restores_delivery() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let kafka = database.services.kafka.clone();
    topic::create_with_max_message_bytes(
        &kafka,
        &format!("{}.claim.events", database.name),
        "3000",
    )
    .await;
    let mut setup = setup(&database);
    let large = format!(r#"{{"text": "{}"}}"#, "x".repeat(5000));
    let mut outboxd = setup.start().await;
    let mut runbook =
        RunbookRunner::open("poison-event#an-event-cannot-be-sent", &database, &setup);
    runbook.set_instance(&outboxd).await;
    let id = database.insert_event("CLM-1", &large).await.to_string();
    outboxd.wait_for_state(State::Failed).await;
    runbook.set_variable("ID", &id);
    runbook.run_next_until("outboxd peek", &[&id, "could not deliver a record"]);
    runbook.run_next_until("psql", &[&id, "xxxxx"]);
    runbook.run_next("max.message.bytes");
    wait_for_delivery(&outboxd, &database).await;

    // This event cannot be routed to a valid topic.
    let insert_poison =
        "INSERT INTO outbox VALUES (gen_random_uuid(), '*', 'CLM-2', 't', '{}') RETURNING id::text";
    let id = database.query_text(insert_poison).await.expect("an id");
    let body = eventually("readiness reports the event", async || {
        let (_, body) = outboxd.get("/health/ready").await;
        body.contains(&id).then_some(body)
    })
    .await;
    assert!(body.contains("that commits at "), "{body}");
    runbook.set_variable("ID", &id);
    runbook.run_next_until("outboxd skip", &["Skipped event", &id]);
    database.insert_event("CLM-3", "{}").await;
    wait_for_delivery(&outboxd, &database).await;
    assert_eq!(keys(&database), ["CLM-1", "CLM-3"]);
    assert_eq!(outboxd.stop().await, 0);

    let dead = format!("{}.dead", database.name);
    setup.set("outboxd.poison.policy", "dead-letter");
    setup.set("outboxd.poison.topic", &dead);
    let outboxd = setup.start().await;
    runbook.set_instance(&outboxd).await;
    let id = database.query_text(insert_poison).await.expect("an id");
    wait_for_delivery(&outboxd, &database).await;
    runbook.set_variable("DEAD_LETTERS", &dead);
    runbook.run_next_until("DEAD_LETTERS", &["__outboxd.error.reason", &id]);
    runbook.run_next("outboxd health");
    runbook.assert_finished();
}

#[tokio::test(flavor = "multi_thread")]
async fn missing_topic_runbook_restores_delivery() {
    let kafka = DedicatedKafka::shared_without_topic_creation();
    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    let setup = setup(&database);
    let outboxd = setup.start().await;
    let mut runbook = RunbookRunner::open(
        "broker-away#a-topic-is-missing-or-not-writable",
        &database,
        &setup,
    );
    runbook.set_instance(&outboxd).await;
    runbook.set_variable("KAFKA_USER", "*");
    database.insert_event("CLM-1", "{}").await;
    let topic = format!("{}.claim.events", database.name);
    eventually("readiness reports the missing topic", async || {
        let (_, body) = outboxd.get("/health/ready").await;
        body.contains("create the topic").then_some(())
    })
    .await;
    runbook.run_next_until("/health/ready", &[&topic]);
    runbook.run_next("--list");
    runbook.run_next("--create");
    // An ACL that only allows reading revokes the implicit write permission.
    let readers = ["--allow-principal", "User:*", "--operation", "Read"];
    kafka.run_tool(
        "acls",
        &[&["--add", "--topic", &topic][..], &readers].concat(),
    );
    runbook.run_next("kafka-acls.sh");
    let reconnects = outboxd.reconnects().await;
    runbook.run_next("/restart");
    outboxd.wait_for_reconnects(reconnects + 1).await;
    wait_for_delivery(&outboxd, &database).await;
    runbook.run_next("outboxd health");
    runbook.assert_finished();
    assert_eq!(topic::partitions(&kafka.address(), &topic), 6);
    assert_eq!(keys(&database), ["CLM-1"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn throttling_and_broker_outage_runbooks_restore_delivery() {
    let kafka = DedicatedKafka::start();
    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    let mut setup = setup(&database);
    setup.set("producer.override.statistics.interval.ms", "500");
    let quota = ["--alter", "--add-config", "producer_byte_rate=20000"];
    let all_clients = ["--entity-type", "clients", "--entity-default"];
    kafka.run_tool("configs", &[quota.as_slice(), &all_clients].concat());
    let outboxd = setup.start().await;
    let mut runbook =
        RunbookRunner::open("broker-away#the-broker-is-throttling", &database, &setup);
    runbook.set_instance(&outboxd).await;
    let is_throttling = async || {
        let (_, metrics) = outboxd.get("/metrics").await;
        let mut values = metrics.lines().filter_map(|line| {
            let line = line.strip_prefix("outboxd_broker_throttle_seconds")?;
            line.rsplit(' ').next()?.parse::<f64>().ok()
        });
        values.any(|value| value > 0.0)
    };
    eventually("the broker throttles", async || {
        let payload = format!(r#"{{"text": "{}"}}"#, "x".repeat(20_000));
        database.insert_event("CLM-1", &payload).await;
        is_throttling().await.then_some(())
    })
    .await;
    let expected = [
        "outboxd_broker_throttle_seconds",
        "producer_byte_rate=20000",
    ];
    runbook.run_next_until("--describe", &expected);
    runbook.run_next("--delete-config");
    wait_for_delivery(&outboxd, &database).await;
    runbook.run_next_until("outboxd status", &["0 events", READY]);
    runbook.assert_finished();

    // The verification passes at a healthy standby too.
    let mut second = super::setup(&database);
    second.set("outboxd.http.port", &free_port().to_string());
    let standby = second.spawn();
    standby.wait_for_state(State::Standby).await;
    let mut at_standby = RunbookRunner::open(
        "broker-away#the-brokers-are-unavailable",
        &database,
        &second,
    );
    at_standby.set_instance(&standby).await;
    at_standby.set_variable("OUTBOXD_TEST_LATE_AFTER", "1");
    eventually("the verification passes at the standby", async || {
        is_verified(&at_standby).then_some(())
    })
    .await;

    // Next, the broker becomes unavailable.
    kafka.stop(true);
    database.insert_event("CLM-2", "{}").await;
    let mut runbook =
        RunbookRunner::open("broker-away#the-brokers-are-unavailable", &database, &setup);
    runbook.set_instance(&outboxd).await;
    let body = outboxd.wait_for_ready_status(503).await;
    assert!(body.contains(r#""runbook":"broker-away""#), "{body}");
    runbook.run_next_until("/health/ready", &["broker-away", "read by         outboxd"]);
    assert!(!is_verified(&runbook));
    eventually("the verification fails at the standby", async || {
        (!is_verified(&at_standby)).then_some(())
    })
    .await;
    kafka.restart();
    runbook.run_next("--list");
    wait_for_delivery(&outboxd, &database).await;
    runbook.run_next_until("outboxd health", &["0 events"]);
    runbook.assert_finished();
    assert!(is_verified(&at_standby));
}

fn is_verified(runbook: &RunbookRunner) -> bool {
    let output = runbook.command_with("outboxd health").output();
    output.expect("run bash").status.success()
}
