use crate::sqlserver::changes::Captured;
use crate::support::database::TestDatabase;
use crate::support::eventually;
use crate::support::polled::Polled;
use crate::support::runbook::Runbook;
use crate::support::services::Services;

/// No topic can be called *.
const REFUSED: &str =
    "INSERT INTO outbox VALUES (gen_random_uuid(), '*', 'CLM-1', 't', '{}') RETURNING id::text";

#[tokio::test(flavor = "multi_thread")]
async fn rows_of_a_polled_table_that_wait_or_are_dead() {
    let polled = Polled::outbox(Services::shared()).await;
    let database = &polled.database;
    let mut setup = polled.instance("single").with_own_kafka();
    setup.set("outboxd.poll.max.attempts", "1");
    setup.set("outboxd.poll.refused", "skip");
    let outboxd = setup.spawn();
    outboxd.ready_becomes(200).await;
    let mended = database.ask(REFUSED).await.expect("an id");
    let discarded = database.ask(REFUSED).await.expect("an id");
    let are_so = async |condition: &str, rows: usize| {
        eventually(condition, async || {
            (polled.count(condition).await == rows).then_some(())
        })
        .await;
    };
    are_so("attempts = 1", 2).await;

    let mut dead = Runbook::open("dead-rows", database, &setup);
    dead.with("ID", &discarded);
    dead.follow_and_see("dead list", &[&mended, &discarded]);
    let mend = format!("UPDATE outbox SET aggregate_type = 'claim' WHERE id = '{mended}'");
    database.execute(&mend).await;
    dead.follow("dead retry");
    are_so("attempts = 0 AND processed_on_utc IS NOT NULL", 1).await;
    are_so("attempts = 1", 1).await;
    dead.follow("dead discard");
    are_so("last_error LIKE 'discarded:%'", 1).await;
    dead.follow("outboxd status");
    dead.ends();

    let mut behind = Runbook::open("polling-behind", database, &setup);
    behind.about(&outboxd).await;
    behind.follow_and_see("outboxd status", &["errors: 0", "outboxd_table_read"]);
    behind.follow("pg_stat_activity");
    behind.ends();

    let mut cleanup = Runbook::open("no-cleanup", database, &setup);
    cleanup.follow_and_see("count(*)", &["errors: 0"]);
    cleanup.ends();
}

#[tokio::test(flavor = "multi_thread")]
async fn changes_that_wait_in_sql_server() {
    let mut captured = Captured::with_changes();
    captured.submit(0..2);
    let setup = captured.setup.with_own_kafka();
    let outboxd = setup.spawn();
    outboxd.ready_becomes(200).await;
    let database = TestDatabase::empty(Services::shared()).await;
    let mut runbook = Runbook::open("change-tables", &database, &setup);
    runbook.about(&outboxd).await;
    let seen = ["still to send", "errors: 0", "outboxd_changes_lag_seconds"];
    runbook.follow_and_see("outboxd status", &seen);
    runbook.ends();
}
