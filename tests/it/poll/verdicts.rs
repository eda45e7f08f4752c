//! `check` and `status` never show dead, rejected or late rows as healthy.

use super::conventional::{ConventionalTable, USUAL_COLUMNS};
use crate::support::services::Services;

const HEALTHY: &str = "ok: Table public.outbox: ";

#[tokio::test(flavor = "multi_thread")]
async fn dead_rejected_and_late_rows_are_never_healthy() {
    let table = ConventionalTable::create(Services::shared(), USUAL_COLUMNS).await;
    let database = &table.database;
    database
        .execute("INSERT INTO outbox (created_at) VALUES (now() + interval '1 hour')")
        .await;
    table.check().assert_exit(0, &[HEALTHY]);
    assert_eq!(table.status().0, 0);
    for (assignments, expected) in [
        ("attempts = 10", "Dead rows in table public.outbox: 1."),
        ("attempts = 3", "Rejected rows in table public.outbox: 1."),
        (
            "attempts = 0, created_at = now() - interval '61 s'",
            "Table public.outbox is late",
        ),
    ] {
        database
            .execute(&format!("UPDATE outbox SET {assignments}"))
            .await;
        let check = table.check();
        check.assert_exit(0, &[&format!("warning: {expected}")]);
        assert!(!check.stdout.contains(HEALTHY), "{check}");
        let (code, status) = table.status();
        let problem = status["problems"][0].as_str().unwrap_or_default();
        assert!(code == 1 && problem.contains(expected), "{status}");
    }
    let _outboxd = table.setup.spawn();
    table.wait_until_none("processed_at IS NULL").await;
    assert_eq!(table.status().0, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_of_unknown_age_are_not_shown_as_new() {
    let columns = "id bigserial PRIMARY KEY, processed_at timestamptz";
    let table = ConventionalTable::create(Services::shared(), columns).await;
    table
        .database
        .execute("INSERT INTO outbox DEFAULT VALUES")
        .await;
    table.check().assert_exit(
        0,
        &["warning: Pending rows in table public.outbox: 1. Their age is unknown."],
    );
    table
        .setup
        .run_command("status", &[])
        .assert_exit(1, &["1 row, age unknown", "No instance is reading"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn inherited_dead_row_is_logged_and_sent_only_on_request() {
    let table = ConventionalTable::create(Services::shared(), USUAL_COLUMNS).await;
    let sql = "INSERT INTO outbox (payload, aggregate_id, attempts) VALUES ('dead', 'a', 60), ('new', 'b', 0)";
    table.database.execute(sql).await;
    let outboxd = table.setup.spawn();
    outboxd.wait_for_log("outboxd dead retry /").await;
    table
        .wait_until_none("attempts = 0 AND processed_at IS NULL")
        .await;
    assert_eq!(table.payloads("processed_at IS NULL").await, "dead");
    table
        .setup
        .run_subcommand(&["dead", "retry"], &["--all"])
        .assert_exit(0, &[]);
    table.wait_until_none("processed_at IS NULL").await;
}
