//! If the slot was moved externally, exactly the skipped events are reported as missing.

use crate::support::database::TestDatabase;
use crate::support::missing_events::{
    delivered_keys, pause_and_resume, reports_gap, reports_loss, run_suggested_replay,
    wait_until_gaps_close,
};
use crate::support::outboxd::{Outboxd, Setup, State};
use crate::support::services::{DedicatedPostgres, Services};
use crate::support::{deduplicate, eventually};

/// Starts outboxd, delivers CLM-0 and pauses it, which releases the slot like a lost connection.
async fn start_paused(database: &TestDatabase, setup: &Setup) -> Outboxd {
    let outboxd = setup.start().await;
    database.insert_event("CLM-0", "{}").await;
    database.wait_until_confirmed().await;
    outboxd.send_control("pause").await;
    outboxd.wait_for_state(State::Paused).await;
    database.wait_until_slot_is_free().await;
    outboxd
}

/// Writes CLM-1 to CLM-4, the last in a subtransaction.
async fn write_four_events(database: &TestDatabase) {
    database
        .execute(
            "INSERT INTO outbox SELECT gen_random_uuid(), 'claim', 'CLM-' || i, 't', '{}' FROM generate_series(1, 3) AS i;
             BEGIN; SAVEPOINT s; INSERT INTO outbox VALUES (gen_random_uuid(), 'claim', 'CLM-4', 't', '{}'); COMMIT",
        )
        .await;
}

async fn recreate_slot(database: &TestDatabase) {
    let name = &database.name;
    eventually("the slot is released and dropped", async || {
        let drop_slot = format!("SELECT pg_drop_replication_slot('{name}')");
        database.client.batch_execute(&drop_slot).await.ok()
    })
    .await;
    // Before PostgreSQL 15, slot statistics are reset asynchronously.
    eventually("the slot statistics are reset", async || {
        let query = format!("SELECT total_txns::text FROM pg_stat_get_replication_slot('{name}')");
        (database.query_text(&query).await? == "0").then_some(())
    })
    .await;
    let sql = format!("SELECT pg_create_logical_replication_slot('{name}', 'pgoutput')");
    database.execute(&sql).await;
}

/// Returns the slot position record stored in the publication comment.
async fn slot_record(database: &TestDatabase) -> String {
    let comment = "SELECT obj_description(oid, 'pg_publication') FROM pg_publication";
    let comment = database
        .query_text(comment)
        .await
        .expect("the publication should have a comment");
    let marker = format!("outboxd slot={}", database.name);
    assert!(comment.split("; ").any(|part| part == marker), "{comment}");
    let slot_record = comment.split(&format!("; {marker} ")).nth(1);
    slot_record.unwrap_or_default().to_owned()
}

/// Asserts that the four events are reported as missing and that the suggested command sends them.
async fn assert_reported_and_replayed(database: &TestDatabase, outboxd: &mut Outboxd) {
    database.insert_event("CLM-5", "{}").await;
    outboxd.send_control("resume").await;
    outboxd.wait_for_log("was moved or recreated between").await;
    outboxd.wait_for_log("Events are missing").await;
    let log = outboxd.log();
    assert!(log.contains("4 events of public.outbox"), "{log}");
    database.wait_until_confirmed().await;
    assert_eq!(delivered_keys(database), ["CLM-0", "CLM-5"]);
    run_suggested_replay(&log);
    let expected = ["CLM-0", "CLM-5", "CLM-1", "CLM-2", "CLM-3", "CLM-4"];
    assert_eq!(
        delivered_keys(database),
        expected,
        "each event should be delivered once"
    );
    wait_until_gaps_close(outboxd).await;
    assert_eq!(outboxd.stop().await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn events_skipped_by_slot_advance_are_reported() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let setup = Setup::new(&database).with_bootstrap_override();
    let mut outboxd = start_paused(&database, &setup).await;
    write_four_events(&database).await;
    let name = &database.name;
    database
        .execute(&format!(
            "SELECT pg_replication_slot_advance('{name}', pg_current_wal_insert_lsn())"
        ))
        .await;
    assert_reported_and_replayed(&database, &mut outboxd).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn events_lost_by_slot_recreation_after_promotion_are_reported() {
    let postgres = DedicatedPostgres::start();
    let services = Services::shared().with_postgres(&postgres);
    let mut database = TestDatabase::with_outbox(services).await;
    let setup = Setup::new(&database).with_bootstrap_override();
    let mut outboxd = start_paused(&database, &setup).await;
    postgres.become_standby();
    database.reconnect().await;
    database.execute("SELECT pg_promote()").await;
    write_four_events(&database).await;
    recreate_slot(&database).await;
    assert_reported_and_replayed(&database, &mut outboxd).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn events_delivered_by_another_replica_are_not_reported_missing() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut outboxd = start_paused(&database, &Setup::new(&database)).await;
    let mut other = Setup::new(&database).spawn();
    other.wait_for_state(State::Paused).await;

    // The resume reaches both replicas, and the other one must get the slot.
    outboxd.freeze().await;
    other.send_control("resume").await;
    other.wait_until_reading().await;
    outboxd.signal("CONT");
    outboxd.wait_for_state(State::Standby).await;

    write_four_events(&database).await;
    database.wait_until_confirmed().await;
    assert_eq!(other.stop().await, 0);
    database.insert_event("CLM-5", "{}").await;
    database.wait_until_confirmed().await;
    assert_eq!(delivered_keys(&database).len(), 6);
    wait_until_gaps_close(&outboxd).await;
    assert_eq!(outboxd.stop().await, 0);
    let log = outboxd.log();
    assert!(!reports_loss(&log), "{log}");
}

#[tokio::test(flavor = "multi_thread")]
async fn skipped_event_is_not_reported_missing() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let setup = Setup::new(&database);
    let mut outboxd = setup.start().await;
    // The `skip` command delivers the other events in the transaction.
    database
        .execute(
            "INSERT INTO outbox VALUES
             (gen_random_uuid(), 'claim', 'CLM-1', 't', '{}'),
             ('00000000-0000-0000-0000-000000000001', 'no topic', 'CLM-2', 't', '{}'),
             (gen_random_uuid(), 'claim', 'CLM-3', 't', '{}')",
        )
        .await;
    outboxd.wait_for_state(State::Failed).await;
    let log = outboxd.log();
    let (_, rest) = log.split_once("transaction that commits at ").unwrap();
    let lsn = rest.split_once(',').unwrap().0;
    let id = "00000000-0000-0000-0000-000000000001";
    setup
        .run_command("skip", &["--lsn", lsn, "--id", id, "--reason", "a test"])
        .assert_exit(0, &["Skipped"]);
    pause_and_resume(&mut outboxd).await;
    outboxd
        .wait_for_log("was skipped: the slot has advanced past that transaction")
        .await;
    database.insert_event("CLM-4", "{}").await;
    database.wait_until_confirmed().await;
    wait_until_gaps_close(&outboxd).await;
    let log = outboxd.log();
    assert!(!reports_loss(&log), "{log}");
    assert_eq!(
        deduplicate(delivered_keys(&database)),
        ["CLM-1", "CLM-3", "CLM-4"]
    );
    assert_eq!(outboxd.stop().await, 0);
}

/// Asserts that the suggested command sends the four events and no others, and closes the gap.
async fn assert_replay_sends_missing_events(database: &TestDatabase, outboxd: &mut Outboxd) {
    outboxd.wait_for_log("): 4 events of public.outbox").await;
    let before = delivered_keys(database).len();
    run_suggested_replay(&outboxd.log());
    let sent = delivered_keys(database).split_off(before);
    assert_eq!(sent, ["CLM-1", "CLM-2", "CLM-3", "CLM-4"]);
    wait_until_gaps_close(outboxd).await;
    assert_eq!(outboxd.stop().await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn slot_recreated_after_kill_is_detected() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let setup = Setup::new(&database).with_bootstrap_override();
    let mut outboxd = setup.start().await;
    database.insert_event("CLM-0", "{}").await;
    eventually("the slot position is recorded", async || {
        let slot_record = slot_record(&database).await;
        slot_record.starts_with("at=").then_some(())
    })
    .await;
    database.wait_until_confirmed().await;
    eventually("the slot statistics show a read", async || {
        let name = &database.name;
        let query = format!("SELECT total_txns::text FROM pg_stat_get_replication_slot('{name}')");
        (database.query_text(&query).await? != "0").then_some(())
    })
    .await;
    outboxd.kill();
    // A restart alone does not report a slot move.
    let mut outboxd = setup.start().await;
    outboxd.kill();
    let log = outboxd.log();
    assert!(!reports_gap(&log), "{log}");
    write_four_events(&database).await;
    recreate_slot(&database).await;
    let mut outboxd = setup.start().await;
    assert_replay_sends_missing_events(&database, &mut outboxd).await;
}

/// A client that reads the slot through SQL leaves the same statistics as a relay.
#[tokio::test(flavor = "multi_thread")]
async fn events_read_and_discarded_through_sql_are_reported() {
    const ARGUMENTS: &str = "('$N', NULL, NULL, 'proto_version', '1', 'publication_names', '$N')";
    for sql in [
        format!(
            "SELECT pg_logical_slot_peek_binary_changes{ARGUMENTS};
             SELECT pg_replication_slot_advance('$N', pg_current_wal_insert_lsn())"
        ),
        format!("SELECT pg_logical_slot_get_binary_changes{ARGUMENTS}"),
    ] {
        let (database, setup, mut outboxd) = Setup::start_with_one_event().await;
        assert_eq!(outboxd.stop().await, 0);
        assert!(slot_record(&database).await.starts_with("left="));
        write_four_events(&database).await;
        database.wait_until_slot_is_free().await;
        database.execute(&sql.replace("$N", &database.name)).await;
        let mut outboxd = setup.start().await;
        assert_replay_sends_missing_events(&database, &mut outboxd).await;
    }
}

/// Such a role cannot record the slot position, so only the server's statistics reveal the change.
#[tokio::test(flavor = "multi_thread")]
async fn recreated_slot_is_detected_without_publication_ownership() {
    let postgres = DedicatedPostgres::start();
    let services = Services::shared().with_postgres(&postgres);
    let mut database = TestDatabase::with_outbox(services).await;
    let (name, role) = (database.name.clone(), "relay");
    let sql = format!(
        "CREATE ROLE {role} LOGIN REPLICATION PASSWORD 'pw'; GRANT SELECT ON outbox TO {role};
         CREATE PUBLICATION {name} FOR TABLE outbox WITH (publish = 'insert')"
    );
    database.execute(&sql).await;
    let mut setup = Setup::new(&database);
    setup.set("database.user", role);
    setup.set("database.password", "pw");
    let mut outboxd = setup.start().await;
    let marker = format!("COMMENT ON PUBLICATION {name} IS 'outboxd slot={name}'");
    database.execute(&marker).await;
    database.insert_event("CLM-0", "{}").await;
    database.wait_until_confirmed().await;
    assert_eq!(outboxd.stop().await, 0);
    postgres.stop("fast");
    postgres.restart(&[]);
    database.reconnect().await;
    let warning = "appears to have been recreated";
    let mut outboxd = setup.start().await;
    assert_eq!(outboxd.stop().await, 0);
    assert!(!outboxd.log().contains(warning), "{}", outboxd.log());

    database.insert_event("CLM-1", "{}").await;
    recreate_slot(&database).await;
    setup.run_command("check", &[]).assert_exit(0, &[warning]);
    let mut outboxd = setup.start().await;
    outboxd.wait_for_log(warning).await;
    assert_eq!(outboxd.stop().await, 0);
}
