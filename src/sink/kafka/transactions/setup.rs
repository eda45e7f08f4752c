//! The start of a transactional producer.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use foldhash::HashSet;
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::metadata::Metadata;
use rdkafka::producer::Producer;

use super::{CALL_TIMEOUT, KafkaTransactions, is_retriable};
use crate::sink::kafka::KafkaProducer;
use crate::sink::kafka::blocking::run_blocking;
use crate::sink::kafka::errors::transaction_error_parts;
use crate::sink::kafka::inspect::{fetch_broker_setting, wait_for_token};
use crate::sink::{BrokerError, KafkaOptions, TransactionOptions, TransactionSetupError};

/// The timeout for each step of the start.
pub(super) const SETUP_TIMEOUT: Duration = Duration::from_secs(15);
/// The time after which a missing coordinator is investigated.
const COORDINATOR_TIMEOUT: Duration = Duration::from_secs(3);
const STATE_TOPIC: &str = "__transaction_state";
const REPLICATION_FACTOR: &str = "transaction.state.log.replication.factor";

/// What the brokers' metadata shows.
struct Cluster {
    brokers: Vec<i32>,
    topics: HashSet<String>,
    /// Whether a partition has a replica on a broker that is not running.
    has_offline_broker: bool,
}

impl Cluster {
    fn new(metadata: &Metadata) -> Self {
        let brokers: Vec<i32> = metadata.brokers().iter().map(|it| it.id()).collect();
        let topics = || metadata.topics().iter().filter(|it| it.error().is_none());
        let partitions = topics().flat_map(|topic| topic.partitions());
        let mut replicas = partitions.flat_map(|partition| partition.replicas());
        Self {
            has_offline_broker: replicas.any(|id| !brokers.contains(id)),
            topics: topics().map(|topic| topic.name().to_owned()).collect(),
            brokers,
        }
    }
}

impl KafkaTransactions {
    /// Fences earlier producers and opens a transaction. Returns the topics that exist.
    pub(super) async fn initialise(&mut self) -> Result<HashSet<String>, TransactionSetupError> {
        wait_for_token(&self.client_settings).await?;
        // Without a connection, the client would look for the coordinator only half a second later.
        let list = |producer: &KafkaProducer| {
            let metadata = producer.client().fetch_metadata(None, CALL_TIMEOUT * 5)?;
            Ok(Cluster::new(&metadata))
        };
        let cluster = self.repeat(SETUP_TIMEOUT, |_| true, list).await?;
        let cluster = cluster.map_err(|error| self.explain(&error))?;
        let init = |producer: &KafkaProducer| {
            producer.init_transactions(CALL_TIMEOUT)?;
            producer.begin_transaction()
        };
        let mut outcome = self.repeat(COORDINATOR_TIMEOUT, is_retriable, init).await?;
        if outcome.as_ref().is_err_and(is_retriable) {
            self.check_cluster_size(&cluster).await?;
            outcome = self.repeat(SETUP_TIMEOUT, is_retriable, init).await?;
        }
        outcome.map_err(|error| self.explain(&error))?;
        self.has_fenced = true;
        Ok(cluster.topics)
    }

    /// Repeats a blocking call on another thread for as long as it may be retried.
    pub(super) async fn repeat<T: Send + 'static>(
        &self,
        timeout: Duration,
        may_retry: fn(&KafkaError) -> bool,
        call: impl Fn(&KafkaProducer) -> Result<T, KafkaError> + Send + 'static,
    ) -> Result<Result<T, KafkaError>, BrokerError> {
        let producer = Arc::clone(&self.producer);
        let deadline = Instant::now() + timeout;
        run_blocking(move |is_cancelled: &AtomicBool| {
            loop {
                // Polling serves the token and error callbacks.
                producer.poll(Duration::from_millis(1));
                let outcome = call(&producer);
                let is_over = is_cancelled.load(Ordering::Relaxed) || Instant::now() >= deadline;
                if is_over || !outcome.as_ref().is_err_and(may_retry) {
                    return outcome;
                }
            }
        })
        .await
    }

    /// Fails if the cluster has too few brokers ever to create its transaction log. It then only
    /// reports that no coordinator is available, as it does during a restart.
    async fn check_cluster_size(&self, cluster: &Cluster) -> Result<(), TransactionSetupError> {
        let is_conclusive = !cluster.has_offline_broker && !cluster.topics.contains(STATE_TOPIC);
        let Some(broker) = cluster.brokers.first().filter(|_| is_conclusive) else {
            return Ok(());
        };
        let settings = &self.client_settings;
        let factor =
            fetch_broker_setting(settings, *broker, REPLICATION_FACTOR, COORDINATOR_TIMEOUT);
        let count = cluster.brokers.len();
        match factor.await.filter(|factor: &usize| *factor > count) {
            None => Ok(()),
            Some(factor) => Err(TransactionSetupError::Unsupported(format!(
                "the cluster cannot store transactions, because {REPLICATION_FACTOR} is {factor} and the \
                 number of brokers is {count}; set it and transaction.state.log.min.isr to {count} on the brokers"
            ))),
        }
    }

    fn explain(&self, error: &KafkaError) -> TransactionSetupError {
        use RDKafkaErrorCode::*;
        let (code, reason) = transaction_error_parts(error);
        let id = &self.options.id;
        match code {
            TransactionalIdAuthorizationFailed | ClusterAuthorizationFailed => {
                TransactionSetupError::Denied(format!(
                    "the Kafka client is not authorised to use transactional ID {id}; grant it Write and \
                     Describe on that ID"
                ))
            }
            UnsupportedFeature
            | UnsupportedVersion
            | UnsupportedForMessageFormat
            | InvalidRequest => TransactionSetupError::Unsupported(format!(
                "the brokers do not support transactions ({reason}); use Kafka 2.5 or newer, or the Premium \
                 or Dedicated tier of Event Hubs"
            )),
            InvalidTransactionTimeout => TransactionSetupError::Unsupported(format!(
                "the brokers do not allow transactions of {} ms; set the producer's transaction.timeout.ms to \
                 at most their transaction.max.timeout.ms",
                self.options.timeout.as_millis()
            )),
            _ => TransactionSetupError::Transient(match self.reports.connection_error() {
                Some(cause) => format!("no broker is reachable: {cause}"),
                None => format!(
                    "the transaction coordinator is unavailable ({reason}); check that enough brokers are \
                     running for {REPLICATION_FACTOR} and transaction.state.log.min.isr"
                ),
            }),
        }
    }
}

/// Tests whether the brokers allow transactions. This fences any producer that has the same ID.
pub(in crate::sink::kafka) async fn probe_transactions(
    kafka: &KafkaOptions,
    options: &TransactionOptions,
) -> Result<(), TransactionSetupError> {
    let (sink, mut transactions) = KafkaTransactions::open(kafka, options, Arc::default())
        .map_err(|error| TransactionSetupError::Transient(error.to_string()))?;
    let outcome = transactions.initialise().await;
    run_blocking(move |_| drop((sink, transactions))).await?;
    outcome.map(drop)
}
