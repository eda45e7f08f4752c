//! The state machine that groups records into Kafka transactions.
//!
//! It is synchronous and performs no I/O. Records that arrive while a transaction is ending are
//! queued and form the next one, so transactions grow with the load, up to a [`SizeLimit`].
//!
//! A position is sent only after the brokers have acknowledged its records. The client repeats a
//! commit request that gets no answer, and the first one can still arrive and commit the next
//! transaction at any point (KIP-890). That can then duplicate records, but never skip any. A
//! late abort has no effect, because the producer is replaced whenever it aborts.

#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::ops::{Range, RangeInclusive};
use std::time::{Duration, Instant};

use foldhash::HashSet;

use super::limit::{SizeLimit, Usage};
use super::queued::QueuedRecord;
use crate::clock;
use crate::model::{ErrorClass, Record, Sequence};
use crate::relay::failpoint::{self, CrashPoint};
use crate::sink::{DeliveryFailure, DeliveryReport, SinkError};

/// The sequence number of every position record.
pub(super) const POSITION: Sequence = Sequence(u64::MAX);

/// The sequence number of a repeated position. The new one follows it in the same partition.
pub(super) const REPEATED_POSITION: Sequence = Sequence(u64::MAX - 1);

/// The number of records, and their size, that are a backlog and do not wait for the commit interval.
const BACKLOG_RECORDS: usize = 1000;
const BACKLOG_BYTES: usize = 1 << 20;

/// The producer, as the state machine needs it.
///
/// No method may block. Every record that is added, including a position, must later get one
/// delivery report with its sequence number, unless the producer fails. After
/// [`SinkError::Full`], nothing may have been added, because the same record is offered again.
pub(super) trait TransactionClient {
    /// Adds a record to the open transaction.
    fn enqueue(&mut self, sequence: Sequence, record: &Record<'_>) -> Result<(), SinkError>;

    /// Returns whether the last position must be replaced even if no record follows.
    fn is_position_outdated(&self) -> bool;

    /// Builds the position after all records accepted so far, and returns its size. The position
    /// must not change when later records are accepted, because they belong to the next transaction.
    fn capture_position(&mut self) -> Result<usize, SinkError>;

    /// Adds the captured position to the open transaction, with the number [`POSITION`].
    fn enqueue_position(&mut self) -> Result<(), SinkError>;

    /// May add the last committed position again, with the number [`REPEATED_POSITION`]. Its partition then
    /// joins the transaction together with those of the records, which saves a round trip.
    fn repeat_position(&mut self) -> Result<(), SinkError>;

    /// Has a record reported as failed, which fails the producer.
    fn reject(&mut self, sequence: Sequence, failure: DeliveryFailure);

    /// Returns whether the producer has failed. It must be true by the time a failed record is
    /// reported, so that its transaction is never committed.
    fn has_failed(&self) -> bool;

    /// Starts to commit the open transaction. No record is added until the commit has succeeded.
    fn start_commit(&mut self);

    /// Returns `true` once, when the commit has succeeded and the next transaction is open.
    fn poll_commit(&mut self) -> bool;
}

/// The phases of a transaction, in order. Only some transactions are trials.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// Records are queued until the commit interval ends. An open transaction would hide other
    /// producers' records for that time.
    Resting(Instant),
    /// Records are passed to the client as they arrive.
    Open,
    /// The transaction has a single record that may be rejected or wait for its topic. No other is
    /// accepted until it has been delivered.
    Trial,
    /// The position has been captured, and waits for the delivery of the records.
    Closed,
    /// The position has been enqueued.
    Sealed,
    /// The position has been delivered, and the commit has been requested.
    Committing,
}

/// The current transaction of a producer, and the records that wait for the next.
pub(super) struct Transactions {
    phase: Phase,
    /// The sequence numbers of the transaction's records.
    records: Range<u64>,
    /// The number of those records that have not been delivered.
    undelivered: usize,
    is_position_delivered: bool,
    /// Whether this producer has stored a position.
    has_committed: bool,
    queue: VecDeque<QueuedRecord>,
    /// The topics whose first record needs no trial.
    known_topics: HashSet<String>,
    /// The size from which the client may reject a record, which it must do before the next.
    max_queued_bytes: usize,
    /// The first and last record that the brokers have rejected.
    rejected: Option<RangeInclusive<u64>>,
    limit: SizeLimit,
    /// The size of the records that no captured position covers yet.
    uncovered_bytes: usize,
    /// The sizes of the records that the last captured position has added, and of that position.
    captured_bytes: (usize, usize),
    /// The time at which the transaction got its first record or its position.
    started_at: Option<Instant>,
    commit_interval: Duration,
    /// Whether the source is waiting for the next commit.
    is_hurried: bool,
}

impl Transactions {
    /// An upper bound of the bytes that the client adds to a record or a header.
    const OVERHEAD: usize = 128;

    pub(super) fn new(
        known_topics: HashSet<String>,
        max_record_bytes: usize,
        limit: SizeLimit,
        commit_interval: Duration,
    ) -> Self {
        Self {
            phase: Phase::Open,
            records: 0..0,
            undelivered: 0,
            is_position_delivered: false,
            has_committed: false,
            queue: VecDeque::new(),
            known_topics,
            max_queued_bytes: max_record_bytes,
            rejected: None,
            limit,
            uncovered_bytes: 0,
            captured_bytes: (0, 0),
            started_at: None,
            commit_interval,
            is_hurried: false,
        }
    }

    /// Accepts the next record. An isolated record, or the first for an unknown topic, gets a
    /// transaction of its own, so that its failure affects no other.
    ///
    /// # Errors
    /// Returns the client's errors, and [`SinkError::Full`] if the record must be offered again.
    pub(super) fn enqueue(
        &mut self,
        client: &mut impl TransactionClient,
        sequence: Sequence,
        record: &Record<'_>,
        is_isolated: bool,
    ) -> Result<(), SinkError> {
        let bytes = record.size();
        if self.uncovered_bytes > 0 && self.uncovered_bytes + bytes > self.limit.bytes() {
            return Err(SinkError::Full);
        }

        let is_trial = is_isolated || !self.known_topics.contains(record.topic);
        let is_open = self.phase == Phase::Open && self.queue.is_empty();
        if is_open && (!is_trial || self.records.is_empty()) {
            client.enqueue(sequence, record)?;
            self.on_enqueued(sequence);
            self.uncovered_bytes += bytes;
            if is_trial {
                self.phase = Phase::Trial;
                // If the trial fails, so does the producer.
                self.known_topics.insert(record.topic.to_owned());
            }
            return Ok(());
        }

        // A captured position covers every record accepted, so none may pass a trial.
        let size = bytes + Self::OVERHEAD * (record.headers.len() + 1);
        if is_trial || self.phase == Phase::Trial || size >= self.max_queued_bytes {
            return Err(SinkError::Full);
        }

        self.queue.push_back(QueuedRecord::new(sequence, record));
        self.uncovered_bytes += bytes;
        Ok(())
    }

    /// Starts the next transaction without waiting for the commit interval.
    pub(super) fn hurry(&mut self) {
        self.is_hurried = true;
    }

    fn on_enqueued(&mut self, sequence: Sequence) {
        if self.records.is_empty() {
            self.records.start = sequence.0;
            self.started_at = Some(clock::now());
        }
        self.records.end = sequence.0 + 1;
        self.undelivered += 1;
    }

    /// Takes the client's reports, and leaves those for the ack window: failures, and the deliveries
    /// of a transaction that has been committed. Returns whether one has.
    pub(super) fn advance(
        &mut self,
        client: &mut impl TransactionClient,
        reports: &mut Vec<DeliveryReport>,
    ) -> bool {
        reports.retain(|report| self.on_report(report));

        let is_committed = self.phase == Phase::Committing && client.poll_commit();
        if is_committed {
            failpoint::maybe_crash(CrashPoint::AfterCommit);
            let records = std::mem::take(&mut self.records);
            reports.extend(records.map(|number| DeliveryReport::delivered(Sequence(number))));
            self.on_committed();
        }

        if !client.has_failed() {
            self.step(client);
        }
        is_committed
    }

    /// Adjusts the size limit, and prepares for the next transaction.
    fn on_committed(&mut self) {
        if let Some(usage) = self.usage() {
            self.limit.on_committed(usage);
        }

        let started_at = self.started_at.take().unwrap_or_else(clock::now);
        self.phase = Phase::Resting(started_at + self.commit_interval);
        self.is_position_delivered = false;
        self.has_committed = true;
    }

    /// Returns whether the ack window needs the report now.
    fn on_report(&mut self, report: &DeliveryReport) -> bool {
        let Sequence(number) = report.sequence;
        match &report.outcome {
            _ if report.sequence == REPEATED_POSITION => {}
            Ok(()) if report.sequence == POSITION => self.is_position_delivered = true,
            Ok(()) => self.undelivered = self.undelivered.saturating_sub(1),
            Err(_) if report.sequence == POSITION => {}
            Err(failure) => {
                if failure.class() == ErrorClass::Poison {
                    let range = self.rejected.take().unwrap_or(number..=number);
                    self.rejected = Some(number.min(*range.start())..=number.max(*range.end()));
                }
                return true;
            }
        }
        false
    }

    /// Moves through as many phases as is possible without waiting.
    fn step(&mut self, client: &mut impl TransactionClient) {
        if let Phase::Resting(until) = self.phase {
            let is_backlog =
                self.queue.len() >= BACKLOG_RECORDS || self.uncovered_bytes >= BACKLOG_BYTES;
            if self.is_hurried || is_backlog || clock::now() >= until {
                self.phase = Phase::Open;
            }
        }

        let is_complete = match self.phase {
            Phase::Open => {
                self.release_queue(client);
                self.queue.is_empty() && (!self.records.is_empty() || client.is_position_outdated())
            }
            Phase::Trial => self.undelivered == 0,
            Phase::Resting(_) | Phase::Closed | Phase::Sealed | Phase::Committing => false,
        };
        if is_complete {
            let outcome = client.capture_position().map(|bytes| self.close(bytes));
            if is_accepted(client, POSITION, outcome) && self.should_repeat_position() {
                let outcome = client.repeat_position();
                is_accepted(client, REPEATED_POSITION, outcome);
            }
        }

        match self.phase {
            Phase::Closed if self.undelivered == 0 => self.seal(client),
            Phase::Sealed if self.is_position_delivered => {
                failpoint::maybe_crash(CrashPoint::BeforeCommit);
                client.start_commit();
                failpoint::maybe_crash(CrashPoint::DuringCommit);
                self.phase = Phase::Committing;
            }
            _ => {}
        }
    }

    /// Returns whether to repeat the last position. A quiet connector, or one with a commit
    /// interval, would gain too little for the extra record.
    fn should_repeat_position(&self) -> bool {
        self.has_committed && self.undelivered > 1 && self.commit_interval.is_zero()
    }

    /// Admits no more records to the transaction, whose position has been captured.
    fn close(&mut self, position_bytes: usize) {
        self.captured_bytes = (std::mem::take(&mut self.uncovered_bytes), position_bytes);
        self.started_at.get_or_insert_with(clock::now);
        self.phase = Phase::Closed;
        self.is_hurried = false;
    }

    /// Passes the queued records to the client, for as long as it accepts them.
    fn release_queue(&mut self, client: &mut impl TransactionClient) {
        while let Some(queued) = self.queue.front() {
            let sequence = queued.sequence;
            let outcome = queued.with_record(|record| client.enqueue(sequence, record));
            if !is_accepted(client, sequence, outcome) {
                return;
            }
            self.queue.pop_front();
            self.on_enqueued(sequence);
        }
    }

    /// Adds the position as the transaction's last record.
    fn seal(&mut self, client: &mut impl TransactionClient) {
        failpoint::maybe_crash(CrashPoint::BeforePosition);
        let outcome = client.enqueue_position();
        if is_accepted(client, POSITION, outcome) {
            self.phase = Phase::Sealed;
        }
    }

    /// Returns the number of undelivered records if the next step waits for delivery reports, which
    /// requires polling.
    pub(super) fn awaited_reports(&self) -> Option<usize> {
        (self.is_active() && self.phase != Phase::Committing).then_some(self.undelivered)
    }

    /// Returns whether a transaction is in progress.
    pub(super) fn is_active(&self) -> bool {
        self.started_at.is_some()
    }

    /// Returns the size and the age of the transaction in progress.
    pub(super) fn usage(&self) -> Option<Usage> {
        let (record_bytes, position_bytes) = match self.phase {
            Phase::Resting(_) | Phase::Open | Phase::Trial => (self.uncovered_bytes, 0),
            Phase::Closed | Phase::Sealed | Phase::Committing => self.captured_bytes,
        };
        Some(Usage {
            record_bytes,
            position_bytes,
            duration: clock::elapsed(self.started_at?),
        })
    }

    /// Returns the limit for a producer that replaces this one now.
    pub(super) fn successor_limit(&self) -> SizeLimit {
        let mut limit = self.limit;
        if let Some(usage) = self.usage() {
            limit.on_abandoned(usage);
        }
        limit
    }

    /// Returns whether the brokers have accepted every event of the transaction, so that none of
    /// them can be the cause of a failure.
    pub(super) fn has_delivered_all(&self) -> bool {
        self.undelivered == 0 && self.rejected.is_none()
    }

    /// Returns the first and last record that were rejected, if their reports have said so.
    pub(super) fn rejected(&self) -> Option<RangeInclusive<u64>> {
        self.rejected.clone()
    }
}

/// Returns whether the client has accepted a record. A refusal becomes the record's report.
fn is_accepted(
    client: &mut impl TransactionClient,
    sequence: Sequence,
    outcome: Result<(), SinkError>,
) -> bool {
    match outcome {
        Ok(()) => return true,
        Err(SinkError::Refused(failure)) => client.reject(sequence, failure),
        Err(_) => {}
    }
    false
}
