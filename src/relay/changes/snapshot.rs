//! The snapshot that is due at a position, or for new outboxes: the rows that predate it.
//!
//! Its rows can differ each time they are read, so nothing is assumed to be sent already. The
//! position at which it is due stays stored until every row is acknowledged. An interrupted snapshot
//! therefore starts again, and the log still supplies the rows that were deleted meanwhile.

use super::planner::{ChangePlanner, to_failure};
use crate::model::quantity;
use crate::relay::delivery::{BrokerWait, Delivery, DeliveryHealth};
use crate::relay::error::{EventLocation, Failure};
use crate::relay::event::EventSender;
use crate::relay::event::scan::{RowScan, ScanProgress, ScanSender};
use crate::relay::gaps::ledger::Gap;
use crate::relay::supervisor::RunContext;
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
        for (table, selection) in rows.tables() {
            let is_wanted = backfill.is_none_or(|gap| gap.covers(table.name()));
            if is_wanted && planner.register(&table).map_err(to_failure)?.is_some() {
                outboxes.push((table, selection));
            }
        }
        Ok(Self { rows, outboxes })
    }

    pub(super) fn scan(&self, planner: &ChangePlanner<'_>) -> RowScan<'_> {
        let outboxes = self.outboxes.iter().map(|(table, rows)| (table, rows));
        RowScan::new(&*self.rows, outboxes, planner.settings.delivery)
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
        snapshot.wait_for_commits().await.map(|()| snapshot)
    });
    let snapshot = tokio::select! {
        biased;
        () = stop.requested() => return Err(Failure::Overdue),
        snapshot = status.alive_during(open) => snapshot?,
    };
    // Until now, a long wait counts as a blocked start.
    status.set_snapshot_running(true);

    let rows = snapshot.scan(planner);
    let sender = EventSender {
        delivery,
        translator: &mut planner.translator,
        poison: &config.poison,
        status,
        waiter: BrokerWait {
            health: &mut DeliveryHealth::new(status, None),
            stop,
            status,
        },
    };

    let mut rows_read = 0;
    let mut on_progress = |progress: ScanProgress| {
        let earlier = std::mem::replace(&mut rows_read, progress.rows_read);
        status
            .metrics()
            .snapshot_rows
            .increment(rows_read - earlier);
    };
    let sender = ScanSender::new(sender, EventLocation::Snapshot, None);
    sender.send_all(rows, &mut on_progress, None).await?;

    let rows = quantity(rows_read, "row", "rows");
    tracing::info!("Snapshot: {rows} sent and acknowledged.");
    Ok(())
}
