//! Tables whose mark is detected by name, and whose other columns may also hold a row's state.

use super::conventional::{ConventionalTable, USUAL_COLUMNS};
use super::mapping::sent;
use crate::support::eventually;
use crate::support::services::Services;

const STATE_COLUMNS: &str = "next_attempt_at timestamptz, available_at timestamp NOT NULL DEFAULT now(),
    status varchar(20) DEFAULT 'Neu', state smallint NOT NULL DEFAULT 1, is_sent boolean DEFAULT false,
    failed_at timestamptz, published_on timestamptz DEFAULT now()";

async fn insert(table: &ConventionalTable, payload: &str) {
    let sql = format!("INSERT INTO outbox (payload) VALUES ('{payload}')");
    table.database.execute(&sql).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn delivery_stops_at_a_row_in_doubt_until_it_is_resolved() {
    let columns = format!("{USUAL_COLUMNS}, {STATE_COLUMNS}");
    let table = ConventionalTable::create(Services::shared(), &columns).await;
    let warning = "does not use: next_attempt_at, available_at, status";
    table.check().assert_exit(0, &[warning]);
    let mut outboxd = table.setup.spawn();
    let mut expected = Vec::new();
    for (column, doubtful, harmless) in [
        ("next_attempt_at", "now() + '1 day'", "now()"),
        ("available_at", "now() + '1 day'", "DEFAULT"),
        ("status", "'CANCELLED'", "'Pending'"),
        ("state", "0", "1"),
        ("is_sent", "true", "NULL"),
        ("failed_at", "now()", "NULL"),
    ] {
        let sql = format!(
            "INSERT INTO outbox (payload, {column}) VALUES ('a', DEFAULT), ('b', {doubtful}), ('c', DEFAULT)"
        );
        table.database.execute(&sql).await;
        table
            .wait_until_none("payload = 'a' AND processed_at IS NULL")
            .await;
        let cause = format!("column {column} ");
        table.check().assert_exit(1, &[&cause]);
        if expected.is_empty() {
            assert!(outboxd.wait_for_ready_status(503).await.contains(&cause));
            table
                .setup
                .run_command("peek", &[])
                .assert_exit(0, &[&cause]);
        }
        assert_eq!(table.payloads("processed_at IS NULL").await, "b c");
        expected.push("a");
        assert_eq!(sent(&outboxd), expected.join(" "));

        let sql = format!("UPDATE outbox SET {column} = {harmless} WHERE processed_at IS NULL");
        table.database.execute(&sql).await;
        table.wait_until_none("processed_at IS NULL").await;
        outboxd.wait_for_ready_status(200).await;
        expected.extend(["b", "c"]);
    }
    assert_eq!(outboxd.stop().await, 0);
    assert_eq!(sent(&outboxd), expected.join(" "));
}

#[tokio::test(flavor = "multi_thread")]
async fn row_in_doubt_is_neither_deleted_nor_replayed() {
    let columns = "id uuid PRIMARY KEY DEFAULT gen_random_uuid(), created_at timestamptz DEFAULT clock_timestamp(),
        processed_at timestamptz, status text";
    let mut table = ConventionalTable::create(Services::shared(), columns).await;
    let sql = "INSERT INTO outbox (payload, status, processed_at) VALUES ('old', 'SENT', now() - interval '8 days'),
        ('failed', 'FAILED', now() - interval '8 days'), ('new', 'NEW', NULL), ('held', 'HELD', NULL)";
    table.database.execute(sql).await;
    let mut outboxd = table.setup.spawn();
    table
        .wait_until_none("payload = 'old' OR payload = 'new' AND processed_at IS NULL")
        .await;
    outboxd.wait_for_ready_status(503).await;
    assert_eq!((outboxd.stop().await, &*sent(&outboxd)), (0, "new"));
    assert_eq!(table.payloads("true").await, "failed held new");
    let replay = table.setup.run_command("replay", &["--all", "--apply"]);
    replay.assert_exit(0, &["1 event sent again"]);

    // The setting that the message suggests.
    table
        .setup
        .set("outboxd.poll.column.processed", "processed_at");
    let _outboxd = table.setup.spawn();
    table.wait_until_none("processed_at IS NULL").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn mark_with_a_default_works_if_the_application_overrides_it() {
    let columns =
        "id bigserial PRIMARY KEY, created_at timestamptz DEFAULT now() - interval '9 days',
        processed_at timestamptz DEFAULT now() - interval '8 days'";
    let table = ConventionalTable::create(Services::shared(), columns).await;
    insert(&table, "before").await;
    table.check().assert_exit(
        0,
        &["Only rows that override the default", "kept after delivery"],
    );
    let outboxd = table.setup.spawn();
    // The first row that is added after outboxd has examined the table is noticed.
    eventually("a row that was never pending is reported", async || {
        insert(&table, "default").await;
        outboxd.http_address()?;
        let (code, body) = outboxd.get("/health/ready").await;
        (code == 503 && body.contains("look delivered")).then_some(())
    })
    .await;
    let sql = "INSERT INTO outbox (payload, processed_at) VALUES ('overridden', NULL)";
    table.database.execute(sql).await;
    table.wait_until_none("processed_at IS NULL").await;
    outboxd.wait_for_ready_status(200).await;
    assert_eq!(sent(&outboxd), "overridden");
    assert_eq!(table.payloads("id = 1").await, "before");
}

#[tokio::test(flavor = "multi_thread")]
async fn constant_status_and_business_date_do_not_stop_delivery() {
    let columns =
        format!("{USUAL_COLUMNS}, status text, due_date timestamptz DEFAULT '2999-01-01'");
    let table = ConventionalTable::create(Services::shared(), &columns).await;
    let sql = "INSERT INTO outbox (payload, status, processed_at)
        VALUES ('old', 'BOOKED', now()), ('new', 'BOOKED', NULL), ('other', 'VOID', NULL)";
    table.database.execute(sql).await;
    table
        .check()
        .assert_exit(1, &["does not use: due_date. Rows may be sent"]);
    let mut outboxd = table.setup.spawn();
    table
        .wait_until_none("payload = 'new' AND processed_at IS NULL")
        .await;
    assert_eq!((outboxd.stop().await, &*sent(&outboxd)), (0, "new"));
}
