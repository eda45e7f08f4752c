//! Finds events to replay in PostgreSQL tables that are streamed from the WAL.

use std::sync::Arc;

use super::selection::SelectionColumns;
use super::{Replay, SelectedRows, Selection, StoredEvents};
use crate::config::PostgresSettings;
use crate::model::key_id;
use crate::relay::error::Failure;
use crate::relay::event::{ChangeReader, translation};
use crate::relay::wal::partition_topics::check_partition_topics;
use crate::relay::wal::row_order::{RowOrder, creation_time, describe_guesses, event_time};
use crate::source::poll::interface::PollSource;
use crate::source::postgres::{Database, PublicationFacts, RowReader};
use crate::source::table::{OutboxFacts, RowSelection};
use crate::translate::EventTranslator;
use crate::translate::layout::KEY_PATH;

/// Finds the selected events in the tables that the slot streams.
pub(super) async fn find(config: &PostgresSettings, filter: &Selection) -> Result<Replay, Failure> {
    let database = Database::connect(&config.source).await?;
    let stream = database.facts(&config.source).await?.stream;
    for outbox in &stream.tables {
        if let Some(refusal) = check_partition_topics(outbox, &stream, config) {
            return Err(Failure::Unusable(refusal.to_string()));
        }
    }

    let publication = stream.publication.as_ref();
    let ids = Vec::from_iter(stream.tables.iter().map(|outbox| outbox.table.id));
    let mut order_facts = database.order_facts(&ids).await?;

    let mut translator = translation::translator(config, "")?;
    if config.source.tables.has_unrouted() {
        for outbox in &stream.tables {
            // An unusable table is reported if its rows are read.
            let _ = translator.register_relation(&outbox.relation(), &outbox.facts);
        }
    }

    let creation_times = stream.tables.iter();
    let creation_times = Vec::from_iter(creation_times.map(|outbox| creation_time(config, outbox)));
    let tables = stream.tables.into_iter();
    let tables = tables.map(|outbox| select_rows(config, filter, outbox, publication, &translator));
    let mut tables: Vec<SelectedRows> = tables.collect::<Result<_, _>>()?;
    let reader = Box::new(RowReader::begin_current(database).await?);
    let mut guesses = Vec::new();
    for (rows, created) in tables.iter_mut().zip(creation_times) {
        let facts = order_facts.remove(&rows.table.relation.id);
        let order = RowOrder::for_rows(
            &*reader,
            (&rows.table, &rows.selection),
            &config.source.snapshot_order,
            facts.unwrap_or_default(),
            created.or(filter.time_column.clone()).as_deref(),
        )
        .await?;
        rows.selection.order_by = order.order_by;
        guesses.extend(order.guess);
    }
    let mut replay = Replay::from_tables(config, config.source.origin(), reader, tables).await?;
    replay.order_note = describe_guesses(guesses);
    replay.changes = Arc::new(ChangeReader::new(&translator, &ids, &config.topic_prefix));

    let names = replay.tables.iter().map(|rows| rows.table.name());
    replay.operations = StoredEvents::Wal(config).wanted_operations(names);
    Ok(replay)
}

/// Selects the rows of one table, in no particular order.
fn select_rows(
    config: &PostgresSettings,
    filter: &Selection,
    outbox: OutboxFacts,
    publication: Option<&PublicationFacts>,
    translator: &EventTranslator,
) -> Result<SelectedRows, Failure> {
    let router = config.router.with_detected_columns(&outbox.relation());
    let unrouted = unrouted_columns(translator, &outbox, filter);
    let (id, key) = match &unrouted {
        Some((id, key)) => (id, key),
        None => (&router.id_column, &router.key_column),
    };

    let configured = filter.time_column.clone();
    let time_column = configured.or_else(|| event_time(config, &outbox));
    let time_column = time_column.or_else(|| outbox.sole_timestamp_column());
    let columns = SelectionColumns {
        id,
        key,
        time: time_column.as_deref(),
    };
    let mut conditions = filter.conditions(&outbox.table.name, &columns)?;
    conditions.extend(publication.and_then(|publication| publication.row_filter(&outbox)));
    let selection = RowSelection {
        conditions,
        order_by: Vec::new(),
    };
    Ok(SelectedRows {
        table: outbox.to_table(),
        selection,
        time_column,
        delivered_condition: None,
        polled: None,
    })
}

/// Returns the columns of an unrouted table's IDs and record keys.
fn unrouted_columns(
    translator: &EventTranslator,
    outbox: &OutboxFacts,
    filter: &Selection,
) -> Option<(String, String)> {
    let relation = outbox.relation();
    let layout = translator.layout(relation.id)?;

    let key = Vec::from_iter(layout.columns_in(KEY_PATH).map(|(_, index)| *index));
    if key.is_empty() && !filter.aggregates.is_empty() {
        tracing::warn!(
            "The records of {} have no key, so none of its rows is selected.",
            relation.table
        );
    }

    let id = translator.key_id_column(&relation)?;
    Some((id, key_id::column_name(&relation, &key)))
}
