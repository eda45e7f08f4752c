//! Finds events to replay in SQL Server tables that use CDC.

use super::selection::{SelectionColumns, sole_timestamp_column};
use super::{Replay, SelectedRows, Selection};
use crate::config::SqlServerSettings;
use crate::relay::error::Failure;
use crate::relay::event::translation::build_translator;
use crate::source::poll::{Keep, PollSource, QueueColumns, QueueOptions};
use crate::source::sqlserver::{Database, RowReader, SqlServerError, TableUse};
use crate::source::table::{OutboxFacts, RowSelection};

/// Finds the selected events in the captured SQL Server tables.
pub(super) async fn find(
    config: &SqlServerSettings,
    selection: &Selection,
) -> Result<Replay, Failure> {
    let origin = config.source.origin();
    let mut translator = build_translator(config, origin, "")?;
    let database = Database::connect(&config.source).await?;
    let mut tables = Vec::new();
    for outbox in database.outboxes(&config.source.tables).await?.tables {
        let relation = outbox.relation();
        translator.register_relation(&relation, &outbox.facts)?;
        let Some(plan) = translator.plan(relation.id) else {
            continue;
        };
        let column_name = |index: usize| {
            relation
                .columns
                .get(index)
                .map(|column| column.name.clone())
        };
        let id = column_name(plan.id_column()).unwrap_or_default();
        let key = column_name(plan.key_column()).unwrap_or_default();
        let rows = select_rows(config, selection, &database, outbox, &id, &key).await?;
        let used = (0..relation.columns.len()).filter(|index| plan.uses_column(*index));
        let used = used.filter_map(column_name).chain(rows.time_column.clone());
        let usage = TableUse::read_only(used.chain(rows.selection.order_by.clone()));
        database.declare_use(&relation.table, usage);
        tables.push(rows);
    }
    if tables.is_empty() {
        return Err(SqlServerError::Unusable(format!(
            "database {} has no outbox table that matches table.include.list and is visible to this user",
            database.name()
        ))
        .into());
    }
    database.require_all_unrestricted().await?;
    let reader = Box::new(RowReader::new(database));
    Replay::from_tables(config, origin, reader, tables).await
}

async fn select_rows(
    config: &SqlServerSettings,
    selection: &Selection,
    database: &Database,
    outbox: OutboxFacts,
    id: &str,
    key: &str,
) -> Result<SelectedRows, Failure> {
    let options = QueueOptions {
        // Replay does not mark rows.
        keep: Keep::NotAtAll,
        max_attempts: 1,
        columns: QueueColumns::default(),
    };
    let queue = database.queue(&outbox, key, &options).await?.ok();
    let time_column = selection.time_column.as_deref();
    let time_column = time_column.or(config.router.timestamp_column.as_deref());
    let time_column = time_column.or(queue.as_ref().and_then(|queue| queue.created_column()));
    let fallback = sole_timestamp_column(&outbox);
    let time_column = time_column.or(fallback.as_deref());
    let table = &outbox.table.name;
    let order_by = match (&queue, time_column) {
        (Some(queue), _) => vec![queue.order_column().to_owned()],
        (None, Some(time_column)) => vec![time_column.to_owned(), id.to_owned()],
        (None, None) if selection.ids.len() == 1 => vec![id.to_owned()],
        (None, None) => {
            return Err(SqlServerError::Unusable(format!(
                "cannot determine the order in which the rows of table {table} were written; specify a \
                 timestamp column with --time-column, or a single event with --id"
            ))
            .into());
        }
    };
    let conditions = selection.conditions(
        table,
        &SelectionColumns {
            id,
            key,
            time: time_column,
        },
    )?;
    let table = outbox.to_table();
    let conditions = database
        .in_defined_zones(&table.relation, conditions)
        .await?;
    Ok(SelectedRows {
        selection: RowSelection {
            conditions,
            order_by,
        },
        time_column: time_column.map(str::to_owned),
        delivered_condition: None,
        table,
    })
}
