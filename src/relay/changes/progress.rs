//! Tracking of the read, delivered and stored positions.

use std::collections::VecDeque;

use crate::model::Confirmed;
use crate::relay::delivery::Checkpoint;
use crate::source::changes::SourcePosition;

/// The read, delivered and stored positions in a change log, and the checkpoints that stand for
/// them in the ack window. A transaction keeps its checkpoint when it is read again.
#[derive(Debug)]
pub(super) struct Progress {
    /// The position up to which everything has been passed to the producer.
    read: SourcePosition,
    /// The number of transactions up to `delivered`.
    delivered_count: u64,
    /// For each unacknowledged transaction, the read position that it covers.
    in_flight: VecDeque<SourcePosition>,
    /// The position up to which everything is acknowledged.
    delivered: SourcePosition,
    stored: SourcePosition,
    /// The number of transactions up to `stored`, or fewer.
    stored_count: u64,
}

/// A position up to which everything is acknowledged.
pub(super) struct Delivered {
    pub(super) position: SourcePosition,
    /// The number of transactions up to it.
    count: u64,
}

impl Progress {
    /// Resumes after the stored position.
    pub(super) fn new(stored: SourcePosition) -> Self {
        Self {
            read: stored.clone(),
            delivered_count: 0,
            in_flight: VecDeque::new(),
            delivered: stored.clone(),
            stored,
            stored_count: 0,
        }
    }

    pub(super) fn read(&self) -> &SourcePosition {
        &self.read
    }

    pub(super) fn stored(&self) -> &SourcePosition {
        &self.stored
    }

    /// Returns the checkpoint of the next transaction.
    pub(super) fn next_checkpoint(&self) -> Checkpoint {
        Checkpoint::Numbered(self.delivered_count + self.in_flight.len() as u64)
    }

    /// Records that the next transaction has been passed to the producer.
    pub(super) fn on_sent(&mut self, end: SourcePosition) {
        self.read = end.clone();
        self.in_flight.push_back(end);
    }

    /// Records that there are no more events up to `position`. Returns whether it is a new position.
    pub(super) fn advance_to(&mut self, position: SourcePosition) -> bool {
        if self.read.covers(&position) {
            return false;
        }

        // It is delivered as soon as the last transaction before it is.
        self.read = position.clone();
        *self.in_flight.back_mut().unwrap_or(&mut self.delivered) = position;
        true
    }

    /// Records that the transactions up to a checkpoint are acknowledged (rule R1).
    pub(super) fn on_acknowledged(&mut self, confirmed: Confirmed<Checkpoint>) {
        while Checkpoint::Numbered(self.delivered_count) <= confirmed.position()
            && let Some(position) = self.in_flight.pop_front()
        {
            self.delivered = position;
            self.delivered_count += 1;
        }
    }

    /// Returns the position to store, if it has advanced.
    pub(super) fn position_to_store(&self) -> Option<Delivered> {
        (!self.stored.covers(&self.delivered)).then(|| Delivered {
            position: self.delivered.clone(),
            count: self.delivered_count,
        })
    }

    /// Returns whether the stored position would cause duplicates or a gap, and not only rereading.
    pub(super) fn is_store_urgent(&self) -> bool {
        self.stored_count < self.delivered_count || self.delivered.supersedes(&self.stored)
    }

    pub(super) fn on_stored(&mut self, delivered: Delivered) {
        self.stored = delivered.position;
        self.stored_count = delivered.count;
    }

    /// Takes over a position that was loaded again, if this instance can have written it. A write
    /// that has failed can have taken effect.
    pub(super) fn reconcile(&mut self, loaded: &SourcePosition) -> bool {
        let is_own = loaded.covers(&self.stored) && self.delivered.covers(loaded);
        if is_own {
            self.stored = loaded.clone();
        }
        is_own
    }

    /// Rewinds after the producer is discarded, so that undelivered events are read again.
    pub(super) fn rewind(&mut self) {
        self.in_flight.clear();
        self.read = self.delivered.clone();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::source::memory::changes::position;

    /// Sends a transaction, and returns what the ack window reports once it is acknowledged.
    fn send(progress: &mut Progress, end: usize) -> Confirmed<Checkpoint> {
        let checkpoint = progress.next_checkpoint();
        progress.on_sent(position(end));
        Confirmed::everything_before(checkpoint)
    }

    fn to_store(progress: &Progress) -> Option<SourcePosition> {
        progress.position_to_store().map(|it| it.position)
    }

    #[test]
    fn only_passed_events_make_a_store_urgent() {
        let mut progress = Progress::new(position(1));
        progress.advance_to(position(2));
        let sent = send(&mut progress, 3);
        let idle = progress.position_to_store().unwrap();
        assert!(!progress.is_store_urgent());
        progress.on_acknowledged(sent);
        progress.on_stored(idle);
        assert!(progress.is_store_urgent(), "the write preceded the event");
        progress.on_stored(progress.position_to_store().unwrap());
        assert!(!progress.is_store_urgent());
    }

    #[test]
    fn only_positions_between_the_stored_and_the_delivered_one_are_its_own() {
        for (loaded, is_own) in [(1, false), (2, true), (4, true), (5, false)] {
            let mut progress = Progress::new(position(2));
            progress.advance_to(position(4));
            assert_eq!(progress.reconcile(&position(loaded)), is_own, "{loaded}");
        }
    }

    #[test]
    fn only_contiguously_acknowledged_positions_are_stored() {
        let mut progress = Progress::new(position(1));
        assert_eq!(to_store(&progress), None);
        progress.advance_to(position(2));
        assert_eq!(
            to_store(&progress),
            Some(position(2)),
            "nothing was in flight"
        );
        progress.on_stored(progress.position_to_store().unwrap());
        let (first, second) = (send(&mut progress, 3), send(&mut progress, 4));
        progress.advance_to(position(6));
        progress.on_acknowledged(Confirmed::default());
        assert_eq!(to_store(&progress), None);
        progress.on_acknowledged(first);
        assert_eq!(to_store(&progress), Some(position(3)));
        progress.on_acknowledged(second);
        assert_eq!(to_store(&progress), Some(position(6)));
    }

    #[test]
    fn rewound_transaction_keeps_its_checkpoint() {
        let mut progress = Progress::new(position(1));
        let (first, second) = (send(&mut progress, 2), send(&mut progress, 3));
        progress.on_acknowledged(first);
        for _ in 0..2 {
            progress.rewind();
            assert_eq!(progress.read(), &position(2));
            assert_eq!(progress.next_checkpoint(), second.position());
        }
    }
}
