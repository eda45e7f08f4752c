//! Tracking of the read, delivered and stored positions.

use std::collections::VecDeque;

use crate::model::Lsn;
use crate::source::sqlserver::LogPosition;

/// The read, delivered and stored positions in the transaction log. The ack window identifies
/// transactions by number, and a transaction keeps its number when it is read again.
#[derive(Debug, Default)]
pub(super) struct CdcProgress {
    /// The position up to which everything has been passed to the producer.
    read: LogPosition,
    /// The number of the last transaction with events.
    last_number: u64,
    /// Unacknowledged transactions, each with the read position that it covers.
    in_flight: VecDeque<(u64, LogPosition)>,
    /// The position up to which everything is acknowledged.
    delivered: LogPosition,
    /// The position stored in the database.
    stored: LogPosition,
}

impl CdcProgress {
    /// Resumes after the position stored in the database.
    pub(super) fn start_at(&mut self, stored: LogPosition) {
        *self = Self {
            read: stored,
            delivered: stored,
            stored,
            ..Self::default()
        };
    }

    pub(super) fn read(&self) -> LogPosition {
        self.read
    }

    pub(super) fn stored(&self) -> LogPosition {
        self.stored
    }

    /// Returns the number of the next transaction.
    pub(super) fn next_number(&self) -> Lsn {
        Lsn::new(self.last_number + 1)
    }

    /// Records that the next transaction has been passed to the producer.
    pub(super) fn on_sent(&mut self, commit: LogPosition) {
        self.last_number += 1;
        self.read = commit;
        self.in_flight.push_back((self.last_number, commit));
    }

    /// Records that there are no more events up to `position`.
    pub(super) fn advance_to(&mut self, position: LogPosition) {
        if position <= self.read {
            return;
        }
        self.read = position;
        match self.in_flight.back_mut() {
            Some((_, covered_position)) => *covered_position = position,
            None => self.delivered = position,
        }
    }

    /// Records that the transactions up to `number` are acknowledged.
    pub(super) fn on_acknowledged(&mut self, number: Lsn) {
        while let Some((oldest, covered_position)) = self.in_flight.front().copied()
            && oldest <= number.offset()
        {
            self.delivered = covered_position;
            self.in_flight.pop_front();
        }
    }

    /// Returns the position to store, if it has advanced.
    pub(super) fn position_to_store(&self) -> Option<LogPosition> {
        (self.delivered > self.stored).then_some(self.delivered)
    }

    pub(super) fn on_stored(&mut self, position: LogPosition) {
        self.stored = position;
    }

    /// Rewinds after the producer is discarded, so that undelivered events are read again.
    pub(super) fn rewind(&mut self) {
        if let Some((first, _)) = self.in_flight.front() {
            self.last_number = first - 1;
        }
        self.in_flight.clear();
        self.read = self.delivered;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn position(slot: u8) -> LogPosition {
        format!("00000027:00000758:{slot:04x}").parse().unwrap()
    }

    #[test]
    fn only_contiguously_acknowledged_positions_are_stored() {
        let mut progress = CdcProgress::default();
        progress.start_at(position(1));
        assert_eq!(progress.position_to_store(), None);
        progress.advance_to(position(2));
        assert_eq!(
            progress.position_to_store(),
            Some(position(2)),
            "nothing was in flight"
        );
        progress.on_stored(position(2));
        assert_eq!(progress.next_number(), Lsn::new(1));
        progress.on_sent(position(3));
        progress.on_sent(position(4));
        progress.advance_to(position(6));
        assert_eq!(progress.position_to_store(), None);
        progress.on_acknowledged(Lsn::new(1));
        assert_eq!(progress.position_to_store(), Some(position(3)));
        progress.on_acknowledged(Lsn::new(2));
        assert_eq!(progress.position_to_store(), Some(position(6)));
    }

    #[test]
    fn rewound_transaction_keeps_its_number() {
        let mut progress = CdcProgress::default();
        progress.start_at(position(1));
        progress.on_sent(position(2));
        progress.on_sent(position(3));
        progress.on_acknowledged(Lsn::new(1));
        progress.rewind();
        assert_eq!(
            (progress.read(), progress.next_number()),
            (position(2), Lsn::new(2))
        );
        progress.rewind();
        assert_eq!(progress.next_number(), Lsn::new(2), "nothing is in flight");
    }
}
