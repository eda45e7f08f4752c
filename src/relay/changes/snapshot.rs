//! The snapshot that is due at a position, or for new outboxes: the rows that predate it.
//!
//! Its rows can differ each time they are read, so nothing is assumed to be sent already. The
//! position at which it is due stays stored until every row is acknowledged. An interrupted snapshot
//! therefore starts again. Of the rows that were deleted meanwhile, the log supplies only the newer ones.

use super::planner::{ChangePlanner, to_failure};
use super::row_order;
use crate::relay::delivery::{BrokerWait, Delivery, DeliveryHealth};
use crate::relay::error::Failure;
use crate::relay::event::scan::{RowScan, ScanActivity, SnapshotSender};
use crate::relay::gaps::ledger::Gap;
use crate::relay::supervisor::RunContext;
use crate::source::advisory::Advisory;
use crate::source::changes::{ChangeContext, ChangeSource, SnapshotRows, SourcePosition};
use crate::source::table::{RowSelection, Table};

/// The outboxes of a snapshot, and their reader.
pub(super) struct SnapshotTables {
    rows: Box<dyn SnapshotRows>,
    outboxes: Vec<(Table, RowSelection)>,
}

impl SnapshotTables {
    /// Selects all outboxes, or those of a backfill.
    pub(super) async fn open(
        source: &dyn ChangeSource,
        position: Option<&SourcePosition>,
        backfill: Option<&Gap>,
        planner: &mut ChangePlanner<'_>,
    ) -> Result<Self, Failure> {
        let rows = source.open_snapshot(position).await?;

        let mut outboxes = Vec::new();
        for (table, mut selection) in rows.tables() {
            let is_wanted = backfill.is_none_or(|gap| gap.covers(table.name()));
            if is_wanted && planner.register(&table).map_err(to_failure)?.is_some() {
                if backfill.is_some() {
                    // The filter is for the rows that predate the connector.
                    selection.conditions.clear();
                }
                outboxes.push((table, selection));
            }
        }

        let unordered = row_order::sort(&mut outboxes, &*rows, source, planner).await?;
        // A preview has no position, and sends nothing.
        if position.is_some() {
            row_order::warn_of_unordered(&unordered, &*rows).await?;
        }
        Ok(Self { rows, outboxes })
    }

    /// Spares the server the sorting. A table without a key needs its sort columns to identify the rows.
    pub(super) fn in_any_order(mut self) -> Self {
        for (table, selection) in &mut self.outboxes {
            if table.relation.columns.iter().any(|column| column.is_key) {
                selection.order_by.clear();
            }
        }
        self
    }

    pub(super) fn scan(&self, planner: &ChangePlanner<'_>) -> RowScan<'_> {
        let outboxes = self.outboxes.iter().map(|(table, rows)| (table, rows));
        RowScan::new(&*self.rows, outboxes, planner.settings.delivery)
    }

    /// Returns the number of rows, unless the server refuses to count them.
    pub(super) async fn count(&self) -> Result<Option<u64>, Failure> {
        let mut total = 0;
        for (table, selection) in &self.outboxes {
            let count = self.rows.count(table, selection).await;
            match count.or_log("the number of existing rows")? {
                Some(count) => total += count,
                None => return Ok(None),
            }
        }
        Ok(Some(total))
    }

    async fn wait_for_commits(&mut self) -> Result<(), Failure> {
        for (table, _) in &self.outboxes {
            while !self.rows.wait_for_commits(table).await? {}
        }
        Ok(())
    }
}

/// Sends the rows of all outboxes or of a backfill, and waits until all are acknowledged.
///
/// # Errors
/// Returns [`Failure::Overdue`] as soon as a stop is requested.
pub(super) async fn send(
    source: &dyn ChangeSource,
    position: &SourcePosition,
    backfill: Option<&Gap>,
    planner: &mut ChangePlanner<'_>,
    delivery: &mut Delivery,
    context: RunContext<'_>,
) -> Result<(), Failure> {
    let RunContext {
        config,
        stop,
        status,
    } = context;

    let open = Box::pin(async {
        let mut snapshot = SnapshotTables::open(source, Some(position), backfill, planner).await?;
        snapshot.wait_for_commits().await?;
        let total = snapshot.count().await?;
        Ok::<_, Failure>((snapshot, total))
    });
    let (snapshot, total) = tokio::select! {
        biased;
        () = stop.requested() => return Err(Failure::Overdue),
        snapshot = status.alive_during(open) => snapshot?,
    };
    // Until now, a long wait counts as a blocked start.
    status.set_snapshot_running(true);

    let rows = snapshot.scan(planner);
    let sender = SnapshotSender {
        config,
        delivery,
        translator: &mut planner.translator,
        waiter: BrokerWait {
            health: &mut DeliveryHealth::new(status, None),
            stop,
            status,
        },
        position: None,
        initial: None,
    };
    let activity = ScanActivity::default();
    sender.send(rows, total, &activity).await?;

    tracing::info!("Snapshot: {}.", activity.describe());
    Ok(())
}
