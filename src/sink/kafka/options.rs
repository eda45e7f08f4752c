//! The options of the Kafka sink.

use std::sync::Arc;

use super::TopicCreation;
use crate::model::{Partitioner, Renewal};
use crate::token::Tokens;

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

impl KafkaOptions {
    /// Returns the options of the client that creates topics, if `admin.*` gives it a login.
    pub(crate) fn admin_login(&self) -> Option<Self> {
        self.renewal.as_ref()?.fallback(self)
    }

    /// Returns the algorithm that librdkafka's property selects, or else the Java client's.
    pub(crate) fn key_partitioner(&self) -> Partitioner {
        let mut properties = self.properties.iter();
        let property = properties.rfind(|(name, _)| name == Partitioner::PROPERTY);
        let partitioner = property.and_then(|(_, value)| Partitioner::from_property(value));
        partitioner.unwrap_or_default()
    }
}

/// A single partition for all records of a topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FixedPartition {
    /// The partition with this number.
    Partition(i32),
    /// The partition that this key hashes to.
    Key(String),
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
