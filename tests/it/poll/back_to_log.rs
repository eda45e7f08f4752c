//! A table that was polled is read from the log again, by the same configuration, under load.

use std::collections::HashSet;

use crate::support::eventually;
use crate::support::outboxd::Setup;
use crate::support::polled::{Load, Polled, arrived, assert_same};
use crate::support::services::Services;
use crate::support::topic::{self, Record};

#[tokio::test(flavor = "multi_thread")]
async fn a_table_goes_back_to_the_log_with_the_same_topics_ids_and_order() {
    let polled = Polled::outbox(Services::shared()).await;
    let database = &polled.database;
    let log = Setup::of(database);
    let mut polling = Setup::of(database);
    polling.set("outboxd.source.mode", "poll");
    let mut outboxd = polling.spawn();
    let load = Load::start(database);
    eventually("rows are marked", async || {
        (polled.marked().await.len() > 500).then_some(())
    })
    .await;

    // As docs/polling.md says.
    let before: HashSet<String> = polled.marked().await.into_iter().collect();
    let made = log.tell("setup", &["--apply"]);
    made.expect(0, &["done: replication slot"]);
    let last = polled.last_row().await;
    eventually("all rows from before the slot are marked", async || {
        let waiting = format!("processed_on_utc IS NULL AND position <= {last}");
        (polled.count(&waiting).await == 0).then_some(())
    })
    .await;
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
    let topic = format!("{}.load.events", database.name);
    let by_polling = topic::read_all(&database.services.kafka, &topic).len();
    let written = polled.count("true").await;
    eventually("rows are written that nobody polls", async || {
        (polled.count("true").await > written + 100).then_some(())
    })
    .await;

    let mut outboxd = log.start().await;
    load.end().await;
    database.all_confirmed().await;
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
    let records = topic::read_all(&database.services.kafka, &topic);
    assert_same(&arrived(&records), &polled.written().await);
    let mut from_the_log = records[by_polling..].iter().map(Record::id);
    assert!(
        from_the_log.all(|id| !before.contains(&id)),
        "what is older than the slot does not come again"
    );
}
