//! Problems with the slot, publication or table are reported (rule R8).
//!
//! outboxd never silently skips events, recreates an object or moves the slot.

mod runtime;
mod startup;

use crate::support::database::TestDatabase;
use crate::support::services::postgres_version;

/// Returns the state that outboxd could modify: the slot and its position, and the publications
/// and their contents.
async fn replication_state(database: &TestDatabase) -> Option<String> {
    database
        .query_text(&format!(
            "SELECT jsonb_build_object(
                'slot', (SELECT jsonb_build_object('plugin', plugin, 'confirmed', confirmed_flush_lsn)
                         FROM pg_replication_slots WHERE slot_name = '{}'),
                'publications', (SELECT jsonb_agg(to_jsonb(p) || jsonb_build_object('comment', obj_description(p.oid)))
                                 FROM pg_publication p),
                'tables', (SELECT jsonb_agg(t ORDER BY t) FROM pg_publication_tables t))::text",
            database.name
        ))
        .await
}

/// Returns the expected message for a slot that exceeded the WAL retention limit.
/// `pg_replication_slots` includes the invalidation reason in PostgreSQL 17 and later.
fn lost_slot_message() -> &'static str {
    if postgres_version() < 17 {
        "slot $N is lost (wal_status=lost)"
    } else {
        "slot $N is lost (wal_removed)"
    }
}

/// Writes more WAL than `max_slot_wal_keep_size` (1 MB) allows a stalled slot to retain.
pub(super) async fn exceed_wal_keep_size(database: &TestDatabase) {
    for _ in 0..3 {
        database
            .execute("SELECT pg_logical_emit_message(false, 'x', repeat('x', 1000000)); SELECT pg_switch_wal()")
            .await;
    }
    database.execute("CHECKPOINT").await;
}
