//! Exactly-once delivery: records and their position are written in one transaction.
//!
//! A record counts as acknowledged only once its transaction is committed, so rules R1 and R13 need
//! nothing else. After any failure, a new producer fences the old one and reads the position.
//!
//! - `start` opens a transactional producer, or falls back to at-least-once delivery.
//! - `transactions` is the state machine, and `queued` holds records during a commit.
//! - `wal` tracks the position in PostgreSQL's WAL, and `wal_position` is its stored format.
//! - `rows` tracks the position of polled tables.
//! - `writer` recognises the position of another connector with the same name.

mod queued;
mod rows;
mod start;
mod transactions;
mod wal;
mod wal_position;
mod writer;

use std::ops::RangeInclusive;
use std::sync::Arc;

pub(crate) use rows::{RowHistory, RowJournal};
pub(super) use start::FencedSink;
pub(crate) use start::Guarantee;
pub(crate) use wal::{Divergence, WalJournal, WalOrigin};
pub(crate) use writer::{Writer, namesake_warning};

use super::Delivery;
use crate::model::{Cause, ErrorClass, OutgoingRecord, Sequence};
use crate::relay::error::Failure;
use crate::sink::{
    DeliveryFailure, DeliveryReport, Reports, SinkDriver, SinkError, SinkProducer, StoredValue,
    TransactionControl,
};
use transactions::{Client, POSITION, Transactions};

/// The field that marks a stored position as outboxd's, and gives its format.
const FORMAT_FIELD: &str = "outboxd_format";
const FORMAT: u64 = 1;

/// What a source has sent, from which the position is built.
pub(crate) enum Journal {
    /// The source has not provided its journal yet, and must not send anything.
    None,
    Wal(Box<WalJournal>),
    Rows(Box<RowJournal>),
}

impl Journal {
    fn is_position_outdated(&self) -> bool {
        matches!(self, Self::Rows(journal) if journal.is_position_outdated())
    }
}

/// The transactional side of a [`Delivery`].
pub(crate) struct ExactlyOnce {
    transactions: Transactions,
    control: Box<dyn TransactionControl>,
    /// The request, from which a replacement of this producer starts.
    guarantee: Guarantee,
    /// The last position that is known to be committed.
    stored: StoredValue,
    /// The position in the current transaction.
    sealed: Vec<u8>,
    pub(crate) journal: Journal,
}

struct SinkClient<'c> {
    sink: &'c mut dyn SinkProducer,
    reports: &'c Reports,
    control: &'c mut dyn TransactionControl,
    guarantee: &'c Guarantee,
    stored: &'c mut StoredValue,
    sealed: &'c mut Vec<u8>,
    journal: &'c mut Journal,
}

impl Client for SinkClient<'_> {
    fn enqueue(
        &mut self,
        sequence: Sequence,
        record: &OutgoingRecord<'_>,
    ) -> Result<(), SinkError> {
        self.sink.enqueue(sequence, record)
    }

    fn is_position_outdated(&self) -> bool {
        self.journal.is_position_outdated()
    }

    fn capture_position(&mut self) -> Result<(), SinkError> {
        let position = match self.journal {
            Journal::None => None,
            Journal::Wal(journal) => journal.position(),
            Journal::Rows(journal) => Some(journal.capture_position()),
        };
        let missing = || "the source has not reported its position".to_owned();
        *self.sealed = position.ok_or_else(|| restart(missing()))?;
        self.guarantee.writer.sign(self.sealed);
        Ok(())
    }

    fn enqueue_position(&mut self) -> Result<(), SinkError> {
        let record = OutgoingRecord {
            topic: &self.guarantee.topic.name,
            partition: Some(self.stored.partition),
            timestamp: None,
            key: Some(&self.guarantee.topic.key),
            value: Some(self.sealed),
            headers: &[],
        };
        self.sink.enqueue(POSITION, &record)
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

impl ExactlyOnce {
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
            journal: &mut self.journal,
        };
        (&mut self.transactions, client)
    }

    /// See [`Transactions::enqueue`].
    pub(super) fn enqueue(
        &mut self,
        (sink, reports): (&mut dyn SinkProducer, &Reports),
        sequence: Sequence,
        record: &OutgoingRecord<'_>,
        is_suspect: bool,
    ) -> Result<(), SinkError> {
        let (transactions, mut client) = self.split(sink, reports);
        transactions.enqueue(&mut client, sequence, record, is_suspect)?;
        match &mut self.journal {
            Journal::None => {}
            Journal::Wal(journal) => journal.on_sent(),
            Journal::Rows(journal) => journal.on_sent(record.topic),
        }
        Ok(())
    }

    /// See [`Transactions::advance`].
    pub(super) fn advance(
        &mut self,
        (sink, reports): (&mut dyn SinkProducer, &Reports),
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

    /// Keeps an event from being blamed if it is the position that was rejected.
    pub(super) fn attribute(&self, failure: DeliveryFailure) -> DeliveryFailure {
        match failure.class() == ErrorClass::Poison && self.transactions.has_delivered_all() {
            true => restart(format!("the position cannot be stored: {failure}")),
            false => failure,
        }
    }

    /// See [`Transactions::awaited_reports`].
    pub(super) fn awaited_reports(&self) -> Option<usize> {
        self.transactions.awaited_reports()
    }

    /// See [`Transactions::rejected`].
    pub(super) fn rejected(&self) -> Option<RangeInclusive<u64>> {
        self.transactions.rejected()
    }

    /// Returns the last position that is known to be committed.
    pub(crate) fn stored_position(&self) -> Option<&[u8]> {
        self.stored.value.as_deref()
    }

    /// Opens a producer that continues the journal, after the only uncommitted record was rejected.
    ///
    /// # Errors
    /// Fails if it cannot start, or another instance has stored a position since the last commit.
    pub(super) async fn replace(
        &mut self,
        options: &Arc<dyn SinkDriver>,
    ) -> Result<FencedSink, Failure> {
        let fenced = self.guarantee.start(options).await?;
        let Some(mut fenced) = fenced.filter(|it| it.exactly_once.stored == self.stored) else {
            let reason = "the stored position has changed".to_owned();
            return Err(SinkError::Refused(restart(reason)).into());
        };
        let mut journal = std::mem::replace(&mut self.journal, Journal::None);
        if let Journal::Rows(journal) = &mut journal {
            journal.on_last_rejected();
        }
        fenced.exactly_once.journal = journal;
        Ok(fenced)
    }

    /// Aborts the open transaction, if possible.
    pub(super) async fn abort(self) {
        self.control.abort().await;
    }
}

impl Delivery {
    /// Returns the journal if events from the WAL are delivered exactly once.
    pub(crate) fn wal_journal(&mut self) -> Option<&mut WalJournal> {
        match &mut self.exactly_once.as_mut()?.journal {
            Journal::Wal(journal) => Some(journal),
            Journal::None | Journal::Rows(_) => None,
        }
    }

    /// Returns the journal if polled rows are delivered exactly once.
    pub(crate) fn row_journal(&mut self) -> Option<&mut RowJournal> {
        match &mut self.exactly_once.as_mut()?.journal {
            Journal::Rows(journal) => Some(journal),
            Journal::None | Journal::Wal(_) => None,
        }
    }

    /// Returns whether a Kafka transaction is in progress, or is due because of an outdated position.
    pub(crate) fn has_transaction(&self) -> bool {
        let exactly_once = self.exactly_once.as_ref();
        exactly_once
            .is_some_and(|it| it.transactions.is_active() || it.journal.is_position_outdated())
    }

    /// See [`WalJournal::is_tentative`].
    pub(super) fn is_tentative(&mut self) -> bool {
        self.wal_journal().is_some_and(|it| it.is_tentative())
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

/// Returns whether outboxd has written this position, as opposed to Debezium.
pub(crate) fn is_own_position(value: &[u8]) -> bool {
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
