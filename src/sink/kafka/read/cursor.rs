//! The range to read in one partition, and what reading it has shown.

use std::ops::Range;

use crate::sink::PartitionState;

/// A topic name and a partition number.
pub(super) type Partition = (String, i32);

/// The read position in one partition.
#[derive(Debug)]
pub(super) struct PartitionCursor {
    pub(super) partition: Partition,
    /// The offsets that have not been read yet.
    pub(super) unread: Range<i64>,
    /// Whether the broker has returned a record, inside the range or after it.
    pub(super) has_seen_record: bool,
    pub(super) is_finished: bool,
    pub(super) state: PartitionState,
}

impl PartitionCursor {
    /// Creates a cursor over the `wanted` offsets among those `stored`, or the `last` of them.
    pub(super) fn new(
        partition: Partition,
        stored: Range<i64>,
        wanted: Range<i64>,
        last: Option<i64>,
    ) -> Self {
        let stop = wanted.end.min(stored.end);
        let start = wanted.start.max(stored.start);
        let start = last.map_or(start, |last| start.max(stop.saturating_sub(last)));
        let is_truncated = stored.start > 0 && start == stored.start;
        // The first remaining record dates the deletion, even if it is outside the range.
        let needs_first_record = is_truncated && !stored.is_empty();
        Self {
            partition,
            unread: start..stop,
            has_seen_record: false,
            is_finished: start >= stop && !needs_first_record,
            state: PartitionState {
                end_offset: stored.end,
                removed_until: is_truncated.then_some(i64::MAX),
                has_holes: false,
            },
        }
    }

    /// Creates a cursor that visits no record, but makes the broker answer a fetch at `offset`.
    pub(super) fn probe(partition: Partition, offset: i64) -> Self {
        Self {
            is_finished: false,
            ..Self::new(partition, 0..offset, offset..offset, None)
        }
    }

    /// Leaves out the records before an offset.
    pub(super) fn skip_to(&mut self, offset: i64) {
        self.unread.start = self.unread.start.max(offset);
        self.is_finished = self.unread.is_empty();
    }

    /// Moves past a record. Returns whether the record is in the range.
    pub(super) fn advance(&mut self, offset: i64, timestamp: impl FnOnce() -> Option<i64>) -> bool {
        if !self.has_seen_record
            && let Some(until) = &mut self.state.removed_until
        {
            *until = timestamp().unwrap_or(i64::MAX);
        }
        self.has_seen_record = true;
        let is_in_range = self.unread.contains(&offset);
        if is_in_range {
            self.state.has_holes |= offset > self.unread.start;
            self.unread.start = offset + 1;
        }
        // An active partition may never report its end.
        if offset + 1 >= self.unread.end {
            self.finish();
        }
        is_in_range
    }

    /// Records that the rest of the range contains no record.
    pub(super) fn finish(&mut self) {
        self.state.has_holes |= !self.unread.is_empty();
        self.is_finished = true;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cursor(stored: Range<i64>, wanted: Range<i64>) -> PartitionCursor {
        PartitionCursor::new(("topic".to_owned(), 0), stored, wanted, None)
    }

    #[test]
    fn offsets_without_records_are_holes() {
        for (offsets, visited, has_holes) in [
            (&[0, 1, 2][..], 3, false),
            (&[0, 2], 2, true),
            (&[0, 1, 5], 2, true),
        ] {
            let mut cursor = cursor(0..9, 0..3);
            let in_range = offsets.iter().filter(|at| cursor.advance(**at, || None));
            assert_eq!(in_range.count(), visited);
            assert!(cursor.is_finished);
            assert_eq!(cursor.state.has_holes, has_holes, "{offsets:?}");
        }
    }

    #[test]
    fn first_remaining_record_dates_a_deletion() {
        let mut before_first = cursor(5..9, 0..5);
        assert!(!before_first.is_finished);
        assert!(!before_first.advance(5, || Some(70)));
        assert_eq!(before_first.state.removed_until, Some(70));
        assert!(before_first.is_finished && !before_first.state.has_holes);

        let emptied = cursor(9..9, 0..9);
        assert!(emptied.is_finished);
        assert_eq!(emptied.state.removed_until, Some(i64::MAX));
        assert_eq!(cursor(5..9, 6..9).state.removed_until, None);
    }
}
