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

    /// Records that there are no more events up to `position`.
    pub(super) fn advance_to(&mut self, position: SourcePosition) {
        if self.read.covers(&position) {
            return;
        }
        self.read = position.clone();
        *self.in_flight.back_mut().unwrap_or(&mut self.delivered) = position;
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
    pub(super) fn position_to_store(&self) -> Option<SourcePosition> {
        (!self.stored.covers(&self.delivered)).then(|| self.delivered.clone())
    }

    pub(super) fn on_stored(&mut self, position: SourcePosition) {
        self.stored = position;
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

    #[test]
    fn only_contiguously_acknowledged_positions_are_stored() {
        let mut progress = Progress::new(position(1));
        assert_eq!(progress.position_to_store(), None);
        progress.advance_to(position(2));
        assert_eq!(
            progress.position_to_store(),
            Some(position(2)),
            "nothing was in flight"
        );
        progress.on_stored(position(2));
        let (first, second) = (send(&mut progress, 3), send(&mut progress, 4));
        progress.advance_to(position(6));
        progress.on_acknowledged(Confirmed::default());
        assert_eq!(progress.position_to_store(), None);
        progress.on_acknowledged(first);
        assert_eq!(progress.position_to_store(), Some(position(3)));
        progress.on_acknowledged(second);
        assert_eq!(progress.position_to_store(), Some(position(6)));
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
