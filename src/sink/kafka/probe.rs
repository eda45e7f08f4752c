//! Health checks for the Kafka brokers.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use async_trait::async_trait;
use rdkafka::error::KafkaResult;
use rdkafka::metadata::Metadata;
use rdkafka::producer::Producer;
use tokio::task::spawn_blocking;

use super::access::KafkaClientSettings;
use super::context::DeliveryContext;
use super::spread::health;
use super::trial::{self, TopicState};
use super::{KafkaProducer, diagnosis, inspect};
use crate::model::{Cause, Problem};
use crate::sink::{Credentials, Reports, Silence, SinkProbe};

/// The number of topics and partitions above which the probe avoids requesting all metadata. At
/// this size, the response is about 50 KB.
const LARGE_CLUSTER_THRESHOLD: usize = 1000;

/// The maximum age of a client error that is reported as the cause of a failed probe. librdkafka
/// reports a recurring error every 30 s (`rd_kafka_broker_set_error`).
const MAX_ERROR_AGE: Duration = Duration::from_secs(40);

/// The time that a stalled producer has to show that it still reaches a broker.
const OWN_CHECK_TIMEOUT: Duration = Duration::from_secs(3);

/// The time for which a failed probe processes the client's events.
const POLL_DURATION: Duration = Duration::from_millis(10);

/// A broker health check that runs alongside a producer. An idle client detects neither an
/// unresponsive broker nor a half-open connection.
///
/// Does not keep the producer alive.
#[derive(Clone)]
pub struct KafkaProbe {
    producer: Weak<KafkaProducer>,
    reports: Arc<Reports>,
    /// Whether the cluster is known to exceed [`LARGE_CLUSTER_THRESHOLD`].
    is_large_cluster: Arc<AtomicBool>,
    settings: KafkaClientSettings,
}

impl KafkaProbe {
    pub(super) fn new(
        producer: &Arc<KafkaProducer>,
        reports: &Arc<Reports>,
        settings: &KafkaClientSettings,
    ) -> Self {
        Self {
            producer: Arc::downgrade(producer),
            reports: Arc::clone(reports),
            is_large_cluster: Arc::default(),
            settings: settings.clone(),
        }
    }

    /// Checks that a broker is reachable. A delivery since the previous check or during this one
    /// counts as success; otherwise a request is sent. Blocks for at most `timeout`.
    pub(super) fn check(&self, timeout: Duration) -> Result<(), Problem> {
        self.check_with(timeout, |producer| self.request_metadata(producer, timeout))
    }

    /// Checks the brokers with the given request.
    pub(super) fn check_with(
        &self,
        timeout: Duration,
        request: impl FnOnce(&KafkaProducer) -> KafkaResult<()>,
    ) -> Result<(), Problem> {
        let Some(producer) = self.producer.upgrade() else {
            return Err(Problem::new(
                Cause::ProducerFailed,
                "the producer was closed",
            ));
        };
        if self.reports.take_delivered() {
            return Ok(());
        }
        // The relay does not poll while it waits for the database, so deliveries and statistics
        // that explain a failure may still be queued.
        match request(&producer).inspect_err(|_| producer.poll(POLL_DURATION)) {
            Ok(()) => {
                tracing::debug!("A broker responded.");
                self.reports.clear_connection_error();
                // The metadata response included the cluster ID.
                if !self.reports.has_cluster_id()
                    && let Some(id) = producer.client().fetch_cluster_id(Duration::ZERO)
                {
                    self.reports.set_cluster(id);
                }
                Ok(())
            }
            // If this delivery were left for the next check, it would end the outage just reported.
            Err(_) if self.reports.take_delivered() => Ok(()),
            Err(error) => {
                let cutoff = Instant::now().checked_sub(MAX_ERROR_AGE);
                let recent_error = || producer.context().last_error(cutoff?);
                let reason = match self.reports.connection_error().or_else(recent_error) {
                    Some(message) => message,
                    None => error
                        .rdkafka_error_code()
                        .map_or_else(|| error.to_string(), |code| code.to_string()),
                };
                tracing::debug!("No broker responded: {reason}.");
                let detail = format!("no broker responded within {timeout:?}: {reason}");
                Err(Problem::new(producer.context().outage_cause(), detail))
            }
        }
    }

    /// Requests metadata over the producer's own connections. This is the only available request
    /// that every broker serves regardless of permissions and that does not close the connection
    /// when it times out.
    ///
    /// A request for all topics is cheap on a small cluster. On a large cluster it is expensive, so
    /// the probe requests a single topic that has already received a record.
    fn request_metadata(&self, producer: &KafkaProducer, timeout: Duration) -> KafkaResult<()> {
        let client = producer.client();
        health::keep_alive(client.context());

        let topic = match self.is_large_cluster.load(Ordering::Relaxed) {
            true => client.context().topic(),
            false => None,
        };
        let metadata = client.fetch_metadata(topic, timeout)?;
        if topic.is_none() {
            self.is_large_cluster.store(
                count_topics_and_partitions(&metadata) > LARGE_CLUSTER_THRESHOLD,
                Ordering::Relaxed,
            );
        }
        Ok(())
    }

    /// Returns `true` if the next check requests all topics of a large cluster.
    pub fn is_costly(&self) -> bool {
        self.is_large_cluster.load(Ordering::Relaxed)
            && self
                .producer
                .upgrade()
                .is_some_and(|producer| producer.client().context().topic().is_none())
    }

    /// Checks whether a new client can reach the brokers through `bootstrap.servers`.
    ///
    /// May block for slightly longer than `timeout`. Returns immediately if the producer has been
    /// closed, because shutdown waits for this call.
    pub fn is_reachable_with_new_client(&self, timeout: Duration) -> bool {
        self.producer.strong_count() > 0
            && inspect::metadata(&self.settings, timeout)
                .is_ok_and(|(metadata, _)| !metadata.brokers().is_empty())
    }

    /// Reads the producer's state, unless it has been closed.
    fn with_context<T>(&self, read: impl FnOnce(&DeliveryContext) -> T) -> Option<T> {
        let producer = self.producer.upgrade()?;
        Some(read(producer.context()))
    }

    /// See [`health::holds_working_connections`].
    async fn holds_working_connections(&self, topic: Option<&str>, timeout: Duration) -> bool {
        let producer = Weak::clone(&self.producer);
        let topic = topic.map(str::to_owned);
        let check = move || health::holds_working_connections(&producer, topic.as_deref(), timeout);
        spawn_blocking(check).await.unwrap_or(false)
    }

    /// Checks that a producer whose login works would lose nothing with `settings`.
    async fn check_as_good(
        &self,
        settings: &KafkaClientSettings,
        timeout: Duration,
    ) -> Result<(), String> {
        trial::run(settings, None, timeout).await?;

        // A topic that is no longer used can be forbidden to both logins.
        let written = self.with_context(|context| context.partitions.written_topics());
        let written = written.unwrap_or_default();
        let forbidden = trial::forbidden_topics(settings, &written, timeout).await;
        let retired = trial::forbidden_topics(&self.settings, &forbidden, timeout).await;
        if let Some(topic) = forbidden.iter().find(|topic| !retired.contains(topic)) {
            return Err(format!("they lack Write on topic {topic}"));
        }

        // Each broker can have its own passwords and certificates.
        let topic = written.iter().find(|topic| !retired.contains(topic));
        if let Some(topic) = topic {
            trial::run(settings, Some(topic.as_str()), timeout).await?;
        }
        Ok(())
    }
}

/// The client's requests are blocking, so they run on another thread.
#[async_trait]
impl SinkProbe for KafkaProbe {
    async fn check_reachable(&self, timeout: Duration) -> Result<(), Problem> {
        let probe = self.clone();
        let outcome = spawn_blocking(move || probe.check(timeout)).await;
        outcome.unwrap_or_else(|_| {
            Err(Problem::new(
                Cause::ProducerFailed,
                "the broker probe failed",
            ))
        })
    }

    fn explain_silence(&self) -> Silence {
        let producer = self.producer.upgrade();
        producer.map_or(Silence::Unexplained, |producer| {
            producer.context().explain_silence()
        })
    }

    async fn diagnose_delay(
        &self,
        topic: &str,
        since: Instant,
        timeout: Duration,
    ) -> Option<Problem> {
        let producer = Weak::clone(&self.producer);
        let diagnosis = diagnosis::diagnose(producer, &self.settings, topic, since, timeout).await;
        diagnosis.map(|failure| failure.to_problem()).or_else(|| {
            let producer = self.producer.upgrade()?;
            let throttles = producer.context().throttles();
            let detail = throttles.longest().map(ToString::to_string);
            detail.map(|detail| Problem::new(Cause::BrokerThrottling, detail))
        })
    }

    fn is_costly(&self) -> bool {
        Self::is_costly(self)
    }

    async fn is_reachable_with_new_client(&self, timeout: Duration) -> bool {
        let probe = self.clone();
        let outcome = spawn_blocking(move || probe.is_reachable_with_new_client(timeout)).await;
        outcome.unwrap_or(false)
    }

    fn is_broker_busy(&self) -> bool {
        self.with_context(|context| context.throttles().is_broker_busy()) == Some(true)
    }

    async fn could_new_producer_deliver(&self, topic: Option<&str>, timeout: Duration) -> bool {
        // The brokers would refuse a new producer its ID too.
        if self.with_context(|context| context.producer_id_error().is_none()) != Some(true) {
            return false;
        }
        let settings = self.settings.clone();
        let Ok(settings) = spawn_blocking(move || settings.reload()).await else {
            return false;
        };

        // The state of one topic does not explain why the producer reaches no broker at all.
        let has_no_broker = topic.is_some()
            && SinkProbe::check_reachable(self, OWN_CHECK_TIMEOUT)
                .await
                .is_err()
            && self.explain_silence() == Silence::Unexplained;
        let topic = topic.filter(|_| !has_no_broker);

        let name = topic.unwrap_or_default();
        match trial::run(&settings, topic, timeout).await {
            Ok(TopicState::Reachable) => true,
            Ok(TopicState::UnderReplicated(in_sync)) => {
                !diagnosis::lacks_replicas(&settings, name, in_sync, timeout).await
            }
            // A producer has a topic created only before its first record.
            Ok(TopicState::Missing) => {
                let would_create = |context: &DeliveryContext| {
                    context.can_create_topics && context.partitions.has_existed(name, None)
                };
                self.with_context(would_create) == Some(true)
            }
            Err(reason) => {
                tracing::debug!("A new producer would fail too: {reason}.");
                self.holds_working_connections(topic, timeout).await
            }
        }
    }

    async fn check_credentials(&self, topic: Option<&str>, timeout: Duration) -> Credentials {
        const BROKERS: &str = "bootstrap.servers";

        let auth = self.with_context(|context| context.auth.clone());
        let Some(auth) = auth.filter(|_| self.settings.has_credentials()) else {
            return Credentials::Unchanged;
        };

        let settings = self.settings.clone();
        let settings = match spawn_blocking(move || settings.try_reload()).await {
            Ok(Ok(settings)) => settings,
            Ok(Err(reason)) => return Credentials::Unproved(reason),
            Err(_) => return Credentials::Unchanged,
        };
        let are_old_rejected = auth.is_rejected();

        let outcome = if settings == self.settings {
            // A broker that is restarting can seem to reject a token, and then fails the trial too.
            let has_better_token = are_old_rejected
                && auth.fetch_other_token().await
                && trial::run(&settings, topic, timeout).await.is_ok();
            if !has_better_token {
                return Credentials::Unchanged;
            }
            Ok(())
        } else if settings.config.get(BROKERS) != self.settings.config.get(BROKERS) {
            Err("they name other brokers; restart the connector to move there".to_owned())
        } else if are_old_rejected {
            trial::run(&settings, None, timeout).await.map(drop)
        } else {
            self.check_as_good(&settings, timeout).await
        };

        match outcome {
            Ok(()) => Credentials::Proved { are_old_rejected },
            Err(reason) => Credentials::Unproved(reason),
        }
    }
}

/// Returns the total number of topics and partitions in the metadata.
fn count_topics_and_partitions(metadata: &Metadata) -> usize {
    let topics = metadata.topics().iter();
    topics.map(|topic| 1 + topic.partitions().len()).sum()
}
