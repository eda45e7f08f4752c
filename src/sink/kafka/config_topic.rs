//! A worker's config topic in Kafka.

use std::collections::BTreeSet;
use std::time::Duration;

use async_trait::async_trait;
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use tokio::sync::Mutex;

use super::blocking::run_blocking;
use super::inspect::cancellable_metadata;
use super::new_topic::CreationError;
use super::read::KafkaReader;
use super::remedies::StoredState;
use super::retention::{TopicRetention, deletes_old_records};
use super::topic_writer::{self, TopicWriteError};
use super::working_login::WorkingLogin;
use super::{KafkaOptions, admin, compacted_topic, findings};
use crate::model::advice;
use crate::model::finding::Finding;
use crate::sink::{BrokerError, ConfigRecord, ConfigTail, ConfigTopic};

/// The timeout of each request.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The reason that records were not written to one of a worker's topics.
#[derive(Debug)]
pub(super) enum StorageFailure {
    /// The client may not create the topic or write to it. The text says what to do.
    Denied(String),
    Other(BrokerError),
}

impl From<BrokerError> for StorageFailure {
    fn from(error: BrokerError) -> Self {
        Self::Other(error)
    }
}

impl StorageFailure {
    fn into_broker_error(self) -> BrokerError {
        match self {
            Self::Denied(reason) => BrokerError::refusal(reason),
            Self::Other(error) => error,
        }
    }
}

pub(crate) struct KafkaConfigTopic {
    client: KafkaOptions,
    name: String,
    group: String,
    /// The replication factor of a new topic, if it is configured.
    replication_factor: Option<i32>,
    /// `None` after a failure, so that the next read fails at once if no broker is reachable.
    reader: Mutex<Option<KafkaReader>>,
    login: WorkingLogin,
    /// The topics that are known to exist and to keep their records.
    prepared: Mutex<BTreeSet<String>>,
}

impl KafkaConfigTopic {
    pub(crate) fn new(
        client: KafkaOptions,
        name: &str,
        group: &str,
        replication_factor: Option<i32>,
    ) -> Self {
        Self {
            login: WorkingLogin::new(&client),
            client,
            name: name.to_owned(),
            group: group.to_owned(),
            replication_factor,
            reader: Mutex::default(),
            prepared: Mutex::default(),
        }
    }

    /// Writes records in order. Returns the last one's offset.
    pub(super) async fn write(
        &self,
        topic: &str,
        records: &[ConfigRecord],
    ) -> Result<i64, StorageFailure> {
        // After a failure, the topic is checked again.
        let mut prepared = self.prepared.lock().await;
        if !prepared.remove(topic) {
            self.prepare(topic).await?;
        }

        let outcome = topic_writer::write(&self.login, topic, records).await;
        let offset = outcome.map_err(|error| match error {
            TopicWriteError::Setup(error) => StorageFailure::Other(error),
            TopicWriteError::Client(error) => self.explain_write(&error, topic),
        })?;
        prepared.insert(topic.to_owned());
        Ok(offset)
    }

    /// Returns the reader, which the caller puts back if it has worked.
    pub(super) async fn take_reader(&self) -> Result<KafkaReader, BrokerError> {
        let kept = self.reader.lock().await.take();
        match kept {
            Some(reader) => Ok(reader),
            None => KafkaReader::open_with(self.login.clone(), TIMEOUT).await,
        }
    }

    pub(super) async fn keep_reader(&self, reader: KafkaReader) {
        *self.reader.lock().await = Some(reader);
    }

    /// Creates a topic, or checks that the existing one does not delete old records.
    async fn prepare(&self, topic: &str) -> Result<(), StorageFailure> {
        let settings = self.login.settings().await?;
        let (name, copy) = (topic.to_owned(), settings.clone());
        let (exists, brokers) = run_blocking(move |is_cancelled| {
            let (metadata, _) = cancellable_metadata(&copy, TIMEOUT, is_cancelled)?;
            let exists = metadata.topics().iter().any(|it| it.name() == name);
            Ok::<_, BrokerError>((exists, metadata.brokers().len()))
        })
        .await??;
        if exists {
            return Ok(self.refuse_deleting_topic(topic).await?);
        }
        let default = compacted_topic::default_replication_factor(brokers);
        let factor = self.replication_factor.unwrap_or(default);
        let creation = compacted_topic::create(&settings, topic, factor, TIMEOUT, false);
        creation.await.map(drop).map_err(|error| {
            let reason = format!(
                "the topic does not exist and cannot be created with replication factor {factor} \
                 ({error}); create it with one partition and cleanup.policy=compact"
            );
            match error {
                CreationError::Denied { .. } => StorageFailure::Denied(reason),
                _ => StorageFailure::Other(BrokerError::refusal(reason)),
            }
        })
    }

    /// Like Kafka Connect, accepts a topic whose settings cannot be read.
    async fn refuse_deleting_topic(&self, topic: &str) -> Result<(), BrokerError> {
        if deletes_old_records(&self.client, topic).await != Some(true) {
            return Ok(());
        }

        let state = if topic == self.name {
            StoredState::Connectors
        } else {
            StoredState::WorkerOffsets
        };
        Err(BrokerError::refusal(format_args!(
            "its cleanup.policy lets the brokers delete its records; to fix it: {}",
            self.client.compaction_fix(topic, state)
        )))
    }

    fn explain_write(&self, error: &KafkaError, topic: &str) -> StorageFailure {
        if error.rdkafka_error_code() != Some(RDKafkaErrorCode::TopicAuthorizationFailed) {
            return BrokerError::unavailable(format_args!("{error}; check the brokers")).into();
        }
        let grant = self.client.grant_command(&["Write"], "topic", &[topic]);
        StorageFailure::Denied(format!("{error}; run: {grant}"))
    }
}

#[async_trait]
impl ConfigTopic for KafkaConfigTopic {
    fn name(&self) -> &str {
        &self.name
    }

    fn group(&self) -> &str {
        &self.group
    }

    async fn read(&self, from: i64) -> Result<ConfigTail, BrokerError> {
        let reader = self.take_reader().await?;
        let tail = reader.read_tail(&self.name, from).await?;
        self.keep_reader(reader).await;

        tail.ok_or_else(|| {
            BrokerError::refusal(
                "it has several partitions, so its records have no order; set config.storage.topic to \
                 a topic with one, and register the connectors again under the same names",
            )
        })
    }

    async fn append(&self, records: Vec<ConfigRecord>) -> Result<i64, BrokerError> {
        let outcome = self.write(&self.name, &records).await;
        outcome.map_err(StorageFailure::into_broker_error)
    }

    async fn store_offsets(
        &self,
        topic: &str,
        records: Vec<ConfigRecord>,
    ) -> Result<(), BrokerError> {
        let outcome = self.write(topic, &records).await;
        outcome.map(drop).map_err(StorageFailure::into_broker_error)
    }

    async fn check_retention(&self) -> Result<Option<Finding>, BrokerError> {
        let retention = TopicRetention::inspect(&self.client, &self.name).await?;
        Ok(retention.to_finding(&self.client, &self.name, StoredState::Connectors))
    }

    async fn check_write(&self) -> Option<Finding> {
        let name = &self.name;
        match admin::can_write(&self.client, name).await {
            Some(true) => None,
            Some(false) => Some(Finding::warning(
                format!(
                    "The Kafka client may not write to {name}, so no connector can be registered or changed."
                ),
                advice(self.client.grant_command(&["Write"], "topic", &[name])),
            )),
            None => Some(findings::untested_write(name)),
        }
    }

    async fn is_connect_active(&self) -> Result<bool, BrokerError> {
        let reader = self.take_reader().await?;
        let has_workers = reader.has_workers(&self.group, &self.name).await?;
        self.keep_reader(reader).await;

        has_workers.ok_or_else(|| {
            let denial = RDKafkaErrorCode::GroupAuthorizationFailed;
            let grant = self
                .client
                .grant_command(&["Describe"], "group", &[&self.group]);
            BrokerError::refusal(format_args!("{denial}; run: {grant}"))
        })
    }
}
