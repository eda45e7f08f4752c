//! Broker health probes have no side effects on the cluster.

use crate::support::database::TestDatabase;
use crate::support::outboxd::Setup;
use crate::support::services::{DedicatedKafka, Services};
use crate::support::{eventually, topic};

/// The broker auto-creates any topic that a metadata request names.
#[tokio::test(flavor = "multi_thread")]
async fn probes_do_not_recreate_deleted_topic() {
    let kafka = DedicatedKafka::start();
    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    let mut setup = Setup::new(&database);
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
    assert!(!topic::exists(&kafka.address(), &topic));

    // An event recreates it.
    database.insert_event("CLM-2", "{}").await;
    database.wait_until_confirmed().await;
    assert_eq!(topic::count(&kafka.address(), &topic), 1);
}
