//! The incidents that make events bypass the stream.

use super::case::Incident;
use super::outbox::{self, Event};
use crate::support::database::TestDatabase;

/// Causes the incident, and writes the events during it.
pub(super) async fn cause(database: &TestDatabase, incident: Incident, events: &[Event]) {
    let name = &database.name;
    // A change is reverted in its own transaction, so that the publication is never seen unusable.
    let (change, revert) = match incident {
        Incident::TableUnpublished => (
            format!("ALTER PUBLICATION {name} DROP TABLE outbox"),
            format!("ALTER PUBLICATION {name} ADD TABLE outbox"),
        ),
        Incident::InsertsUnpublished => {
            let sql = "SELECT concat_ws(',', 'insert', CASE WHEN pubupdate THEN 'update' END,
                           CASE WHEN pubdelete THEN 'delete' END, CASE WHEN pubtruncate THEN 'truncate' END)
                       FROM pg_publication WHERE pubname = current_database()";
            let operations = database.query_text(sql).await.unwrap();
            (
                format!("ALTER PUBLICATION {name} SET (publish = 'truncate')"),
                format!("ALTER PUBLICATION {name} SET (publish = '{operations}')"),
            )
        }
        _ => Default::default(),
    };
    outbox::write_between(database, &change, events, &revert).await;
    if incident == Incident::SlotPeekedAndAdvanced {
        database
            .execute(&format!(
                "SELECT count(*) FROM pg_logical_slot_peek_binary_changes(
                     '{name}', NULL, NULL, 'proto_version', '1', 'publication_names', '{name}')"
            ))
            .await;
    }
    if incident.advances_slot() {
        let sql = format!("SELECT pg_replication_slot_advance('{name}', pg_current_wal_lsn())");
        database.execute(&sql).await;
    }
    if incident == Incident::SlotRecreated {
        for sql in [
            format!("SELECT pg_drop_replication_slot('{name}')"),
            format!("SELECT pg_create_logical_replication_slot('{name}', 'pgoutput')"),
        ] {
            database.execute(&sql).await;
        }
    }
}
