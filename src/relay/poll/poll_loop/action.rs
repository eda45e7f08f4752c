//! Decides what the polling loop does next. It performs no I/O.

use std::time::{Duration, Instant};

use crate::source::poll::Sharing;

/// The maximum delay before a delivered row is marked, so that marks are batched at low volume.
const MARK_DELAY: Duration = Duration::from_millis(20);
/// The time for which an unacknowledged record can delay the marks of other keys.
pub(super) const REORDERING_DELAY: Duration = Duration::from_millis(250);
/// The time for which rows can be locked, which blocks other sessions and vacuum.
pub(super) const MAX_LOCK_TIME: Duration = Duration::from_secs(30);

/// How marks are ordered against reads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::relay::poll) enum Marking {
    /// No mark is known to work, so no further row is sent during one.
    Unproven,
    /// Marks are written while the next rows are sent.
    Overlapping,
    /// Each read locks its rows (`outboxd.poll.instances=any`), and none are locked now.
    Unlocked,
    /// A transaction holds row locks, until all of its rows are marked.
    Locked,
}

impl Marking {
    pub(in crate::relay::poll) fn new(sharing: Sharing) -> Self {
        match sharing {
            Sharing::Rows => Self::Unlocked,
            Sharing::One | Sharing::Keys => Self::Unproven,
        }
    }

    /// Returns the state after a statement that has marked this many rows.
    pub(super) fn after_mark(self, rows: u64) -> Self {
        match self {
            Self::Unproven if rows > 0 => Self::Overlapping,
            state => state,
        }
    }

    /// Returns the state with which the loop continues after it has withdrawn its records. A transaction
    /// may be open, whose delivered rows must be marked before it ends.
    pub(in crate::relay::poll) fn after_withdrawal(self) -> Self {
        match self {
            Self::Unlocked => Self::Locked,
            state => state,
        }
    }

    pub(super) fn holds_locks(self) -> bool {
        self == Self::Locked
    }

    /// Returns whether the locks must be given up. `oldest` is when the oldest row in flight was sent.
    pub(super) fn has_expired_locks(self, oldest: Option<Instant>, now: Instant) -> bool {
        self.holds_locks() && oldest.is_some_and(|since| now > since + MAX_LOCK_TIME)
    }
}

/// The times at which the loop's periodic work is next due.
#[derive(Debug, Clone, Copy)]
pub(in crate::relay::poll) struct Timers {
    /// The check for other instances.
    pub(super) claim: Instant,
    /// The refresh of the backlog metrics.
    pub(super) metrics: Instant,
    /// The search for rows that were acknowledged ahead of others.
    pub(super) reordering: Instant,
    /// A mark that no read accompanies.
    mark: Instant,
}

impl Timers {
    pub(in crate::relay::poll) fn new(now: Instant) -> Self {
        Self {
            claim: now,
            metrics: now,
            reordering: now + REORDERING_DELAY,
            mark: now,
        }
    }

    pub(super) fn on_mark(&mut self, now: Instant) {
        self.mark = now + MARK_DELAY;
    }
}

/// What the decision depends on.
#[derive(Debug, Clone, Copy)]
pub(super) struct LoopState {
    pub(super) marking: Marking,
    pub(super) timers: Timers,
    /// The index of a table that is due to be read.
    pub(super) due_table: Option<usize>,
    pub(super) has_rows_to_mark: bool,
    pub(super) in_flight: usize,
    /// The time at which the oldest row in flight was sent.
    pub(super) oldest: Option<Instant>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum LoopAction {
    /// Mark the delivered rows, and read the table with this index, if any.
    Mark {
        read: Option<usize>,
    },
    Read(usize),
    /// End the transaction that holds the locks, because its rows are marked.
    Unlock,
    /// End the session, because the locks have been held for too long.
    AbandonLocks,
    /// Wait for an event, but not beyond this time.
    Wait(Instant),
}

pub(super) fn next_action(state: &LoopState, now: Instant) -> LoopAction {
    let LoopState {
        marking,
        timers,
        due_table,
        ..
    } = *state;
    let is_all_delivered = state.in_flight == 0;
    // Locked rows are marked together, once all are delivered.
    let can_mark = state.has_rows_to_mark && (is_all_delivered || !marking.holds_locks());

    if marking.holds_locks() {
        if is_all_delivered && !can_mark {
            return LoopAction::Unlock;
        }
        if marking.has_expired_locks(state.oldest, now) {
            return LoopAction::AbandonLocks;
        }
        // A read that fails must not undo the marks in its transaction.
        if can_mark {
            return LoopAction::Mark { read: None };
        }
    }

    // A mark waits briefly for more acknowledgements, unless it can accompany a read.
    if can_mark && (is_all_delivered || due_table.is_some() || now >= timers.mark) {
        return LoopAction::Mark { read: due_table };
    }

    match due_table {
        Some(table) => LoopAction::Read(table),
        None if can_mark => LoopAction::Wait(timers.mark),
        None => LoopAction::Wait(timers.metrics),
    }
}

#[cfg(test)]
mod tests {
    use super::LoopAction::{AbandonLocks, Mark, Read, Unlock, Wait};
    use super::Marking::{Locked, Overlapping, Unlocked, Unproven};
    use super::*;

    #[test]
    fn marks_are_batched_and_locks_are_kept_until_all_rows_are_marked() {
        let start = Instant::now();
        let at = |millis| start + Duration::from_millis(millis);
        let mut timers = Timers::new(at(10_000));
        timers.on_mark(start);
        // The rows in flight were sent at the start.
        for (marking, due_table, has_rows_to_mark, in_flight, millis, expected) in [
            (Overlapping, None, false, 0, 0, Wait(at(10_000))),
            (Overlapping, Some(1), false, 5, 0, Read(1)),
            (Overlapping, Some(1), true, 5, 0, Mark { read: Some(1) }),
            (Overlapping, None, true, 5, 19, Wait(at(20))),
            (Overlapping, None, true, 5, 20, Mark { read: None }),
            (Overlapping, None, false, 5, 30_001, Wait(at(10_000))),
            (Unproven, None, true, 0, 0, Mark { read: None }),
            (Unlocked, Some(0), false, 0, 0, Read(0)),
            (Locked, None, true, 5, 20, Wait(at(10_000))),
            (Locked, Some(1), true, 5, 30_000, Read(1)),
            (Locked, Some(1), true, 5, 30_001, AbandonLocks),
            (Locked, Some(1), true, 0, 30_001, Mark { read: None }),
            (Locked, Some(1), false, 0, 0, Unlock),
        ] {
            let oldest = (in_flight > 0).then_some(start);
            let state = LoopState {
                marking,
                timers,
                due_table,
                has_rows_to_mark,
                in_flight,
                oldest,
            };
            assert_eq!(next_action(&state, at(millis)), expected, "{state:?}");
        }
    }

    #[test]
    fn marks_overlap_once_one_has_worked_and_never_with_row_locks() {
        assert_eq!(Marking::new(Sharing::One).after_mark(0), Unproven);
        assert_eq!(
            Marking::new(Sharing::Keys).after_mark(1).after_mark(0),
            Overlapping
        );
        assert_eq!(Marking::new(Sharing::Rows).after_mark(1), Unlocked);
        assert_eq!(Locked.after_mark(1), Locked);
    }
}
