//! How many of the rows of a snapshot, or of a new outbox, are still pending.

use std::fmt;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

use super::ConnectorStatus;
use crate::clock;
use crate::model::{Cause, Problem, quantity};

/// The time without an acknowledged row after which a snapshot no longer counts as delivering.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);
/// The time after which that pages. A healthy server can take minutes to count or sort a large table.
const PAGE_TIMEOUT: Duration = Duration::from_secs(600);

/// Scripts depend on the JSON form: keys are never renamed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SnapshotProgress {
    /// The rows that are acknowledged, or need no record.
    pub(crate) done: u64,
    /// `None` if the server has refused to count the rows.
    pub(crate) total: Option<u64>,
}

impl SnapshotProgress {
    pub(crate) fn pending(self) -> Option<u64> {
        Some(self.total?.saturating_sub(self.done))
    }
}

impl fmt::Display for SnapshotProgress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.total {
            Some(total) => {
                let total = quantity(total.max(self.done), "row", "rows");
                write!(f, "{} of {total} done", self.done)
            }
            None => write!(f, "{} done", quantity(self.done, "row", "rows")),
        }
    }
}

impl ConnectorStatus {
    /// Reports the progress through existing rows, or `None` once they are no longer being sent.
    pub(crate) fn set_snapshot_progress(&self, progress: Option<SnapshotProgress>) {
        let pending = progress.map_or(Some(0), SnapshotProgress::pending);
        let gauge = &self.metrics().snapshot_pending_rows;
        gauge.set(pending.map_or(f64::NAN, |rows| rows as f64));
        *self.counters().snapshot_progress.lock() = progress;
        *self.counters().snapshot_progressed_at.lock() = progress.map(|_| clock::now());
    }

    pub(super) fn is_snapshot_stalled(&self, now: Instant) -> bool {
        self.time_without_progress(now) > STALL_TIMEOUT
    }

    /// Returns the problem of a snapshot that has made no progress for too long.
    pub(super) fn snapshot_stall(&self, now: Instant) -> Option<Problem> {
        let age = self.time_without_progress(now);
        let detail = "the snapshot has sent no row for over ten minutes; the database may be sorting the rows or \
                      waiting for a lock, which its list of sessions shows";
        (age > PAGE_TIMEOUT).then(|| Problem::new(Cause::StartBlocked, detail).backdate(age))
    }

    /// Returns zero if no snapshot is running.
    fn time_without_progress(&self, now: Instant) -> Duration {
        let progressed_at = *self.counters().snapshot_progressed_at.lock();
        progressed_at.map_or(Duration::ZERO, |time| now.saturating_duration_since(time))
    }

    pub(super) fn snapshot_progress(&self) -> Option<SnapshotProgress> {
        *self.counters().snapshot_progress.lock()
    }
}
