//! The Kafka sink, which is the only module that depends on rdkafka.

mod access;
mod acls;
mod auto_create;
mod blocking;
mod compacted_topic;
mod config_topic;
mod context;
mod creation;
mod diagnosis;
mod driver;
mod errors;
pub(crate) mod findings;
mod group;
mod inspect;
mod offset_topic;
mod options;
mod partitions;
mod pending;
mod probe;
mod ranges;
mod read;
mod settings;
mod size;
#[cfg(test)]
mod tests;
mod throttle;
mod topics;
mod transactions;

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use rdkafka::config::FromClientConfigAndContext;
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::message::{Header, OwnedHeaders};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer, PurgeConfig};

use access::KafkaClientSettings;
use auto_create::AutoCreator;
pub(crate) use config_topic::KafkaConfigTopic;
use context::DeliveryContext;
pub use creation::{TopicCreation, TopicGroup, TopicSettings};
pub(crate) use driver::CAPABILITIES;
#[cfg(test)]
pub(crate) use errors::samples::SampleError;
pub use inspect::{ClusterInfo, inspect};
pub use options::{FixedPartition, KafkaOptions};
use partitions::OrderedPartitioner;
pub use partitions::partition_of;
pub use probe::KafkaProbe;
pub use ranges::{SettingValidity, validate_setting};
pub(crate) use settings::TRANSACTION_PROPERTIES;

use super::producer::drop_in_background;
use super::{
    DeliveryFailure, DeliveryReport, Reports, SinkError, SinkProbe, SinkProducer,
    TransactionOptions,
};
use crate::model::{OutgoingRecord, Sequence};
use pending::{KafkaRecord, PendingRecords};
use topics::TopicCache;

type KafkaProducer = BaseProducer<DeliveryContext, OrderedPartitioner>;

/// One generation of the Kafka producer. When a record fails permanently, the producer is dropped
/// and replaced, because records queued after the failed one must not overtake it (rule R3).
pub struct KafkaSink {
    producer: Arc<KafkaProducer>,
    reports: Arc<Reports>,
    client_settings: KafkaClientSettings,
    /// The topic cache, present if topics must be looked up or created before their first record.
    topics: Option<Box<TopicCache>>,
    /// Present unless `allow.auto.create.topics` is off.
    auto_creator: Option<AutoCreator>,
    options: KafkaOptions,
    pending: PendingRecords,
    /// Whether records are queued even if they could be sent. The client starts a request as soon as
    /// it has a record, so its batches grow only if it gets a topic's records together.
    is_gathering: bool,
}

impl KafkaSink {
    pub(crate) fn open(options: &KafkaOptions, reports: Arc<Reports>) -> Result<Self, SinkError> {
        Self::open_with(options, None, reports)
    }

    fn open_with(
        options: &KafkaOptions,
        transactions: Option<&TransactionOptions>,
        reports: Arc<Reports>,
    ) -> Result<Self, SinkError> {
        let client_settings = KafkaClientSettings::load(options);
        // Only this client may have the transactional ID, not those that share its settings.
        let mut config = client_settings.config.clone();
        if let Some(transactions) = transactions {
            settings::enable_transactions(&mut config, transactions);
        }
        let max_message_bytes = settings::max_message_bytes(&config);
        let auto_creator = settings::allows_auto_creation(options).then(AutoCreator::default);
        let mut context = DeliveryContext::new(Arc::clone(&reports), client_settings.auth());
        context.partitions = OrderedPartitioner::new(options.key_partitioner());
        context.can_create_topics = auto_creator.is_some() || options.creation.is_some();
        let producer = KafkaProducer::from_config_and_context(&config, context)
            .map_err(|error| SinkError::Settings(error.to_string()))?;
        let is_partitioned_by_key = matches!(options.placement, Some(FixedPartition::Key(_)));
        let topics = (is_partitioned_by_key || options.creation.is_some()).then(|| {
            let (creation, reports) = (options.creation.clone(), Arc::clone(&reports));
            Box::new(TopicCache::new(client_settings.clone(), creation, reports))
        });
        Ok(Self {
            producer: Arc::new(producer),
            reports,
            client_settings,
            topics,
            auto_creator,
            options: options.clone(),
            pending: PendingRecords::new(max_message_bytes),
            is_gathering: false,
        })
    }

    /// Passes the queued records to the client, as far as their order allows.
    fn release_pending(&mut self) {
        let (producer, reports) = (&self.producer, &self.reports);
        let partitions = &producer.context().partitions;
        self.pending.release(partitions, |outgoing| {
            // Nothing may follow a record that has failed (rule R3).
            if reports.is_finished() {
                return Err(outgoing.headers);
            }
            let sequence = from_opaque(outgoing.delivery_opaque);
            match send(producer, outgoing) {
                Ok(()) => Ok(()),
                Err((SinkError::Refused(failure), _)) => {
                    let outcome = Err(failure);
                    reports.put(DeliveryReport { sequence, outcome });
                    Ok(())
                }
                Err((_, headers)) => Err(headers),
            }
        });
    }

    pub(crate) fn blocking_probe(&self) -> KafkaProbe {
        KafkaProbe::new(&self.producer, &self.reports, &self.client_settings)
    }
}

#[async_trait]
impl SinkProducer for KafkaSink {
    fn enqueue(
        &mut self,
        sequence: Sequence,
        record: &OutgoingRecord<'_>,
    ) -> Result<(), SinkError> {
        let should_gather = self.is_gathering && self.pending.can_gather(record);
        if self.is_gathering && !should_gather {
            self.release_pending();
        }
        if self.reports.is_finished() {
            return Err(SinkError::Full);
        }
        let mut count = 0;
        if let Some(topics) = &mut self.topics {
            let Some(partition_count) = topics.partitions(record.topic) else {
                return Err(SinkError::Full);
            };
            count = partition_count;
        }
        let partition = record.partition.or_else(|| match &self.options.placement {
            None => None,
            Some(FixedPartition::Partition(partition)) => Some(*partition),
            Some(FixedPartition::Key(key)) => {
                let count = u32::try_from(count).unwrap_or_default();
                i32::try_from(partition_of(key.as_bytes(), count)?).ok()
            }
        });
        let mut headers = OwnedHeaders::new_with_capacity(record.headers.len());
        for header in record.headers {
            headers = headers.insert(Header {
                key: header.name,
                value: header.value,
            });
        }
        let outgoing = BaseRecord {
            topic: record.topic,
            partition,
            payload: record.value,
            key: record.key,
            // Without a timestamp, the client uses the enqueue time, like Debezium's `ts_ms`.
            // librdkafka treats 0 as unset.
            timestamp: record.timestamp.map(|time| time.max(1)),
            headers: Some(headers),
            delivery_opaque: to_opaque(sequence),
        };
        let partitions = &self.producer.context().partitions;
        match self
            .pending
            .admit_or_queue(outgoing, partitions, should_gather)?
        {
            Some(outgoing) => send(&self.producer, outgoing).map_err(|(error, _)| error),
            None => Ok(()),
        }
    }

    fn gather(&mut self) {
        self.is_gathering = true;
    }

    fn send_gathered(&mut self) {
        self.is_gathering = false;
        self.release_pending();
    }

    fn poll(&mut self) {
        // Each poll handles one event, which contains the reports of an entire batch.
        loop {
            let previous_count = self.reports.pending_count();
            self.producer.poll(Duration::ZERO);
            if self.reports.pending_count() == previous_count {
                break;
            }
        }
        if self.reports.is_finished() {
            return;
        }
        if !self.is_gathering {
            self.release_pending();
        }
        if let Some(auto_creator) = &mut self.auto_creator {
            auto_creator.poll(&self.producer, &self.client_settings);
        }
    }

    fn terminal_failure(&self) -> Option<DeliveryFailure> {
        if self.client_settings.has_new_credentials() {
            self.reports
                .fail_producer(DeliveryFailure::from_producer_error(
                    RDKafkaErrorCode::Inconsistent,
                    "the brokers rejected the current credentials, and new credentials are available",
                ));
        }
        if self.reports.take_fatal_error_check()
            && let Some((code, reason)) = self.producer.client().fatal_error()
        {
            self.reports
                .fail_producer(DeliveryFailure::from_producer_error(code, &reason));
        }
        self.reports.terminal_failure()
    }

    fn is_topic_unavailable(&self, topic: &str) -> bool {
        self.reports.has_cluster_id()
            && self.reports.connection_error().is_none()
            && self.producer.context().partitions.is_unresolved(topic)
    }

    async fn size_limit(&self, topic: &str) -> Option<usize> {
        fetch_record_size_limit(&self.options, topic).await
    }

    fn probe(&self) -> Option<Arc<dyn SinkProbe>> {
        Some(Arc::new(self.blocking_probe()))
    }

    async fn close(self: Box<Self>) {
        drop_in_background(self).await;
    }
}

/// Passes an admitted record to the client. An error returns the record's headers.
fn send(
    producer: &KafkaProducer,
    record: KafkaRecord<'_>,
) -> Result<(), (SinkError, Option<OwnedHeaders>)> {
    let (topic, partition, key) = (record.topic, record.partition, record.key);
    producer.send(record).map_err(|(error, record)| {
        producer
            .context()
            .partitions
            .withdraw(topic, partition, key);
        let error = match error {
            // After a fatal error, the error callback reports the cause.
            KafkaError::MessageProduction(
                RDKafkaErrorCode::QueueFull | RDKafkaErrorCode::Fatal,
            ) => SinkError::Full,
            // The client remembers that the topic was missing, which a new one does not.
            KafkaError::MessageProduction(RDKafkaErrorCode::UnknownTopic)
                if producer.context().can_create_topics =>
            {
                SinkError::Refused(DeliveryFailure::from_deleted_topic(topic))
            }
            other => SinkError::Refused(DeliveryFailure::from_record_error(&other, topic)),
        };
        (error, record.headers)
    })
}

impl Drop for KafkaSink {
    /// Purges queued records. A running probe can briefly keep the client alive, and the client
    /// must not send records that the next producer will resend (rule R3).
    fn drop(&mut self) {
        self.producer
            .purge(PurgeConfig::default().queue().inflight());
    }
}

/// The timeout for reading a topic's settings.
const DESCRIBE_CONFIG_TIMEOUT: Duration = Duration::from_secs(5);

/// Returns the topic's limit, unless compression can make a larger record fit.
async fn fetch_record_size_limit(options: &KafkaOptions, topic: &str) -> Option<usize> {
    let is_compressed = options.properties.iter().any(|(name, value)| {
        matches!(name.as_str(), "compression.type" | "compression.codec") && value.trim() != "none"
    });
    match is_compressed {
        true => None,
        false => fetch_size_limit(options, topic).await,
    }
}

async fn fetch_size_limit(options: &KafkaOptions, topic: &str) -> Option<usize> {
    let client_settings = KafkaClientSettings::load(options);
    inspect::fetch_topic_setting(
        &client_settings,
        topic,
        "max.message.bytes",
        DESCRIBE_CONFIG_TIMEOUT,
    )
    .await
}

/// Returns the version of the bundled librdkafka, such as `2.12.1`.
pub fn client_library_version() -> String {
    rdkafka::util::get_rdkafka_version().1
}

#[cfg(not(target_pointer_width = "64"))]
compile_error!("a sequence number must fit in librdkafka's opaque pointer");

fn to_opaque(sequence: Sequence) -> usize {
    sequence.0 as usize
}

fn from_opaque(opaque: usize) -> Sequence {
    Sequence(opaque as u64)
}
