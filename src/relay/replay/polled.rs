//! Finds events to replay in polled tables, whether or not they were delivered.
//!
//! Replay never changes a row's delivery status. Rows that the application has abandoned or
//! scheduled for later are selected only by their ID.

use super::selection::SelectionColumns;
use super::{PolledColumns, Replay, SelectedRows, Selection};
use crate::config::{OnRefusal, PollConfig};
use crate::model::KeySource;
use crate::relay::error::Failure;
use crate::relay::poll::PolledOutboxes;
use crate::source::table::RowSelection;

pub(super) async fn find(config: PollConfig<'_>, selection: &Selection) -> Result<Replay, Failure> {
    let PolledOutboxes {
        session, tables, ..
    } = PolledOutboxes::open(config).await?;
    let message = config.common.router.message();
    let is_key_a_column =
        message.key_expression().is_none() && message.key_source() != KeySource::None;
    let holds_keys = is_key_a_column && config.polling.on_refusal == OnRefusal::Hold;

    let mut selected_rows = Vec::with_capacity(tables.len());
    for table in &tables {
        let time_column = selection.time_column.as_deref();
        let columns = SelectionColumns {
            id: &table.event_columns().id,
            key: &table.event_columns().key,
            time: time_column.or_else(|| table.created_column()),
        };
        let conditions = selection.conditions(table.name(), &columns)?.into_iter();
        let mut conditions: Vec<_> = conditions
            .map(|it| session.in_column_zone(table, it))
            .collect();
        if selection.ids.is_empty() {
            conditions.extend(session.sendable_condition(table));
        }
        selected_rows.push(SelectedRows {
            table: table.table().clone(),
            selection: RowSelection {
                conditions,
                order_by: table.selection_order(),
            },
            time_column: columns.time.map(str::to_owned),
            delivered_condition: Some(session.delivered_condition(table)),
            polled: Some(PolledColumns {
                key: holds_keys.then(|| columns.key.to_owned()),
                mark: table.mark_column_name().map(str::to_owned),
                error: table.error_column_name().map(str::to_owned),
                sendable: session.sendable_condition(table),
            }),
        });
    }
    let reader = session.into_reader().await?;
    Replay::from_tables(config.common, config.source.origin(), reader, selected_rows).await
}
