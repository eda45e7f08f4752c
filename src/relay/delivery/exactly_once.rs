//! Exactly-once delivery: records and their position are written in one transaction.
//!
//! A record counts as acknowledged only once its transaction is committed, so rules R1 and R13 need
//! nothing else. After any failure, a new producer fences the old one and reads the position.
//!
//! - `start` opens a transactional producer.
//! - `transactions` is the state machine, and `queued` holds records during a commit.
//! - `limit` keeps a transaction small enough for its timeout.
//! - `wal` tracks the position in PostgreSQL's WAL, and `wal_position` is its stored format.
//! - `rows` tracks the position of polled tables.
//! - `writer` recognises the position of another connector with the same name.

mod limit;
mod queued;
mod rows;
mod start;
mod transactions;
mod wal;
mod wal_position;
mod writer;

use std::any::Any;
use std::ops::RangeInclusive;
use std::sync::Arc;

pub(crate) use rows::{RowHistory, RowJournal, RowMark};
pub(crate) use start::Guarantee;
pub(crate) use wal::{Divergence, WalJournal, WalOrigin};
pub(crate) use writer::{WriterIdentity, namesake_warning};

use super::Delivery;
use super::connection::SinkConnection;
use crate::model::{Cause, ErrorClass, Record, Sequence};
use crate::relay::error::Failure;
use crate::sink::{
    DeliveryFailure, DeliveryReport, Reports, SinkDriver, SinkError, SinkProducer, StoredValue,
    TransactionControl,
};
use transactions::{POSITION, REPEATED_POSITION, TransactionClient, Transactions};

/// The field that marks a stored position as outboxd's, and gives its format.
const FORMAT_FIELD: &str = "outboxd_format";
const FORMAT: u64 = 1;
/// The size above which a position is not worth repeating.
const MAX_REPEATED_BYTES: usize = 1024;

/// What a source has sent, from which the position is built.
///
/// The loop tells its journal which row is the current one before it sends that row's record. After
/// a restart, the rows that the stored position covers are skipped, so a position that covers too
/// much loses events, and one that covers too little duplicates them. No method may block.
pub(crate) trait Journal: Any + Send + Sync {
    /// Records that the current row's record, or its dead letter, was accepted for sending. Every
    /// later position must cover the row for as long as the source can send it again.
    fn on_sent(&mut self, topic: &str);

    /// Records that the brokers rejected the current row's record, which was the only one that
    /// was uncommitted. The journal continues with a new producer.
    fn on_last_rejected(&mut self) {}

    /// Returns the position after the last record that was sent, which the caller must store.
    ///
    /// It must not cover a row that has only been read, and it must be a JSON object with
    /// [`FORMAT_FIELD`]. `None` fails the producer.
    fn capture_position(&mut self) -> Option<Vec<u8>>;

    /// Returns whether a position must be stored even if no record is sent. Capturing the position
    /// must reset this, because transactions are committed for as long as it is true.
    fn is_position_outdated(&self) -> bool {
        false
    }

    /// Returns whether rows were skipped that are not yet known to have been delivered. No position
    /// may be confirmed then.
    fn is_tentative(&self) -> bool {
        false
    }

    /// Returns whether the source sends a row at the same position when it sends it again. Only
    /// then does the search for a rejected event continue in the next delivery.
    fn has_stable_positions(&self) -> bool;
}

/// The journal until the source has provided its own, before which it must not send anything.
struct NoJournal;

impl Journal for NoJournal {
    fn on_sent(&mut self, _: &str) {}

    fn capture_position(&mut self) -> Option<Vec<u8>> {
        None
    }

    fn has_stable_positions(&self) -> bool {
        false
    }
}

/// The transactional side of a [`Delivery`].
pub(super) struct ExactlyOnce {
    transactions: Transactions,
    control: Box<dyn TransactionControl>,
    /// The request, from which a replacement of this producer starts.
    guarantee: Guarantee,
    /// The last position that is known to be committed.
    stored: StoredValue,
    /// The position in the current transaction.
    sealed: Vec<u8>,
    journal: Box<dyn Journal>,
}

/// The producer and the rest of an [`ExactlyOnce`], as they are lent to its state machine.
struct SinkClient<'c> {
    sink: &'c mut dyn SinkProducer,
    reports: &'c Reports,
    control: &'c mut dyn TransactionControl,
    guarantee: &'c Guarantee,
    stored: &'c mut StoredValue,
    sealed: &'c mut Vec<u8>,
    journal: &'c mut dyn Journal,
}

impl TransactionClient for SinkClient<'_> {
    fn enqueue(&mut self, sequence: Sequence, record: &Record<'_>) -> Result<(), SinkError> {
        self.sink.enqueue(sequence, record)
    }

    fn is_position_outdated(&self) -> bool {
        self.journal.is_position_outdated()
    }

    fn capture_position(&mut self) -> Result<usize, SinkError> {
        let position = self.journal.capture_position();
        *self.sealed = position
            .ok_or_else(|| restart("the source has not reported its position".to_owned()))?;

        self.guarantee.writer.sign(self.sealed);
        Ok(self.sealed.len())
    }

    fn enqueue_position(&mut self) -> Result<(), SinkError> {
        let record = position_record(self.guarantee, self.stored, self.sealed);
        self.sink.enqueue(POSITION, &record)
    }

    fn repeat_position(&mut self) -> Result<(), SinkError> {
        match &self.stored.value {
            Some(value) if value.len() <= MAX_REPEATED_BYTES => {
                let record = position_record(self.guarantee, self.stored, value);
                self.sink.enqueue(REPEATED_POSITION, &record)
            }
            _ => Ok(()),
        }
    }

    fn reject(&mut self, sequence: Sequence, failure: DeliveryFailure) {
        let outcome = Err(failure);
        self.reports.put(DeliveryReport { sequence, outcome });
    }

    fn has_failed(&self) -> bool {
        self.reports.is_finished()
    }

    fn start_commit(&mut self) {
        self.control.start_commit();
    }

    fn poll_commit(&mut self) -> bool {
        let is_committed = self.control.poll_commit();
        if is_committed {
            self.stored.value = Some(std::mem::take(self.sealed));
        }
        is_committed
    }
}

fn position_record<'r>(
    guarantee: &'r Guarantee,
    stored: &StoredValue,
    value: &'r [u8],
) -> Record<'r> {
    Record {
        topic: &guarantee.topic.name,
        partition: Some(stored.partition),
        key: Some(&guarantee.topic.key),
        value: Some(value),
        ..Record::EMPTY
    }
}

impl ExactlyOnce {
    /// Borrows the state machine, and everything else as its client.
    fn split<'c>(
        &'c mut self,
        sink: &'c mut dyn SinkProducer,
        reports: &'c Reports,
    ) -> (&'c mut Transactions, SinkClient<'c>) {
        let client = SinkClient {
            sink,
            reports,
            control: &mut *self.control,
            guarantee: &self.guarantee,
            stored: &mut self.stored,
            sealed: &mut self.sealed,
            journal: &mut *self.journal,
        };
        (&mut self.transactions, client)
    }

    /// See [`Transactions::enqueue`].
    pub(super) fn enqueue(
        &mut self,
        sink: &mut dyn SinkProducer,
        reports: &Reports,
        sequence: Sequence,
        record: &Record<'_>,
        is_isolated: bool,
    ) -> Result<(), SinkError> {
        let (transactions, mut client) = self.split(sink, reports);
        transactions.enqueue(&mut client, sequence, record, is_isolated)?;

        self.journal.on_sent(record.topic);
        Ok(())
    }

    /// See [`Transactions::advance`].
    pub(super) fn advance(
        &mut self,
        sink: &mut dyn SinkProducer,
        reports: &Reports,
        buffer: &mut Vec<DeliveryReport>,
    ) -> bool {
        if !buffer.is_empty() {
            self.control.on_reports();
        }

        let (transactions, mut client) = self.split(sink, reports);
        let is_committed = transactions.advance(&mut client, buffer);

        if is_committed && self.transactions.awaited_reports().is_some() {
            self.control.on_resumed();
        }
        if reports.is_finished() {
            self.control.diagnose();
        }
        is_committed
    }

    /// Corrects a failure that names the wrong cause. A rejection is not an event's fault if the
    /// position was rejected, and a transaction that a quota has made time out was not ended by
    /// another producer.
    pub(super) fn attribute(&self, failure: DeliveryFailure) -> DeliveryFailure {
        match failure.class() {
            ErrorClass::Poison if self.transactions.has_delivered_all() => {
                restart(format!("the position cannot be stored: {failure}"))
            }
            ErrorClass::Rewind => self.throttled_timeout().unwrap_or(failure),
            _ => failure,
        }
    }

    /// Returns the failure of a transaction that has timed out while the brokers were throttling.
    fn throttled_timeout(&self) -> Option<DeliveryFailure> {
        let timeout = self.guarantee.options.timeout;
        let usage = self
            .transactions
            .usage()
            .filter(|usage| usage.duration >= timeout)?;
        let throttle = self.control.throttle_within(usage.duration)?;

        Some(DeliveryFailure::unrelated_to_events(
            "the Kafka transaction failed",
            format!(
                "its {} bytes were not committed within transaction.timeout.ms ({}), and {throttle}; \
                 retrying with smaller transactions; if this repeats, raise the quota or the timeout",
                usage.record_bytes,
                timeout.as_millis()
            ),
            ErrorClass::Rewind,
            Cause::BrokerThrottling,
        ))
    }

    /// Passes what this producer has learned about the size of transactions on to the next.
    pub(super) fn pass_on_limit(&self, guarantee: &mut Guarantee) {
        guarantee.limit = self.transactions.successor_limit();
    }

    /// See [`Transactions::rejected`].
    pub(super) fn rejected(&self) -> Option<RangeInclusive<u64>> {
        self.transactions.rejected()
    }

    /// Opens a producer that continues the journal, after the only uncommitted record was rejected.
    ///
    /// # Errors
    /// Fails if it cannot start, or another instance has stored a position since the last commit.
    pub(super) async fn replace(
        &mut self,
        driver: &Arc<dyn SinkDriver>,
    ) -> Result<SinkConnection, Failure> {
        self.guarantee.limit = self.transactions.successor_limit();

        let mut fenced = self.guarantee.start(driver).await?;
        if let Some(next) = &mut fenced.exactly_once
            && next.stored == self.stored
        {
            self.journal.on_last_rejected();
            std::mem::swap(&mut self.journal, &mut next.journal);
            return Ok(fenced);
        }

        let reason = "the stored position has changed".to_owned();
        Err(SinkError::Refused(restart(reason)).into())
    }

    /// Aborts the open transaction, if possible.
    pub(super) async fn abort(self) {
        self.control.abort().await;
    }
}

impl Delivery {
    fn exactly_once(&self) -> Option<&ExactlyOnce> {
        self.connection.exactly_once.as_deref()
    }

    /// Returns whether records are written in transactions.
    pub(crate) fn is_transactional(&self) -> bool {
        self.exactly_once().is_some()
    }

    /// Gives a transactional delivery the journal that `resume` creates from the stored position.
    pub(crate) fn start_journal<J: Journal>(
        &mut self,
        resume: impl FnOnce(Option<&[u8]>) -> Result<J, Failure>,
    ) -> Result<(), Failure> {
        if let Some(exactly_once) = &mut self.connection.exactly_once {
            exactly_once.journal = Box::new(resume(exactly_once.stored.value.as_deref())?);
        }
        Ok(())
    }

    /// Returns the journal to the loop that has started it.
    pub(crate) fn journal<J: Journal>(&mut self) -> Option<&mut J> {
        let journal: &mut dyn Any = &mut *self.connection.exactly_once.as_mut()?.journal;
        journal.downcast_mut()
    }

    /// Returns whether a Kafka transaction is in progress, or is due because of an outdated position.
    pub(crate) fn has_transaction(&self) -> bool {
        self.exactly_once().is_some_and(|state| {
            state.transactions.is_active() || state.journal.is_position_outdated()
        })
    }

    /// See [`Transactions::awaited_reports`].
    pub(super) fn reports_before_commit(&self) -> Option<usize> {
        self.exactly_once()?.transactions.awaited_reports()
    }

    /// Starts the next Kafka transaction without waiting for the commit interval, because the source
    /// cannot continue before it is committed.
    pub(crate) fn hurry(&mut self) {
        if let Some(exactly_once) = &mut self.connection.exactly_once {
            exactly_once.transactions.hurry();
        }
    }

    /// See [`Journal::is_tentative`].
    pub(super) fn is_tentative(&self) -> bool {
        self.exactly_once()
            .is_some_and(|state| state.journal.is_tentative())
    }

    /// Returns whether the next delivery can continue this one's isolation. It must, because a
    /// transactional delivery ends with every attempt.
    pub(super) fn passes_on_isolation(&self) -> bool {
        self.exactly_once()
            .is_some_and(|state| state.journal.has_stable_positions())
    }
}

/// Returns a failure after which delivery restarts from the stored position.
fn restart(reason: String) -> DeliveryFailure {
    let summary = "exactly-once delivery is interrupted";
    DeliveryFailure::unrelated_to_events(
        summary,
        reason,
        ErrorClass::Rewind,
        Cause::ExactlyOnceFailed,
    )
}

/// Returns a failure that an operator must resolve.
fn refusal(reason: String) -> Failure {
    let summary = "cannot deliver exactly once";
    let failure = DeliveryFailure::unrelated_to_events(
        summary,
        reason,
        ErrorClass::Fatal,
        Cause::ExactlyOnceFailed,
    );
    SinkError::Refused(failure).into()
}

/// Returns whether this offset is a position of exactly-once delivery.
pub(crate) fn is_exactly_once_position(value: &[u8]) -> bool {
    let value = serde_json::from_slice::<serde_json::Value>(value);
    value.is_ok_and(|value| value.get(FORMAT_FIELD).is_some())
}

/// Parses a position that outboxd has written.
///
/// # Errors
/// Fails if this version does not know the format. Ignoring the position would cause duplicates.
fn parse_own_position<T: serde::de::DeserializeOwned>(value: &[u8]) -> Result<T, Failure> {
    let value = serde_json::from_slice::<serde_json::Value>(value).ok();
    let value = value.filter(|value| value.get(FORMAT_FIELD) == Some(&FORMAT.into()));
    let position = value.and_then(|value| serde_json::from_value(value).ok());
    position.ok_or_else(|| {
        refusal(
            "the stored position is damaged, or was written by a newer version of outboxd; upgrade \
             outboxd, or set offsets.storage.topic to a new topic, which can cause duplicates once"
                .to_owned(),
        )
    })
}
