//! Slot creation can block, be interrupted and be retried without leaks or duplicates.

use std::collections::HashMap;

use tokio_postgres::Client;

use crate::support::database::{TestDatabase, execute};
use crate::support::eventually;
use crate::support::outboxd::Setup;
use crate::support::services::{DedicatedPostgres, Services};
use crate::support::topic;

/// Returns a statement that inserts events for the claims `from` to `to`.
fn insert_claims_sql(from: u32, to: u32) -> String {
    format!(
        "INSERT INTO outbox (id, aggregate_type, aggregate_id, type, payload)
         SELECT gen_random_uuid(), 'claim', n::text, 'ClaimSubmitted', '{{}}' FROM generate_series({from}, {to}) AS n"
    )
}

/// Returns the number of records delivered for each claim.
fn copies(database: &TestDatabase) -> HashMap<String, u32> {
    let topic = format!("{}.claim.events", database.name);
    let mut copies = HashMap::new();
    for record in topic::read_all(&database.services.kafka, &topic) {
        *copies.entry(record.key_text()).or_default() += 1;
    }
    copies
}

async fn backend_pid(session: &Client) -> String {
    let row = session
        .query_one("SELECT pg_backend_pid()::text", &[])
        .await;
    row.expect("failed to query the backend PID").get(0)
}

/// Returns any slots and sessions that an interrupted first start left in the database.
async fn leftovers(database: &TestDatabase) -> Option<String> {
    database
        .query_text(&format!(
            "SELECT concat_ws(' ',
                (SELECT string_agg(slot_name, ' ') FROM pg_replication_slots WHERE database = '{0}'),
                (SELECT string_agg(query, ' ') FROM pg_stat_activity
                 WHERE datname = '{0}' AND application_name = 'outboxd'))",
            database.name
        ))
        .await
}

/// A holding slot has the snapshot's position, and is then copied to the configured slot.
#[tokio::test(flavor = "multi_thread")]
async fn snapshot_waits_for_free_slots_without_resending_rows() {
    const ROWS: u32 = 30_000;
    let postgres = DedicatedPostgres::start_with(&["max_replication_slots=2"]);
    let services = Services::shared().with_postgres(&postgres);
    let database = TestDatabase::with_outbox(services).await;
    database.execute(&insert_claims_sql(1, ROWS)).await;
    let occupy_slot = "SELECT pg_create_physical_replication_slot('another')";
    let release_slot = "SELECT pg_drop_replication_slot('another')";
    database.execute(occupy_slot).await;
    let mut setup = Setup::new(&database);
    setup.set("snapshot.mode", "initial");

    let expected = "1 of 2 replication slots is free";
    setup.run_command("check", &[]).assert_exit(1, &[expected]);
    let mut outboxd = setup.spawn();
    outboxd
        .wait_for_problem("requirement_unmet", expected)
        .await;
    assert!(!outboxd.log().contains("Snapshot"), "{}", outboxd.log());
    database.execute(release_slot).await;

    eventually("some rows are sent", async || {
        let sent = outboxd.metric("outboxd_snapshot_rows_total").await?;
        (sent > 0.0).then_some(())
    })
    .await;
    database.execute(occupy_slot).await;
    outboxd
        .wait_for_problem("start_blocked", "waiting for a free replication slot")
        .await;
    database
        .execute(&insert_claims_sql(ROWS + 1, ROWS + 1))
        .await;
    database.execute(release_slot).await;
    outboxd.wait_until_reading().await;
    database.wait_until_confirmed().await;
    let copies = copies(&database);
    assert_eq!(copies.len(), ROWS as usize + 1);
    assert!(copies.values().all(|count| *count == 1));
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
}

#[tokio::test(flavor = "multi_thread")]
async fn blocked_slot_creation_reports_blocker_and_leaks_nothing() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let blocker = database.open_session().await;
    execute(&blocker, &format!("BEGIN; {}", insert_claims_sql(1, 1))).await;
    let holder = format!("server process {}", backend_pid(&blocker).await);
    let mut setup = Setup::new(&database);
    for mode in ["no_data", "initial"] {
        setup.set("snapshot.mode", mode);
        for signal in ["TERM", "KILL"] {
            let mut outboxd = setup.spawn();
            outboxd.wait_for_problem("start_blocked", &holder).await;
            let ready = outboxd.wait_for_ready_status(503).await;
            assert!(ready.contains(&holder), "{ready}");
            match signal {
                "TERM" => {
                    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
                    let log = outboxd.log();
                    assert!(!log.contains("will retain WAL from the slot"), "{log}");
                }
                _ => outboxd.kill(),
            }
            eventually("no slots or sessions remain", async || {
                leftovers(&database).await.filter(String::is_empty)
            })
            .await;
        }
    }
    let mut outboxd = setup.spawn();
    outboxd.wait_for_problem("start_blocked", &holder).await;
    execute(&blocker, "COMMIT").await;
    outboxd.wait_until_reading().await;
    assert_eq!(copies(&database), HashMap::from([("1".to_owned(), 1)]));
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
}

/// A prepared transaction has no session, so it does not appear in `pg_stat_activity`.
#[tokio::test(flavor = "multi_thread")]
async fn prepared_transaction_blocking_slot_creation_is_reported() {
    let postgres = DedicatedPostgres::start_with(&["max_prepared_transactions=1"]);
    let services = Services::shared().with_postgres(&postgres);
    let database = TestDatabase::with_outbox(services).await;
    let prepare = format!(
        "BEGIN; {}; PREPARE TRANSACTION 'it''s paid'",
        insert_claims_sql(1, 1)
    );
    database.execute(&prepare).await;
    let outboxd = Setup::new(&database).spawn();
    outboxd
        .wait_for_problem("start_blocked", "ROLLBACK PREPARED 'it''s paid'")
        .await;
    database.execute("COMMIT PREPARED 'it''s paid'").await;
    outboxd.wait_until_reading().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn publication_creation_reports_lock_holder_and_retries() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let other = database.open_session().await;
    execute(&other, "BEGIN; LOCK TABLE outbox IN SHARE MODE").await;
    let holder = format!("server process {}", backend_pid(&other).await);
    let outboxd = Setup::new(&database).spawn();
    outboxd.wait_for_problem("start_blocked", &holder).await;
    outboxd.wait_for_error("other", "lock timeout").await;
    execute(&other, "COMMIT").await;
    outboxd.wait_until_reading().await;
}
