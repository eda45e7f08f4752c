//! Numbers are given when a row is written, and seen when its transaction ends.

use super::Publishers;
use crate::support::eventually;
use crate::support::polled::{Load, Polled, arrived, assert_same};
use crate::support::services::Services;
use crate::support::topic;
use crate::support::workload::{Verdict, Workload, judge};

const EVENTS: usize = 10_000;
const WRITERS: u64 = 20;

/// A row of the workload's kind, with a key of its own.
const LATE: &str = "BEGIN; INSERT INTO outbox (id, aggregate_type, aggregate_id, type, payload)
    VALUES (gen_random_uuid(), 'load', 'late', 'Counted', '{\"n\": 1}')";

#[tokio::test(flavor = "multi_thread")]
async fn rows_that_are_committed_late_are_neither_skipped_nor_sent_twice() {
    let polled = Polled::outbox(Services::shared()).await;
    let late = polled.database.session().await;
    late.batch_execute(LATE).await.expect("the row is written");
    let mut publishers = Publishers::start(2, || polled.instance("keys")).await;
    let load = Workload::start(&polled.database, WRITERS).await;
    eventually("enough events are committed", async || {
        (load.committed() >= EVENTS).then_some(())
    })
    .await;
    let written = load.end(&polled.database).await;
    polled.all_marked().await;
    late.batch_execute("COMMIT").await.expect("it commits");
    polled.all_marked().await;

    let topic = format!("{}.load.events", polled.database.name);
    let records = topic::read_all(&polled.database.services.kafka, &topic);
    let is_late = |record: &&topic::Record| record.key_text() == "late";
    assert_eq!(records.iter().filter(is_late).count(), 1);
    let records: Vec<_> = records.iter().filter(|it| !is_late(it)).cloned().collect();
    assert_eq!(judge(&written, &records), Verdict::default());
    publishers.stop().await;
}

/// Takes a row's number, and only much later a transaction's.
const HELD_UP: &str = "
    CREATE FUNCTION hold_up() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(0.3); RETURN NEW; END';
    CREATE TRIGGER hold_up BEFORE INSERT ON outbox FOR EACH ROW WHEN (NEW.type = 'HeldUp') EXECUTE FUNCTION hold_up()";

#[tokio::test(flavor = "multi_thread")]
async fn a_row_that_a_trigger_holds_up_goes_before_later_ones_of_its_key() {
    let polled = Polled::outbox(Services::shared()).await;
    polled.database.execute(HELD_UP).await;
    let mut publishers = Publishers::start(1, || polled.instance("single")).await;
    let load = Load::start(&polled.database);
    for kind in ["HeldUp", "Later"].repeat(4) {
        let insert = format!(
            "INSERT INTO outbox (id, aggregate_type, aggregate_id, type, payload)
             VALUES (gen_random_uuid(), 'load', 'late', '{kind}', '{{}}')"
        );
        polled.database.execute(&insert).await;
    }
    load.end().await;
    polled.all_marked().await;
    let topic = format!("{}.load.events", polled.database.name);
    let records = topic::read_all(&polled.database.services.kafka, &topic);
    assert_same(&arrived(&records), &polled.written().await);
    publishers.stop().await;
}
