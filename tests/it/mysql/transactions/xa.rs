//! The cost of XA transactions, and the wait for one that stays undecided.

use super::{insert, insert_many};
use crate::support::eventually;
use crate::support::mysql::{Outbox, Server};

const UNDECIDED: &str = "transaction_undecided";
const STREAM_SQL: &str =
    "SELECT MIN(id) FROM information_schema.processlist WHERE command = 'Binlog Dump'";

/// The server logs its own spelling of these statements.
fn prepare(id: u64, sql: &str) -> String {
    format!("/* c */ xa  begin '{id}'; {sql}; xa end '{id}'; xa prepare '{id}'")
}

fn commit(id: u64) -> String {
    format!("/* c */ xa  commit '{id}' , ''")
}

async fn count_connections(outbox: &Outbox) -> u64 {
    let rows = outbox.query("SHOW GLOBAL STATUS LIKE 'Connections'").await;
    rows[0][1].as_ref().unwrap().parse().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn overlapping_transactions_need_no_further_connections() {
    let outbox = Outbox::on(&Server::dedicated().start()).await;
    let other = outbox.open_session().await;
    let _outboxd = outbox.start().await;
    let before = count_connections(&outbox).await;

    for id in (1..100).step_by(2) {
        outbox.execute(&prepare(id, &insert(id))).await;
        other.execute(&prepare(id + 1, &insert(id + 1))).await;
        other.execute(&commit(id + 1)).await;
        outbox.execute(&commit(id)).await;
    }
    assert_eq!(outbox.wait_for_id(100).await, Vec::from_iter(1..=100));

    // The monitor renews its own connection.
    let opened = count_connections(&outbox).await - before;
    assert!(opened < 20, "{opened}");
}

#[tokio::test(flavor = "multi_thread")]
async fn undecided_transaction_is_a_problem_until_it_is_decided() {
    let mut outbox = Outbox::on(&Server::dedicated().start()).await;
    // A transaction of 300 rows is then too large to hold.
    outbox.setup.set("max.queue.size.in.bytes", "524288");
    let manager = outbox.open_session().await;
    let outboxd = outbox.start().await;

    manager.execute(&prepare(1, &insert(1))).await;
    outboxd.wait_for_cause(UNDECIDED).await;

    let stream = outbox.query_text(STREAM_SQL).await.unwrap();
    outbox.execute(&format!("KILL {stream}")).await;
    outboxd.wait_for_reconnects(1).await;
    outboxd.wait_until_reading().await;
    assert_eq!(outboxd.get("/health/ready").await.0, 503);

    outbox.rotate_binlog().await;
    outbox.execute(&insert_many(2, 300)).await;
    eventually("the unread stream is closed", async || {
        outbox.query_text(STREAM_SQL).await.is_none().then_some(())
    })
    .await;
    assert!(outboxd.find_problem(UNDECIDED).await.is_some());
    assert!(outbox.delivered_ids().is_empty());

    manager.execute(&commit(1)).await;
    outbox.execute(&insert(302)).await;
    assert_eq!(outbox.wait_for_id(302).await, Vec::from_iter(1..=302));
    assert_eq!(outboxd.find_problem(UNDECIDED).await, None);

    manager.execute(&prepare(2, &insert_many(303, 3000))).await;
    outboxd.wait_for_cause(UNDECIDED).await;
    manager.execute(&commit(2)).await;
    assert_eq!(outbox.wait_for_id(3302).await, Vec::from_iter(1..=3302));
}
