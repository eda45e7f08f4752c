//! The transactions of a Kafka producer, for exactly-once delivery.
//!
//! - `setup` fences earlier producers, and tells a refusal from a transient error.
//! - `lookups` recognises brokers that refuse transactions by closing the connection.
//! - `pause` chooses the time between a commit and the next transaction.
//! - `position_topic` reads, creates and tests the topic that stores the position.

pub(super) mod lookups;
mod pause;
mod position_topic;
mod setup;

use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use foldhash::HashSet;
use rdkafka::error::KafkaError;
use rdkafka::producer::{Producer, PurgeConfig};
use tokio::sync::oneshot::{self, error::TryRecvError};

pub(super) use setup::probe_transactions;

use super::access::KafkaClientSettings;
use super::{KafkaProducer, Librdkafka, OrderedProducer, settings};
use crate::sink::{
    DeliveryFailure, KafkaOptions, PositionTopic, Reports, SinkError, StoredValue,
    TransactionControl, TransactionOptions, TransactionSetupError,
};
use pause::CommitPause;

/// The timeout of one blocking call. The client continues a call that has timed out when it is
/// repeated, so this only limits the delay of a cancellation.
const CALL_TIMEOUT: Duration = Duration::from_millis(200);
/// The time for aborting a transaction when its producer is closed. Otherwise the transaction ends
/// when the next producer fences it, or when it times out.
const ABORT_TIMEOUT: Duration = Duration::from_secs(1);

/// The control over a Kafka producer's transactions. An empty one does not exist on the brokers.
pub(super) struct KafkaTransactions {
    producer: Arc<KafkaProducer>,
    reports: Arc<Reports>,
    client_settings: KafkaClientSettings,
    kafka: KafkaOptions,
    options: TransactionOptions,
    /// The channel for the result of the commit in progress. Dropping it cancels the commit's thread.
    commit: Option<oneshot::Receiver<Result<(), KafkaError>>>,
    pause: CommitPause,
    /// The start of a transaction that followed the pause at once, until its first report.
    resumed_at: Option<Instant>,
    has_fenced: bool,
    /// The number of brokers, once the producer has fenced.
    broker_count: usize,
}

impl KafkaTransactions {
    /// Opens a sink that writes in transactions. It affects no other producer yet.
    ///
    /// # Errors
    /// Fails if the settings are invalid.
    pub(super) fn open(
        kafka: &KafkaOptions,
        options: &TransactionOptions,
        reports: Arc<Reports>,
    ) -> Result<(OrderedProducer<Librdkafka>, Self), SinkError> {
        let sink = OrderedProducer::open(kafka, Some(options), Arc::clone(&reports))?;
        let transactions = Self {
            producer: Arc::clone(&sink.client().producer),
            reports,
            client_settings: sink.client().settings.clone(),
            kafka: kafka.clone(),
            options: options.clone(),
            commit: None,
            pause: CommitPause::default(),
            resumed_at: None,
            has_fenced: false,
            broker_count: 0,
        };
        Ok((sink, transactions))
    }

    fn abort_blocking(self) {
        if !self.has_fenced || self.commit.is_some() {
            return;
        }
        let producer = &self.producer;
        producer.purge(PurgeConfig::default().queue().inflight());
        // The client aborts only after the reports of the purged records have been collected.
        let deadline = Instant::now() + ABORT_TIMEOUT;
        while producer.in_flight_count() > 0 && Instant::now() < deadline {
            producer.poll(Duration::from_millis(1));
        }
        let remaining = deadline.saturating_duration_since(Instant::now());
        if let Err(error) = producer.abort_transaction(remaining) {
            tracing::debug!("Could not abort the Kafka transaction: {error}.");
        }
    }
}

#[async_trait]
impl TransactionControl for KafkaTransactions {
    async fn fence(&mut self) -> Result<HashSet<String>, TransactionSetupError> {
        self.initialise().await
    }

    async fn load_position(
        &self,
        topic: &PositionTopic,
    ) -> Result<StoredValue, TransactionSetupError> {
        self.read_or_create(topic).await
    }

    async fn rewrite_position(
        &self,
        topic: &PositionTopic,
        stored: &StoredValue,
    ) -> Result<(), TransactionSetupError> {
        self.commit_position(topic, stored).await
    }

    fn max_record_bytes(&self) -> usize {
        settings::max_message_bytes(&self.client_settings.config)
    }

    fn start_commit(&mut self) {
        let (sender, result) = oneshot::channel();
        let (producer, reports) = (Arc::clone(&self.producer), Arc::clone(&self.reports));
        let pause = self.pause.choose();
        tokio::task::spawn_blocking(move || {
            let outcome = loop {
                match producer.commit_transaction(CALL_TIMEOUT) {
                    Err(error) if is_retriable(&error) && !sender.is_closed() => {}
                    outcome => break outcome,
                }
            };
            if outcome.is_ok() {
                std::thread::sleep(pause);
                if let Err(error) = producer.begin_transaction() {
                    reports.fail_producer(DeliveryFailure::from_transaction_error(&error));
                }
            }
            let _ = sender.send(outcome);
            reports.wake();
        });
        self.commit = Some(result);
    }

    fn poll_commit(&mut self) -> bool {
        let Some(commit) = &mut self.commit else {
            return false;
        };
        let outcome = match commit.try_recv() {
            Err(TryRecvError::Empty) => return false,
            Err(TryRecvError::Closed) => Err(KafkaError::Canceled),
            Ok(outcome) => outcome,
        };
        self.commit = None;
        if let Err(error) = &outcome {
            let failure = DeliveryFailure::from_transaction_error(error);
            self.reports.fail_producer(failure);
        }
        outcome.is_ok()
    }

    fn on_resumed(&mut self) {
        self.resumed_at = Some(Instant::now());
    }

    fn on_reports(&mut self) {
        if let Some(resumed_at) = self.resumed_at.take() {
            self.pause.record(resumed_at.elapsed());
        }
    }

    /// The records of a failed transaction only report that they were purged.
    fn diagnose(&self) {
        // The client has no query for its state, but returns the cause from any call.
        if self.commit.is_none()
            && let Err(error) = self.producer.begin_transaction()
            && matches!(&error, KafkaError::Transaction(it) if it.txn_requires_abort() || it.is_fatal())
        {
            let failure = DeliveryFailure::from_transaction_error(&error);
            self.reports.fail_producer(failure);
        }
    }

    fn throttle_within(&self, period: Duration) -> Option<String> {
        let throttles = self.producer.context().throttles();
        throttles
            .within(period, Instant::now())
            .map(ToString::to_string)
    }

    async fn abort(self: Box<Self>) {
        // The next producer aborts the transaction if this fails.
        let _ = tokio::task::spawn_blocking(move || self.abort_blocking()).await;
    }
}

/// Returns whether repeating the call continues it.
fn is_retriable(error: &KafkaError) -> bool {
    match error {
        KafkaError::Transaction(error) => error.is_retriable(),
        error => matches!(error, KafkaError::Flush(_)),
    }
}
