//! Deduplication of transactions that the source sends again (rules R3 and R4).
//!
//! The producer and the ack window survive a lost database connection, and a retransmitted
//! transaction is recognised by its position, ID and commit time. After a permanent failure, the
//! next producer skips the rows before the first unacknowledged record, even inside a transaction.
//! Only whole transactions are confirmed.

use std::collections::VecDeque;
use std::ops::Range;

use super::isolation::RowPosition;
use super::{Checkpoint, Transaction};
use crate::model::{Lsn, Sequence};
use crate::source::postgres::SystemIdentity;

/// The number of handled rows that stands for a whole transaction.
const ALL_ROWS: u64 = u64::MAX;

/// A history of the transactions already passed to the producer, used to avoid duplicates after a
/// lost connection (rule R4). The server resends everything that was unconfirmed when the
/// connection was lost. Up to PostgreSQL 16, it may also resend confirmed data after a restart.
///
/// Only an exact match counts: a transaction is identified by its checkpoint, ID and commit time.
/// Anything else is treated as new, which at worst causes duplicates.
///
/// The history outlives a producer, but only up to its first unacknowledged record. The next
/// producer thus continues where the broker stopped, even inside a transaction (rule R3).
#[derive(Debug, Default)]
pub(crate) struct ResumeHistory {
    /// The maximum number of transactions to remember. With 0, a lost connection also forgets the
    /// interrupted one.
    capacity: usize,
    /// Completed transactions that had rows, in commit order.
    completed: VecDeque<Transaction>,
    /// The transaction that was being read when the connection was lost.
    interrupted: Option<TransactionProgress>,
    /// The transaction being read now.
    current: Option<TransactionProgress>,
    /// The number of row messages of the current transaction handled on an earlier connection, or
    /// [`ALL_ROWS`] if it was completed there.
    handled_before: u64,
    /// The rows whose records are in flight, oldest first.
    in_flight: VecDeque<(Sequence, RowPosition)>,
    /// The furthest row handled since the last [rewind](Self::rewind).
    furthest: Option<RowPosition>,
    /// The server of the last connection.
    system: Option<SystemIdentity>,
    /// The highest position received so far.
    received: Checkpoint,
    /// The positions between which no transaction is missing, once [`Self::restart_at`] has set one.
    unbroken: Option<(Lsn, Lsn)>,
}

#[derive(Debug, Clone, Copy)]
struct TransactionProgress {
    transaction: Transaction,
    /// The number of row messages handled.
    rows: u64,
}

/// Whether a new connection continues the WAL of the previous one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum StreamContinuity {
    /// This is the first connection, or the WAL is the same.
    Continues,
    /// The system is the same but its WAL has diverged, for the given reason. Its positions can
    /// now belong to other transactions.
    Broken(String),
    /// The database system is different, for the given reason.
    OtherSystem(String),
}

impl StreamContinuity {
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
            ..Self::default()
        }
    }

    /// Records a new connection to `system`. Clears the history if that is another system.
    pub(crate) fn on_connected(&mut self, system: SystemIdentity) -> StreamContinuity {
        let continuity = match &self.system {
            Some(previous) if previous.system_id != system.system_id => {
                StreamContinuity::OtherSystem(format!(
                    "the server's system identifier has changed (now {}, previously {})",
                    system.system_id, previous.system_id
                ))
            }
            Some(previous) if previous.timeline != system.timeline => {
                StreamContinuity::Broken(format!(
                    "the server is on timeline {} instead of {}, after a failover or a restore",
                    system.timeline, previous.timeline
                ))
            }
            Some(_) if system.wal_end < self.received.lsn() => StreamContinuity::Broken(format!(
                "the server's WAL ends at {}, but outboxd has already received WAL up to {}",
                system.wal_end,
                self.received.lsn()
            )),
            _ => StreamContinuity::Continues,
        };

        match continuity {
            StreamContinuity::Continues => {}
            StreamContinuity::Broken(_) => self.on_diverged(system.wal_end),
            StreamContinuity::OtherSystem(_) => *self = Self::new(self.capacity),
        }
        self.system = Some(system);
        continuity
    }

    /// Keeps what remains a proof after a failover or a restore (rule R18).
    ///
    /// The new WAL reuses the positions and IDs of lost transactions, but not their commit times.
    /// A non-transactional message has no such time, and is therefore forgotten. The rows in
    /// flight stay, because the history must still end before them if their producer fails.
    fn on_diverged(&mut self, wal_end: Lsn) {
        let can_recur = |transaction: &Transaction| {
            transaction.commit_time != Transaction::NO_TIME && transaction.commit.lsn() < wal_end
        };
        self.completed.retain(can_recur);
        self.interrupted
            .take_if(|interrupted| !can_recur(&interrupted.transaction));

        self.furthest = None;
        self.received = Checkpoint::None;
        self.unbroken = self
            .unbroken
            .map(|(first, last)| (first, last.min(wal_end)));
    }

    /// Returns whether the history has every transaction that was sent after this position.
    pub(super) fn is_complete_from(&self, start: Lsn) -> bool {
        self.unbroken
            .is_some_and(|(first, last)| (first..=last).contains(&start))
    }

    /// Forgets what was sent, before a stream that starts at this position.
    pub(super) fn restart_at(&mut self, start: Lsn) {
        self.completed.clear();
        self.interrupted = None;
        self.unbroken = Some((start, start));

        // Otherwise a rewind would take the rows before these as sent.
        for (_, position) in &mut self.in_flight {
            position.row = 0;
        }
    }

    /// Returns where the server's WAL ended when the last connection began.
    pub(super) fn initial_wal_end(&self) -> Option<Lsn> {
        self.system.as_ref().map(|system| system.wal_end)
    }

    /// Records a position received in a COMMIT or a keepalive.
    pub(crate) fn on_received(&mut self, position: Checkpoint) {
        self.received = self.received.max(position);
        if let Some((_, last)) = &mut self.unbroken {
            *last = position.lsn().max(*last);
        }

        // If the server has passed the interrupted transaction's commit without resending it, the
        // slot must have been advanced.
        if self.current.is_none() {
            self.interrupted
                .take_if(|interrupted| interrupted.transaction.commit < position);
        }
    }

    /// Starts a transaction.
    pub(crate) fn begin(&mut self, transaction: Transaction) {
        self.handled_before = if self.is_completed(&transaction) {
            ALL_ROWS
        } else {
            self.rows_before_interruption(transaction)
        };
        self.current = Some(TransactionProgress {
            transaction,
            rows: 0,
        });
    }

    /// Returns whether the current row message was handled on an earlier connection.
    pub(crate) fn is_handled(&self) -> bool {
        self.current
            .is_some_and(|current| current.rows < self.handled_before)
    }

    /// Returns whether the current row message is read for the first time since the last rewind.
    pub(crate) fn is_first_read(&self) -> bool {
        let positions = self.row_position().zip(self.furthest);
        positions.is_none_or(|(current, furthest)| current.is_after(furthest))
    }

    /// Records that the current row's record was passed to the producer.
    pub(crate) fn on_enqueued(&mut self, sequence: Sequence) {
        if let Some(position) = self.row_position() {
            self.in_flight.push_back((sequence, position));
        }
    }

    /// Records the oldest record that is still in flight, if any.
    pub(crate) fn set_oldest_in_flight(&mut self, oldest: Option<Sequence>) {
        let done = self.count_before(oldest);
        self.in_flight.drain(..done);
    }

    /// Returns the last of the rows that [`Self::set_oldest_in_flight`] is about to forget.
    pub(super) fn last_row_before(&self, oldest: Option<Sequence>) -> Option<RowPosition> {
        let index = self.count_before(oldest).checked_sub(1)?;
        self.in_flight.get(index).map(|(_, row)| *row)
    }

    fn count_before(&self, oldest: Option<Sequence>) -> usize {
        self.in_flight
            .partition_point(|(sequence, _)| oldest.is_none_or(|oldest| *sequence < oldest))
    }

    /// Returns the earliest and the latest row of the records in flight with these indexes. They
    /// need not be the oldest and the newest record, because the server can resend transactions that
    /// the history lacks.
    pub(crate) fn in_flight_range(
        &self,
        indexes: Range<usize>,
    ) -> Option<(RowPosition, RowPosition)> {
        let records = self.in_flight.iter().take(indexes.end).skip(indexes.start);
        let positions = records.map(|(_, position)| *position);

        let first = positions.clone().min_by_key(RowPosition::order)?;
        let last = positions.max_by_key(RowPosition::order)?;
        Some((first, last))
    }

    /// Records that the producer and the connection are closed. Forgets the earliest row in flight
    /// and everything after it, so that the next producer sends those rows.
    pub(crate) fn rewind(&mut self) {
        let current = self.current.take();

        match self.in_flight_range(0..usize::MAX) {
            Some((RowPosition { transaction, row }, _)) => {
                let kept = self
                    .completed
                    .partition_point(|entry| entry.commit < transaction.commit);
                self.completed.truncate(kept);
                self.interrupted = (row > 0).then_some(TransactionProgress {
                    transaction,
                    rows: row,
                });
            }
            None => {
                // Everything is acknowledged, so the rows that this connection has added are kept.
                let advanced = current.filter(|current| current.rows > self.handled_before);
                self.interrupted = advanced.or(self.interrupted);
            }
        }

        self.in_flight.clear();
        self.furthest = None;
    }

    /// Marks the current row message as handled, either sent or skipped. Must not be called for a
    /// message that failed partway.
    pub(crate) fn mark_handled(&mut self) {
        if self.is_first_read() {
            self.furthest = self.row_position();
        }
        if let Some(current) = &mut self.current {
            current.rows += 1;
        }
    }

    /// Completes the current transaction.
    pub(crate) fn commit(&mut self) {
        let Some(current) = self.current.take() else {
            return;
        };
        self.interrupted
            .take_if(|interrupted| interrupted.transaction == current.transaction);

        if current.rows == 0 {
            return;
        }

        // A transaction that is resent after being evicted must not evict newer ones.
        if self.is_newest(&current.transaction) {
            self.remember(current.transaction);
        } else if !self.is_completed(&current.transaction) {
            // It may also be new, on a restored server whose WAL had passed the former one's.
            self.unbroken = None;
        }
    }

    /// Adds a completed transaction, in place of the oldest if the history is full.
    fn remember(&mut self, transaction: Transaction) {
        if self.completed.len() == self.capacity {
            let evicted = self.completed.pop_front().unwrap_or(transaction);
            if let Some((first, _)) = &mut self.unbroken {
                *first = evicted.commit.lsn().next();
            }
        }
        if self.capacity > 0 {
            self.completed.push_back(transaction);
        }
    }

    /// Returns the position of the current row message.
    pub(crate) fn row_position(&self) -> Option<RowPosition> {
        let TransactionProgress { transaction, rows } = self.current?;
        Some(RowPosition {
            transaction,
            row: rows,
        })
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

        // Update only on the first interruption or if more rows were read than before. A completed
        // transaction needs no entry, and must not replace one that was interrupted earlier.
        if self.capacity > 0
            && self.handled_before != ALL_ROWS
            && current.rows > self.rows_before_interruption(current.transaction)
        {
            self.interrupted = Some(current);
        }
    }

    /// Returns the number of the transaction's rows that were handled, if it was interrupted.
    fn rows_before_interruption(&self, transaction: Transaction) -> u64 {
        self.interrupted
            .filter(|interrupted| interrupted.transaction == transaction)
            .map_or(0, |interrupted| interrupted.rows)
    }

    /// Returns whether the transaction commits after all completed ones.
    fn is_newest(&self, transaction: &Transaction) -> bool {
        let last = self.completed.back();
        last.is_none_or(|last| last.commit < transaction.commit)
    }

    /// Returns whether the transaction is complete. Commit LSNs increase, so a binary search works.
    fn is_completed(&self, transaction: &Transaction) -> bool {
        // Nearly every transaction is new.
        if self.is_newest(transaction) {
            return false;
        }

        let index = self
            .completed
            .partition_point(|entry| entry.commit < transaction.commit);
        self.completed.get(index) == Some(transaction)
    }
}

#[cfg(test)]
mod tests;
