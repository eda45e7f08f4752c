//! Chooses the order in which the stored rows behind a change log are sent, by a snapshot, a
//! backfill or `replay`.

use super::planner::ChangePlanner;
use crate::relay::error::Failure;
use crate::source::changes::{ChangeSource, OrderColumns, SnapshotRows};
use crate::source::table::{RowSelection, Table};

/// What is known about the order of one table's rows, besides its columns.
pub(in crate::relay) struct OrderSources<'s> {
    /// The columns of `outboxd.snapshot.order.by`.
    pub(in crate::relay) configured: &'s [String],
    /// What the source has found in the table's definition.
    pub(in crate::relay) detected: Option<OrderColumns>,
    /// The creation time column that the user has named.
    pub(in crate::relay) time_column: Option<&'s str>,
    /// The column with the event's ID.
    pub(in crate::relay) id_column: &'s str,
}

/// The order of one table's rows.
#[derive(Debug)]
pub(in crate::relay) struct RowOrder {
    /// The sort columns. A reader breaks ties by the table's key.
    pub(in crate::relay) order_by: Vec<String>,
    /// Whether they tell in which order the rows were written.
    pub(in crate::relay) is_recorded: bool,
    /// Whether the user has chosen them, or the server numbers the rows in them.
    pub(super) is_settled: bool,
    /// The column with a row's creation time, if any.
    pub(in crate::relay) time_column: Option<String>,
}

impl RowOrder {
    /// Returns the configured order, or else the numbers that the server has generated, or else the
    /// creation time and then any numbers of the application, or else a date.
    pub(in crate::relay) fn choose(table: &Table, sources: OrderSources<'_>) -> Self {
        let detected = sources.detected.as_ref();
        let time_column = sources
            .time_column
            .map(str::to_owned)
            .or_else(|| detected?.created_column.clone())
            .or_else(|| table.sole_timestamp_column());

        let mut order_by = sources.configured.to_vec();
        let is_generated = detected.is_some_and(|columns| columns.is_generated);
        let is_settled = !order_by.is_empty() || is_generated;
        if order_by.is_empty() {
            order_by.extend(time_column.clone().filter(|_| !is_generated));
            order_by.extend(detected.map(|columns| columns.order_column.clone()));
            order_by.dedup();
        }
        if order_by.is_empty() {
            let time = table.creation_time_column(None);
            order_by.extend(time.or_else(|| table.sole_date_column()));
        }
        let is_recorded = !order_by.is_empty();

        // Without a key, a reader identifies the rows by the last sort column.
        let has_primary_key = table.relation.columns.iter().any(|column| column.is_key);
        let has_unique_index = sources.configured.is_empty() && detected.is_some();
        if !has_primary_key && !has_unique_index {
            order_by.push(sources.id_column.to_owned());
        }

        Self {
            order_by,
            is_recorded,
            is_settled,
            time_column,
        }
    }
}

/// Sets the order of a snapshot's registered outboxes. Returns those whose order is not settled.
pub(super) async fn sort(
    outboxes: &mut [(Table, RowSelection)],
    rows: &dyn SnapshotRows,
    source: &dyn ChangeSource,
    planner: &ChangePlanner<'_>,
) -> Result<Vec<(Table, RowSelection)>, Failure> {
    let mut unsettled = Vec::new();
    for (table, selection) in outboxes {
        let plan = planner.translator.plan(table.relation.id);
        let id_column = plan.and_then(|plan| table.relation.columns.get(plan.id_column()));
        let sources = OrderSources {
            configured: source.configured_order(),
            detected: rows.row_order(table).await?,
            time_column: planner.settings.router.timestamp_column.as_deref(),
            id_column: id_column.map_or("", |column| &column.name),
        };

        let order = RowOrder::choose(table, sources);
        selection.order_by = order.order_by;
        if !order.is_settled {
            unsettled.push((table.clone(), selection.clone()));
        }
    }
    Ok(unsettled)
}
