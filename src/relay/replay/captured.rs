//! Finds events to replay in the tables behind a change log.

use super::selection::SelectionColumns;
use super::{Replay, SelectedRows, Selection};
use crate::relay::changes::ChangeConfig;
use crate::relay::changes::row_order::{OrderSources, RowOrder};
use crate::relay::error::Failure;
use crate::relay::event::translation::build_translator;
use crate::source::table::{RowSelection, Table};

/// Finds the selected events in the captured tables.
pub(super) async fn find(
    config: &dyn ChangeConfig,
    selection: &Selection,
) -> Result<Replay, Failure> {
    let (source, config) = (config.change_source(), config.settings());
    let origin = source.origin();
    let mut translator = build_translator(config, origin, "")?;
    let database = source.connect_to_tables().await?;
    let mut tables = Vec::new();
    for outbox in database.list().await? {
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

        let table = outbox.to_table();
        let time_column = selection.time_column.as_deref();
        let sources = OrderSources {
            configured: source.configured_order(),
            detected: database.row_order(&outbox, &key).await?,
            time_column: time_column.or(config.router.timestamp_column.as_deref()),
            id_column: &id,
        };
        let order = RowOrder::choose(&table, sources);
        let mut rows = select_rows(selection, table, order, &id, &key)?;

        let used = (0..relation.columns.len()).filter(|index| plan.uses_column(*index));
        let used = used.filter_map(column_name).chain(rows.time_column.clone());
        let used = used.chain(rows.selection.order_by.clone()).collect();
        let conditions = std::mem::take(&mut rows.selection.conditions);
        rows.selection.conditions = database.prepare(&rows.table, used, conditions).await?;
        tables.push(rows);
    }
    if tables.is_empty() {
        return Err(Failure::Unusable(format!(
            "{} has no outbox table that matches table.include.list and is visible to this user",
            source.location()
        )));
    }
    let reader = database.into_reader().await?;
    Replay::from_tables(config, origin, reader, tables).await
}

fn select_rows(
    selection: &Selection,
    table: Table,
    order: RowOrder,
    id: &str,
    key: &str,
) -> Result<SelectedRows, Failure> {
    let name = table.name();
    if !order.is_recorded && selection.ids.len() != 1 {
        tracing::warn!(
            "Table {name} does not record the order in which its rows were written, so events with \
             the same key may be resent in another order. If it has a creation time, specify it with \
             --time-column."
        );
    }

    let time = order.time_column.as_deref();
    let conditions = selection.conditions(name, &SelectionColumns { id, key, time })?;
    Ok(SelectedRows {
        selection: RowSelection {
            conditions,
            order_by: order.order_by,
        },
        time_column: order.time_column,
        delivered_condition: None,
        polled: None,
        table,
    })
}
