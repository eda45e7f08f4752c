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
use crate::sink::kafka::admin::AdminConnection;
use crate::sink::kafka::blocking::{
    CONNECTING_TIMEOUT, is_unanswered, retry_timeout, run_blocking,
};
use crate::sink::kafka::errors::transaction_error_parts;
use crate::sink::kafka::inspect::{fetch_broker_setting, wait_for_token};
use crate::sink::{BrokerError, KafkaOptions, TransactionOptions, TransactionSetupError};

/// The timeout for each step of the start.
pub(super) const SETUP_TIMEOUT: Duration = Duration::from_secs(15);
/// The timeout for listing all topics once a broker is connected, which is slow on a large cluster.
pub(super) const LISTING_TIMEOUT: Duration = Duration::from_secs(60);
/// The interval between the tests of whether the brokers answer other clients.
const WITNESS_INTERVAL: Duration = Duration::from_secs(1);
const WITNESS_TIMEOUT: Duration = Duration::from_secs(5);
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
        let cluster = self.list_topics().await?;
        let init = |producer: &KafkaProducer| {
            producer.init_transactions(CALL_TIMEOUT)?;
            producer.begin_transaction()
        };
        let mut outcome = self.repeat(COORDINATOR_TIMEOUT, is_retriable, init).await?;
        if outcome.as_ref().is_err_and(is_retriable) {
            self.check_cluster_size(&cluster).await?;
            let mut retry = std::pin::pin!(self.repeat(SETUP_TIMEOUT, is_retriable, init));
            let has_witness;
            (outcome, has_witness) = tokio::select! {
                biased;
                () = self.watch_namespace() => (retry.await?, false),
                retried = &mut retry => (retried?, true),
            };
            if outcome.as_ref().is_err_and(is_retriable)
                && self.producer.context().are_lookups_dropped()
            {
                return Err(dropped_lookups(has_witness));
            }
        }
        outcome.map_err(|error| self.explain(&error))?;
        (self.has_fenced, self.broker_count) = (true, cluster.brokers.len());
        Ok(cluster.topics)
    }

    async fn list_topics(&self) -> Result<Cluster, TransactionSetupError> {
        let (producer, started_at) = (Arc::clone(&self.producer), Instant::now());
        let listing = run_blocking(move |is_cancelled| {
            let mut timeout = CONNECTING_TIMEOUT;
            loop {
                // Polling serves the token and error callbacks.
                producer.poll(Duration::from_millis(1));
                let error = match producer.client().fetch_metadata(None, timeout) {
                    Ok(metadata) => return Ok(Cluster::new(&metadata)),
                    Err(error) => error,
                };
                let deadline = match is_unanswered(&error) {
                    true => started_at + LISTING_TIMEOUT,
                    false => started_at + SETUP_TIMEOUT,
                };
                if is_cancelled.load(Ordering::Relaxed) || Instant::now() >= deadline {
                    return Err(error);
                }
                timeout = retry_timeout(&error, deadline);
            }
        });
        listing.await?.map_err(|error| {
            TransactionSetupError::Transient(match self.reports.connection_error() {
                Some(cause) if !is_unanswered(&error) => format!("no broker is reachable: {cause}"),
                _ => format!(
                    "the brokers have not listed their topics within {} s ({error}); check their load and \
                     the network",
                    started_at.elapsed().as_secs()
                ),
            })
        })
    }

    /// Runs for as long as the brokers are an Event Hubs namespace that answers one new client after
    /// another without any error, which rules out an outage.
    async fn watch_namespace(&self) {
        if !self.options.is_event_hubs {
            return;
        }
        loop {
            let settings = self.client_settings.clone();
            let listing = run_blocking(move |is_cancelled| {
                AdminConnection::open(&settings.reload())?.metadata(
                    None,
                    WITNESS_TIMEOUT,
                    is_cancelled,
                )
            });
            if !matches!(listing.await, Ok(Ok((_, errors))) if errors.is_empty()) {
                return;
            }
            tokio::time::sleep(WITNESS_INTERVAL).await;
        }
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
        // Event Hubs has no such setting.
        let is_readable = !self.options.is_event_hubs;
        let is_conclusive =
            is_readable && !cluster.has_offline_broker && !cluster.topics.contains(STATE_TOPIC);
        let Some(broker) = cluster.brokers.first().filter(|_| is_conclusive) else {
            return Ok(());
        };
        let settings = &self.client_settings;
        let factor = fetch_broker_setting(settings, *broker, REPLICATION_FACTOR, SETUP_TIMEOUT);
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
                "the brokers do not allow transactions of {} ms; set transaction.timeout.ms to \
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

/// Explains why each lookup of the coordinator ends its connection.
fn dropped_lookups(is_responsive_namespace: bool) -> TransactionSetupError {
    const OBSERVATION: &str =
        "the brokers close the connection whenever they are asked for a transaction coordinator";
    match is_responsive_namespace {
        true => TransactionSetupError::Unsupported(format!(
            "{OBSERVATION}, although they answer other requests, so the tier of this Event Hubs namespace \
             probably has no transactions; use the Premium or Dedicated tier"
        )),
        false => TransactionSetupError::Transient(format!(
            "{OBSERVATION}, as Event Hubs does in a tier without transactions; check the network, and set \
             outboxd.kafka.preset=event-hubs for a namespace that has another host name"
        )),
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
