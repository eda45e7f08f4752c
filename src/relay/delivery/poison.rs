//! Isolation of a poison event among the records that were in flight.

use super::{Checkpoint, Transaction};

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

/// A range of records that contains a poison event. The event cannot be identified while many
/// records are in flight, so the next producer sends them one at a time.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Suspects {
    /// The position of the first record in the range.
    pub(crate) first: RowPosition,
    /// The position of the last record in the range.
    pub(crate) last: RowPosition,
}

impl Suspects {
    /// Returns whether the range contains the record for the row message at the given position.
    pub(crate) fn contains(&self, position: RowPosition) -> bool {
        !self.first.is_after(position) && !position.is_after(self.last)
    }

    /// Returns whether the range ends at or before the given position. The position may be past the
    /// end, because the last record is not necessarily resent.
    pub(crate) fn ends_by(&self, position: RowPosition) -> bool {
        position == self.last || position.is_after(self.last)
    }
}
