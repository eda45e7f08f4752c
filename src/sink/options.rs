//! Sink configuration.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use super::{DeliveryFailure, ServiceBusOptions, SinkError, TopicCreation, kafka, servicebus};
use crate::model::Renewal;
use crate::token::Tokens;

/// The sink type and its options (`outboxd.sink.type`).
#[derive(Debug, Clone)]
pub enum SinkOptions {
    /// Kafka or a Kafka-compatible broker.
    Kafka(KafkaOptions),
    /// Azure Service Bus queues and topics.
    ServiceBus(ServiceBusOptions),
    /// Human-readable lines on standard output, for experimentation.
    Stdout,
    /// A sink that acknowledges and discards records, for benchmarking the rest of the pipeline.
    Null,
}

/// The Kafka client options, excluding the settings that the delivery rules require.
#[derive(Clone)]
pub struct KafkaOptions {
    /// A comma-separated list of `host:port` addresses (`bootstrap.servers`).
    pub bootstrap_servers: String,
    /// Additional librdkafka properties, passed through unchanged. May contain secrets.
    pub properties: Vec<(String, String)>,
    /// The rules for creating missing topics. `None` leaves topic creation to the broker.
    pub creation: Option<Arc<TopicCreation>>,
    /// The source of access tokens, for brokers that use token authentication
    /// (`sasl.mechanism=OAUTHBEARER`).
    pub tokens: Option<Tokens>,
    /// A fixed partition that replaces key-based partitioning for records that do not specify a
    /// partition.
    pub placement: Option<FixedPartition>,
    /// A callback that reloads the credentials from their files.
    pub renewal: Option<Renewal<KafkaOptions>>,
}

/// A single partition for all records of a topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FixedPartition {
    /// The partition with this number.
    Partition(i32),
    /// The partition that this key hashes to.
    Key(String),
}

/// The settings for writing to Kafka in transactions, which exactly-once delivery requires.
///
/// They are carried in [`KafkaOptions::properties`], but only a transactional producer gets them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct TransactionOptions {
    pub(crate) id: String,
    /// The time after which the broker aborts an open transaction.
    pub(crate) timeout: Duration,
    /// Whether events may be delivered at least once if the brokers refuse transactions.
    pub(crate) may_fall_back: bool,
}

impl TransactionOptions {
    pub(super) const ID: &str = "transactional.id";
    pub(super) const TIMEOUT: &str = "transaction.timeout.ms";
    pub(crate) const FALLBACK: &str = "outboxd.exactly.once.fallback";
    pub(super) const PROPERTIES: [&str; 3] = [Self::ID, Self::TIMEOUT, Self::FALLBACK];
    pub(crate) const DEFAULT_TIMEOUT: Duration = Duration::from_secs(60);
}

impl KafkaOptions {
    /// Requests exactly-once delivery.
    pub(crate) fn set_transactions(&mut self, options: TransactionOptions) {
        let values = [
            options.id,
            options.timeout.as_millis().to_string(),
            options.may_fall_back.to_string(),
        ];
        let names = TransactionOptions::PROPERTIES.map(str::to_owned);
        self.properties.extend(names.into_iter().zip(values));
    }

    /// Returns the settings for transactions if exactly-once delivery is requested.
    pub(crate) fn transactions(&self) -> Option<TransactionOptions> {
        let find = |wanted: &str| {
            let property = self.properties.iter().rfind(|(name, _)| name == wanted);
            property.map(|(_, value)| value.as_str())
        };
        let timeout = find(TransactionOptions::TIMEOUT).and_then(|millis| millis.parse().ok());
        Some(TransactionOptions {
            id: find(TransactionOptions::ID)?.to_owned(),
            timeout: timeout.map_or(TransactionOptions::DEFAULT_TIMEOUT, Duration::from_millis),
            may_fall_back: find(TransactionOptions::FALLBACK) != Some("false"),
        })
    }
}

impl SinkOptions {
    /// Returns a text that identifies the brokers. Its digest is stored, so it must not change.
    pub(crate) fn signature(&self) -> String {
        let text = match self {
            Self::Kafka(kafka) => {
                let servers = kafka.bootstrap_servers.split(',').map(str::trim);
                Vec::from_iter(BTreeSet::from_iter(servers)).join(",")
            }
            Self::ServiceBus(bus) => {
                format!("{}/{}", bus.host, bus.entity.as_deref().unwrap_or_default())
            }
            Self::Stdout => "stdout".to_owned(),
            Self::Null => "null".to_owned(),
        };
        text.to_lowercase()
    }

    /// Returns a function that tells whether the sink treats two header names as the same header.
    pub(crate) fn header_equivalence(&self) -> fn(&str, &str) -> bool {
        match self {
            Self::ServiceBus(_) => servicebus::is_same_property,
            Self::Kafka(_) | Self::Stdout | Self::Null => |first, second| first == second,
        }
    }

    /// Waits until the sink can be opened, which requires an access token if the Kafka client uses
    /// one.
    ///
    /// # Errors
    /// Returns an error if no token can be obtained.
    pub async fn ready(&self) -> Result<(), SinkError> {
        if let Self::Kafka(options) = self
            && let Some(tokens) = &options.tokens
        {
            tokens.get().await?;
        }
        Ok(())
    }

    /// Returns the source of access tokens, if any.
    pub fn tokens(&self) -> Option<&Tokens> {
        match self {
            Self::Kafka(options) => options.tokens.as_ref(),
            Self::ServiceBus(options) => options.tokens(),
            Self::Stdout | Self::Null => None,
        }
    }

    /// Reduces the batch size for future sinks if `failure` reports a batch that exceeded its
    /// topic's limit. Returns the topic and its limit in bytes if the batch size changed.
    ///
    /// Queries the brokers, which takes at most a few seconds.
    pub async fn reduce_batch_size(
        &mut self,
        failure: &DeliveryFailure,
    ) -> Option<(String, usize)> {
        match self {
            Self::Kafka(options) => kafka::reduce_batch_size(options, failure).await,
            Self::ServiceBus(_) | Self::Stdout | Self::Null => None,
        }
    }
}

/// Describes the destination for log messages.
impl std::fmt::Display for SinkOptions {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Kafka(kafka) => write!(f, "Kafka at {}", kafka.bootstrap_servers),
            Self::ServiceBus(service_bus) => write!(f, "Service Bus at {}", service_bus.host),
            Self::Stdout => f.write_str("standard output"),
            Self::Null => f.write_str("the null sink (outboxd.sink.type=null)"),
        }
    }
}

/// Prints only the property names, because the values may be secrets.
impl std::fmt::Debug for KafkaOptions {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let names: Vec<&str> = self
            .properties
            .iter()
            .map(|(name, _)| name.as_str())
            .collect();
        f.debug_struct("KafkaOptions")
            .field("bootstrap_servers", &self.bootstrap_servers)
            .field("properties", &names)
            .finish()
    }
}
