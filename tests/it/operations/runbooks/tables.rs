//! Tests of the runbooks for polled tables and SQL Server change tables.

use crate::sqlserver::cdc::CdcFixture;
use crate::support::database::TestDatabase;
use crate::support::eventually;
use crate::support::polled::PolledOutbox;
use crate::support::runbook::RunbookRunner;
use crate::support::services::{DedicatedPostgres, Services};

/// Inserts an event that is rejected, because `*` is invalid in a topic name.
const INSERT_POISON: &str =
    "INSERT INTO outbox VALUES (gen_random_uuid(), '*', 'CLM-1', 't', '{}') RETURNING id::text";

#[tokio::test(flavor = "multi_thread")]
async fn polling_runbooks_handle_pending_and_dead_rows() {
    let polled = PolledOutbox::with_outbox(Services::shared()).await;
    let database = &polled.database;
    let mut setup = polled.instance_setup("single").with_bootstrap_override();
    setup.set("outboxd.poll.max.attempts", "1");
    setup.set("outboxd.poll.refused", "skip");
    let outboxd = setup.spawn();
    outboxd.wait_for_ready_status(200).await;
    let fixed = database.query_text(INSERT_POISON).await.expect("an id");
    let discarded = database.query_text(INSERT_POISON).await.expect("an id");
    let wait_for_rows = async |condition: &str, rows: usize| {
        eventually(condition, async || {
            (polled.count(condition).await == rows).then_some(())
        })
        .await;
    };
    wait_for_rows("attempts = 1", 2).await;

    let mut dead = RunbookRunner::open("poison-event#dead-rows", database, &setup);
    dead.set_instance(&outboxd).await;
    dead.set_variable("ID", &discarded);
    dead.run_next_until("dead list", &[&fixed, &discarded]);
    let fix = format!("UPDATE outbox SET aggregate_type = 'claim' WHERE id = '{fixed}'");
    database.execute(&fix).await;
    dead.run_next("dead retry");
    wait_for_rows("attempts = 0 AND processed_on_utc IS NOT NULL", 1).await;
    wait_for_rows("attempts = 1", 1).await;
    dead.run_next("dead discard");
    wait_for_rows("last_error LIKE 'discarded:%'", 1).await;
    dead.run_next("outboxd status");
    dead.assert_finished();

    let mut behind = RunbookRunner::open("behind#polling-is-lagging", database, &setup);
    behind.set_instance(&outboxd).await;
    behind.run_next_until("outboxd status", &["errors: 0", "outboxd_table_read"]);
    behind.run_next("outboxd health");
    behind.assert_finished();

    let mut cleanup = RunbookRunner::open(
        "disk-filling#delivered-rows-are-not-deleted",
        database,
        &setup,
    );
    cleanup.run_next_until("outboxd check", &["errors: 0"]);
    cleanup.run_next("count(*)");
    cleanup.assert_finished();
}

#[tokio::test(flavor = "multi_thread")]
async fn unavailable_database_runbook_works_with_a_token() {
    let postgres = DedicatedPostgres::start();
    let mut polled = PolledOutbox::with_outbox(Services::shared().with_postgres(&postgres)).await;
    let mut setup = polled.instance_setup("single").with_bootstrap_override();
    let token = ("OUTBOXD_HTTP_TOKEN".to_owned(), "S3cr3t".to_owned());
    setup.environment.push(token);
    let outboxd = setup.spawn();
    outboxd.wait_for_ready_status(200).await;
    let section = "database-unavailable#the-connection-fails";
    let mut runbook = RunbookRunner::open(section, &polled.database, &setup);
    runbook.set_instance(&outboxd).await;

    postgres.stop("fast");
    let expected = [r#""runbook":"database-unavailable""#, "Connection refused"];
    runbook.run_next_until("outboxd check", &expected);
    postgres.restart(&[]);
    polled.database.reconnect().await;
    runbook.assert_each_line_fails("/restart");
    runbook.set_variable("OUTBOXD_HTTP_TOKEN", "S3cr3t");
    runbook.run_next("/restart");
    polled.database.insert_event("CLM-1", "{}").await;
    polled.wait_until_processed().await;
    outboxd.wait_for_ready_status(200).await;
    runbook.run_next("outboxd health");
    runbook.assert_finished();
}

#[tokio::test(flavor = "multi_thread")]
async fn change_tables_runbook_shows_pending_changes() {
    let mut captured = CdcFixture::with_changes();
    captured.submit(0..2);
    let setup = captured.setup.with_bootstrap_override();
    let outboxd = setup.spawn();
    outboxd.wait_for_ready_status(200).await;
    let database = TestDatabase::empty(Services::shared()).await;
    let mut runbook = RunbookRunner::open("behind#change-tables-are-lagging", &database, &setup);
    runbook.set_instance(&outboxd).await;
    let expected = [
        "pending         ",
        "errors: 0",
        "outboxd_changes_lag_seconds",
    ];
    runbook.run_next_until("outboxd status", &expected);
    runbook.run_next("outboxd health");
    runbook.assert_finished();
}
