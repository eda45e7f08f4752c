//! The rejected event that keeps a connector from being ready across retries.

use crate::model::{Lsn, Problem};

/// An event that was rejected and holds up its transaction.
///
/// Each retry looks healthy until the broker rejects the event again, and may deliver earlier
/// events first. Only the confirmation of the transaction proves that delivery has resumed.
#[derive(Debug)]
pub(super) struct StuckEvent {
    pub(super) reason: Problem,
    /// The position of the transaction's commit.
    commit: Lsn,
    /// Whether the transaction has been received completely since the rejection.
    is_committed: bool,
}

impl StuckEvent {
    pub(super) fn new(reason: Problem, commit: Lsn) -> Self {
        Self {
            reason,
            commit,
            is_committed: false,
        }
    }

    /// Records the end of a transaction.
    pub(super) fn on_commit(&mut self, end: Lsn) {
        self.is_committed |= end == self.commit;
    }

    /// Returns whether the event has been delivered or skipped. A keepalive can confirm the commit
    /// position before the transaction is sent, so that position counts only if it ended there.
    pub(super) fn is_resolved(&self, confirmed: Lsn) -> bool {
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
        let mut event = StuckEvent::new(reason, Lsn::new(100));
        event.on_commit(Lsn::new(90));
        assert!(!event.is_resolved(Lsn::new(90)) && !event.is_resolved(Lsn::new(100)));
        assert!(event.is_resolved(Lsn::new(101)));
        event.on_commit(Lsn::new(100));
        assert!(!event.is_resolved(Lsn::new(90)) && event.is_resolved(Lsn::new(100)));
    }
}
