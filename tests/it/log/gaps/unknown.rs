//! A gap whose events cannot be proven stays open, and nothing is sent on a guess.

use super::fixture::{Fixture, Role, insert, keys, pause};
use crate::support::database::OUTBOX_DDL;
use crate::support::missing_events::{wait_for_open_gap, wait_until_gaps_close};
use crate::support::services::Services;

/// Loses events whose rows are deleted in the same transaction, as Debezium's outbox does.
async fn assert_deleted_rows_are_unknown(has_older_row: bool, reason: &str) {
    let fixture = Fixture::new().await;
    let setup = &fixture.setup;
    let mut outboxd = fixture.start_with_checkpoint().await;
    if has_older_row {
        fixture.deliver("older").await;
    }
    pause(&mut outboxd).await;
    let delete = "DELETE FROM outbox WHERE aggregate_id LIKE 'lost-%'";
    fixture
        .run_unpublished(&format!("{}; {delete}", insert("lost", 4)))
        .await;
    fixture.wait_for_counter("n_tup_del", 4).await;
    outboxd.send_control("resume").await;

    let gap = wait_for_open_gap(&outboxd, "unknown").await;
    assert!(gap.description.contains(reason), "{gap:?}");
    outboxd.wait_for_log(&gap.description).await;
    let log = outboxd.log();
    let is_error = |line: &str| line.contains("ERROR") && line.contains("Events may be missing");
    assert!(log.lines().any(is_error), "{log}");
    setup.run_command("audit", &["--all"]).assert_exit(1, &[]);
    gap.run_command()
        .assert_exit(1, &[reason, "outboxd gaps close"]);

    let explanation = "checked; the application's data is complete";
    setup
        .run_subcommand(
            &["gaps", "close"],
            &["--gap", &gap.id, "--reason", explanation],
        )
        .assert_exit(0, &["closed without proof"]);
    wait_until_gaps_close(&outboxd).await;
    setup
        .run_subcommand(&["gaps", "list"], &[])
        .assert_exit(0, &[&gap.id, explanation, "No gap is open"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn table_that_keeps_no_rows_proves_nothing() {
    assert_deleted_rows_are_unknown(false, "keeps no rows").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn older_rows_do_not_vouch_for_deleted_ones() {
    assert_deleted_rows_are_unknown(true, "rows have been deleted since the gap began").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn old_rows_updated_during_gap_are_not_sent() {
    // These rows precede the slot, and `snapshot.mode` excludes them.
    let schema = format!(
        "{OUTBOX_DDL}
         INSERT INTO outbox SELECT gen_random_uuid(), 'claim', 'old', 'T', '{{}}', now() - interval '1 hour'
         FROM generate_series(1, 20)"
    );
    let fixture = Fixture::create(Services::shared(), &schema, Role::Owner).await;
    let mut outboxd = fixture.start_with_checkpoint().await;
    pause(&mut outboxd).await;
    let update = "UPDATE outbox SET type = 'Updated'";
    fixture
        .run_unpublished(&format!("{update}; {}", insert("lost", 4)))
        .await;
    fixture.wait_for_counter("n_tup_upd", 20).await;
    outboxd.send_control("resume").await;

    let gap = wait_for_open_gap(&outboxd, "missing").await;
    let unknown = "rows of unknown delivery: 20 (they may have been written before the gap";
    assert!(
        gap.missing == 4 && gap.description.contains(unknown),
        "{gap:?}"
    );
    assert_eq!(fixture.send(&gap, 1), keys("lost", 4));
    assert_eq!(wait_for_open_gap(&outboxd, "unknown").await.id, gap.id);
}

/// The server counts nothing, and one older row is left behind in any case.
#[tokio::test(flavor = "multi_thread")]
async fn gap_closes_only_while_the_last_delivered_rows_exist() {
    for (deleted, code, text) in [("none", 0, "closed"), ("older-1", 1, "have been deleted")] {
        let fixture = Fixture::new().await;
        let name = &fixture.database.name;
        let stop_counting = format!("ALTER DATABASE {name} SET track_counts = off");
        fixture.database.execute(&stop_counting).await;

        let mut outboxd = fixture.start_with_checkpoint().await;
        fixture.deliver("left").await;
        fixture.deliver("older").await;
        pause(&mut outboxd).await;
        let delete = format!("DELETE FROM outbox WHERE aggregate_id = '{deleted}'");
        let sql = format!("{}; {delete}", insert("lost", 1));
        fixture.run_unpublished(&sql).await;
        outboxd.send_control("resume").await;

        let gap = wait_for_open_gap(&outboxd, "missing").await;
        gap.run_command().assert_exit(code, &[text]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn truncated_table_closes_no_gap_although_it_reuses_its_ids() {
    let fixture = Fixture::new().await;
    let mut outboxd = fixture.start_with_checkpoint().await;
    fixture.deliver("older").await;
    pause(&mut outboxd).await;
    fixture.run_unpublished(&insert("lost", 1)).await;
    let refill = "CREATE TABLE kept AS SELECT * FROM outbox WHERE aggregate_id = 'older-1';
                  TRUNCATE outbox; INSERT INTO outbox SELECT * FROM kept";
    fixture.database.execute(refill).await;
    outboxd.send_control("resume").await;

    let gap = wait_for_open_gap(&outboxd, "unknown").await;
    gap.run_command().assert_exit(1, &["truncated"]);
}
