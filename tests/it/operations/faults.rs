//! Tests of health reporting under faults, with default settings.
//!
//! Readiness fails with a reason, liveness is unaffected, and outboxd recovers automatically
//! (rule R10).

use std::time::Instant;

use crate::support::database::TestDatabase;
use crate::support::outboxd::{Outboxd, Setup};
use crate::support::proxy::Fault;
use crate::support::services::{DedicatedKafka, Services};
use crate::support::topic;

/// Waits for readiness to fail, clears the fault, and waits for readiness to recover. Returns the
/// body of the failed readiness response.
async fn wait_for_outage_and_recovery(
    fault: &str,
    outboxd: &Outboxd,
    clear_fault: impl FnOnce(),
) -> String {
    let failed_at = Instant::now();
    let reason = outboxd.wait_for_ready_status(503).await;
    let detection_time = failed_at.elapsed();
    clear_fault();
    let cleared_at = Instant::now();
    outboxd.wait_for_ready_status(200).await;
    println!(
        "{fault}: not ready after {:.1} s, ready again after another {:.1} s; {reason}",
        detection_time.as_secs_f64(),
        cleared_at.elapsed().as_secs_f64()
    );
    reason
}

/// Accepts either reason that an in-flight event can cause: the event's age or a probe timeout.
fn is_broker_failure(reason: &str) -> bool {
    reason.contains("no broker responded within 3s")
        || reason.contains("the broker has not acknowledged the oldest event")
}

/// Returns the record keys in the topic, in order and without consecutive duplicates.
fn keys(database: &TestDatabase, kafka: &str) -> Vec<String> {
    let topic = format!("{}.claim.events", database.name);
    let mut keys: Vec<String> = topic::read_all(kafka, &topic)
        .iter()
        .map(topic::Record::key_text)
        .collect();
    keys.dedup();
    keys
}

#[tokio::test(flavor = "multi_thread")]
async fn half_open_postgres_connection_is_replaced_while_idle() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let (proxy, outboxd) = Setup::start_behind_proxy(&database).await;
    // New connections work, as when a firewall has dropped the state of the existing ones.
    for link in proxy.links() {
        link.set_fault(Fault::HalfOpen);
    }
    let reason = wait_for_outage_and_recovery("PostgreSQL half-open, idle", &outboxd, || ()).await;
    assert!(reason.contains("PostgreSQL is not responding"), "{reason}");
    assert!(
        outboxd
            .metric(r#"outboxd_errors_total,class="retry""#)
            .await
            > Some(0.0)
    );
    assert_eq!(outboxd.metric("outboxd_reconnects_total").await, Some(1.0));
    database.insert_event("CLM-2", "{}").await;
    database.wait_until_confirmed().await;
    assert_eq!(
        keys(&database, &database.services.kafka),
        ["CLM-1", "CLM-2"]
    );
}

/// Tests recovery from half-open Kafka connections, optionally with an event in flight.
async fn assert_recovers_from_half_open_kafka(fault: &str, has_event_in_flight: bool) {
    let (kafka, proxy) = DedicatedKafka::borrow_behind_proxy().await;
    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    let mut setup = Setup::new(&database);
    setup.use_kafka_proxy(&proxy);
    let outboxd = setup.start().await;
    database.insert_event("CLM-1", "{}").await;
    database.wait_until_confirmed().await;
    outboxd.wait_for_ready_status(200).await;
    for link in proxy.links() {
        link.set_fault(Fault::HalfOpen);
    }
    if has_event_in_flight {
        database.insert_event("CLM-2", "{}").await;
    }
    let reason = wait_for_outage_and_recovery(fault, &outboxd, || ()).await;
    assert!(is_broker_failure(&reason), "{reason}");
    if !has_event_in_flight {
        database.insert_event("CLM-2", "{}").await;
    }
    database.wait_until_confirmed().await;
    assert_eq!(keys(&database, &kafka.address()), ["CLM-1", "CLM-2"]);
    // The producer is replaced at most once. The number of other warnings depends on timing.
    let warnings = outboxd.warnings_and_errors();
    let mut others = warnings.iter().filter(|it| !it.contains("Not delivering"));
    assert!(others.nth(1).is_none(), "{warnings:#?}");
    assert!(warnings[0].contains("Not delivering"), "{warnings:#?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn half_open_kafka_connection_is_replaced_while_idle() {
    assert_recovers_from_half_open_kafka("Kafka half-open, idle", false).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn half_open_kafka_connection_is_replaced_with_event_in_flight() {
    assert_recovers_from_half_open_kafka("Kafka half-open, an event in flight", true).await;
}
