//! Refuses a snapshot that Debezium's options would narrow.

use crate::config::PostgresSettings;
use crate::model::finding::Finding;
use crate::source::postgres::{SlotSession, SnapshotMode, SourceError, StreamFacts};

/// Returns whether the options concern the snapshot that a first start would take. This needs no query.
pub(in crate::relay::wal) fn may_narrow_snapshot(
    stream: &StreamFacts,
    config: &PostgresSettings,
) -> bool {
    let mut names = stream.tables.iter().map(|outbox| &outbox.table.name);
    config.source.snapshot != SnapshotMode::NoData
        && names.any(|name| config.snapshot_narrowing.changes(name))
}

/// Returns the refusal of that snapshot, unless the tables that the options concern are empty.
pub(in crate::relay::wal) async fn check_narrowing(
    database: &dyn SlotSession,
    stream: &StreamFacts,
    config: &PostgresSettings,
) -> Result<Option<Finding>, SourceError> {
    if !may_narrow_snapshot(stream, config) {
        return Ok(None);
    }

    let narrowing = &config.snapshot_narrowing;
    let mut with_rows = Vec::new();
    for outbox in database.outboxes_with_data(&stream.tables).await? {
        let table = &outbox.table;
        if narrowing.changes(&table.name) && database.count_rows(table, 1).await? > 0 {
            with_rows.push(&table.name);
        }
    }

    let outboxes = Vec::from_iter(stream.tables.iter().map(|outbox| &outbox.table.name));
    Ok(narrowing.refusal(&outboxes, &with_rows))
}
