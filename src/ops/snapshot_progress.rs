//! How many of the rows of a snapshot, or of a new outbox, are still pending.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::ConnectorStatus;
use crate::model::quantity;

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
    }

    pub(super) fn snapshot_progress(&self) -> Option<SnapshotProgress> {
        *self.counters().snapshot_progress.lock()
    }
}
