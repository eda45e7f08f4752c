//! The search for a rejected event among the records in flight, and the wait for its delivery.
//!
//! A rejection by the broker ends the producer, and need not say which record caused it. The rows
//! that may have caused it are the *suspects*. The next producer *isolates* them: it sends them one
//! at a time, so that the next rejection identifies the event.

use super::{Checkpoint, Transaction};
use crate::model::Problem;

/// The position of a row message in its source, its only identity that is stable across connections.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct RowPosition {
    pub(crate) transaction: Transaction,
    /// The number of earlier row messages in the transaction.
    pub(crate) row: u64,
}

impl RowPosition {
    /// Returns a key that sorts positions in stream order.
    pub(super) fn order(&self) -> (Checkpoint, u64) {
        (self.transaction.commit, self.row)
    }

    pub(super) fn is_after(self, other: Self) -> bool {
        self.order() > other.order()
    }
}

/// What is known about a rejected event. It passes from one producer to the next.
///
/// Its parts end independently: the search with its last suspect, and the blockage only when
/// the event's transaction is confirmed.
#[derive(Debug, Default)]
pub(super) struct Isolation {
    /// The first and the last of the rows that are sent one at a time, because a failure cannot
    /// identify the event while many records are in flight.
    suspects: Option<(RowPosition, RowPosition)>,
    /// Whether the broker has rejected the last record. The next one is then a suspect too, so that
    /// a series of rejected events costs one rewind, however few of them were in flight together.
    follows_rejection: bool,
    blockage: Option<Blockage>,
}

/// A rejection that holds up a transaction.
///
/// Each retry looks healthy until the broker rejects the event again, and may deliver earlier
/// events first. Only the confirmation of the transaction proves that delivery has resumed.
#[derive(Debug)]
struct Blockage {
    reason: Problem,
    row: RowPosition,
    /// Whether the transaction has been received completely since the rejection.
    is_committed: bool,
}

impl Isolation {
    /// Starts a search among these rows, or ends the search if there are none.
    pub(super) fn search(&mut self, suspects: Option<(RowPosition, RowPosition)>) {
        self.suspects = suspects;
    }

    /// Returns whether this row's record must be the only one in flight.
    pub(super) fn is_suspect(&self, row: RowPosition) -> bool {
        self.follows_rejection
            || self
                .suspects
                .is_some_and(|(first, last)| !first.is_after(row) && !row.is_after(last))
    }

    /// Records that the broker has rejected a suspect.
    pub(super) fn on_rejected(&mut self) {
        self.follows_rejection = true;
    }

    /// Records that a row was sent, and acknowledged if it was a suspect. The search also ends at a
    /// later row, because the last suspect is not necessarily resent.
    pub(super) fn on_sent(&mut self, row: RowPosition) {
        self.follows_rejection = false;
        self.suspects
            .take_if(|(_, last)| row == *last || row.is_after(*last));
    }

    /// Reports `reason` until this row's transaction is confirmed.
    pub(super) fn block(&mut self, row: RowPosition, reason: Problem) {
        self.blockage = Some(Blockage {
            reason,
            row,
            is_committed: false,
        });
    }

    /// Returns whether this row's rejection holds up delivery.
    pub(super) fn is_blocked_at(&self, row: RowPosition) -> bool {
        self.blockage.iter().any(|blockage| blockage.row == row)
    }

    /// Returns whether the rejected row is beyond this end of the log, and so is gone.
    pub(super) fn is_blocked_beyond(&self, end: Checkpoint) -> bool {
        let mut blockage = self.blockage.iter();
        blockage.any(|blockage| blockage.row.transaction.commit >= end)
    }

    pub(super) fn end_blockage(&mut self) {
        self.blockage = None;
    }

    /// Blocks on the last suspect, unless the event is known. Acknowledgements for the other
    /// suspects say nothing about the rejected one.
    pub(super) fn block_on_suspects(&mut self, reason: &Problem) {
        if self.blockage.is_none()
            && let Some((_, last)) = self.suspects
        {
            self.block(last, reason.clone());
        }
    }

    /// Records the end of a transaction.
    pub(super) fn on_commit(&mut self, end: Checkpoint) {
        if let Some(blockage) = &mut self.blockage {
            blockage.is_committed |= end == blockage.row.transaction.commit;
        }
    }

    /// Ends the blockage if the event has been delivered or skipped. A keepalive can confirm the commit
    /// position before the transaction is sent, so that position counts only if it ended there.
    pub(super) fn on_confirmed(&mut self, confirmed: Checkpoint) {
        self.blockage.take_if(|blockage| {
            let commit = blockage.row.transaction.commit;
            confirmed > commit || (blockage.is_committed && confirmed == commit)
        });
    }

    /// Returns the rejection that holds up delivery.
    pub(super) fn reason(&self) -> Option<Problem> {
        Some(self.blockage.as_ref()?.reason.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::Checkpoint::Numbered;
    use super::*;
    use crate::model::{Cause, Timestamp};

    fn row(commit: u64, row: u64) -> RowPosition {
        let transaction = Transaction::new(Numbered(commit), Timestamp(0));
        RowPosition { transaction, row }
    }

    fn rejection(detail: &str) -> Problem {
        Problem::new(Cause::EventRejected, detail)
    }

    #[test]
    fn search_covers_its_rows_and_ends_at_or_after_the_last() {
        let rows = [row(1, 1), row(1, 2), row(2, 0), row(2, 1)];
        for (sent, is_over) in rows.into_iter().zip([false, false, true, true]) {
            let mut isolation = Isolation::default();
            isolation.search(Some((row(1, 2), row(2, 0))));
            assert_eq!(
                rows.map(|it| isolation.is_suspect(it)),
                [false, true, true, false]
            );
            isolation.on_sent(sent);
            assert_eq!(isolation.is_suspect(row(2, 0)), !is_over, "{sent:?}");
        }
    }

    #[test]
    fn event_is_stuck_until_its_transaction_is_confirmed() {
        for (received, confirmed, is_blocked) in [
            (90, 90, true),
            (90, 100, true),
            (90, 101, false),
            (100, 90, true),
            (100, 100, false),
        ] {
            let mut isolation = Isolation::default();
            isolation.block(row(100, 0), rejection("rejected"));
            isolation.on_commit(Numbered(received));
            isolation.on_confirmed(Numbered(confirmed));
            assert_eq!(
                isolation.reason().is_some(),
                is_blocked,
                "{received} {confirmed}"
            );
        }
    }

    #[test]
    fn suspects_block_beyond_their_search_and_never_replace_a_known_event() {
        let mut isolation = Isolation::default();
        isolation.block_on_suspects(&rejection("no suspects"));
        assert_eq!(isolation.reason(), None);

        isolation.search(Some((row(1, 0), row(2, 0))));
        isolation.block_on_suspects(&rejection("some record"));
        isolation.on_sent(row(2, 0));
        isolation.on_confirmed(Numbered(2));
        assert_eq!(isolation.reason(), Some(rejection("some record")));

        isolation.block(row(2, 0), rejection("this event"));
        isolation.search(Some((row(2, 0), row(3, 0))));
        isolation.block_on_suspects(&rejection("some record"));
        assert_eq!(isolation.reason(), Some(rejection("this event")));
    }
}
