//! Findings about the key of a table that is sent without the event router.

use crate::config::PostgresSettings;
use crate::model::advice;
use crate::model::finding::Finding;
use crate::source::postgres::SnapshotMode;
use crate::source::table::OutboxFacts;
use crate::translate::excluded_key_column;

pub(super) fn check_key(outbox: &OutboxFacts, config: &PostgresSettings) -> Option<Finding> {
    let table = &outbox.table.name;
    if !outbox.primary_key {
        return Some(Finding::warning(
            format!(
                "Table {table} has no primary key, so outboxd cannot identify its events, and an audit cannot tell \
                 which of them were delivered."
            ),
            advice("add a primary key, if consumers can accept it as the key of the records"),
        ));
    }

    let sends_deletes = config.source.tables.wanted_operations(table).deletes;
    let identity = outbox.identity.as_ref().filter(|_| sends_deletes)?;
    let names = Vec::from_iter(
        outbox
            .columns
            .iter()
            .map(|column| column.column.name.as_str()),
    );
    let key = config.changes.key_columns.select(table, &names).ok()?;
    let mut key = key
        .into_iter()
        .filter_map(|index| names.get(index).copied());
    let missing = key.find(|name| !identity.iter().any(|column| column == name))?;

    Some(Finding::warning(
        format!(
            "Column '{missing}' of table {table} is in message.key.columns, but not in the replica identity. As with \
             Debezium, the key of a delete and of its tombstone lacks that value."
        ),
        advice("if consumers act on deletes, add the column to the table's replica identity"),
    ))
}

/// Reports a key that differs from Debezium's in a snapshot, where Debezium's would separate a row
/// from its later changes.
pub(super) fn check_snapshot_key(
    outbox: &OutboxFacts,
    config: &PostgresSettings,
) -> Option<Finding> {
    if config.source.snapshot == SnapshotMode::NoData {
        return None;
    }

    let table = &outbox.table.name;
    let column = excluded_key_column(&outbox.relation(), &outbox.facts, &config.changes)?;
    Some(Finding::warning(
        format!(
            "Column '{column}' of table {table} is in the key, but the column lists leave it out. In a snapshot, \
             Debezium's keys lack its value, whereas outboxd sends the same keys as for later changes."
        ),
        advice(
            "include the column, or set snapshot.mode=no_data if the rows from before the first start need not be sent",
        ),
    ))
}
