//! Delivery that is blocked by a standby listed in `synchronized_standby_slots`.

use crate::support::database::{TestDatabase, connect, execute};
use crate::support::eventually;
use crate::support::outboxd::Setup;
use crate::support::services::{DedicatedPostgres, Services, skip_before_postgres};
use crate::support::topic;

/// The server withholds WAL that the standby has not received, and reports this only in its own
/// log. If it shuts down in that state, it closes the stream with an error.
#[tokio::test(flavor = "multi_thread")]
async fn unavailable_standby_is_reported_and_delays_delivery() {
    // Slot synchronisation requires PostgreSQL 17.
    if skip_before_postgres(17) {
        return;
    }
    let postgres = DedicatedPostgres::start();
    let mut database = TestDatabase::with_outbox(Services::shared().with_postgres(&postgres)).await;
    let name = database.name.clone();
    for sql in [
        &format!("CREATE PUBLICATION {name} FOR TABLE outbox"),
        &format!(
            "SELECT pg_create_logical_replication_slot('{name}', 'pgoutput', failover => true)"
        ),
        "SELECT pg_create_physical_replication_slot('standby_1', true)",
        "ALTER SYSTEM SET synchronized_standby_slots = 'standby_1'",
        "SELECT pg_reload_conf()",
    ] {
        database.execute(sql).await;
    }
    let mut setup = Setup::new(&database);
    setup.set("status.update.interval.ms", "50");
    let mut outboxd = setup.start().await;
    database.insert_event("CLM-1", "{}").await;
    let reason = outboxd.wait_for_ready_status(503).await;
    assert!(reason.contains("standby_1"), "{reason}");
    setup
        .run_command("check", &[])
        .assert_exit(1, &["waiting: No events are being delivered", "standby_1"]);
    setup
        .run_command("status", &[])
        .assert_exit(1, &["No events are being delivered", "standby_1"]);

    postgres.stop("fast");
    postgres.restart(&[]);
    database.reconnect().await;
    outboxd.wait_for_ready_status(503).await;
    let log = outboxd.log();
    assert!(!log.contains("Connector failed."), "{log}");
    database
        .execute("ALTER SYSTEM RESET synchronized_standby_slots")
        .await;
    database.execute("SELECT pg_reload_conf()").await;
    database.wait_until_confirmed().await;
    outboxd.wait_for_ready_status(200).await;
    let topic = format!("{name}.claim.events");
    assert_eq!(topic::count(&database.services.kafka, &topic), 1);
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
}

/// The server considers the standby connected until `wal_sender_timeout` (one minute) expires.
#[tokio::test(flavor = "multi_thread")]
async fn connected_but_stalled_standby_is_reported() {
    if skip_before_postgres(17) {
        return;
    }
    let postgres = DedicatedPostgres::start();
    let database = TestDatabase::with_outbox(Services::shared().with_postgres(&postgres)).await;
    let name = database.name.clone();
    let standby = postgres.start_standby().await;
    for sql in [
        &format!("CREATE PUBLICATION {name} FOR TABLE outbox"),
        &format!(
            "SELECT pg_create_logical_replication_slot('{name}', 'pgoutput', failover => true)"
        ),
        "SELECT pg_create_physical_replication_slot('standby_1', true)",
    ] {
        database.execute(sql).await;
    }
    let standby_session = connect(standby.port(), "postgres").await;
    for sql in [
        "ALTER SYSTEM SET primary_slot_name = 'standby_1'",
        "SELECT pg_reload_conf()",
    ] {
        execute(&standby_session, sql).await;
    }
    eventually("the standby reads its slot", async || {
        let is_active =
            "SELECT active::text FROM pg_replication_slots WHERE slot_name = 'standby_1'";
        (database.query_text(is_active).await? == "true").then_some(())
    })
    .await;
    for sql in [
        "ALTER SYSTEM SET synchronized_standby_slots = 'standby_1'",
        "SELECT pg_reload_conf()",
    ] {
        database.execute(sql).await;
    }
    let setup = Setup::new(&database);
    let mut outboxd = setup.start().await;
    database.insert_event("CLM-1", "{}").await;
    database.wait_until_confirmed().await;
    setup.run_command("status", &[]).assert_exit(0, &[]);

    standby.suspend();
    database.insert_event("CLM-2", "{}").await;
    let reason = outboxd.wait_for_ready_status(503).await;
    assert!(
        reason.contains("standby_1 are connected but not receiving WAL"),
        "{reason}"
    );
    for command in ["check", "status"] {
        let output = setup.run_command(command, &[]);
        output.assert_exit(1, &["No events are being delivered", "standby_1"]);
    }
    standby.resume();
    database.wait_until_confirmed().await;
    outboxd.wait_for_ready_status(200).await;
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
}
