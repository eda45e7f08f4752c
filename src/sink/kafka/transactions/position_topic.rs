//! The topic that stores a connector's position, in the layout of Kafka Connect's offsets topic.

use std::time::{Duration, Instant};

use rdkafka::error::RDKafkaErrorCode;
use rdkafka::producer::{BaseRecord, Producer};

use super::setup::{LISTING_TIMEOUT, SETUP_TIMEOUT};
use super::{CALL_TIMEOUT, KafkaTransactions, is_retriable};
use crate::sink::kafka::access::KafkaClientSettings;
use crate::sink::kafka::blocking::run_blocking;
use crate::sink::kafka::compacted_topic;
use crate::sink::kafka::errors::transaction_error_parts;
use crate::sink::kafka::inspect::cancellable_metadata;
use crate::sink::kafka::new_topic::CreationError;
use crate::sink::kafka::read::{Isolation, ReadError, latest_value};
use crate::sink::kafka::working_login::WorkingLogin;
use crate::sink::{KafkaOptions, PositionTopic, StoredValue, TransactionSetupError};

/// The interval between lookups of a topic that has just been created.
const LOOKUP_INTERVAL: Duration = Duration::from_millis(50);

impl PositionTopic {
    /// Reads the position, after waiting for any open transaction in its partition. Returns `None`
    /// if the topic does not exist.
    pub(in crate::sink::kafka) async fn read(
        &self,
        kafka: &KafkaOptions,
    ) -> Result<Option<StoredValue>, TransactionSetupError> {
        self.read_with(&WorkingLogin::new(kafka), Isolation::Committed)
            .await
    }

    pub(in crate::sink::kafka) async fn read_with(
        &self,
        login: &WorkingLogin,
        isolation: Isolation,
    ) -> Result<Option<StoredValue>, TransactionSetupError> {
        let settings = login.settings().await?;
        let latest = latest_value(settings, &self.name, &self.key, isolation, SETUP_TIMEOUT).await;
        let latest = latest.inspect_err(|_| login.on_failure());

        latest.map_err(|error| match error {
            ReadError::Denied(_) => TransactionSetupError::Denied(format!(
                "the Kafka client is not authorised to read topic {}, which stores the position; grant it \
                 Read, Write and Describe on that topic",
                self.name
            )),
            ReadError::OpenTransaction { .. } => TransactionSetupError::Transient(format!(
                "cannot read the position, because another producer has an open transaction in topic {}; \
                 wait until it ends, and to prevent this, give each connector its own offsets.storage.topic",
                self.name
            )),
            error => TransactionSetupError::Transient(format!("cannot read the position: {error}")),
        })
    }

    /// Creates the topic with as many replicas as the cluster allows, or only tests that.
    pub(in crate::sink::kafka) async fn create_on_cluster(
        &self,
        kafka: &KafkaOptions,
        is_dry_run: bool,
    ) -> Result<(), TransactionSetupError> {
        let settings = KafkaClientSettings::load(kafka);
        let listing = run_blocking(move |is_cancelled| {
            cancellable_metadata(&settings, LISTING_TIMEOUT, is_cancelled)
        });
        let (metadata, _) = listing.await??;
        self.create(kafka, metadata.brokers().len(), is_dry_run)
            .await
    }

    async fn create(
        &self,
        kafka: &KafkaOptions,
        brokers: usize,
        is_dry_run: bool,
    ) -> Result<(), TransactionSetupError> {
        use TransactionSetupError::{Denied, Transient, Unsupported};
        let (name, settings) = (&self.name, KafkaClientSettings::load(kafka));
        let factor = compacted_topic::default_replication_factor(brokers);
        let creation = compacted_topic::create(&settings, name, factor, SETUP_TIMEOUT, is_dry_run);
        let error = match creation.await {
            Ok(is_new) => {
                if is_new && !is_dry_run {
                    tracing::info!("Created topic {name}, which stores the position.");
                }
                return Ok(());
            }
            Err(error) => error,
        };
        let message = format!(
            "topic {name}, which stores the position, does not exist and cannot be created ({error}); \
             create it with cleanup.policy=compact"
        );
        Err(match error {
            CreationError::Denied { .. } => Denied(message),
            error if error.is_lasting() => Unsupported(message),
            _ => Transient(message),
        })
    }
}

impl KafkaTransactions {
    /// Reads the position, and creates its topic if that is missing.
    pub(super) async fn read_or_create(
        &self,
        topic: &PositionTopic,
    ) -> Result<StoredValue, TransactionSetupError> {
        let kafka = &self.kafka;
        if let Some(stored) = topic.read(kafka).await? {
            return Ok(stored);
        }
        topic.create(kafka, self.broker_count, false).await?;
        let deadline = Instant::now() + SETUP_TIMEOUT;
        while Instant::now() < deadline {
            match topic.read(kafka).await? {
                Some(stored) => return Ok(stored),
                None => tokio::time::sleep(LOOKUP_INTERVAL).await,
            }
        }
        Err(TransactionSetupError::Transient(format!(
            "topic {} was created, but the brokers do not list it yet",
            topic.name
        )))
    }

    /// Commits a transaction that contains only this position.
    pub(super) async fn commit_position(
        &self,
        topic: &PositionTopic,
        stored: &StoredValue,
    ) -> Result<(), TransactionSetupError> {
        let record = BaseRecord::<[u8], [u8], usize> {
            partition: Some(stored.partition),
            key: Some(&topic.key),
            payload: stored.value.as_deref(),
            ..BaseRecord::with_opaque_to(&topic.name, 0)
        };
        let outcome = match self.producer.send(record) {
            Err((error, _)) => Err(error),
            Ok(()) => {
                let commit = self.repeat(SETUP_TIMEOUT, is_retriable, |producer| {
                    producer.commit_transaction(CALL_TIMEOUT)?;
                    producer.begin_transaction()
                });
                commit.await?
            }
        };
        // The record is not an event, so the relay must not see its report.
        self.reports.take(&mut Vec::new());
        let Err(error) = outcome else {
            return Ok(());
        };
        let name = &topic.name;
        Err(match transaction_error_parts(&error) {
            (RDKafkaErrorCode::TopicAuthorizationFailed, _) => {
                TransactionSetupError::Denied(format!(
                    "the Kafka client is not authorised to write to topic {name}, which stores the position; \
                     grant it Read, Write and Describe on that topic"
                ))
            }
            (_, reason) => TransactionSetupError::Transient(format!(
                "cannot store the position in topic {name}: {reason}"
            )),
        })
    }
}
