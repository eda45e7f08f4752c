//! The row number up to which a table does not need to be read again.

use std::collections::VecDeque;
use std::ops::Range;
use std::time::{Duration, Instant};

use super::QueryResult;
use crate::clock;

/// The row number up to which every row has been seen.
///
/// Transactions do not commit in row number order, so lower numbers can still appear until every
/// transaction that was open during a read has ended. A transaction can also allocate a row number
/// some time before it is assigned a transaction ID (a trigger may run in between).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Frontier {
    after: i64,
    /// Candidate positions, in ascending order.
    candidates: VecDeque<FrontierCandidate>,
}

/// A position to which the frontier will advance.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct FrontierCandidate {
    after: i64,
    /// The time at which the position was found.
    since: Instant,
    /// The transaction ID below which all transactions must have ended. It is unknown until
    /// [`Frontier::XID_ASSIGNMENT_DELAY`] has elapsed.
    xid_horizon: Option<u64>,
}

impl Default for Frontier {
    fn default() -> Self {
        Self {
            after: i64::MIN,
            candidates: VecDeque::new(),
        }
    }
}

impl Frontier {
    /// The maximum expected delay between allocating a row number and obtaining a transaction ID.
    const XID_ASSIGNMENT_DELAY: Duration = Duration::from_secs(1);
    /// The limit on candidates queued while a transaction stays open, and their minimum spacing.
    const MAX_CANDIDATES: usize = 16;
    const CANDIDATE_SPACING: Duration = Duration::from_millis(100);

    /// Returns the number after which rows are read.
    pub fn after(&self) -> i64 {
        self.after
    }

    /// Updates the frontier with the result of a read.
    pub fn advance(&mut self, result: &QueryResult) {
        let last = result.rows.last().map(|row| row.number);
        let transactions = result.ended_below..result.begun_below;
        self.on_polled(last, result.is_full, &transactions, clock::now());
    }

    /// Records a poll. The range of open transaction IDs extends from the oldest open ID to the
    /// next unassigned one.
    fn on_polled(
        &mut self,
        last: Option<i64>,
        is_full: bool,
        open_xids: &Range<u64>,
        now: Instant,
    ) {
        for candidate in &mut self.candidates {
            if now.duration_since(candidate.since) >= Self::XID_ASSIGNMENT_DELAY {
                candidate.xid_horizon.get_or_insert(open_xids.end);
            }
        }
        let is_settled = |candidate: &FrontierCandidate| {
            let has_ended = candidate
                .xid_horizon
                .is_some_and(|number| open_xids.start >= number);
            has_ended && (!is_full || last.is_some_and(|last| last >= candidate.after))
        };
        while let Some(candidate) = self.candidates.front().copied().filter(is_settled) {
            self.after = candidate.after;
            self.candidates.pop_front();
        }
        let furthest = self
            .candidates
            .back()
            .map_or(self.after, |candidate| candidate.after);
        let is_spaced = |candidate: &FrontierCandidate| {
            now.duration_since(candidate.since) >= Self::CANDIDATE_SPACING
        };
        if let Some(after) = last.filter(|last| *last > furthest)
            && self.candidates.len() < Self::MAX_CANDIDATES
            && self.candidates.back().is_none_or(is_spaced)
        {
            self.candidates.push_back(FrontierCandidate {
                after,
                since: now,
                xid_horizon: None,
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Applies polls that are more than a second apart, and returns the frontier after each.
    fn apply_polls(frontier: &mut Frontier, polls: &[(Option<i64>, bool, Range<u64>)]) -> Vec<i64> {
        let (start, mut after) = (Instant::now(), Vec::new());
        for (number, (last, is_full, open_xids)) in (0..).zip(polls) {
            let now = start + 2 * Frontier::XID_ASSIGNMENT_DELAY * number;
            frontier.on_polled(*last, *is_full, open_xids, now);
            after.push(frontier.after());
        }
        after
    }

    #[test]
    fn frontier_waits_for_open_transactions() {
        let mut frontier = Frontier::default();
        let polls = [
            (Some(10), false, 100..103),
            // From here on, the transactions that could add lower numbers are known.
            (Some(12), false, 100..104),
            (Some(12), false, 103..110),
            (None, false, 104..110),
        ];
        let unset = i64::MIN;
        assert_eq!(
            apply_polls(&mut frontier, &polls),
            [unset, unset, unset, 10]
        );
    }

    #[test]
    fn frontier_does_not_advance_past_a_truncated_read() {
        let mut frontier = Frontier::default();
        let polls = [
            (Some(10), true, 2..2),
            (Some(9), true, 5..5),
            (Some(11), true, 5..5),
        ];
        assert_eq!(apply_polls(&mut frontier, &polls), [i64::MIN, i64::MIN, 10]);
    }

    #[test]
    fn frontier_waits_for_transactions_without_an_id() {
        let (mut frontier, start) = (Frontier::default(), Instant::now());
        for milliseconds in [0, 3, 6, 999] {
            let now = start + Duration::from_millis(milliseconds);
            frontier.on_polled(Some(10), false, &(5..5), now);
            assert_eq!(frontier.after(), i64::MIN);
        }
        frontier.on_polled(
            Some(10),
            false,
            &(5..5),
            start + Frontier::XID_ASSIGNMENT_DELAY,
        );
        assert_eq!(frontier.after(), 10);
    }
}
