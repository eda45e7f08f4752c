//! The status of a connector that reads a change log.

use std::time::Duration;

use tokio::time::timeout;

use super::ChangeConfig;
use super::planner::ChangePlanner;
use super::preflight::ChangePreflight;
use super::snapshot::SnapshotTables;
use crate::clock;
use crate::model::OldestEvent;
use crate::model::finding::{Finding, Severity};
use crate::relay::error::Failure;
use crate::relay::gaps::ledger::Gap;
use crate::source::advisory::Advisory;
use crate::source::changes::{Change, ChangeSession, PendingCount, SourcePosition};

/// The time for which the log is searched for its first pending event, or the tables' rows are counted.
const SEARCH_TIME: Duration = Duration::from_secs(10);

/// What `outboxd status` can report about any change log.
pub(crate) struct ChangeStatus {
    /// The position up to which everything is delivered; `None` before the first start.
    pub(crate) position: Option<SourcePosition>,
    /// The number of undelivered events, if the source can count them.
    pub(crate) pending: Option<u64>,
    pub(crate) oldest: OldestEvent,
    /// Whether the rows in the tables are still to be sent. `pending` does not count them.
    pub(crate) is_snapshot_due: bool,
    /// Whether an instance is the connector's reader, if the server tells.
    pub(crate) is_claimed: Option<bool>,
    /// The findings that affect delivery.
    pub(crate) problems: Vec<Finding>,
}

impl ChangeStatus {
    /// Queries the database without changing anything.
    pub(crate) async fn read(config: &dyn ChangeConfig) -> Result<Self, Failure> {
        let (mut session, preflight) = ChangePreflight::connect(config).await?;
        Self::of_session(&mut *session, preflight).await
    }

    /// Completes the result of a session's checks, without changing anything.
    pub(crate) async fn of_session(
        session: &mut dyn ChangeSession,
        mut preflight: ChangePreflight<'_>,
    ) -> Result<Self, Failure> {
        let is_claimed = session.is_claimed().await;
        let is_claimed =
            is_claimed.or_unknown("whether an instance is reading", &mut preflight.findings)?;

        let is_snapshot_due = preflight.is_snapshot_due();
        let start = preflight.log_start().filter(|_| preflight.gap.is_none());
        let pending = match &start {
            Some(start) => {
                let count = session.count_pending(start).await;
                let count =
                    count.or_unknown("the number of pending events", &mut preflight.findings)?;
                count.unwrap_or_default()
            }
            None => PendingCount::default(),
        };

        let mut oldest = match (&start, pending.oldest) {
            (_, Some(oldest)) => oldest,
            (Some(start), None) if pending.events != Some(0) => {
                let search = find_oldest(session, &mut preflight.planner, start);
                search.await.unwrap_or(OldestEvent::Unknown)
            }
            (None, None) if preflight.stored.is_some() => OldestEvent::Unknown,
            _ => OldestEvent::None,
        };
        if is_snapshot_due && preflight.stored.is_some() {
            // The rows of an unfinished snapshot are pending too.
            oldest = oldest.max(OldestEvent::Unknown);
        }

        let mut problems = preflight.findings;
        problems.retain(|finding| finding.severity > Severity::Ok);
        Ok(Self {
            position: preflight.stored,
            pending: pending.events,
            oldest,
            is_snapshot_due,
            is_claimed,
            problems,
        })
    }
}

/// Counts the rows of the snapshot, or else of these backfills, unless that fails or takes too long.
pub(crate) async fn count_unsent_rows(
    config: &dyn ChangeConfig,
    backfills: Option<&[&Gap]>,
) -> Option<u64> {
    let count = async {
        let source = config.change_source();
        let mut planner = ChangePlanner::new(config.settings(), &*source, "").ok()?;
        let parts = backfills.map_or(vec![None], |gaps| gaps.iter().copied().map(Some).collect());

        let mut total = 0;
        for backfill in parts {
            let tables = SnapshotTables::open(&*source, None, backfill, &mut planner).await;
            total += tables.ok()?.count().await.ok()??;
        }
        Some(total)
    };
    timeout(SEARCH_TIME, Box::pin(count)).await.ok()?
}

/// Reads the log up to its first event. Returns `None` if that fails or takes too long.
async fn find_oldest(
    session: &mut dyn ChangeSession,
    planner: &mut ChangePlanner<'_>,
    after: &SourcePosition,
) -> Option<OldestEvent> {
    let now = session.current_time().await.ok()??;
    session.scan(Some(after)).await.ok()?;

    let started_at = clock::now();
    while clock::elapsed(started_at) < SEARCH_TIME {
        let batch = session.read(planner).await.ok()?;
        for change in &batch.changes {
            if let Change::Begin { committed, .. } = change {
                return Some(OldestEvent::committed_at(*committed, now));
            }
        }

        if !batch.has_more {
            return batch.findings.is_empty().then_some(OldestEvent::None);
        }
    }
    None
}
