//! The snapshot that is due at a position, or for new outboxes: the rows that predate it.
//!
//! Its rows can differ each time they are read, so nothing is assumed to be sent already. The
//! position at which it is due stays stored until every row is acknowledged. An interrupted snapshot
//! therefore starts again. Of the rows that were deleted meanwhile, the log supplies only the newer ones, and
//! a gap covers the others.

mod deletions;

use std::time::Duration;

use tokio::time::sleep;

use super::planner::{ChangePlanner, to_failure};
use super::preflight::ensure_readable;
use super::row_order;
use super::ties::check_ties;
use crate::clock;
use crate::model::finding::{Finding, Severity};
use crate::relay::delivery::{BrokerWait, Delivery, DeliveryHealth};
use crate::relay::error::Failure;
use crate::relay::event::scan::{RowScan, ScanActivity, SnapshotSender};
use crate::relay::gaps::changes::ChangeLedger;
use crate::relay::gaps::ledger::Gap;
use crate::relay::supervisor::RunContext;
use crate::source::advisory::Advisory;
use crate::source::changes::{ChangeContext, ChangeSource, SnapshotRows, SourcePosition};
use crate::source::table::{RowSelection, Table};

/// How many times as long as a search for ties the pause before its repetition is. The search can take
/// a pass over a large table, and is repeated until a person acts.
const SEARCH_PAUSE_FACTOR: u32 = 10;

/// The outboxes of a snapshot, and their reader.
pub(super) struct SnapshotTables {
    rows: Box<dyn SnapshotRows>,
    outboxes: Vec<(Table, RowSelection)>,
    /// The outboxes whose order may be left to chance.
    unsettled: Vec<(Table, RowSelection)>,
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

        let unsettled = row_order::sort(&mut outboxes, &*rows, source, planner).await?;
        Ok(Self {
            rows,
            outboxes,
            unsettled,
        })
    }

    /// Returns the findings about the tables that do not record the order of a key's rows.
    pub(super) async fn check_ties(
        &self,
        planner: &ChangePlanner<'_>,
    ) -> Result<Vec<Finding>, Failure> {
        let mut findings = Vec::new();
        for (table, selection) in &self.unsettled {
            findings.extend(check_ties(&*self.rows, table, selection, planner).await?);
        }
        Ok(findings)
    }

    /// Fails if the user must choose an order, and then sets the pause before the next attempt.
    async fn ensure_ordered(
        &self,
        planner: &ChangePlanner<'_>,
        pause: &mut Duration,
    ) -> Result<(), Failure> {
        let started_at = clock::now();
        let findings = self.check_ties(planner).await?;
        if let Err(error) = ensure_readable(&findings) {
            *pause = clock::elapsed(started_at) * SEARCH_PAUSE_FACTOR;
            return Err(error);
        }

        for finding in findings {
            if finding.severity == Severity::Unknown {
                tracing::info!("{finding}.");
            } else {
                tracing::warn!("{finding}.");
            }
        }
        Ok(())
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
        let outboxes = Vec::from_iter(self.outboxes.iter().map(|(table, rows)| (table, rows)));
        self.count_rows(&outboxes).await
    }

    async fn count_rows(
        &self,
        outboxes: &[(&Table, &RowSelection)],
    ) -> Result<Option<u64>, Failure> {
        let mut total = 0;
        for (table, selection) in outboxes {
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

/// Sends the rows of all outboxes or of a backfill, and waits until all are acknowledged. It starts
/// after `pause`, which it sets for the next attempt.
///
/// # Errors
/// Returns [`Failure::Overdue`] as soon as a stop is requested.
pub(super) async fn send(
    source: &dyn ChangeSource,
    (position, backfill): (&SourcePosition, Option<&Gap>),
    ledger: &ChangeLedger,
    planner: &mut ChangePlanner<'_>,
    delivery: &mut Delivery,
    pause: &mut Duration,
    context: RunContext<'_>,
) -> Result<(), Failure> {
    let RunContext {
        config,
        stop,
        status,
    } = context;

    let open = Box::pin(async {
        if !pause.is_zero() {
            sleep(std::mem::take(pause)).await;
        }

        let mut snapshot = SnapshotTables::open(source, Some(position), backfill, planner).await?;
        let total = snapshot.count().await?;

        // A backfill's gap is audited for deleted rows.
        if backfill.is_none() {
            snapshot
                .note_owed_rows(total, source, planner, ledger)
                .await?;
        }

        snapshot.wait_for_commits().await?;
        snapshot.ensure_ordered(planner, pause).await?;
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
