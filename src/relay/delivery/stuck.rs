//! The rejected event that keeps a connector from being ready across retries.

use super::Checkpoint;
use crate::model::Problem;

/// An event that was rejected and holds up its transaction.
///
/// Each retry looks healthy until the broker rejects the event again, and may deliver earlier
/// events first. Only the confirmation of the transaction proves that delivery has resumed.
#[derive(Debug)]
pub(super) struct StuckEvent {
    pub(super) reason: Problem,
    /// The position of the transaction's commit.
    commit: Checkpoint,
    /// Whether the transaction has been received completely since the rejection.
    is_committed: bool,
}

impl StuckEvent {
    pub(super) fn new(reason: Problem, commit: Checkpoint) -> Self {
        Self {
            reason,
            commit,
            is_committed: false,
        }
    }

    /// Records the end of a transaction.
    pub(super) fn on_commit(&mut self, end: Checkpoint) {
        self.is_committed |= end == self.commit;
    }

    /// Returns whether the event has been delivered or skipped. A keepalive can confirm the commit
    /// position before the transaction is sent, so that position counts only if it ended there.
    pub(super) fn is_resolved(&self, confirmed: Checkpoint) -> bool {
        confirmed > self.commit || (self.is_committed && confirmed == self.commit)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::Cause;

    #[test]
    fn event_is_stuck_until_its_transaction_is_confirmed() {
        let reason = Problem::new(Cause::EventRejected, "rejected");
        let mut event = StuckEvent::new(reason, Checkpoint::Numbered(100));
        event.on_commit(Checkpoint::Numbered(90));
        assert!(
            !event.is_resolved(Checkpoint::Numbered(90))
                && !event.is_resolved(Checkpoint::Numbered(100))
        );
        assert!(event.is_resolved(Checkpoint::Numbered(101)));
        event.on_commit(Checkpoint::Numbered(100));
        assert!(
            !event.is_resolved(Checkpoint::Numbered(90))
                && event.is_resolved(Checkpoint::Numbered(100))
        );
    }
}
