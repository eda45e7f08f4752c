//! The rule that decides, for every source, whether a connector has recovered from an error.
//!
//! *Progress* is a higher confirmed position, an event's first acknowledgement, or a mark. A new
//! connection is none, because it may end like the last one. An error therefore stays the
//! connector's problem until there is progress, or until the source shows that nothing is waiting.

use crate::model::Problem;

/// How far an attempt has come.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum AttemptStage {
    /// It has not begun to read events.
    #[default]
    Connecting,
    /// It has begun, and may only be repeating the work of an earlier attempt.
    Reading,
    /// It has found nothing to deliver.
    Idle,
    Progressed,
}

/// The facts that a connector has reported about its progress.
#[derive(Debug, Default)]
pub(crate) struct ProgressWatch {
    stage: AttemptStage,
    /// The number of times that progress was reported.
    steps: u64,
    /// The last error, until the connector has recovered from it.
    unresolved: Option<Problem>,
    /// Whether an attempt has read in vain since the last recovery.
    is_repeating: bool,
    /// The highest number of rows that any attempt at the current scan has had acknowledged.
    scanned_rows: u64,
}

impl ProgressWatch {
    pub(crate) fn on_reading(&mut self) {
        self.stage = self.stage.max(AttemptStage::Reading);
    }

    /// Records a higher confirmed position, a first acknowledgement or a mark.
    pub(crate) fn on_progress(&mut self) {
        self.steps += 1;
        self.recover(AttemptStage::Progressed);
    }

    /// Records that the source has been read to its end, and that nothing is left to deliver.
    pub(crate) fn on_idle(&mut self) {
        self.recover(AttemptStage::Idle);
    }

    /// Records the acknowledged rows of a snapshot or another scan, which starts over after an error.
    pub(crate) fn on_scanned(&mut self, rows: u64) {
        if rows > self.scanned_rows {
            self.scanned_rows = rows;
            self.on_progress();
        }
    }

    pub(crate) fn on_scan_complete(&mut self) {
        self.scanned_rows = 0;
    }

    /// Records that another instance is reading. That ends an outage, but not an error that recurs
    /// in the stream, at which replicas can take turns.
    pub(super) fn on_standby(&mut self) {
        if !self.is_repeating {
            self.unresolved = None;
        }
    }

    /// Records the error that has ended an attempt.
    pub(crate) fn on_error(&mut self, error: &Problem) {
        let detail = format!("there has been no progress since this error: {error}");
        self.unresolved = Some(Problem {
            detail,
            blocker: None,
            ..*error
        });
    }

    /// Returns how far the attempt has come, and starts the next one.
    pub(crate) fn end_attempt(&mut self) -> AttemptStage {
        self.is_repeating |= self.stage == AttemptStage::Reading;
        std::mem::take(&mut self.stage)
    }

    /// Returns a number that changes only with progress.
    pub(crate) const fn steps(&self) -> u64 {
        self.steps
    }

    /// Returns the problem to report even though the connector is connected again.
    pub(crate) fn unresolved(&self) -> Option<Problem> {
        self.unresolved.clone()
    }

    /// Returns that problem only if a retry has already been in vain. A snapshot that was interrupted
    /// once has to repeat its rows, which is no stall.
    pub(super) fn recurring_error(&self) -> Option<Problem> {
        self.unresolved().filter(|_| self.is_repeating)
    }

    fn recover(&mut self, stage: AttemptStage) {
        self.stage = self.stage.max(stage);
        self.unresolved = None;
        self.is_repeating = false;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::Cause;

    fn fail(watch: &mut ProgressWatch) -> AttemptStage {
        watch.on_error(&Problem::new(Cause::DatabaseUnavailable, "closed"));
        watch.end_attempt()
    }

    #[test]
    fn restarted_scan_progresses_only_beyond_its_earlier_rows() {
        let mut watch = ProgressWatch::default();
        for (rows, is_progress) in [(5, true), (3, false), (5, false), (6, true)] {
            watch.on_reading();
            watch.on_scanned(rows);
            assert_eq!(fail(&mut watch) == AttemptStage::Progressed, is_progress);
            assert_eq!(watch.recurring_error().is_none(), is_progress);
        }

        watch.on_scan_complete();
        watch.on_scanned(1);
        assert_eq!(watch.unresolved(), None);
    }

    #[test]
    fn standby_forgets_an_outage_but_not_a_stream_without_progress() {
        let mut watch = ProgressWatch::default();
        fail(&mut watch);
        watch.on_standby();
        assert_eq!(watch.unresolved(), None);

        watch.on_reading();
        fail(&mut watch);
        watch.on_standby();
        assert!(watch.unresolved().is_some());
    }
}
