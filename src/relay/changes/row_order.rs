//! Chooses the order in which the stored rows behind a change log are sent, by a snapshot, a
//! backfill or `replay`.

use super::planner::ChangePlanner;
use crate::model::list_names;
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
    /// The column with a row's creation time, if any.
    pub(in crate::relay) time_column: Option<String>,
}

impl RowOrder {
    /// Returns the configured order, or else the detected one, or else that of the creation time.
    pub(in crate::relay) fn choose(table: &Table, sources: OrderSources<'_>) -> Self {
        let detected = sources.detected.as_ref();
        let time_column = sources
            .time_column
            .map(str::to_owned)
            .or_else(|| detected?.created_column.clone())
            .or_else(|| table.sole_timestamp_column());

        let mut order_by = match (sources.configured, detected) {
            ([], Some(detected)) => {
                return Self {
                    order_by: vec![detected.order_column.clone()],
                    is_recorded: true,
                    time_column,
                };
            }
            ([], None) => Vec::from_iter(time_column.clone()),
            (configured, _) => configured.to_vec(),
        };
        let is_recorded = !order_by.is_empty();

        // Without a key, a reader identifies the rows by the last sort column.
        if !table.relation.columns.iter().any(|column| column.is_key) {
            order_by.push(sources.id_column.to_owned());
        }

        Self {
            order_by,
            is_recorded,
            time_column,
        }
    }
}

/// Sets the order of a snapshot's registered outboxes. Returns those that record none.
pub(super) async fn sort(
    outboxes: &mut [(Table, RowSelection)],
    rows: &dyn SnapshotRows,
    source: &dyn ChangeSource,
    planner: &ChangePlanner<'_>,
) -> Result<Vec<(Table, RowSelection)>, Failure> {
    let mut unordered = Vec::new();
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
        if !order.is_recorded {
            unordered.push((table.clone(), selection.clone()));
        }
    }
    Ok(unordered)
}

/// Logs one warning for all the tables whose snapshot can reorder a key's events.
pub(super) async fn warn_of_unordered(
    unordered: &[(Table, RowSelection)],
    rows: &dyn SnapshotRows,
) -> Result<(), Failure> {
    let mut tables = Vec::new();
    for (table, selection) in unordered {
        if rows.has_several_rows(table, selection).await? {
            tables.push(table.name());
        }
    }

    if !tables.is_empty() {
        tracing::warn!(
            "The order in which the rows of {} were written is not recorded, so the snapshot may send \
             events with the same key in another order. If a column increases with each event of a key, \
             name it in outboxd.snapshot.order.by.",
            list_names(tables)
        );
    }
    Ok(())
}
