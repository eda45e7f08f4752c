//! The rows that were delivered, but that the database does not let outboxd mark (rule R21).
//!
//! They are remembered, so that they are not sent again, and their marks are retried. The later rows of
//! such a row's key are not read. Those that were already sent stay unmarked too, so that a restart
//! sends them again in order.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use crate::model::{Cause, InlineText, Problem, TableName, scale_interval, scale_limit};
use crate::source::RowFailure;
use crate::source::poll::{RowHandle, RowId};

/// The time for which a row can be locked without being reported.
pub(super) const LOCK_GRACE_PERIOD: Duration = Duration::from_secs(10);
/// The bounds of the delay before a retry, which is otherwise the time since the first refusal.
const MIN_DELAY: Duration = Duration::from_millis(500);
const MAX_DELAY: Duration = Duration::from_secs(10);
/// The time that each refused row adds to that maximum, which limits the rate of failing statements.
const DELAY_PER_ROW: Duration = Duration::from_millis(10);
/// The time by which rows that were never tried postpone a retry.
const POSTPONEMENT: Duration = Duration::from_secs(10);
/// The number of marks that are retried together. Other marks wait for them.
const MAX_RETRIES: usize = 100;
/// The number of remembered rows at which a table is no longer read.
const MAX_ROWS: usize = 10_000;

/// A row whose event has been sent or omitted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct SentRow {
    pub(super) handle: RowHandle,
    pub(super) key: Option<InlineText>,
    /// The event's ID, by which messages name the row.
    pub(super) event: InlineText,
}

/// A row whose mark has failed, with the latest reason.
#[derive(Debug)]
struct Refusal {
    row: SentRow,
    failure: RowFailure,
    since: Instant,
    next_retry: Instant,
}

/// The rows of one table that wait for their marks.
#[derive(Debug, Default)]
pub(super) struct RefusedMarks {
    /// The oldest refusal is the first.
    refusals: Vec<Refusal>,
    /// The keys that are held back, each with its rows that were delivered after the refused one.
    held_keys: HashMap<InlineText, Vec<SentRow>>,
    count: usize,
}

impl RefusedMarks {
    /// Returns the number of rows, including those that only wait for another.
    pub(super) const fn len(&self) -> usize {
        self.count
    }

    /// Returns whether the table must no longer be read, so that memory stays bounded (rule R5).
    pub(super) fn is_full(&self) -> bool {
        self.count >= scale_limit(MAX_ROWS)
    }

    /// Returns the keys that reads must leave out.
    pub(super) fn keys(&self) -> impl Iterator<Item = &str> {
        self.held_keys.keys().map(|key| &**key)
    }

    /// Remembers a row whose mark has been refused for the first time.
    pub(super) fn add(&mut self, row: SentRow, failure: RowFailure, holds_key: bool, now: Instant) {
        if let Some(key) = row.key.clone().filter(|_| holds_key) {
            self.held_keys.insert(key, Vec::new());
        }

        self.refusals.push(Refusal {
            row,
            failure,
            since: now,
            next_retry: now + MIN_DELAY,
        });
        self.count += 1;
    }

    /// Keeps a delivered row if its key is held back, and otherwise returns it.
    pub(super) fn hold_back(&mut self, row: SentRow) -> Option<SentRow> {
        let Some(waiting) = row.key.as_ref().and_then(|key| self.held_keys.get_mut(key)) else {
            return Some(row);
        };
        waiting.push(row);
        self.count += 1;
        None
    }

    pub(super) fn next_retry(&self) -> Option<Instant> {
        self.refusals.iter().map(|refusal| refusal.next_retry).min()
    }

    /// Returns the rows whose marks must be retried now.
    pub(super) fn due(&self, now: Instant, has_backlog: bool) -> impl Iterator<Item = &SentRow> {
        let postponement = if has_backlog {
            POSTPONEMENT
        } else {
            Duration::ZERO
        };

        let refusals = self.refusals.iter();
        let due = refusals.filter(move |refusal| refusal.next_retry + postponement <= now);
        due.map(|refusal| &refusal.row).take(MAX_RETRIES)
    }

    /// Schedules the next retry. Its delay is the time since the first refusal, within bounds.
    pub(super) fn on_refused_again(&mut self, row: &RowId, failure: RowFailure, now: Instant) {
        let max_delay = MAX_DELAY + DELAY_PER_ROW * self.refusals.len() as u32;
        let mut refusals = self.refusals.iter_mut();
        if let Some(refusal) = refusals.find(|refusal| refusal.row.handle.id() == row) {
            refusal.failure = failure;
            refusal.next_retry = now + (now - refusal.since).clamp(MIN_DELAY, max_delay);
        }
    }

    /// Forgets a row that has been marked, changed or deleted. Returns the rows that waited for it.
    pub(super) fn release(&mut self, row: &SentRow) -> Vec<SentRow> {
        self.refusals.retain(|refusal| refusal.row != *row);

        let waiting = row.key.as_ref().and_then(|key| self.held_keys.remove(key));
        let waiting = waiting.unwrap_or_default();
        self.count -= 1 + waiting.len();
        waiting
    }

    /// Names the oldest row that needs attention.
    pub(super) fn problem(&self, table: &TableName, now: Instant) -> Option<Problem> {
        let is_lasting = |refusal: &&Refusal| {
            refusal.failure != RowFailure::Locked
                || now >= refusal.since + scale_interval(LOCK_GRACE_PERIOD)
        };
        let Refusal { row, failure, .. } = self.refusals.iter().find(is_lasting)?;

        let effect = if self.is_full() {
            "There are too many such rows, so the table is not read"
        } else if self.held_keys.is_empty() {
            "Other rows continue"
        } else {
            "It holds back its key, and other keys continue"
        };
        let fix = match failure {
            RowFailure::Locked => "end the transaction that has locked it",
            RowFailure::Refused(_) => {
                "correct the constraint, the trigger or outboxd.poll.on.delivered, or delete the row"
            }
            RowFailure::StillPending => {
                "check that no trigger or rule undoes the mark, and that outboxd.poll.pending does not match it"
            }
        };

        let detail = format!(
            "event {} from {table} was delivered, but its row cannot be marked: {failure}. {effect}; {fix}",
            &*row.event
        );
        Some(Problem::new(Cause::RowFailed, detail))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(id: u8, key: &str) -> SentRow {
        SentRow {
            handle: RowHandle::new(RowId::from_bytes(&[id]), 0),
            key: Some(key.into()),
            event: id.to_string().as_str().into(),
        }
    }

    #[test]
    fn later_rows_of_a_key_wait_for_the_refused_one() {
        let mut marks = RefusedMarks::default();
        let start = Instant::now();
        marks.add(row(1, "a"), RowFailure::Locked, true, start);
        assert_eq!(marks.hold_back(row(2, "a")), None);
        assert_eq!(marks.hold_back(row(3, "b")), Some(row(3, "b")));
        assert_eq!(marks.len(), 2);

        assert_eq!(marks.due(start, false).count(), 0);
        let later = start + MIN_DELAY * 3;
        assert_eq!(marks.due(later, true).count(), 0);
        assert!(marks.due(later, false).eq([&row(1, "a")]));
        marks.on_refused_again(row(1, "a").handle.id(), RowFailure::Locked, later);
        assert_eq!(marks.next_retry(), Some(later + MIN_DELAY * 3));

        assert_eq!(marks.release(&row(1, "a")), [row(2, "a")]);
        assert_eq!((marks.len(), marks.keys().count()), (0, 0));
    }

    #[test]
    fn only_a_lasting_lock_is_a_problem() {
        let table = TableName {
            schema: "public".to_owned(),
            name: "outbox".to_owned(),
        };
        let mut marks = RefusedMarks::default();
        let start = Instant::now();
        marks.add(row(1, "a"), RowFailure::Locked, true, start);
        assert_eq!(marks.problem(&table, start), None);
        assert!(marks.problem(&table, start + LOCK_GRACE_PERIOD).is_some());

        marks.add(row(2, "b"), RowFailure::StillPending, true, start);
        let problem = marks.problem(&table, start).unwrap();
        assert!(problem.detail.starts_with("event 2 "), "{problem}");
    }
}
