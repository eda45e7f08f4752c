//! Slot, publication and table problems that are detected while streaming.

use super::{exceed_wal_keep_size, lost_slot_message, replication_state};
use crate::support::database::TestDatabase;
use crate::support::eventually;
use crate::support::outboxd::{Outboxd, Setup};
use crate::support::services::{DedicatedKafka, DedicatedPostgres, Services, postgres_version};
use crate::support::topic;

/// Waits for the connector to fail, then checks the message, health endpoints and metrics.
/// Also asserts that outboxd does not modify the slot or the publication, except for its record of
/// gaps, which an audit or the interruption can change.
async fn assert_connector_fails(outboxd: &Outboxd, database: &TestDatabase, expected: &[&str]) {
    let body = eventually("the connector fails", async || {
        let (code, body) = outboxd.get("/health/ready").await;
        (code == 503 && body.contains(r#""state":"failed""#)).then_some(body)
    })
    .await;
    let state = async || {
        let state = replication_state(database).await.unwrap();
        let mut state: serde_json::Value = serde_json::from_str(&state).unwrap();
        for publication in state["publications"].as_array_mut().into_iter().flatten() {
            let comment = publication["comment"].as_str().unwrap_or_default();
            publication["comment"] = comment.split("outboxd gaps of").next().into();
        }
        state
    };
    let before = state().await;
    for fragment in expected {
        let fragment = fragment.replace("$N", &database.name);
        assert!(
            body.contains(&fragment),
            "{fragment} is missing from {body}"
        );
        assert!(outboxd.log().contains(&fragment), "{}", outboxd.log());
    }
    assert_eq!(outboxd.get("/health/live").await.0, 200);
    assert!(outboxd.metric("outboxd_errors_total,class=\"fatal\"").await > Some(0.0));
    assert_eq!(outboxd.metric("outboxd_ready").await, Some(0.0));
    assert_eq!(outboxd.metric("outboxd_streaming").await, Some(0.0));
    assert_eq!(state().await, before);
}

/// Asserts that the first statement fails a running connector and that it recovers automatically
/// after the second. `$N` is replaced with the name of the database, slot and publication.
async fn assert_fails_and_recovers(break_sql: &str, expected: &[&str], fix_sql: &str) {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut outboxd = Setup::new(&database).start().await;
    database.insert_event("CLM-1", "{}").await;
    database.wait_until_confirmed().await;
    let statement = |sql: &str| sql.replace("$N", &database.name);
    database.execute(&statement(break_sql)).await;
    assert_connector_fails(&outboxd, &database, expected).await;
    database.execute(&statement(fix_sql)).await;
    database.insert_event("CLM-2", "{}").await;
    database.wait_until_confirmed().await;
    assert_eq!(outboxd.get("/health/ready").await.0, 200);
    let topic = format!("{}.claim.events", database.name);
    assert_eq!(topic::count(&database.services.kafka, &topic), 2);
    assert_eq!(outboxd.stop().await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn unpublished_table_fails_connector_until_added_back() {
    assert_fails_and_recovers(
        "CREATE TABLE other (n int PRIMARY KEY); ALTER PUBLICATION $N SET TABLE other",
        &["Publication $N does not include table public.outbox"],
        "ALTER PUBLICATION $N ADD TABLE outbox",
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn publication_without_inserts_fails_connector_until_fixed() {
    assert_fails_and_recovers(
        "ALTER PUBLICATION $N SET (publish = 'update')",
        &["Publication $N does not publish inserts"],
        "ALTER PUBLICATION $N SET (publish = 'insert')",
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn renamed_table_fails_connector_until_renamed_back() {
    assert_fails_and_recovers(
        "ALTER TABLE outbox RENAME TO outbox_old",
        &["Publication $N publishes public.outbox_old; was the outbox renamed?"],
        "ALTER TABLE outbox_old RENAME TO outbox",
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn missing_column_fails_connector_until_restored() {
    assert_fails_and_recovers(
        "ALTER TABLE outbox RENAME aggregate_id TO id_of_aggregate",
        &["'aggregate_id' (specified by transforms.outbox.table.field.event.key) does not exist"],
        "ALTER TABLE outbox RENAME id_of_aggregate TO aggregate_id",
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn dropped_publication_fails_connector_until_recreated() {
    // No rows are written while the publication is missing, so the slot skips nothing.
    assert_fails_and_recovers(
        "DROP PUBLICATION $N",
        &["Publication $N does not exist, although replication slot $N does"],
        "CREATE PUBLICATION $N FOR TABLE outbox",
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn event_written_to_renamed_table_is_not_skipped() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut setup = Setup::new(&database);
    let outboxd = setup.start().await;
    database.insert_event("CLM-1", "{}").await;
    database.wait_until_confirmed().await;
    database
        .execute(
            "BEGIN;
             ALTER TABLE outbox RENAME TO outbox_old;
             INSERT INTO outbox_old VALUES (gen_random_uuid(), 'claim', 'CLM-2', 'ClaimSubmitted', '{}');
             COMMIT",
        )
        .await;
    assert_connector_fails(&outboxd, &database, &["was the outbox renamed?"]).await;
    drop(outboxd);
    setup.set("table.include.list", "public.outbox_old");
    let _outboxd = setup.start().await;
    database.wait_until_confirmed().await;
    let records = topic::read_all(
        &database.services.kafka,
        &format!("{}.claim.events", database.name),
    );
    let keys: Vec<String> = records.iter().map(|record| record.key_text()).collect();
    assert_eq!(keys, ["CLM-1", "CLM-2"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn row_filter_logs_warning_and_delivery_continues() {
    // Row filters require PostgreSQL 15.
    let postgres = DedicatedPostgres::start_version(postgres_version().max(15), &[]);
    let database = TestDatabase::with_outbox(Services::shared().with_postgres(&postgres)).await;
    let outboxd = Setup::new(&database).start().await;
    database.insert_event("CLM-1", "{}").await;
    database.wait_until_confirmed().await;
    database
        .execute(&format!(
            "ALTER PUBLICATION {0} SET (publish = 'insert');
             ALTER PUBLICATION {0} SET TABLE outbox WHERE (aggregate_type = 'claim')",
            database.name
        ))
        .await;
    outboxd
        .wait_for_log("only the rows of table public.outbox WHERE")
        .await;
    database.insert_event("CLM-2", "{}").await;
    database.wait_until_confirmed().await;
    assert_eq!(outboxd.get("/health/ready").await.0, 200);
}

#[tokio::test(flavor = "multi_thread")]
async fn invalidated_slot_fails_running_connector() {
    let postgres = DedicatedPostgres::start_with(&["max_slot_wal_keep_size=1MB"]);
    let kafka = DedicatedKafka::borrow();
    let services = Services::shared()
        .with_postgres(&postgres)
        .with_kafka(&kafka);
    let database = TestDatabase::with_outbox(services).await;
    let mut setup = Setup::new(&database);
    setup.set("outboxd.on.lost.slot", "wait");
    let outboxd = setup.start().await;
    database.insert_event("CLM-1", "{}").await;
    database.wait_until_confirmed().await;
    // An unacknowledged event keeps the slot from advancing.
    kafka.suspend();
    database.insert_event("CLM-2", "{}").await;
    exceed_wal_keep_size(&database).await;
    assert_connector_fails(
        &outboxd,
        &database,
        &[
            lost_slot_message(),
            "max_slot_wal_keep_size",
            "$N_recovery_",
        ],
    )
    .await;
    let lost = "outboxd_slot_wal_status,status=\"lost\"";
    eventually("the metric reports the lost slot", async || {
        (outboxd.metric(lost).await == Some(1.0)).then_some(())
    })
    .await;
    kafka.resume();
}
