//! Finds the tables whose rows a slot's reader is shown to deliver (rule R16).

use crate::config::PostgresSettings;
use crate::model::TableName;
use crate::relay::gaps::wal::WalStore;
use crate::source::postgres::{Database, SourceError};
use crate::source::table::OutboxFacts;

/// Returns the outbox tables whose inserts all reach the configured slot, if that slot is active.
///
/// Other slots are ignored, even one with the default name: it may belong to a connector for other
/// tables. If the reader is outboxd, it must not discard the table's inserts, or have a gap in them.
pub(crate) async fn streamed_tables(
    database: &Database,
    config: &PostgresSettings,
) -> Result<Vec<TableName>, SourceError> {
    if !config.is_set("slot.name") {
        return Ok(Vec::new());
    }
    let stream = database.stream_facts(&config.source).await?;
    let slot = stream.slot.as_ref();
    let is_active =
        slot.is_some_and(|slot| slot.active && slot.database.as_ref() == Some(&slot.here));
    let publication = stream.publication.as_ref();
    let Some(publication) = publication.filter(|it| is_active && it.inserts) else {
        return Ok(Vec::new());
    };
    let owner = database.slot_owner(&config.source).await?;
    let has_same_tables = (owner.reader).map(|reader| !reader.compare(&config.identity()).tables);
    let state = WalStore::for_setup(config).read(database).await?;
    if !state.is_known() {
        return Ok(Vec::new());
    }

    let gaps = state.stored.gaps;
    let known = gaps.known_tables().filter(|_| owner.reader_pid.is_some());
    let is_streamed = |outbox: &&OutboxFacts| {
        let name = &outbox.table.name;
        let is_selected = known.map(|known| known.contains(name)).or(has_same_tables);
        let entries = publication.published_as(outbox);
        entries.is_some_and(|entries| entries.iter().all(|it| it.row_filter.is_none()))
            && is_selected != Some(false)
            && !gaps.open.iter().any(|gap| gap.covers(name))
    };
    let outboxes = stream.tables.iter().filter(is_streamed);
    Ok(outboxes.map(|outbox| outbox.table.name.clone()).collect())
}
