//! The connections, transactions and rows of the source, as a delivery tracks them.
//!
//! A loop calls `begin`, then `mark_handled` after each row, whether or not it sent a record, and
//! then `commit`. A row's position is the number of rows before it, so none may be left out. A change
//! that can have several records counts as that many rows.

use std::time::Duration;

use super::resume::StreamContinuity;
use super::{Checkpoint, Delivery, HighWaterMark, Isolation, Transaction};
use crate::clock;
use crate::model::{Begin, Lsn, Timestamp};
use crate::relay::error::Failure;
use crate::source::postgres::SystemIdentity;

impl Delivery {
    /// Records a new connection to `system`, which must earn each position that it confirms. A restored
    /// server can look like the previous one, but have other events before the same position (rule R1).
    pub(crate) fn on_connected(&mut self, system: SystemIdentity) -> StreamContinuity {
        self.disconnected_at = None;
        self.status.set_initial_wal_end(system.wal_end);
        self.window.forget_positions();

        // The broker can reject a lost transaction's record after the connection that has noticed the loss.
        let is_blocker_gone = self
            .isolation
            .is_blocked_beyond(Checkpoint::Wal(system.wal_end));
        let continuity = self.resume.on_connected(system);
        if continuity != StreamContinuity::Continues || is_blocker_gone {
            self.isolation = Isolation::default();
            self.high_water = HighWaterMark::default();
        }
        continuity
    }

    /// Records the slot's position at the start of a stream. To confirm it again is no progress.
    pub(crate) fn on_stream_start(&mut self, start: Lsn) {
        self.high_water.confirm(Checkpoint::Wal(start));
    }

    /// Makes a stream that starts at `start` repeat everything, unless it will repeat nothing. If a
    /// row's older change were sent again and a newer one were not, its key would end on the older.
    pub(crate) fn avoid_partial_repeat(&mut self, start: Lsn, had_other_reader: bool) {
        if had_other_reader || !self.resume.is_complete_from(start) {
            self.resume.restart_at(start);
        }
    }

    /// Records the loss of the connection. Unconfirmed events are resent on the next one.
    pub(crate) fn on_disconnected(&mut self) {
        self.disconnected_at.get_or_insert_with(clock::now);
        self.send_gathered();
        self.connection.producer.release_records();

        // The current event has not reached the sink, and starts afresh when it is read again.
        if self.deferred.take().is_some() {
            self.window.withdraw_last();
        }
        self.schemas.end_wait();
        self.monitoring.spans.next = None;

        self.resume.on_disconnected();
        self.window.abandon_open_transaction();
    }

    /// Returns whether records are still in flight after being disconnected for the given duration.
    pub(crate) fn is_stuck_for(&mut self, duration: Duration) -> bool {
        let has_elapsed = self
            .disconnected_at
            .is_some_and(|since| clock::elapsed(since) >= duration);

        // A producer error, if any, is reported on the next connection.
        has_elapsed && self.collect().is_ok() && self.in_flight() > 0
    }

    /// Starts a transaction.
    pub(crate) fn begin(&mut self, transaction: Transaction) -> Result<(), Failure> {
        self.begin_with_identity(transaction, transaction.commit_time)
    }

    /// Starts a series of rows that were read from a table, and that were written at about this
    /// time. It ends with [`Checkpoint::None`].
    pub(crate) fn begin_rows(&mut self, written: Timestamp) -> Result<(), Failure> {
        self.begin(Transaction::new(Checkpoint::None, written))
    }

    /// Starts a non-transactional message, which is treated as its own transaction. Its timestamp
    /// changes when it is resent, so its content identifies it instead.
    pub(crate) fn begin_message(&mut self, begin: Begin, content: &[u8]) -> Result<(), Failure> {
        let identity = Transaction {
            checksum: crc32fast::hash(content),
            ..Transaction::new(Checkpoint::Wal(begin.final_lsn), Transaction::NO_TIME)
        };
        self.begin_with_identity(identity, begin.commit_time)
    }

    fn begin_with_identity(
        &mut self,
        identity: Transaction,
        commit_time: Timestamp,
    ) -> Result<(), Failure> {
        self.window.begin()?;
        self.monitoring.batches.begin(commit_time);
        self.monitoring.batches.is_from_log = identity.commit != Checkpoint::None;
        self.resume.begin(identity);
        self.status.record_transaction(identity.xid.0);
        Ok(())
    }

    /// Returns whether the current row message was handled on an earlier connection.
    pub(crate) fn is_handled(&self) -> bool {
        self.resume.is_handled()
    }

    /// Returns whether an earlier producer handled the current row message, and this one has not
    /// read it before.
    pub(crate) fn is_inherited(&self) -> bool {
        self.resume.is_handled() && self.resume.is_first_read()
    }

    /// Marks the current row message as handled, whether or not a record was sent for it.
    pub(crate) fn mark_handled(&mut self) {
        self.resume.mark_handled();
    }

    /// Returns whether stopping now would interrupt a partly sent transaction and cause duplicates.
    pub(crate) fn is_inside_sent_transaction(&self) -> bool {
        self.window.open_events() > 0 || self.resume.has_interrupted()
    }

    /// Returns whether a transaction of a log is partly sent. Rows from a table belong to none.
    pub(super) fn is_inside_source_transaction(&self) -> bool {
        let row = self.resume.row_position();
        row.is_some_and(|row| row.transaction.commit != Checkpoint::None)
            && self.is_inside_sent_transaction()
    }

    /// Ends the transaction. `end` may be confirmed once everything before it is acknowledged.
    pub(crate) fn commit(&mut self, end: Checkpoint) -> Result<(), Failure> {
        // Rows that were skipped without proof of their delivery may have to be read again.
        let confirmable = if self.is_tentative() {
            Checkpoint::None
        } else {
            end
        };
        self.window.commit(confirmable)?;

        self.isolation.on_commit(end);
        self.resume.commit();
        self.resume.on_received(end);
        Ok(())
    }

    /// Handles a keepalive, which guarantees that all relevant changes before `wal_end` have been
    /// received.
    pub(crate) fn on_keepalive(&mut self, wal_end: Lsn) {
        let wal_end = Checkpoint::Wal(wal_end);
        if !self.is_tentative() {
            self.window.idle_position(wal_end);
        }
        self.resume.on_received(wal_end);

        let initial_end = self.resume.initial_wal_end();
        if initial_end.is_some_and(|end| self.confirmed().lsn() >= end) {
            self.status.progress().on_idle();
        }
    }
}
