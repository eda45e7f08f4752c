//! Refuses a snapshot that Debezium's options would narrow.

use crate::model::SnapshotNarrowing;
use crate::model::finding::Finding;
use crate::relay::error::Failure;
use crate::source::changes::ChangeSource;
use crate::source::table::{FetchSize, RowSelection, Table, TableReader};

/// Returns the refusal of a snapshot of these outboxes, unless those that the options concern are empty.
pub(super) async fn check_narrowing(
    source: &dyn ChangeSource,
    outboxes: &[Table],
    narrowing: &SnapshotNarrowing,
) -> Result<Option<Finding>, Failure> {
    let names = Vec::from_iter(outboxes.iter().map(Table::name));
    if !names.iter().any(|name| narrowing.changes(name)) {
        return Ok(None);
    }

    let database = source.connect_to_tables().await?;
    let listed = database.list().await?;
    let mut tables = Vec::from_iter(listed.iter().map(|outbox| outbox.to_table()));
    tables.retain(|table| names.contains(&table.name()) && narrowing.changes(table.name()));
    for table in &tables {
        let columns = table.value_names().map(str::to_owned).collect();
        database.prepare(table, columns, Vec::new()).await?;
    }

    let reader = database.into_reader().await?;
    let mut with_rows = Vec::new();
    for table in &tables {
        if may_have_rows(&*reader, table).await? {
            with_rows.push(table.name());
        }
    }
    Ok(narrowing.refusal(&names, &with_rows))
}

async fn may_have_rows(reader: &dyn TableReader, table: &Table) -> Result<bool, Failure> {
    let is_in_time = reader
        .open_newest(table, &RowSelection::default(), 1)
        .await?;
    if !is_in_time {
        return Ok(true);
    }

    let rows = reader.fetch(&mut FetchSize::default()).await?;
    reader.close().await?;
    Ok(!rows.is_empty())
}
