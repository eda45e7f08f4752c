//! Unavailable destinations delay only what must wait for them.

use super::mapping::{MappedTable, Shape};
use crate::support::eventually;
use crate::support::outboxd::{Outboxd, State};
use crate::support::service_bus::MockServiceBus;

const COUNT_ATTEMPTS: (&str, &str) = ("on.failure", "attempts = attempts + 1");

async fn count(table: &MappedTable, condition: &str) -> usize {
    let sql = format!("SELECT count(*)::text FROM outbox WHERE {condition}");
    table
        .database
        .query_text(&sql)
        .await
        .unwrap()
        .parse()
        .unwrap()
}

/// Inserts rows of one type. `key` is an expression of the row number `n`.
async fn insert(table: &MappedTable, rows: usize, kind: &str, key: &str) {
    let sql = format!(
        "INSERT INTO outbox (type, aggregate_id, payload) SELECT '{kind}', {key}, n FROM generate_series(1, {rows}) n"
    );
    table.database.execute(&sql).await;
}

/// Writes rows for the missing destination `absent`, a later row with one of their keys, and more
/// rows for `present` than fit into the queue. Waits until only the latter are marked.
async fn run_with_missing_destination(
    table: &mut MappedTable,
    present: &str,
    absent: &str,
) -> Outboxd {
    table.setup.set("max.queue.size", "100");
    table
        .setup
        .set("outboxd.ready.max.unacknowledged.ms", "1000");
    insert(table, 150, absent, "'held' || n % 50").await;
    insert(table, 1, present, "'held1'").await;
    insert(table, 400, present, "n % 50").await;
    let outboxd = table.setup.spawn();
    eventually("the other rows are marked", async || {
        (count(table, "status = 'NEW' AND aggregate_id !~ 'held'").await == 0).then_some(())
    })
    .await;
    assert_eq!(count(table, "status = 'NEW' AND attempts = 0").await, 151);
    let reason = outboxd.wait_for_ready_status(503).await;
    assert!(reason.contains(absent), "{reason}");
    outboxd
}

#[tokio::test(flavor = "multi_thread")]
async fn full_queue_delays_only_its_own_keys_until_it_has_room() {
    let mut table =
        MappedTable::create(Shape::Sequence, &[COUNT_ATTEMPTS, ("instances", "any")]).await;
    let bus = MockServiceBus::start(&["--queue", "outbox.event.present"]);
    let queue = serde_json::json!({"queue": "outbox.event.absent"});
    bus.send_control("/entities", &queue).await;
    bus.fill_queue("outbox.event.absent").await;
    bus.configure_sink(&mut table.setup);
    let outboxd = run_with_missing_destination(&mut table, "present", "absent").await;
    assert_eq!(bus.accepted_count(), 400);
    bus.clear_faults().await;
    eventually("every row is marked", async || {
        (count(&table, "status = 'NEW' OR attempts > 0").await == 0).then_some(())
    })
    .await;
    outboxd.wait_for_ready_status(200).await;
    let of_key = bus
        .accepted()
        .into_iter()
        .filter(|it| it.key == "held1" && it.entity.ends_with("absent"));
    let values = crate::support::deduplicate(of_key.map(|it| it.body.to_string()));
    assert_eq!(values, ["1", "51", "101"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn backlog_is_unknown_while_the_connector_has_failed() {
    const PENDING: &str = r#"outboxd_pending_rows,table="public.outbox""#;
    let table = MappedTable::create(Shape::Uuid, &[]).await;
    let outboxd = table.setup.spawn();
    outboxd.wait_until_publishing().await;
    eventually("the rows are counted", async || {
        (outboxd.metric(PENDING).await? == 0.0).then_some(())
    })
    .await;
    table
        .database
        .execute("ALTER TABLE outbox DROP status")
        .await;
    outboxd.wait_for_state(State::Failed).await;
    assert!(outboxd.metric(PENDING).await.is_none_or(f64::is_nan));
}
