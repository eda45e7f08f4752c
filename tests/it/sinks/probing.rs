//! Only an event creates a topic.

use crate::support::database::TestDatabase;
use crate::support::outboxd::Setup;
use crate::support::services::{DedicatedKafka, Services};
use crate::support::{eventually, topic};

/// The broker auto-creates any topic that a metadata request names, if the request allows it.
#[tokio::test(flavor = "multi_thread")]
async fn only_an_event_recreates_a_deleted_topic() {
    let kafka = DedicatedKafka::borrow();
    // The producer notices the deletion before the next event, or only when it sends that event.
    // Each case can take the 30 s after which a stuck producer is replaced.
    let cases = ["100", "300000"].map(|millis| assert_recreated_by_event(&kafka, millis));
    futures_util::future::join_all(cases).await;
}

async fn assert_recreated_by_event(kafka: &DedicatedKafka, refresh_millis: &str) {
    let database = TestDatabase::with_outbox(Services::shared().with_kafka(kafka)).await;
    let mut setup = Setup::new(&database);
    setup.set(
        "producer.override.topic.metadata.refresh.interval.ms",
        refresh_millis,
    );
    setup.set("producer.override.metadata.max.age.ms", "900000");
    setup.set("outboxd.ready.max.unacknowledged.ms", "1000");
    setup
        .environment
        .push(("OUTBOXD_LOG".to_owned(), "info,outboxd=debug".to_owned()));
    let outboxd = setup.start().await;
    database.insert_event("CLM-1", "{}").await;
    database.wait_until_confirmed().await;
    let topic = format!("{}.claim.events", database.name);
    assert!(topic::exists(&kafka.address(), &topic));
    topic::delete(&kafka.address(), &topic).await;
    let probe_count = || outboxd.log().matches("A broker responded").count();
    let before = probe_count();
    eventually("the brokers are probed three times", async || {
        (probe_count() >= before + 3).then_some(())
    })
    .await;
    for command in ["check", "status", "audit"] {
        setup.run_command(command, &[]);
    }
    assert!(!topic::exists(&kafka.address(), &topic));

    // An event recreates it.
    database.insert_event("CLM-2", "{}").await;
    database.wait_until_confirmed().await;
    assert_eq!(topic::count(&kafka.address(), &topic), 1);
    assert!(
        !outboxd.log().contains("Connector failed"),
        "{}",
        outboxd.log()
    );
}
