//! Rejected and dead rows.

use super::{INVALID_TYPE, MappedTable, Shape, sent};

const DEAD_ROWS: [(&str, &str); 5] = [
    ("on.failure", "attempts = attempts + 1, last_error = :error"),
    ("on.dead", "status = 'FAILED', last_error = :error"),
    (
        "dead",
        "status = 'FAILED' AND last_error LIKE 'outboxd gave up:%'",
    ),
    ("on.retry", "status = 'NEW', last_error = NULL"),
    ("max.attempts", "2"),
];

#[tokio::test(flavor = "multi_thread")]
async fn dead_row_blocks_its_key_across_restarts_until_retried_or_discarded() {
    for shape in [Shape::Sequence, Shape::Partitioned] {
        let mut table = MappedTable::create(shape, &DEAD_ROWS).await;
        table.insert("a1 b1 c1 a2 b2 c2").await;
        let invalid = format!("type = '{INVALID_TYPE}', attempts = 12");
        table.update("a1", &invalid).await;
        table.update("b1", &invalid).await;
        table
            .update("c1", "status = 'FAILED', last_error = 'abandoned'")
            .await;
        let mut first = table.setup.spawn();
        for label in ["a1", "b1"] {
            table.wait_until(label, "status = 'FAILED'").await;
        }
        assert_eq!(first.stop().await, 0);
        assert_eq!(table.labels("attempts = 14").await, "a1 b1");

        table.insert("c3").await;
        let mut second = table.setup.spawn();
        table.wait_until("c3", "status = 'SENT'").await;
        assert_eq!(table.labels("status = 'SENT'").await, "c2 c3");
        let list = table.setup.run_subcommand(&["dead", "list"], &[]);
        list.assert_exit(
            0,
            &[
                "key      a",
                "key      b",
                "attempts 14",
                "outboxd gave up: ",
            ],
        );
        assert!(!list.stdout.contains("key      c"), "{list}");

        let id = table
            .database
            .query_text("SELECT id::text FROM outbox WHERE payload = 'b1'")
            .await;
        let arguments = ["--id", &id.unwrap(), "--reason", "obsolete"];
        let discard = table.setup.run_subcommand(&["dead", "discard"], &arguments);
        discard.assert_exit(0, &["1 row discarded"]);
        table.wait_until("b2", "status = 'SENT'").await;

        table.update("a1", "type = 'order'").await;
        for ineffective in ["", "attempts = 0"] {
            table.set(&[("on.retry", ineffective)]);
            let retry = table.setup.run_subcommand(&["dead", "retry"], &["--all"]);
            assert!(
                retry.code != 0 && retry.stderr.contains("outboxd.poll.on.retry"),
                "{retry}"
            );
        }
        table.set(&DEAD_ROWS);
        let retry = table.setup.run_subcommand(&["dead", "retry"], &["--all"]);
        retry.assert_exit(0, &["1 row queued"]);
        table.wait_until("a2", "status = 'SENT'").await;
        assert_eq!(second.stop().await, 0);
        assert!(sent(&second).ends_with("c3 b2 a1 a2"), "{}", sent(&second));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn row_is_given_up_when_a_failure_makes_it_no_longer_pending() {
    let options = [
        ("pending", "status = 'NEW' AND attempts < 5"),
        ("max.attempts", "10"),
    ];
    let table = MappedTable::create(Shape::Uuid, &[&DEAD_ROWS[..], &options].concat()).await;
    table.insert("a1 a2").await;
    table
        .update("a1", &format!("type = '{INVALID_TYPE}', attempts = 4"))
        .await;
    let mut outboxd = table.setup.spawn();
    table
        .wait_until("a1", "status = 'FAILED' AND attempts = 5")
        .await;
    table.insert("b1").await;
    table.wait_until("b1", "status = 'SENT'").await;
    assert_eq!(outboxd.stop().await, 0);
    assert_eq!(sent(&outboxd), "b1");
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_dead_state_a_rejected_row_stays_pending_and_blocks_its_key() {
    let options = [
        ("on.failure", "attempts = attempts + 1"),
        ("max.attempts", "1"),
    ];
    let table = MappedTable::create(Shape::Uuid, &options).await;
    table.insert("a1 a2 b1").await;
    table
        .update("a1", &format!("type = '{INVALID_TYPE}'"))
        .await;
    let mut outboxd = table.setup.spawn();
    table.wait_until("a1", "attempts >= 2").await;
    table.update("a1", "type = 'order'").await;
    table.wait_until("a2", "status = 'SENT'").await;
    assert_eq!(outboxd.stop().await, 0);
    assert_eq!(sent(&outboxd), "b1 a1 a2");
}

#[tokio::test(flavor = "multi_thread")]
async fn key_from_a_json_field_is_blocked_like_a_column() {
    let options = [&DEAD_ROWS[..], &[("instances", "keys")]].concat();
    let mut table = MappedTable::create(Shape::Uuid, &options).await;
    table
        .setup
        .set("outboxd.message.key", "aggregate_id->order->id");
    table.insert("a1 a2 b1 c1").await;
    let to_json = r#"UPDATE outbox SET aggregate_id = '{"nul": "\u0000", "order": {"id": "' || aggregate_id || '"}}'"#;
    table.database.execute(to_json).await;
    table
        .update(
            "a1",
            "status = 'FAILED', last_error = 'outboxd gave up: test'",
        )
        .await;
    table.update("b1", "aggregate_id = 'not JSON'").await;
    let mut outboxd = table.setup.spawn();

    // Row c1 could have the key of the malformed one.
    outboxd
        .wait_for_problem("row_failed", "key is unknown")
        .await;
    assert_eq!(table.labels("status = 'SENT'").await, "");
    table.update("b1", "status = 'CANCELLED'").await;

    table.wait_until("c1", "status = 'SENT'").await;
    assert_eq!(outboxd.stop().await, 0);
    assert_eq!(sent(&outboxd), "c1");
}
