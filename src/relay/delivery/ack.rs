//! The ack window, which determines the position that may be confirmed to the source.
//!
//! It is pure and synchronous, and is the only code that creates a [`Confirmed`] position. It
//! enforces rules R1 and R2: the confirmed position is the end of a transaction before which every
//! event is acknowledged. Its methods must be called in stream order.
//!
//! ```text
//! events       0   1 | 2   3   4 | 5        "|" is a commit
//! acknowledged y   y | y   n   y | y
//!                    ^ confirmed; events 3 to 5 are still in flight
//! ```

#[cfg(test)]
mod tests;

use std::collections::VecDeque;

use super::Checkpoint;
use crate::model::{Confirmed, ConfirmedLsn, Lsn, Sequence};
pub use crate::relay::error::{AckError, ProtocolViolation};

/// Limits on the data in flight (rule R5).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// Events (`max.queue.size`).
    pub events: usize,
    /// Bytes (`max.queue.size.in.bytes`).
    pub bytes: usize,
}

/// The events in flight and the commits that are waiting for them.
///
/// An event is *in flight* from [`enqueue`](Self::enqueue) until it and all earlier events are
/// acknowledged. An acknowledged event behind an unacknowledged one still counts, which bounds both
/// memory use and the number of events resent after a crash.
#[derive(Debug)]
pub struct AckWindow<P = Lsn> {
    limits: Limits,
    /// The events in flight, oldest first.
    events: VecDeque<InFlightEvent>,
    /// The sequence number of the oldest event in flight, or of the next event if none is in
    /// flight.
    first: u64,
    /// The sequence number of the first event of the oldest unconfirmed transaction.
    unconfirmed_from: u64,
    /// The total size of the events in flight.
    bytes: usize,
    /// Unconfirmed commits. Each waits for more events than the previous one, so their number
    /// exceeds the number of events by at most one.
    commits: VecDeque<PendingCommit<P>>,
    /// The sequence number of the open transaction's first event, if a transaction is open.
    open_from: Option<u64>,
    /// The first failed sequence number. Nothing at or after it will be confirmed.
    failed_from: Option<u64>,
    confirmed: Confirmed<P>,
}

#[derive(Debug)]
struct InFlightEvent {
    size: usize,
    is_acknowledged: bool,
}

/// A commit that may be confirmed once all events numbered below `waits_for` are acknowledged.
#[derive(Debug)]
struct PendingCommit<P> {
    waits_for: u64,
    end: P,
}

impl<P: Copy + Default + Ord> AckWindow<P> {
    /// Creates an empty window. Sequence numbers start at 0.
    pub fn new(limits: Limits) -> Self {
        Self {
            limits,
            events: VecDeque::new(),
            first: 0,
            unconfirmed_from: 0,
            bytes: 0,
            commits: VecDeque::new(),
            open_from: None,
            failed_from: None,
            confirmed: Confirmed::default(),
        }
    }

    /// Replaces the limits. A window that exceeds them has no room until it has drained below them.
    pub(super) fn set_limits(&mut self, limits: Limits) {
        self.limits = limits;
    }

    pub(super) const fn limits(&self) -> Limits {
        self.limits
    }

    // === Input from the stream ===

    /// Starts a transaction.
    ///
    /// # Errors
    /// Fails if a transaction is already open.
    pub fn begin(&mut self) -> Result<(), ProtocolViolation> {
        if self.in_transaction() {
            return Err(ProtocolViolation::NestedBegin);
        }
        self.open_from = Some(self.next());
        Ok(())
    }

    /// Commits the open transaction, which ends before `end`. A transaction without events is
    /// confirmed in order, or immediately if nothing is in flight.
    ///
    /// # Errors
    /// Fails if no transaction is open.
    pub fn commit(&mut self, end: P) -> Result<(), ProtocolViolation> {
        self.open_from
            .take()
            .ok_or(ProtocolViolation::CommitWithoutBegin)?;

        let waits_for = self.next();
        match self.commits.back_mut() {
            // The commit was resent after a reconnect and is already covered.
            Some(last) if end <= last.end => {}
            // No event since the last commit: the two are confirmed together.
            Some(last) if last.waits_for == waits_for => last.end = end,
            _ => self.commits.push_back(PendingCommit { waits_for, end }),
        }

        self.advance();
        Ok(())
    }

    /// Records the position from a keepalive, in stream order. It is ignored unless the window is
    /// idle: no open transaction, no event in flight, and no failure.
    pub fn idle_position(&mut self, position: P) {
        if !self.in_transaction() && self.events.is_empty() && self.failed_from.is_none() {
            self.confirm(position);
        }
    }

    /// Abandons the open transaction after a lost connection. The server resends it from its BEGIN.
    /// Its events remain in flight, and the next commit waits for them.
    pub fn abandon_open_transaction(&mut self) {
        self.open_from = None;
    }

    // === Records and delivery reports ===

    /// Returns whether an event of `size` bytes may be enqueued now. An empty window accepts any
    /// event, so an event larger than the limit is sent on its own.
    pub fn has_room(&self, size: usize) -> bool {
        let within_limits = self.events.len() < self.limits.events
            && self.bytes.saturating_add(size) <= self.limits.bytes;
        self.events.is_empty() || within_limits
    }

    /// Assigns a sequence number to an event of the open transaction before it is passed to the
    /// sink. `size` is in bytes. Check [`has_room`](Self::has_room) first. If no report ever
    /// arrives for the event, the position never advances past it, which is the safe outcome.
    ///
    /// # Errors
    /// Fails if no transaction is open.
    pub fn enqueue(&mut self, size: usize) -> Result<Sequence, ProtocolViolation> {
        if !self.in_transaction() {
            return Err(ProtocolViolation::EventOutsideTransaction);
        }

        let sequence = Sequence(self.next());
        self.events.push_back(InFlightEvent {
            size,
            is_acknowledged: false,
        });
        self.bytes = self.bytes.saturating_add(size);
        Ok(sequence)
    }

    /// Withdraws the most recently enqueued event, which was not passed to the sink. Must be called
    /// before any other operation. The sequence number is reused.
    pub fn withdraw_last(&mut self) {
        if let Some(event) = self.events.pop_back() {
            self.bytes = self.bytes.saturating_sub(event.size);
        }
    }

    /// Records that the broker has acknowledged the event. Reports may arrive in any order.
    ///
    /// # Errors
    /// Fails if the event was never enqueued or is already acknowledged. All events are then
    /// treated as failed.
    pub fn acknowledge(&mut self, sequence: Sequence) -> Result<(), AckError> {
        let event = sequence
            .0
            .checked_sub(self.first)
            .and_then(|index| usize::try_from(index).ok())
            .and_then(|index| self.events.get_mut(index))
            .filter(|event| !event.is_acknowledged);
        let Some(event) = event else {
            self.fail(Sequence(0));
            return Err(AckError(sequence));
        };

        event.is_acknowledged = true;
        self.advance();
        Ok(())
    }

    /// Records that the event failed permanently. Nothing at or after it is confirmed, regardless
    /// of later acknowledgements (rule R3). Earlier events may still be confirmed.
    pub fn fail(&mut self, sequence: Sequence) {
        let failed_from = self.failed_from.unwrap_or(sequence.0).min(sequence.0);
        self.failed_from = Some(failed_from);
    }

    /// Discards all positions because they may refer to a different WAL, as after a failover or a
    /// restore. This includes the confirmed position, which could be past unsent transactions in the
    /// new WAL. Events remain in flight.
    pub fn forget_positions(&mut self) {
        self.commits.clear();
        self.open_from = None;
        self.confirmed = Confirmed::default();
    }

    // === Accessors ===

    /// Returns the position that may be reported as flushed. It never decreases, except through
    /// [`forget_positions`](Self::forget_positions).
    pub const fn confirmed(&self) -> Confirmed<P> {
        self.confirmed
    }

    /// Returns the number of events in flight.
    pub fn in_flight(&self) -> usize {
        self.events.len()
    }

    /// Returns the number of events that are no longer in flight.
    pub(super) const fn acknowledged(&self) -> u64 {
        self.first
    }

    /// Returns the total size of the events in flight, in bytes.
    pub const fn in_flight_bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the oldest unacknowledged event, which holds back the confirmed position.
    pub fn oldest_unacknowledged(&self) -> Option<Sequence> {
        (!self.events.is_empty()).then_some(Sequence(self.first))
    }

    /// Returns for each event in flight, oldest first, whether it is known to be acknowledged.
    pub(crate) fn acknowledgements(&self) -> impl Iterator<Item = bool> {
        let is_trusted = !self.has_unreliable_acknowledgements();
        let events = self.events.iter();
        events.map(move |event| is_trusted && event.is_acknowledged)
    }

    /// Returns whether a failure applies to events that had already been acknowledged. None of the
    /// sink's reports can be trusted then.
    pub(crate) fn has_unreliable_acknowledgements(&self) -> bool {
        self.failed_from.is_some_and(|from| from < self.first)
    }

    /// Returns whether a transaction is open.
    pub const fn in_transaction(&self) -> bool {
        self.open_from.is_some()
    }

    /// Returns the number of events enqueued since the open transaction's BEGIN, or 0 if none is
    /// open.
    pub fn open_events(&self) -> u64 {
        self.open_from.map_or(0, |from| self.next() - from)
    }

    /// Returns the sequence number of the next event.
    fn next(&self) -> u64 {
        // A length always fits into 64 bits.
        self.first + self.events.len() as u64
    }

    /// Removes the acknowledged events at the front and confirms the commits that are now complete.
    fn advance(&mut self) {
        let failed_from = self.failed_from.unwrap_or(u64::MAX);
        while self.first < failed_from
            && let Some(event) = self.events.front()
            && event.is_acknowledged
        {
            self.bytes = self.bytes.saturating_sub(event.size);
            self.events.pop_front();
            self.first += 1;
        }

        let acknowledged_until = self.first.min(failed_from);
        while let Some(commit) = self.commits.front()
            && commit.waits_for <= acknowledged_until
        {
            let end = commit.end;
            self.unconfirmed_from = commit.waits_for;
            self.commits.pop_front();
            self.confirm(end);
        }
    }

    fn confirm(&mut self, position: P) {
        self.confirmed = self.confirmed.max(Confirmed::everything_before(position));
    }
}

impl Confirmed<Checkpoint> {
    /// Returns the same point as a position that may be reported to PostgreSQL. A checkpoint that
    /// is not in the WAL confirms nothing there.
    pub(super) const fn in_wal(self) -> ConfirmedLsn {
        Confirmed::everything_before(self.position().lsn())
    }
}
