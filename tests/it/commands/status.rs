//! `outboxd status` reports the state of the slot and whether `pg_upgrade` would lose events.

use serde_json::Value;

use crate::support::database::{OUTBOX_DDL, TestDatabase, connect, execute};
use crate::support::outboxd::Setup;
use crate::support::services::{Services, postgres_version};

fn status_json(setup: &Setup) -> Value {
    let output = setup.run_command("status", &["--json"]);
    serde_json::from_str(&output.stdout).unwrap_or_else(|error| panic!("{error}: {output}"))
}

#[tokio::test(flavor = "multi_thread")]
async fn upgrade_is_safe_only_without_pending_events() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let setup = Setup::new(&database);
    setup
        .run_command("status", &[])
        .assert_exit(1, &[&database.name, "missing"]);
    let mut outboxd = setup.start().await;
    database.insert_event("CLM-1", "{}").await;
    database.wait_until_confirmed().await;
    let status = status_json(&setup);
    assert_eq!(status["active"], true, "{status}");
    assert_eq!(status["application"], "outboxd", "{status}");
    setup.run_command("status", &["--for-upgrade"]).assert_exit(
        1,
        &[
            "read by         outboxd",
            "Not safe to upgrade: outboxd is still reading",
        ],
    );
    assert_eq!(outboxd.stop().await, 0);

    // Backslash handling depends on this setting, which can be set per database before PostgreSQL 19.
    if postgres_version() < 19 {
        let name = &database.name;
        let sql = format!("ALTER DATABASE {name} SET standard_conforming_strings = off");
        database.execute(&sql).await;
    }
    database.insert_event("CLM-2", "{}").await;
    database.insert_event("CLM-3", "{}").await;
    database.execute("UPDATE outbox SET type = 'changed'").await;
    // `status` must not reset `inactive_since`, which is used to detect abandoned slots.
    let inactive_since = "to_jsonb(pg_replication_slots) ->> 'inactive_since'";
    let before = database.slot_column(inactive_since).await;
    let status = status_json(&setup);
    assert_eq!(status["pending_events"], 2, "{status}");
    assert_eq!(database.slot_column(inactive_since).await, before);
    assert_eq!(status["ready_for_upgrade"], false, "{status}");
    assert!(
        status["confirmed_lag_bytes"].as_u64().unwrap() > 0,
        "{status}"
    );
    setup
        .run_command("status", &[])
        .assert_exit(0, &["read by         none", "2 events"]);
    setup
        .run_command("status", &["--for-upgrade"])
        .assert_exit(1, &["Not safe to upgrade: pending: 2 events"]);

    // `status` did not advance the slot.
    let mut outboxd = setup.start().await;
    database.wait_until_confirmed().await;
    assert_eq!(outboxd.stop().await, 0);
    // The WAL advances, but without any outbox changes.
    database.execute("CREATE TABLE other (n int)").await;
    setup
        .run_command("status", &["--for-upgrade"])
        .assert_exit(0, &["0 events", "Safe to upgrade: nothing is pending"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn only_events_make_a_stopped_connector_late() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let name = &database.name;
    let sql = format!("CREATE TABLE other (n int); CREATE PUBLICATION {name} FOR ALL TABLES");
    database.execute(&sql).await;
    let mut setup = Setup::new(&database);
    assert_eq!(setup.start().await.stop().await, 0);
    database.wait_until_slot_is_free().await;
    setup
        .environment
        .push(("OUTBOXD_TEST_LATE_AFTER".to_owned(), "0".to_owned()));

    // These are more changes than one query decodes.
    database
        .execute("INSERT INTO other SELECT generate_series(1, 10001)")
        .await;
    setup
        .run_command("status", &[])
        .assert_exit(0, &["delay           none"]);

    database.insert_event("CLM-1", "{}").await;
    database.execute("DELETE FROM outbox").await;
    let confirmed = database.slot_column("confirmed_flush_lsn").await;
    setup
        .run_command("status", &[])
        .assert_exit(1, &["page: events_late", "pending         1 event\n"]);
    assert_eq!(database.slot_column("confirmed_flush_lsn").await, confirmed);
}

#[tokio::test(flavor = "multi_thread")]
async fn decoding_error_is_reported_with_its_cause() {
    let mut database = TestDatabase::empty(Services::shared()).await;
    let (name, server) = (
        &database.name,
        connect(database.services.pg_port, "postgres").await,
    );
    execute(&server, &format!("DROP DATABASE {name} WITH (FORCE)")).await;
    let create = format!("CREATE DATABASE {name} ENCODING WIN1252 LOCALE 'C' TEMPLATE template0");
    execute(&server, &create).await;
    database.reconnect().await;
    database.execute(OUTBOX_DDL).await;
    let setup = Setup::new(&database);
    assert_eq!(setup.start().await.stop().await, 0);
    database.wait_until_slot_is_free().await;
    // This byte has no equivalent in UTF-8.
    database
        .execute(r"INSERT INTO outbox VALUES (gen_random_uuid(), 'claim', 'CLM-1', E'\235')")
        .await;
    let reason = status_json(&setup)["pending_events_unknown"].to_string();
    assert!(reason.contains("WIN1252"), "{reason}");
    setup
        .run_command("status", &[])
        .assert_exit(1, &["events of unknown age"]);
}
