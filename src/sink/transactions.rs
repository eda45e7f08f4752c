//! The interface of a sink's transactions, which exactly-once delivery needs.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use foldhash::HashSet;

use super::{BrokerError, Reports, SinkError, SinkProducer};
use crate::model::finding::Finding;
use crate::model::{Cause, Fix, advice};

/// A producer that writes in transactions, and the control over them.
pub(crate) type TransactionalProducer = (Box<dyn SinkProducer>, Box<dyn TransactionControl>);

/// A sink that can write records and their position atomically.
///
/// The relay skips the events that the stored position covers (rule R4). An implementation must
/// therefore never return a position whose transaction is open or was aborted, and must fail if it
/// cannot tell. Its producers have all the obligations of a [`SinkProducer`], except that a
/// delivered record is stored for good only once its transaction is committed.
#[async_trait]
pub(crate) trait TransactionalSink: Send + Sync {
    /// Opens a producer. It affects no other producer yet.
    ///
    /// # Errors
    /// Fails if the settings are invalid.
    fn open_transactional(
        &self,
        options: &TransactionOptions,
        reports: Arc<Reports>,
    ) -> Result<TransactionalProducer, SinkError>;

    /// Tests what transactions need, for `outboxd check`. Stores nothing, and does not use the
    /// connector's transactional ID, which would fence a running instance.
    async fn check_transactions(
        &self,
        options: &TransactionOptions,
        topic: &PositionTopic,
        is_own_position: for<'v> fn(&'v [u8]) -> bool,
    ) -> TransactionEvidence;
}

/// The control over one producer's transactions. Once it has [fenced](Self::fence) earlier
/// producers, a transaction is open except during a commit.
///
/// An implementation must guarantee the following:
///
/// - **Fencing is final.** Once it has succeeded, no earlier producer with this ID can commit, so
///   a position that is loaded afterwards cannot change behind the relay's back.
/// - **A transaction is atomic.** Consumers of committed records see all its records, including the
///   position, or none.
/// - **A commit is reported only when it is certain,** because the relay then treats its records as
///   acknowledged (rule R1). An unknown result fails the producer.
/// - **Starting and polling a commit do not block,** because they run on the relay's thread.
#[async_trait]
pub(crate) trait TransactionControl: Send + Sync {
    /// Ends the transaction of any earlier producer with this ID, keeps that producer from writing
    /// again, and opens a transaction. Returns the names of the topics that exist.
    async fn fence(&mut self) -> Result<HashSet<String>, TransactionSetupError>;

    /// Reads the position, and creates its topic if that is missing.
    async fn load_position(
        &self,
        topic: &PositionTopic,
    ) -> Result<StoredValue, TransactionSetupError>;

    /// Tests the permission to store a position, by committing the stored value again.
    async fn rewrite_position(
        &self,
        topic: &PositionTopic,
        stored: &StoredValue,
    ) -> Result<(), TransactionSetupError>;

    /// Returns the size above which the client rejects a record.
    fn max_record_bytes(&self) -> usize;

    /// Starts to commit the open transaction, whose records must all have been delivered. The relay
    /// is woken when the result is known, and the next transaction can begin.
    fn start_commit(&mut self);

    /// Returns `true` once, when the commit has succeeded. Any other result fails the producer, and
    /// only the stored position can then tell whether the transaction was committed.
    fn poll_commit(&mut self) -> bool;

    /// Records that records were waiting when the last commit ended, and have been enqueued.
    fn on_resumed(&mut self) {}

    /// Records that delivery reports have arrived.
    fn on_reports(&mut self) {}

    /// Reports why the client has given up the open transaction, if its records do not.
    fn diagnose(&self) {}

    /// Describes the latest throttle that a broker has imposed within this time before now.
    fn throttle_within(&self, period: Duration) -> Option<String>;

    /// Tries to abort the open transaction, which would hide later records from consumers.
    ///
    /// This ends the producer. A late abort request could otherwise discard acknowledged records of
    /// its next transaction, but the next producer's epoch invalidates it.
    async fn abort(self: Box<Self>);
}

/// The settings for writing in transactions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct TransactionOptions {
    pub(crate) id: String,
    /// The time after which the broker aborts an open transaction.
    pub(crate) timeout: Duration,
    /// The minimum time between the starts of two transactions, unless there is a backlog.
    pub(crate) commit_interval: Duration,
    /// Whether the brokers are an Event Hubs namespace, whose tier may have no transactions.
    pub(crate) is_event_hubs: bool,
}

impl TransactionOptions {
    pub(crate) const DEFAULT_TIMEOUT: Duration = Duration::from_secs(60);
    pub(crate) const COMMIT_INTERVAL: &str = "outboxd.exactly.once.commit.interval.ms";

    /// Returns the default settings for this transactional ID.
    #[cfg(test)]
    pub(crate) fn new(id: String) -> Self {
        Self {
            id,
            timeout: Self::DEFAULT_TIMEOUT,
            commit_interval: Duration::ZERO,
            is_event_hubs: false,
        }
    }
}

/// The topic and key under which one connector's position is stored.
#[derive(Debug, Clone)]
pub(crate) struct PositionTopic {
    pub(crate) name: String,
    pub(crate) key: Vec<u8>,
}

/// The partition of a key, and its latest committed value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct StoredValue {
    pub(crate) partition: i32,
    pub(crate) value: Option<Vec<u8>>,
}

/// The reason that a transactional producer cannot start. The text includes the fix.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum TransactionSetupError {
    /// The client lacks a permission.
    #[error("{0}")]
    Denied(String),
    /// The brokers cannot provide what is needed, with any permissions.
    #[error("{0}")]
    Unsupported(String),
    /// Another attempt may succeed.
    #[error("{0}")]
    Transient(String),
}

impl TransactionSetupError {
    /// Returns the reason for which a connector waits, if it has no other store for its position.
    pub(crate) fn to_finding(&self) -> Finding {
        let text = self.to_string();
        let fix = "check the connection to the brokers";
        let (reason, fix) = text.split_once("; ").unwrap_or((&text, fix));
        let (fix, cause) = match self {
            Self::Transient(_) => (fix.to_owned(), Cause::BrokerUnavailable),
            Self::Denied(_) | Self::Unsupported(_) => (
                format!("store it in the database instead (outboxd.position.table), or {fix}"),
                Cause::DestinationUnavailable,
            ),
        };
        let reason = format!("The position is unavailable: {reason}.");
        Finding::wait(reason, advice(fix)).with_cause(cause)
    }
}

impl From<BrokerError> for TransactionSetupError {
    fn from(error: BrokerError) -> Self {
        Self::Transient(error.to_string())
    }
}

/// What [`TransactionalSink::check_transactions`] has shown. Each text is a clause.
#[derive(Default)]
pub(crate) struct TransactionEvidence {
    /// The reasons why exactly-once delivery is certainly unavailable, each with its fix.
    pub(crate) obstacles: Vec<(String, Fix)>,
    /// The reasons why its availability is unknown, such as a test that could not be completed.
    pub(crate) doubts: Vec<(String, Fix)>,
    /// An open reader, if the topic that stores the position can be read.
    pub(crate) position_reader: Option<super::TopicReader>,
    /// The topic on which a permission could not be tested.
    pub(crate) untested_topic: Option<String>,
    pub(crate) findings: Vec<Finding>,
}

impl TransactionEvidence {
    /// The reason why nothing could be tested. The check of the sink reports the details.
    pub(crate) const UNAVAILABLE: &str = "Kafka is unavailable";

    pub(crate) fn add_error(&mut self, error: &TransactionSetupError) {
        use TransactionSetupError::{Denied, Transient, Unsupported};
        let text = error.to_string();
        let (reason, fix) = text.rsplit_once("; ").unwrap_or((&text, "check again"));
        let entry = (reason.to_owned(), advice(fix));
        match error {
            Denied(_) | Unsupported(_) => self.obstacles.push(entry),
            Transient(_) => self.doubts.push(entry),
        }
    }
}
