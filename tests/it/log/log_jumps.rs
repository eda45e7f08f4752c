//! The slot is not where outboxd left it: what lies between is said to be missing, and only that.

use crate::support::database::TestDatabase;
use crate::support::missing::{begin_anew, keys, send_as_told};
use crate::support::outboxd::{Outboxd, Setup};
use crate::support::services::{OwnPostgres, Services};
use crate::support::{eventually, first_copies};

/// A relay that has delivered CLM-0 and has let go of the slot, as when it lost its connection.
async fn paused(database: &TestDatabase, setup: &Setup) -> Outboxd {
    let mut outboxd = setup.start().await;
    database.event("CLM-0", "{}").await;
    database.all_confirmed().await;
    outboxd.order("pause").await;
    outboxd.says("Paused.").await;
    outboxd
}

/// CLM-1 to CLM-4; the last one in a subtransaction.
async fn write_four(database: &TestDatabase) {
    database
        .execute(
            "INSERT INTO outbox SELECT gen_random_uuid(), 'claim', 'CLM-' || i, 't', '{}' FROM generate_series(1, 3) AS i;
             BEGIN; SAVEPOINT s; INSERT INTO outbox VALUES (gen_random_uuid(), 'claim', 'CLM-4', 't', '{}'); COMMIT",
        )
        .await;
}

async fn make_slot_anew(database: &TestDatabase) {
    let name = &database.name;
    eventually("the slot is free and dropped", async || {
        let drop_slot = format!("SELECT pg_drop_replication_slot('{name}')");
        database.sql.batch_execute(&drop_slot).await.ok()
    })
    .await;
    // Before version 15 that takes a moment.
    eventually("the server forgets how much was read of it", async || {
        let read = format!("SELECT total_txns::text FROM pg_stat_get_replication_slot('{name}')");
        (database.ask(&read).await? == "0").then_some(())
    })
    .await;
    let make = format!("SELECT pg_create_logical_replication_slot('{name}', 'pgoutput')");
    database.execute(&make).await;
}

/// What the publication's comment has of the slot's position.
async fn record(database: &TestDatabase) -> String {
    let comment = "SELECT obj_description(oid, 'pg_publication') FROM pg_publication";
    let comment = database.ask(comment).await.expect("a comment");
    let mark = format!("outboxd slot={}", database.name);
    assert!(comment.split("; ").any(|part| part == mark), "{comment}");
    let record = comment.split(&format!("; {mark} ")).nth(1);
    record.unwrap_or_default().to_owned()
}

/// The four are said to be missing, and the command that is printed sends them.
async fn are_told_and_sent(database: &TestDatabase, outboxd: &mut Outboxd) {
    database.event("CLM-5", "{}").await;
    outboxd.order("resume").await;
    outboxd.says("it was moved forward, or recreated").await;
    outboxd.says("Events are missing").await;
    let log = outboxd.log();
    assert!(log.contains("4 events of public.outbox."), "{log}");
    database.all_confirmed().await;
    assert_eq!(keys(database), ["CLM-0", "CLM-5"]);
    send_as_told(&log);
    let all = ["CLM-0", "CLM-5", "CLM-1", "CLM-2", "CLM-3", "CLM-4"];
    assert_eq!(keys(database), all, "each once");
    assert_eq!(outboxd.stop().await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn events_that_the_slot_was_advanced_over() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let setup = Setup::of(&database).with_own_kafka();
    let mut outboxd = paused(&database, &setup).await;
    write_four(&database).await;
    let name = &database.name;
    database
        .execute(&format!(
            "SELECT pg_replication_slot_advance('{name}', pg_current_wal_insert_lsn())"
        ))
        .await;
    are_told_and_sent(&database, &mut outboxd).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn events_before_a_slot_that_was_made_anew_on_a_promoted_primary() {
    let postgres = OwnPostgres::start();
    let services = Services::shared().with_postgres(&postgres);
    let mut database = TestDatabase::with_outbox(services).await;
    let setup = Setup::of(&database).with_own_kafka();
    let mut outboxd = paused(&database, &setup).await;
    postgres.become_standby();
    database.reconnect().await;
    database.execute("SELECT pg_promote()").await;
    write_four(&database).await;
    make_slot_anew(&database).await;
    are_told_and_sent(&database, &mut outboxd).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_another_replica_delivered_is_not_missing() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut outboxd = paused(&database, &Setup::of(&database)).await;
    let mut other = Setup::of(&database).start().await;
    outboxd.order("resume").await;
    outboxd.says("is read by the server process").await;
    write_four(&database).await;
    database.all_confirmed().await;
    assert_eq!(other.stop().await, 0);
    database.event("CLM-5", "{}").await;
    database.all_confirmed().await;
    assert_eq!(keys(&database).len(), 6);
    assert_eq!(outboxd.stop().await, 0);
    let log = outboxd.log();
    assert!(!log.contains("was left at"), "{log}");
}

#[tokio::test(flavor = "multi_thread")]
async fn what_was_skipped_is_not_missing() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let setup = Setup::of(&database);
    let mut outboxd = setup.start().await;
    // The others of its transaction are delivered by whoever skips it.
    database
        .execute(
            "INSERT INTO outbox VALUES
             (gen_random_uuid(), 'claim', 'CLM-1', 't', '{}'),
             ('00000000-0000-0000-0000-000000000001', 'no topic', 'CLM-2', 't', '{}'),
             (gen_random_uuid(), 'claim', 'CLM-3', 't', '{}')",
        )
        .await;
    outboxd.says("outboxd skip").await;
    let log = outboxd.log();
    let (_, place) = log.split_once("transaction that commits at ").unwrap();
    let lsn = place.split_once(',').unwrap().0;
    let id = "00000000-0000-0000-0000-000000000001";
    setup
        .tell("skip", &["--lsn", lsn, "--id", id, "--reason", "a test"])
        .expect(0, &["Skipped"]);
    begin_anew(&mut outboxd).await;
    outboxd.says("was skipped: the slot is past it").await;
    database.event("CLM-4", "{}").await;
    database.all_confirmed().await;
    // Unless it saw the other process, which has delivered what it read.
    if outboxd.log().contains("was left at") {
        outboxd.says("No event is missing").await;
    }
    assert_eq!(first_copies(keys(&database)), ["CLM-1", "CLM-3", "CLM-4"]);
    assert_eq!(outboxd.stop().await, 0);
}

/// By a process that did not see what was delivered shortly before: that can be sent again.
async fn the_four_are_sent_as_told(database: &TestDatabase, outboxd: &mut Outboxd) {
    outboxd.says("Events are missing").await;
    send_as_told(&outboxd.log());
    let sent = keys(database);
    for number in 1..=4 {
        assert!(sent.contains(&format!("CLM-{number}")), "{sent:?}");
    }
    assert_eq!(outboxd.stop().await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slot_that_was_made_anew_while_nobody_ran() {
    let (database, setup, mut outboxd) = Setup::started_with_an_event().await;
    assert_eq!(outboxd.stop().await, 0);
    assert!(record(&database).await.starts_with("left="));
    write_four(&database).await;
    make_slot_anew(&database).await;
    let mut outboxd = setup.start().await;
    outboxd.says("it was moved forward, or recreated").await;
    the_four_are_sent_as_told(&database, &mut outboxd).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slot_that_was_made_anew_after_outboxd_was_killed() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let setup = Setup::of(&database).with_own_kafka();
    let mut outboxd = setup.start().await;
    database.event("CLM-0", "{}").await;
    eventually("it is written where the slot is", async || {
        let record = record(&database).await;
        record.starts_with("at=").then_some(())
    })
    .await;
    outboxd.kill();
    // One that comes back finds everything in order.
    let mut outboxd = setup.start().await;
    outboxd.kill();
    let log = outboxd.log();
    assert!(!log.contains("was left at"), "{log}");
    write_four(&database).await;
    make_slot_anew(&database).await;
    let mut outboxd = setup.start().await;
    the_four_are_sent_as_told(&database, &mut outboxd).await;
}

/// Debezium, or an outboxd that writes nothing of it.
#[tokio::test(flavor = "multi_thread")]
async fn what_another_relay_delivered_while_outboxd_was_stopped_is_not_missing() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let setup = Setup::of(&database);
    assert_eq!(setup.start().await.stop().await, 0);
    write_four(&database).await;
    let name = &database.name;
    eventually("another relay reads the slot", async || {
        let read = format!(
            "SELECT pg_logical_slot_get_binary_changes('{name}', NULL, NULL, 'proto_version', '1', 'publication_names', '{name}')"
        );
        database.sql.batch_execute(&read).await.ok()
    })
    .await;
    let mut outboxd = setup.start().await;
    database.event("CLM-5", "{}").await;
    database.all_confirmed().await;
    assert_eq!(outboxd.stop().await, 0);
    let log = outboxd.log();
    assert!(!log.contains("was left at"), "{log}");
    assert_eq!(keys(&database), ["CLM-5"]);
}

/// Then nothing is written of where the slot was left, and only the server's own counts can tell.
#[tokio::test(flavor = "multi_thread")]
async fn a_slot_that_was_made_anew_for_a_role_that_does_not_own_the_publication() {
    let postgres = OwnPostgres::start();
    let services = Services::shared().with_postgres(&postgres);
    let mut database = TestDatabase::with_outbox(services).await;
    let (name, role) = (database.name.clone(), "relay");
    let make = format!(
        "CREATE ROLE {role} LOGIN REPLICATION PASSWORD 'pw'; GRANT SELECT ON outbox TO {role};
         CREATE PUBLICATION {name} FOR TABLE outbox WITH (publish = 'insert')"
    );
    database.execute(&make).await;
    let mut setup = Setup::of(&database);
    setup.set("database.user", role);
    setup.set("database.password", "pw");
    let mut outboxd = setup.start().await;
    let mark = format!("COMMENT ON PUBLICATION {name} IS 'outboxd slot={name}'");
    database.execute(&mark).await;
    database.event("CLM-0", "{}").await;
    database.all_confirmed().await;
    assert_eq!(outboxd.stop().await, 0);
    postgres.stop("fast");
    postgres.start_again(&[]);
    database.reconnect().await;
    let warning = "seems to have been recreated";
    let mut outboxd = setup.start().await;
    assert_eq!(outboxd.stop().await, 0);
    assert!(!outboxd.log().contains(warning), "{}", outboxd.log());

    database.event("CLM-1", "{}").await;
    make_slot_anew(&database).await;
    setup.tell("check", &[]).expect(0, &[warning]);
    let mut outboxd = setup.start().await;
    outboxd.says(warning).await;
    assert_eq!(outboxd.stop().await, 0);
}
