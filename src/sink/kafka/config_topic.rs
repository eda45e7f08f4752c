//! A worker's config topic in Kafka.

use std::collections::BTreeSet;
use std::time::Duration;

use async_trait::async_trait;
use futures_util::future::try_join_all;
use rdkafka::config::FromClientConfigAndContext;
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::producer::{FutureProducer, FutureRecord};
use rdkafka::util::AsyncRuntime;
use tokio::sync::Mutex;

use super::access::{KafkaClientSettings, QuietContext};
use super::blocking::run_blocking;
use super::inspect::{cancellable_metadata, wait_for_token};
use super::read::KafkaReader;
use super::remedies::StoredState;
use super::retention::{TopicRetention, deletes_old_records};
use super::{KafkaOptions, admin, compacted_topic, findings, group};
use crate::model::advice;
use crate::model::finding::Finding;
use crate::sink::{BrokerError, ConfigRecord, ConfigTail, ConfigTopic};

/// The timeout of each request.
const TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) struct KafkaConfigTopic {
    client: KafkaOptions,
    name: String,
    group: String,
    /// The replication factor of a new topic, if it is configured.
    replication_factor: Option<i32>,
    /// `None` after a failure, so that the next read reloads the credentials and diagnoses the cause.
    reader: Mutex<Option<KafkaReader>>,
    /// `None` after a failure.
    writer: Mutex<Option<SingleRecordProducer>>,
}

/// A producer of single records, which it places as Kafka Connect does.
pub(super) struct SingleRecordProducer {
    producer: FutureProducer<QuietContext, Tokio>,
    /// The topics that are known to exist and to keep their records.
    prepared: BTreeSet<String>,
}

/// The runtime that rdkafka's producer requires, without the feature that provides one.
struct Tokio;

impl AsyncRuntime for Tokio {
    type Delay = tokio::time::Sleep;

    fn spawn<T: Future<Output = ()> + Send + 'static>(task: T) {
        tokio::spawn(task);
    }

    fn delay_for(duration: Duration) -> Self::Delay {
        tokio::time::sleep(duration)
    }
}

impl KafkaConfigTopic {
    pub(crate) fn new(
        client: KafkaOptions,
        name: &str,
        group: &str,
        replication_factor: Option<i32>,
    ) -> Self {
        Self {
            client,
            name: name.to_owned(),
            group: group.to_owned(),
            replication_factor,
            reader: Mutex::default(),
            writer: Mutex::default(),
        }
    }

    async fn load_settings(&self) -> Result<KafkaClientSettings, BrokerError> {
        let settings = KafkaClientSettings::load(&self.client);
        wait_for_token(&settings).await?;
        Ok(settings)
    }

    /// Writes records in order. Returns the last one's offset.
    async fn write(&self, topic: &str, records: &[ConfigRecord]) -> Result<i64, BrokerError> {
        let explain = |error| self.explain(&error, "Write", "topic", topic);
        let mut slot = self.writer.lock().await;
        let mut writer = match slot.take() {
            Some(writer) => writer,
            None => SingleRecordProducer::open(&self.load_settings().await?).map_err(explain)?,
        };
        if writer.prepared.insert(topic.to_owned()) {
            self.prepare(topic).await?;
        }
        let offset = writer.send(topic, records).await.map_err(explain)?;
        *slot = Some(writer);
        Ok(offset)
    }

    /// Creates a topic, or checks that the existing one does not delete old records.
    async fn prepare(&self, topic: &str) -> Result<(), BrokerError> {
        let settings = self.load_settings().await?;
        let (name, copy) = (topic.to_owned(), settings.clone());
        let (exists, brokers) = run_blocking(move |is_cancelled| {
            let (metadata, _) = cancellable_metadata(&copy, TIMEOUT, is_cancelled)?;
            let exists = metadata.topics().iter().any(|it| it.name() == name);
            Ok::<_, BrokerError>((exists, metadata.brokers().len()))
        })
        .await??;
        if exists {
            return self.refuse_deleting_topic(topic).await;
        }
        let default = compacted_topic::default_replication_factor(brokers);
        let factor = self.replication_factor.unwrap_or(default);
        let creation = compacted_topic::create(&settings, topic, factor, TIMEOUT, false);
        creation.await.map(drop).map_err(|error| {
            BrokerError::refusal(format_args!(
                "the topic does not exist and cannot be created with replication factor {factor} \
                 ({error}); create it with one partition and cleanup.policy=compact"
            ))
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

    fn explain(&self, error: &KafkaError, operation: &str, kind: &str, name: &str) -> BrokerError {
        use RDKafkaErrorCode::{GroupAuthorizationFailed, TopicAuthorizationFailed};
        match error.rdkafka_error_code() {
            Some(GroupAuthorizationFailed | TopicAuthorizationFailed) => {
                let grant = self.client.grant_command(&[operation], kind, &[name]);
                BrokerError::refusal(format_args!("{error}; run: {grant}"))
            }
            _ => BrokerError::unavailable(format_args!("{error}; check the brokers")),
        }
    }
}

impl SingleRecordProducer {
    pub(super) fn open(settings: &KafkaClientSettings) -> Result<Self, KafkaError> {
        let mut config = settings.config.clone();
        config.set("message.timeout.ms", TIMEOUT.as_millis().to_string());
        config.set("partitioner", "murmur2");
        Ok(Self {
            producer: FutureProducer::from_config_and_context(&config, settings.quiet_context())?,
            prepared: BTreeSet::new(),
        })
    }

    pub(super) async fn send(
        &self,
        topic: &str,
        records: &[ConfigRecord],
    ) -> Result<i64, KafkaError> {
        let enqueue = |record: &ConfigRecord| {
            let mut message = FutureRecord::<String, [u8]>::to(topic);
            (message.key, message.payload) = (Some(&record.key), record.value.as_deref());
            self.producer
                .send_result(message)
                .map_err(|(error, _)| error)
        };
        let deliveries: Result<Vec<_>, _> = records.iter().map(enqueue).collect();
        let deliveries = try_join_all(deliveries?).await;
        let mut deliveries = deliveries.map_err(|_| KafkaError::Canceled)?.into_iter();
        deliveries.try_fold(0, |_, it| {
            it.map(|it| it.offset).map_err(|(error, _)| error)
        })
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
        let mut slot = self.reader.lock().await;
        let reader = match slot.take() {
            Some(reader) => reader,
            None => KafkaReader::open(&self.client, TIMEOUT, None).await?,
        };
        let tail = reader.read_tail(&self.name, from).await?;
        *slot = Some(reader);
        tail.ok_or_else(|| {
            BrokerError::refusal(
                "it has several partitions, so its records have no order; set config.storage.topic to \
                 a topic with one, and register the connectors again under the same names",
            )
        })
    }

    async fn append(&self, records: Vec<ConfigRecord>) -> Result<i64, BrokerError> {
        self.write(&self.name, &records).await
    }

    async fn store_offsets(
        &self,
        topic: &str,
        records: Vec<ConfigRecord>,
    ) -> Result<(), BrokerError> {
        self.write(topic, &records).await.map(drop)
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
        let settings = self.load_settings().await?;
        let (group, topic) = (self.group.clone(), self.name.clone());
        let query = run_blocking(move |_| group::has_workers(&settings, &group, &topic, TIMEOUT));
        let explain = |error| self.explain(&error, "Describe", "group", &self.group);
        query.await?.map_err(explain)
    }
}
