//! Finds events to replay in PostgreSQL tables that are streamed from the WAL.

use super::selection::{SelectionColumns, sole_timestamp_column};
use super::{Replay, SelectedRows, Selection};
use crate::config::Config;
use crate::relay::error::RelayError;
use crate::source::poll::PollSource;
use crate::source::postgres::{Database, PublicationFacts, RowReader};
use crate::source::table::{OutboxFacts, RowSelection};

/// Finds the selected events in the tables that the slot streams.
pub(super) async fn find(config: &Config, filter: &Selection) -> Result<Replay, RelayError> {
    let database = Database::connect(&config.source).await?;
    let stream = database.facts(&config.source).await?.stream;
    let publication = stream.publication.as_ref();
    let tables = stream.tables.into_iter();
    let tables = tables.map(|outbox| select_rows(config, filter, outbox, publication));
    let tables = tables.collect::<Result<_, _>>()?;
    let reader = Box::new(RowReader::begin_current(database).await?);
    Replay::from_tables(config, config.source.origin(), reader, tables).await
}

/// Selects the rows of one table, oldest first if the order can be determined.
fn select_rows(
    config: &Config,
    filter: &Selection,
    outbox: OutboxFacts,
    publication: Option<&PublicationFacts>,
) -> Result<SelectedRows, RelayError> {
    let router = &config.router;
    let configured_column = filter
        .time_column
        .as_ref()
        .or(router.timestamp_column.as_ref());
    let time_column = configured_column
        .cloned()
        .or_else(|| sole_timestamp_column(&outbox));
    let columns = SelectionColumns {
        id: &router.id_column,
        key: &router.key_column,
        time: time_column.as_deref(),
    };
    let mut conditions = filter.conditions(&outbox.table.name, &columns)?;
    conditions.extend(publication.and_then(|publication| publication.row_filter(&outbox)));
    let selection = RowSelection {
        conditions,
        order_by: match config.source.snapshot_order.as_slice() {
            [] => time_column.iter().cloned().collect(),
            columns => columns.to_vec(),
        },
    };
    Ok(SelectedRows {
        table: outbox.to_table(),
        selection,
        time_column,
        delivered_condition: None,
    })
}
