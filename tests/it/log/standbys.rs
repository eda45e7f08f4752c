//! Standbys, synchronous and synchronised: who waits for whom.

use crate::support::database::{TestDatabase, connect, execute};
use crate::support::eventually;
use crate::support::outboxd::Setup;
use crate::support::services::{OwnPostgres, Services, postgres_version};
use crate::support::topic;

/// The server sends nothing that the standby does not have, and says so in its own log alone. When it
/// shuts down meanwhile, it ends the stream with an error.
#[tokio::test(flavor = "multi_thread")]
async fn a_standby_that_is_away_is_named_and_waited_for() {
    // Older ones have no copies of slots on standbys.
    if postgres_version() < 17 {
        return;
    }
    let postgres = OwnPostgres::start();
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
    let mut setup = Setup::of(&database);
    setup.set("status.update.interval.ms", "50");
    let mut outboxd = setup.start().await;
    database.event("CLM-1", "{}").await;
    let why = outboxd.ready_becomes(503).await;
    assert!(why.contains("standby_1"), "{why}");
    setup
        .tell("check", &[])
        .expect(1, &["not now: No event is delivered", "standby_1"]);
    setup
        .tell("status", &[])
        .expect(1, &["No event is delivered", "standby_1"]);

    postgres.stop("fast");
    postgres.start_again(&[]);
    database.reconnect().await;
    outboxd.ready_becomes(503).await;
    let log = outboxd.log();
    assert!(!log.contains("Failed."), "{log}");
    database
        .execute("ALTER SYSTEM RESET synchronized_standby_slots")
        .await;
    database.execute("SELECT pg_reload_conf()").await;
    database.all_confirmed().await;
    outboxd.ready_becomes(200).await;
    let topic = format!("{name}.claim.events");
    assert_eq!(topic::count(&database.services.kafka, &topic), 1);
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
}

/// The server takes it for connected until `wal_sender_timeout`, which is a minute.
#[tokio::test(flavor = "multi_thread")]
async fn a_standby_that_is_connected_and_stands_still_is_named() {
    if postgres_version() < 17 {
        return;
    }
    let postgres = OwnPostgres::start();
    let database = TestDatabase::with_outbox(Services::shared().with_postgres(&postgres)).await;
    let name = database.name.clone();
    let standby = postgres.standby().await;
    for sql in [
        &format!("CREATE PUBLICATION {name} FOR TABLE outbox"),
        &format!(
            "SELECT pg_create_logical_replication_slot('{name}', 'pgoutput', failover => true)"
        ),
        "SELECT pg_create_physical_replication_slot('standby_1', true)",
    ] {
        database.execute(sql).await;
    }
    let on_standby = connect(standby.port(), "postgres").await;
    for sql in [
        "ALTER SYSTEM SET primary_slot_name = 'standby_1'",
        "SELECT pg_reload_conf()",
    ] {
        execute(&on_standby, sql).await;
    }
    eventually("the standby reads its slot", async || {
        let is_active =
            "SELECT active::text FROM pg_replication_slots WHERE slot_name = 'standby_1'";
        (database.ask(is_active).await? == "true").then_some(())
    })
    .await;
    for sql in [
        "ALTER SYSTEM SET synchronized_standby_slots = 'standby_1'",
        "SELECT pg_reload_conf()",
    ] {
        database.execute(sql).await;
    }
    let setup = Setup::of(&database);
    let mut outboxd = setup.start().await;
    database.event("CLM-1", "{}").await;
    database.all_confirmed().await;
    setup.tell("status", &[]).expect(0, &[]);

    standby.halt();
    database.event("CLM-2", "{}").await;
    let why = outboxd.ready_becomes(503).await;
    assert!(
        why.contains("standby_1 are connected and receive nothing"),
        "{why}"
    );
    for command in ["check", "status"] {
        let said = setup.tell(command, &[]);
        said.expect(1, &["No event is delivered", "standby_1"]);
    }
    standby.go_on();
    database.all_confirmed().await;
    outboxd.ready_becomes(200).await;
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
}
