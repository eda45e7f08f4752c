//! Tells progress in a log from the repetition of earlier work.

use super::{Checkpoint, RowPosition};

/// The furthest that any connection or producer has come in the log.
#[derive(Debug, Default)]
pub(super) struct HighWaterMark {
    confirmed: Checkpoint,
    acknowledged: Option<RowPosition>,
}

impl HighWaterMark {
    /// Returns whether the position is higher than all earlier ones.
    pub(super) fn confirm(&mut self, position: Checkpoint) -> bool {
        let is_higher = position > self.confirmed;
        self.confirmed = self.confirmed.max(position);
        is_higher
    }

    /// Returns whether this is the first acknowledgement of a log's row. A row that was read from a
    /// table has no lasting position, so its loop reports the progress.
    pub(super) fn acknowledge(&mut self, row: RowPosition) -> bool {
        let is_first = row.transaction.commit != Checkpoint::None
            && self.acknowledged.is_none_or(|last| row.is_after(last));
        if is_first {
            self.acknowledged = Some(row);
        }
        is_first
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::Timestamp;
    use crate::relay::delivery::Transaction;

    #[test]
    fn repeated_positions_and_rows_are_no_progress() {
        let mut mark = HighWaterMark::default();
        let transaction = Transaction::new(Checkpoint::Numbered(9), Timestamp(0));

        for (row, is_progress) in [(2, true), (1, false), (2, false), (3, true)] {
            assert_eq!(mark.confirm(Checkpoint::Numbered(row)), is_progress);
            assert_eq!(
                mark.acknowledge(RowPosition { transaction, row }),
                is_progress
            );
        }
    }
}
