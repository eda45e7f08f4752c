//! Applies polling's choice of an order to a table that is read for a snapshot or a replay.

use super::mapping::is_integer;
use super::{ColumnProperties, Keep, QueueColumns, QueueOptions, TableMapping};
use crate::model::MappingOptions;
use crate::source::table::{OrderColumns, Table};

/// Returns the columns that record the order of writing, if there are any. `key` is the name of the
/// column with the record key.
pub(in crate::source) fn recorded_order(
    table: &Table,
    properties: &ColumnProperties,
    key: &str,
) -> Option<OrderColumns> {
    let options = QueueOptions {
        // No row is marked.
        keep: Keep::NotAtAll,
        max_attempts: 1,
        columns: QueueColumns::default(),
    };
    let configured = MappingOptions::default();
    let mapping = TableMapping::resolve(table, properties, key, &options, &configured);
    let mapping = mapping.ok().filter(|mapping| !mapping.keys.is_unordered);

    let sequence = properties.sequences.first();
    let polled = mapping.as_ref().and_then(|mapping| {
        let sorted = table.columns_at(&mapping.keys.order);
        let number = sorted.iter().find(|column| is_integer(column));
        number.or(sorted.first()).map(|column| column.name.clone())
    });
    let created = mapping.as_ref().and_then(TableMapping::created_column);
    Some(OrderColumns {
        order_column: sequence.cloned().or(polled)?,
        is_generated: sequence.is_some(),
        created_column: created.map(str::to_owned),
    })
}
