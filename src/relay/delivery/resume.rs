//! Deduplication of transactions that are resent after a reconnect (rule R4).

use std::collections::VecDeque;

use super::poison::RowPosition;
use crate::model::{Begin, Lsn};
use crate::source::postgres::SystemIdentity;

/// A history of the transactions already passed to the producer, used to avoid duplicates after a
/// lost connection (rule R4). The server resends everything that was unconfirmed when the
/// connection was lost. Up to PostgreSQL 16, it may also resend confirmed data after a restart.
///
/// Only an exact match counts: a transaction is identified by its commit LSN, ID and commit time.
/// Anything else is treated as new, which at worst causes duplicates.
#[derive(Debug)]
pub(crate) struct ResumeHistory {
    /// The maximum number of transactions to remember. With 0, not even an interrupted one is kept.
    capacity: usize,
    /// Completed transactions that had rows, in commit order.
    completed: VecDeque<Begin>,
    /// The transaction that was being read when the connection was lost.
    interrupted: Option<TransactionProgress>,
    /// The transaction being read now.
    current: Option<TransactionProgress>,
    /// The number of row messages of the current transaction handled on an earlier connection.
    handled_before: u64,
    system: Option<SystemIdentity>,
    /// The highest position received so far.
    received: Lsn,
}

#[derive(Debug, Clone, Copy)]
struct TransactionProgress {
    begin: Begin,
    /// Row messages handled.
    rows: u64,
}

/// Whether a new connection continues the WAL of the previous one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Continuity {
    /// This is the first connection, or the WAL is the same.
    Continues,
    /// The system is the same but its WAL has diverged, for the given reason. The history is
    /// invalid.
    Broken(String),
    /// The database system is different, for the given reason.
    OtherSystem(String),
}

impl Continuity {
    /// Returns the reason the WAL is not continuous, if any.
    pub(crate) fn break_reason(&self) -> Option<&str> {
        match self {
            Self::Continues => None,
            Self::Broken(reason) | Self::OtherSystem(reason) => Some(reason),
        }
    }
}

impl ResumeHistory {
    /// Creates a history of at most `capacity` transactions.
    pub(crate) fn new(capacity: usize) -> Self {
        Self {
            capacity,
            completed: VecDeque::new(),
            interrupted: None,
            current: None,
            handled_before: 0,
            system: None,
            received: Lsn::ZERO,
        }
    }

    /// Records a new connection to `system`. Clears the history if the WAL is not the same.
    pub(crate) fn on_connected(&mut self, system: SystemIdentity) -> Continuity {
        let continuity = match &self.system {
            None => Continuity::Continues,
            Some(previous) if previous.system_id != system.system_id => {
                Continuity::OtherSystem(format!(
                    "the server's system identifier has changed (now {}, previously {})",
                    system.system_id, previous.system_id
                ))
            }
            Some(previous) if previous.timeline != system.timeline => Continuity::Broken(format!(
                "the server is on timeline {} instead of {}, after a failover or a restore",
                system.timeline, previous.timeline
            )),
            Some(_) if system.wal_end < self.received => Continuity::Broken(format!(
                "the server's WAL ends at {}, but outboxd has already received WAL up to {}",
                system.wal_end, self.received
            )),
            Some(_) => Continuity::Continues,
        };
        self.system = Some(system);
        if continuity != Continuity::Continues {
            self.clear();
            self.received = Lsn::ZERO;
        }
        continuity
    }

    /// Records a position received in a COMMIT or a keepalive.
    pub(crate) fn on_received(&mut self, position: Lsn) {
        self.received = self.received.max(position);
        // If the server has passed the interrupted transaction's commit without resending it, the
        // slot must have been advanced.
        if self.current.is_none() {
            self.interrupted = self
                .interrupted
                .filter(|interrupted| interrupted.begin.final_lsn >= position);
        }
    }

    /// Starts a transaction.
    pub(crate) fn begin(&mut self, begin: Begin) {
        self.handled_before = if self.is_completed(&begin) {
            u64::MAX
        } else {
            self.interrupted
                .filter(|interrupted| interrupted.begin == begin)
                .map_or(0, |interrupted| interrupted.rows)
        };
        self.current = Some(TransactionProgress { begin, rows: 0 });
    }

    /// Returns whether the current row message was handled on an earlier connection.
    pub(crate) fn is_handled(&self) -> bool {
        self.current
            .is_some_and(|current| current.rows < self.handled_before)
    }

    /// Marks the current row message as handled, either sent or skipped. Must not be called for a
    /// message that failed partway.
    pub(crate) fn mark_handled(&mut self) {
        if let Some(current) = &mut self.current {
            current.rows += 1;
        }
    }

    /// Completes the current transaction.
    pub(crate) fn commit(&mut self) {
        let Some(current) = self.current.take() else {
            return;
        };
        if self
            .interrupted
            .is_some_and(|interrupted| interrupted.begin == current.begin)
        {
            self.interrupted = None;
        }
        // A transaction that is resent after being evicted must not evict newer ones.
        let is_newest = self
            .completed
            .back()
            .is_none_or(|last| last.final_lsn < current.begin.final_lsn);
        if self.capacity > 0 && current.rows > 0 && is_newest {
            if self.completed.len() == self.capacity {
                self.completed.pop_front();
            }
            self.completed.push_back(current.begin);
        }
    }

    /// Returns the position of the current row message.
    pub(crate) fn row_position(&self) -> Option<RowPosition> {
        let TransactionProgress { begin, rows } = self.current?;
        Some(RowPosition { begin, row: rows })
    }

    /// Returns whether a transaction was partly sent and the remainder is still expected.
    pub(crate) fn has_interrupted(&self) -> bool {
        self.interrupted.is_some()
    }

    /// Records the loss of the connection. The current transaction will be resent from its BEGIN.
    pub(crate) fn on_disconnected(&mut self) {
        let Some(current) = self.current.take() else {
            return;
        };
        if self.capacity == 0 {
            return;
        }
        // Update only on the first interruption or if more rows were read than before. A completed
        // transaction needs no entry, and must not replace one that was interrupted earlier.
        let previous_progress = self
            .interrupted
            .filter(|interrupted| interrupted.begin == current.begin);
        if self.handled_before != u64::MAX
            && current.rows > previous_progress.map_or(0, |interrupted| interrupted.rows)
        {
            self.interrupted = Some(current);
        }
    }

    fn clear(&mut self) {
        self.completed.clear();
        self.interrupted = None;
        self.current = None;
        self.handled_before = 0;
    }

    /// Returns whether the transaction is complete. Commit LSNs increase, so a binary search works.
    fn is_completed(&self, begin: &Begin) -> bool {
        let index = self
            .completed
            .partition_point(|entry| entry.final_lsn < begin.final_lsn);
        self.completed.get(index) == Some(begin)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{Timestamp, Xid};
    use proptest::prelude::*;

    const NO_ROWS: [u64; 0] = [];

    fn system(timeline: u32, wal_end: u64) -> SystemIdentity {
        SystemIdentity {
            system_id: "7".to_owned(),
            timeline,
            wal_end: Lsn::new(wal_end),
        }
    }

    fn transaction(number: u64) -> Begin {
        Begin {
            final_lsn: Lsn::new(number * 100),
            commit_time: Timestamp(0),
            xid: Xid(u32::try_from(number).unwrap()),
        }
    }

    /// Reads a transaction of `rows` rows up to `until`, and returns which rows were new.
    fn read(resume: &mut ResumeHistory, number: u64, rows: u64, until: u64) -> Vec<u64> {
        let mut new_rows = Vec::new();
        resume.begin(transaction(number));
        for row in 0..rows.min(until) {
            if !resume.is_handled() {
                new_rows.push(row);
            }
            resume.mark_handled();
        }
        if until > rows {
            resume.commit();
        } else {
            resume.on_disconnected();
        }
        new_rows
    }

    #[test]
    fn resent_transaction_is_skipped_but_next_is_not() {
        let mut resume = ResumeHistory::new(100);
        resume.on_connected(system(1, 0));
        assert_eq!(read(&mut resume, 1, 2, 99), [0, 1]);
        resume.on_disconnected();
        assert_eq!(resume.on_connected(system(1, 500)), Continuity::Continues);
        assert_eq!(read(&mut resume, 1, 2, 99), NO_ROWS);
        assert_eq!(read(&mut resume, 2, 1, 99), [0]);
    }

    #[test]
    fn history_is_limited_to_its_capacity() {
        let mut resume = ResumeHistory::new(2);
        for number in 1..=3 {
            read(&mut resume, number, 1, 99);
        }
        let resent: Vec<_> = (1..=3).map(|n| read(&mut resume, n, 1, 99)).collect();
        assert_eq!(resent, [vec![0], vec![], vec![]]);

        let mut resume = ResumeHistory::new(0);
        read(&mut resume, 1, 1, 99);
        read(&mut resume, 2, 3, 2);
        assert!(!resume.has_interrupted());
        assert_eq!(read(&mut resume, 1, 1, 99), [0]);
        assert_eq!(read(&mut resume, 2, 3, 99), [0, 1, 2]);
    }

    #[test]
    fn interrupted_transaction_resumes_after_handled_rows() {
        let mut resume = ResumeHistory::new(100);
        assert_eq!(read(&mut resume, 1, 5, 3), [0, 1, 2]);
        // Interrupt it again, first earlier and then later.
        assert_eq!(read(&mut resume, 1, 5, 1), NO_ROWS);
        assert_eq!(read(&mut resume, 1, 5, 4), [3]);
        assert_eq!(read(&mut resume, 1, 5, 99), [4]);
        assert_eq!(read(&mut resume, 1, 5, 99), NO_ROWS);
    }

    #[test]
    fn interrupted_transaction_is_forgotten_if_server_skips_it() {
        let mut resume = ResumeHistory::new(100);
        read(&mut resume, 2, 5, 3);
        resume.on_received(Lsn::new(150));
        assert!(resume.has_interrupted());
        resume.on_received(Lsn::new(250));
        assert!(!resume.has_interrupted());
        read(&mut resume, 3, 5, 3);
        read(&mut resume, 4, 1, 99);
        resume.on_received(Lsn::new(450));
        assert!(!resume.has_interrupted());
    }

    #[test]
    fn same_lsn_with_different_xid_or_time_is_new() {
        let mut resume = ResumeHistory::new(100);
        read(&mut resume, 1, 1, 99);
        for other in [
            Begin {
                xid: Xid(9),
                ..transaction(1)
            },
            Begin {
                commit_time: Timestamp(9),
                ..transaction(1)
            },
        ] {
            resume.begin(other);
            assert!(!resume.is_handled());
            resume.on_disconnected();
        }
    }

    #[test]
    fn different_wal_clears_the_history() {
        for other in [
            system(2, 1000),
            system(1, 50),
            SystemIdentity {
                system_id: "8".to_owned(),
                ..system(1, 1000)
            },
        ] {
            let mut resume = ResumeHistory::new(100);
            resume.on_connected(system(1, 0));
            read(&mut resume, 1, 1, 99);
            resume.on_received(Lsn::new(100));
            assert!(resume.on_connected(other).break_reason().is_some());
            assert_eq!(read(&mut resume, 1, 1, 99), [0]);
        }
    }

    proptest! {
        /// Every row is handled exactly once, regardless of where the stream is interrupted and
        /// where it resumes.
        #[test]
        fn every_row_is_handled_once(
            sizes in proptest::collection::vec(0_u64..6, 1..12),
            interruptions in proptest::collection::vec((0_usize..40, 0_usize..12), 0..8),
        ) {
            let mut resume = ResumeHistory::new(100);
            let mut handled = vec![Vec::new(); sizes.len()];
            let attempts = interruptions.into_iter().chain([(usize::MAX, 0)]);
            let mut done = 0;
            for (mut budget, rewind_by) in attempts {
                // The server never rewinds past its confirmed position.
                let from = done - rewind_by.min(done);
                'stream: for number in from..sizes.len() {
                    resume.begin(transaction(u64::try_from(number).unwrap() + 1));
                    for row in 0..sizes[number] {
                        if budget == 0 {
                            break 'stream;
                        }
                        budget -= 1;
                        if !resume.is_handled() {
                            handled[number].push(row);
                        }
                        resume.mark_handled();
                    }
                    resume.commit();
                    done = done.max(number + 1);
                }
                resume.on_disconnected();
            }
            for (number, size) in sizes.iter().enumerate() {
                prop_assert_eq!(&handled[number], &(0..*size).collect::<Vec<_>>());
            }
        }
    }
}
