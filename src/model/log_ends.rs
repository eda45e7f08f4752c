//! How long ago a log ended where its reader is now.
//!
//! A stretch without events shows no commit times. It is therefore dated by where the log ended at
//! each periodic check, which also tells a reader that is behind from one whose log is idle.

use std::collections::VecDeque;
use std::time::Instant;

use super::is_late;

/// The observed ends of a log that its reader has not reached yet.
#[derive(Debug)]
pub(crate) struct LogEnds<P> {
    /// Each end and when it was observed, oldest first. The end at which reading has started has no
    /// time, because the log before it can have any age.
    unreached: VecDeque<(P, Option<Instant>)>,
}

impl<P> Default for LogEnds<P> {
    fn default() -> Self {
        Self {
            unreached: VecDeque::new(),
        }
    }
}

impl<P> LogEnds<P> {
    /// Starts with the end of the log at the time of a new connection.
    pub(crate) fn starting_at(end: P) -> Self {
        Self {
            unreached: VecDeque::from([(end, None)]),
        }
    }

    pub(crate) fn observe(&mut self, end: P, now: Instant) {
        // Of the old ends, only the last one matters.
        while self.is_old(1, now) {
            self.unreached.pop_front();
        }
        self.unreached.push_back((end, Some(now)));
    }

    /// Forgets the ends up to the last one that the reader has reached.
    pub(crate) fn pass(&mut self, is_reached: impl Fn(&P) -> bool) {
        if let Some(last) = self.unreached.iter().rposition(|(end, _)| is_reached(end)) {
            self.unreached.drain(..=last);
        }
    }

    /// Returns whether the unread part of the log may have events that are already late.
    pub(crate) fn is_far_behind(&self, now: Instant) -> bool {
        self.is_old(0, now)
    }

    fn is_old(&self, index: usize, now: Instant) -> bool {
        self.unreached.get(index).is_some_and(|(_, observed_at)| {
            observed_at.is_none_or(|at| is_late(now.saturating_duration_since(at)))
        })
    }
}
