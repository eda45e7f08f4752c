//! The tables and the rows of an initial snapshot.

use crate::config::PostgresSettings;
use crate::model::Xid;
use crate::relay::wal::stored_rows::OutboxRows;
use crate::source::postgres::{SlotSession, SourceError, StreamFacts};
use crate::source::table::{OutboxFacts, RowCondition, RowSelection, Table};

/// Puts the outboxes in the order in which they are read. Without the router, that is the order of the
/// list, which Debezium's markers show.
pub(in crate::relay::wal) fn sort_outboxes(
    config: &PostgresSettings,
    outboxes: &mut [OutboxFacts],
) {
    let listed = &config.source.tables;
    if outboxes.iter().any(|it| listed.is_unrouted(&it.table.name)) {
        outboxes.sort_by_cached_key(|outbox| listed.position(&outbox.table.name));
    }
}

/// Returns the conditions by which a snapshot leaves out some of the published rows.
pub(in crate::relay::wal) fn own_conditions(
    config: &PostgresSettings,
    since: Option<Xid>,
) -> Vec<RowCondition> {
    let filter = config.capture.snapshot_filter.as_ref().map(Into::into);
    let since = since.map(RowCondition::SinceTransaction);
    filter.into_iter().chain(since).collect()
}

/// Returns the rows of the outboxes that may have any, in no order yet. `since` is the oldest transaction
/// whose rows are sent, if `snapshot.mode=no_data` leaves out the others.
pub(in crate::relay::wal) async fn select_rows<'o>(
    config: &PostgresSettings,
    stream: &'o StreamFacts,
    session: &dyn SlotSession,
    since: Option<Xid>,
) -> Result<Vec<OutboxRows<'o>>, SourceError> {
    let publication = stream.publication.as_ref();
    let select = |outbox| {
        // The snapshot must not send a row that the publication would filter out (rule R16).
        let published = publication.and_then(|publication| publication.row_filter(outbox));
        let conditions = published.into_iter().chain(own_conditions(config, since));
        OutboxRows {
            outbox,
            table: to_table(config, outbox, stream),
            selection: RowSelection {
                conditions: conditions.collect(),
                order_by: Vec::new(),
            },
        }
    };

    let outboxes = session.outboxes_with_data(&stream.tables).await?;
    Ok(outboxes.into_iter().map(select).collect())
}

/// Returns the table to read. Like Debezium's, a snapshot without the router also has the
/// generated columns, which the stream lacks. A publication's column list still applies.
fn to_table(config: &PostgresSettings, outbox: &OutboxFacts, stream: &StreamFacts) -> Table {
    let publication = stream.publication.as_ref();
    let published = publication.and_then(|publication| publication.published_as(outbox));
    let has_column_list = published
        .iter()
        .flatten()
        .any(|table| table.has_column_list);

    let mut table = outbox.to_table();
    if config.source.tables.is_unrouted(&outbox.table.name) && !has_column_list {
        let columns = outbox.columns.iter().map(|column| column.column.clone());
        table.relation.columns = columns.collect();
    }
    table
}
