//! Marking or deleting affects only the row version that was sent (rule R13).

use super::queue_setup;
use crate::support::eventually;
use crate::support::polled::PolledOutbox;
use crate::support::service_bus::MockServiceBus;
use crate::support::services::Services;

/// Returns SQL that inserts rows of one key, with payloads `{prefix}1`, `{prefix}2` and so on.
fn insert_sql(table: &str, prefix: &str, rows: usize) -> String {
    format!(
        "INSERT INTO {table} (message_id, type, payload, partition_key)
         SELECT gen_random_uuid(), 'T', '{prefix}' || n, 'key' FROM generate_series(1, {rows}) n;"
    )
}

fn payloads(prefix: &str, rows: usize) -> Vec<String> {
    (1..=rows).map(|n| format!("{prefix}{n}")).collect()
}

/// Runs `change` while the 20 rows from `before` are in flight. Returns payloads in arrival order.
async fn change_in_flight(before: &str, change: &str, keep_days: &str) -> Vec<String> {
    let polled = PolledOutbox::with_claims(Services::shared()).await;
    let bus = MockServiceBus::start(&["--queue", "claims"]);
    let mut setup = queue_setup(&polled, "single", &bus);
    setup.set("outboxd.poll.keep.days", keep_days);
    setup.set("outboxd.poll.interval.ms", "50");
    bus.make_unavailable().await;
    let mut outboxd = setup.spawn();
    outboxd.wait_until_publishing().await;
    polled.database.execute(before).await;
    outboxd.wait_for_in_flight(20.0).await;
    let reads = async || {
        outboxd
            .metric("outboxd_table_read_seconds_count,table=\"public.outbox_messages\"")
            .await
    };
    let before = reads().await;
    polled.database.execute(change).await;
    eventually("the table is read again", async || {
        (reads().await > before).then_some(())
    })
    .await;
    bus.clear_faults().await;
    polled.wait_until_processed().await;
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
    let bodies = bus.accepted().into_iter().map(|message| message.body);
    bodies
        .map(|body| body.as_str().expect("a string").to_owned())
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_with_reused_ids_are_all_sent_in_order() {
    let old = insert_sql("outbox_messages", "old", 20);
    let reuse = format!(
        "DELETE FROM outbox_messages; SELECT setval('outbox_messages_id_seq', 1, false); {}",
        insert_sql("outbox_messages", "new", 30)
    );
    for keep_days in ["forever", "0"] {
        let arrived = change_in_flight(&old, &reuse, keep_days).await;
        assert_eq!(arrived, [payloads("old", 20), payloads("new", 30)].concat());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn row_updated_in_flight_is_resent() {
    let update = "UPDATE outbox_messages SET payload = 'corrected' WHERE id = 5";
    let arrived =
        change_in_flight(&insert_sql("outbox_messages", "old", 20), update, "forever").await;
    assert_eq!(
        arrived,
        [payloads("old", 20), vec!["corrected".to_owned()]].concat()
    );
}

/// One transaction wrote both tables, so their rows have the same ids and the same `xmin`.
#[tokio::test(flavor = "multi_thread")]
async fn rows_of_swapped_in_table_are_sent() {
    let both = format!(
        "CREATE TABLE next (LIKE outbox_messages INCLUDING ALL); {} {}",
        insert_sql("outbox_messages", "old", 20),
        insert_sql("next", "new", 20)
    );
    let swap = "ALTER TABLE outbox_messages RENAME TO previous; ALTER TABLE next RENAME TO outbox_messages";
    let mut arrived = change_in_flight(&both, swap, "forever").await;
    arrived.retain(|payload| payload.starts_with("new"));
    assert_eq!(arrived, payloads("new", 20));
}

#[tokio::test(flavor = "multi_thread")]
async fn prefilled_column_is_not_detected_as_processed_column() {
    let polled = PolledOutbox::with_claims(Services::shared()).await;
    let database = &polled.database;
    database
        .execute("ALTER TABLE outbox_messages DROP processed_on_utc")
        .await;
    database
        .execute(&insert_sql("outbox_messages", "pending", 1))
        .await;
    let mut setup = polled.instance_setup("single");
    database
        .execute("ALTER TABLE outbox_messages ADD sent_at timestamptz NOT NULL DEFAULT now() - interval '8 days'")
        .await;
    setup
        .run_command("check", &[])
        .assert_exit(3, &["Column sent_at", "it is NOT NULL"]);
    assert_eq!(setup.run_until_exit().0, 3);
    assert_eq!(polled.count("true").await, 1);

    setup.set("outboxd.poll.column.processed", "sent_at");
    setup
        .run_command("check", &[])
        .assert_exit(3, &["'sent_at'", "can be NULL"]);
}
