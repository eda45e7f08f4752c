//! Rows that commit late: ids are assigned at insert, but rows only become visible at commit.

use super::Publishers;
use crate::support::eventually;
use crate::support::polled::{
    BackgroundLoad, PolledOutbox, assert_sequences_eq, delivered_sequences,
};
use crate::support::services::Services;
use crate::support::topic;
use crate::support::workload::{Anomalies, Workload, verify_delivery};

const EVENTS: usize = 10_000;
const WRITERS: u64 = 20;

/// Opens a transaction and inserts a workload row with a unique key.
const BEGIN_LATE_INSERT: &str =
    "BEGIN; INSERT INTO outbox (id, aggregate_type, aggregate_id, type, payload)
    VALUES (gen_random_uuid(), 'load', 'late', 'Counted', '{\"n\": 1}')";

#[tokio::test(flavor = "multi_thread")]
async fn late_commits_are_neither_skipped_nor_duplicated() {
    let polled = PolledOutbox::with_outbox(Services::shared()).await;
    let late = polled.database.open_session().await;
    late.batch_execute(BEGIN_LATE_INSERT)
        .await
        .expect("the row is written");
    let mut publishers = Publishers::start(2, || polled.instance_setup("keys")).await;
    let load = Workload::start(&polled.database, WRITERS).await;
    eventually("enough events are committed", async || {
        (load.committed_events() >= EVENTS).then_some(())
    })
    .await;
    let written = load.finish(&polled.database).await;
    polled.wait_until_processed().await;
    late.batch_execute("COMMIT")
        .await
        .expect("the transaction commits");
    polled.wait_until_processed().await;

    let topic = format!("{}.load.events", polled.database.name);
    let records = topic::read_all(&polled.database.services.kafka, &topic);
    let is_late = |record: &&topic::Record| record.key_text() == "late";
    assert_eq!(records.iter().filter(is_late).count(), 1);
    let records: Vec<_> = records
        .iter()
        .filter(|record| !is_late(record))
        .cloned()
        .collect();
    assert_eq!(verify_delivery(&written, &records), Anomalies::default());
    publishers.stop().await;
}

/// A trigger that delays an insert after it has a row id but before it has a transaction id.
const DELAY_TRIGGER: &str = "
    CREATE FUNCTION hold_up() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(0.3); RETURN NEW; END';
    CREATE TRIGGER hold_up BEFORE INSERT ON outbox FOR EACH ROW WHEN (NEW.type = 'HeldUp') EXECUTE FUNCTION hold_up()";

#[tokio::test(flavor = "multi_thread")]
async fn row_delayed_by_trigger_keeps_key_order() {
    let polled = PolledOutbox::with_outbox(Services::shared()).await;
    polled.database.execute(DELAY_TRIGGER).await;
    let mut publishers = Publishers::start(1, || polled.instance_setup("single")).await;
    let load = BackgroundLoad::start(&polled.database);
    for kind in ["HeldUp", "Later"].repeat(4) {
        let insert = format!(
            "INSERT INTO outbox (id, aggregate_type, aggregate_id, type, payload)
             VALUES (gen_random_uuid(), 'load', 'late', '{kind}', '{{}}')"
        );
        polled.database.execute(&insert).await;
    }
    load.finish().await;
    polled.wait_until_processed().await;
    let topic = format!("{}.load.events", polled.database.name);
    let records = topic::read_all(&polled.database.services.kafka, &topic);
    assert_sequences_eq(
        &delivered_sequences(&records),
        &polled.written_sequences().await,
    );
    publishers.stop().await;
}
