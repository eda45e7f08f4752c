//! A failover to a standby that synchronises the connector's slot (PostgreSQL 17 and later).

use crate::support::database::{TestDatabase, connect, execute};
use crate::support::eventually;
use crate::support::services::DedicatedPostgres;

/// Shuts the primary down, and returns its promoted standby.
pub(super) async fn fail_over(
    primary: &DedicatedPostgres,
    database: &TestDatabase,
) -> DedicatedPostgres {
    database
        .execute("SELECT pg_create_physical_replication_slot('standby', true)")
        .await;
    let standby = primary.start_standby().await;
    let data_dir = primary.data_dir();
    let connection = format!(
        "primary_conninfo=host={} port={} user=postgres dbname=postgres",
        data_dir.parent().expect("the socket directory").display(),
        primary.port()
    );
    standby.stop("fast");
    standby.restart(&[
        &connection,
        "primary_slot_name=standby",
        "hot_standby_feedback=on",
        "sync_replication_slots=on",
    ]);
    let session = connect(standby.port(), "postgres").await;
    eventually("the standby has synchronised the slot", async || {
        // The copy becomes permanent only after the slot has passed a new snapshot record.
        database.execute("SELECT pg_log_standby_snapshot()").await;
        let sql = "SELECT FROM pg_replication_slots
                   WHERE synced AND NOT temporary AND invalidation_reason IS NULL
                     AND EXISTS (SELECT FROM pg_stat_wal_receiver WHERE status = 'streaming')";
        let slots = session.query(sql, &[]).await.expect("read the slots");
        (!slots.is_empty()).then_some(())
    })
    .await;
    // A fast shutdown completes only after the standby has received all WAL.
    primary.stop("fast");
    execute(&session, "SELECT pg_promote(wait_seconds => 120)").await;
    standby
}
