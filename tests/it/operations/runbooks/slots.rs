//! Tests of the runbooks for replication slots.

use super::{READY, keys, setup, wait_for_delivery};
use crate::log::holding_slot::holding_slot_of;
use crate::operations::gaps::wait_until_no_gap;
use crate::support::database::TestDatabase;
use crate::support::outboxd::Setup;
use crate::support::runbook::RunbookRunner;
use crate::support::service_bus::MockServiceBus;
use crate::support::services::{DedicatedPostgres, Services, postgres_version};
use crate::support::{deduplicate, eventually};

#[tokio::test(flavor = "multi_thread")]
async fn inactive_slot_runbook_restores_delivery() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let setup = setup(&database);
    let outboxd = setup.start().await;
    let mut runbook = RunbookRunner::open("restart#the-slot-is-inactive", &database, &setup);
    runbook.set_instance(&outboxd).await;
    outboxd.send_control("pause").await;
    eventually("the slot is inactive", async || {
        (database.slot_column("active").await.as_deref() == Some("false")).then_some(())
    })
    .await;
    database.insert_event("CLM-1", "{}").await;
    runbook.run_next_until("/health/ready", &["paused", "PAUSED", "restart_lsn"]);
    runbook.run_next("/resume");
    wait_for_delivery(&outboxd, &database).await;
    runbook.run_next("/restart");
    outboxd.wait_for_reconnects(2).await;
    database.insert_event("CLM-2", "{}").await;
    wait_for_delivery(&outboxd, &database).await;
    assert_eq!(outboxd.reconnects().await, 2);
    runbook.run_next_until("outboxd health", &["read by         outboxd"]);
    runbook.assert_finished();
    assert_eq!(keys(&database), ["CLM-1", "CLM-2"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_slot_runbook_recovers_missing_events() {
    let postgres = DedicatedPostgres::start_with(&["max_slot_wal_keep_size=1MB"]);
    let database = TestDatabase::with_outbox(Services::shared().with_postgres(&postgres)).await;
    let mut setup = setup(&database);
    setup.set("outboxd.on.lost.slot", "wait");
    let outboxd = setup.start().await;
    let mut runbook = RunbookRunner::open("slot-lost", &database, &setup);
    runbook.set_instance(&outboxd).await;
    database.insert_event("CLM-1", "{}").await;
    wait_for_delivery(&outboxd, &database).await;
    outboxd.send_control("pause").await;
    eventually("the slot is inactive", async || {
        (database.slot_column("active").await.as_deref() == Some("false")).then_some(())
    })
    .await;
    database.insert_unchecked_event("CLM-2", "{}").await;
    for _ in 0..3 {
        let write_wal = "SELECT pg_logical_emit_message(false, 'x', repeat('x', 1000000)); SELECT pg_switch_wal()";
        database.execute(write_wal).await;
    }
    database.execute("CHECKPOINT").await;
    outboxd.send_control("resume").await;
    eventually("readiness reports the lost slot", async || {
        let (_, body) = outboxd.get("/health/ready").await;
        body.contains("holds every event").then_some(())
    })
    .await;

    database.insert_event("CLM-3", "{}").await;
    runbook.run_next_until("--resume", &["Would send"]);
    runbook.run_next("--apply --resume");
    wait_for_delivery(&outboxd, &database).await;
    runbook.run_next_until("gaps list", &["is repaired"]);
    runbook.run_next_until("outboxd health", &["No gap is open."]);
    runbook.assert_finished();
    assert_eq!(deduplicate(keys(&database)), ["CLM-1", "CLM-2", "CLM-3"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_slot_runbook_supports_service_bus() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let bus = MockServiceBus::start(&["--queue", &format!("{}.claim.events", database.name)]);
    let mut setup = Setup::new(&database);
    bus.configure_sink(&mut setup);
    let outboxd = setup.start().await;
    let mut runbook = RunbookRunner::open("slot-lost", &database, &setup);
    runbook.set_instance(&outboxd).await;
    database.insert_unchecked_event("CLM-1", "{}").await;
    wait_for_delivery(&outboxd, &database).await;
    wait_until_no_gap(&outboxd).await;

    outboxd.send_control("pause").await;
    eventually("the slot is inactive", async || {
        (database.slot_column("active").await.as_deref() == Some("false")).then_some(())
    })
    .await;
    database.insert_unchecked_event("CLM-2", "{}").await;
    let lose_slot = format!("SELECT pg_drop_replication_slot('{}')", database.name);
    database.execute(&lose_slot).await;
    runbook.run_next_until("--resume", &["Would send"]);
    runbook.run_next("--apply --resume");
    outboxd.send_control("resume").await;
    wait_for_delivery(&outboxd, &database).await;
    runbook.run_next_until("gaps list", &["is repaired"]);
    runbook.run_next_until("outboxd health", &["No gap is open."]);
    runbook.assert_finished();
    eventually("the lost event arrives", async || {
        let accepted = bus.accepted();
        accepted
            .iter()
            .any(|message| message.key == "CLM-2")
            .then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn disk_filling_runbook_finds_open_transaction() {
    let postgres = DedicatedPostgres::start();
    let database = TestDatabase::with_outbox(Services::shared().with_postgres(&postgres)).await;
    let setup = setup(&database);
    let outboxd = setup.start().await;
    database.execute("CREATE TABLE other (n int)").await;
    let open = database.open_session().await;
    let row = open.query_one("SELECT pg_backend_pid()", &[]).await;
    let pid: i32 = row.expect("the backend PID").get(0);
    let begin = "BEGIN; INSERT INTO other VALUES (1)";
    open.batch_execute(begin).await.expect("BEGIN succeeds");
    database.insert_event("CLM-1", "{}").await;
    wait_for_delivery(&outboxd, &database).await;

    let mut runbook = RunbookRunner::open("disk-filling#the-wal-is-growing", &database, &setup);
    runbook.run_next_until("pg_ls_waldir", &["retained", "read by         outboxd"]);
    let expected = [pid.to_string(), "idle in transaction".to_owned()];
    runbook.run_next_until("pg_stat_activity", &expected.each_ref().map(String::as_str));
    runbook.set_variable("TRANSACTION_PID", &pid.to_string());
    runbook.run_next("pg_terminate_backend");
    runbook.run_next("max_slot_wal_keep_size");
    // The test server's command-line limit takes precedence, so check the file instead.
    let configured_limit = "SELECT setting FROM pg_file_settings
                   WHERE name = 'max_slot_wal_keep_size' AND sourcefile LIKE '%postgresql.auto.conf'";
    assert_eq!(
        database.query_text(configured_limit).await.as_deref(),
        Some("40960")
    );
    runbook.run_next("CHECKPOINT");
    runbook.assert_finished();
}

#[tokio::test(flavor = "multi_thread")]
async fn failover_runbook_verifies_delivery_after_promotion() {
    let postgres = DedicatedPostgres::start();
    let mut database = TestDatabase::with_outbox(Services::shared().with_postgres(&postgres)).await;
    let setup = setup(&database);
    let mut outboxd = setup.start().await;
    let mut preparation =
        RunbookRunner::open("high-availability#failover-slots", &database, &setup);
    if postgres_version() >= 17 {
        assert_eq!(outboxd.stop().await, 0);
        preparation.run_next_until("ALTER_REPLICATION_SLOT", &["t\n"]);
        let dropped = preparation.run_and_keep_next("pg_drop_replication_slot");
        assert!(dropped.contains("(0 rows)"), "on a primary: {dropped}");
        outboxd = setup.start().await;
    }
    let mut runbook = RunbookRunner::open("database-unavailable#failover", &database, &setup);
    runbook.set_instance(&outboxd).await;
    database.insert_event("CLM-1", "{}").await;
    wait_for_delivery(&outboxd, &database).await;
    // Switch to a new timeline on which the slot still exists.
    postgres.become_standby();
    database.reconnect().await;
    database.execute("SELECT pg_promote()").await;
    database.insert_event("CLM-2", "{}").await;
    wait_for_delivery(&outboxd, &database).await;
    runbook.run_next_until("pg_is_in_recovery", &["f|2", "restart_lsn", READY]);
    runbook.run_next("outboxd health");
    runbook.assert_finished();
    assert_eq!(deduplicate(keys(&database)), ["CLM-1", "CLM-2"]);

    // On a former primary, the slot is stale.
    if postgres_version() >= 17 {
        assert_eq!(outboxd.stop().await, 0);
        postgres.become_standby();
        preparation.run_next_until("pg_drop_replication_slot", &["(1 row)"]);
        preparation.run_next_until("confirmed_flush_lsn", &["(0 rows)"]);
        database.reconnect().await;
        database.execute("SELECT pg_promote()").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn two_relays_runbook_stops_other_instance() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let setup = setup(&database);
    let mut other = setup.start().await;
    let second = super::setup(&database);
    let standby = second.spawn();
    let mut runbook =
        RunbookRunner::open("two-relays#another-relay-is-reading", &database, &second);
    runbook.set_instance(&standby).await;
    runbook.set_variable("OTHER_PID", &other.pid().to_string());
    standby.wait_for_ready_status(503).await;
    runbook.run_next_until("pg_stat_replication", &["outboxd", "127.0.0.1"]);
    runbook.run_next("kill -TERM");
    assert_eq!(other.wait_for_exit().await, 0);
    standby.wait_for_ready_status(200).await;
    // The standby has taken over, and it reacquires the slot after its backend is terminated.
    runbook.run_next("pg_terminate_backend");
    database.insert_event("CLM-1", "{}").await;
    wait_for_delivery(&standby, &database).await;
    runbook.run_next("outboxd health");
    runbook.assert_finished();
    assert_eq!(keys(&database), ["CLM-1"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn decommission_runbook_removes_every_slot() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let setup = setup(&database);
    let mut outboxd = setup.start().await;
    let mut runbook = RunbookRunner::open("decommission", &database, &setup);
    runbook.set_instance(&outboxd).await;
    runbook.run_next("outboxd status");
    runbook.run_next("kill -TERM");
    assert_eq!(outboxd.wait_for_exit().await, 0);
    database.wait_until_slot_is_free().await;
    runbook.run_next("outboxd teardown");

    let holding_slot = holding_slot_of(&database, &database.name).await;
    let create = format!("SELECT pg_create_logical_replication_slot('{holding_slot}', 'pgoutput')");
    database.execute(&create).await;
    runbook.assert_each_line_fails("--apply");
    let discard = setup.run_command("teardown", &["--apply", "--discard-pending"]);
    discard.assert_exit(0, &["holds a position"]);

    runbook.run_next("--apply");
    let slots =
        "SELECT count(*)::text FROM pg_replication_slots WHERE database = current_database()";
    assert_eq!(database.query_text(slots).await.as_deref(), Some("0"));
    runbook.assert_finished();
}
