//! The Kafka sink, which is the only module that depends on rdkafka.
//!
//! `producer` decides when a record is passed to a `client`, which is `librdkafka` outside the
//! simulation. `spread` adds further clients, and `context` receives the callbacks of all.

mod access;
mod admin;
mod auto_create;
mod blocking;
mod client;
mod compacted_topic;
mod config_topic;
mod context;
mod creation;
mod diagnosis;
mod driver;
mod errors;
pub(crate) mod findings;
mod inspect;
mod leaders;
mod librdkafka;
mod new_topic;
mod offset_topic;
mod options;
mod oversized_batch;
mod partitions;
mod pending;
mod pool;
mod probe;
mod producer;
mod ranges;
mod read;
mod remedies;
mod replica_group;
mod retention;
mod settings;
#[cfg(test)]
pub(crate) mod simulated;
mod size;
mod spread;
mod statistics;
mod status_topic;
#[cfg(test)]
mod tests;
mod throttle;
mod topic_writer;
mod topics;
mod transactions;
mod trial;
mod trust;
mod working_login;

use std::time::Duration;

use rdkafka::producer::BaseProducer;

use access::KafkaClientSettings;
pub(crate) use config_topic::KafkaConfigTopic;
use context::DeliveryContext;
pub use creation::{TopicCreation, TopicGroup, TopicSettings};
pub(crate) use driver::CAPABILITIES;
pub use inspect::{ClusterInfo, inspect};
pub(crate) use librdkafka::Librdkafka;
pub use options::{FixedPartition, KafkaOptions};
use partitions::OrderedPartitioner;
pub use partitions::partition_of;
pub use probe::KafkaProbe;
pub(crate) use producer::OrderedProducer;
pub use ranges::{SettingValidity, validate_setting};
pub(crate) use replica_group::KafkaReplicaGroup;
pub(crate) use spread::SpreadOptions;
pub(crate) use status_topic::KafkaStatusTopic;

type KafkaProducer = BaseProducer<DeliveryContext, OrderedPartitioner>;

/// The timeout for reading a topic's settings.
const DESCRIBE_CONFIG_TIMEOUT: Duration = Duration::from_secs(5);

/// Returns the topic's limit, unless compression can make a larger record fit.
async fn fetch_record_size_limit(options: &KafkaOptions, topic: &str) -> Option<usize> {
    let is_compressed = options.properties.iter().any(|(name, value)| {
        matches!(name.as_str(), "compression.type" | "compression.codec") && value.trim() != "none"
    });
    if is_compressed {
        return None;
    }

    let client_settings = KafkaClientSettings::load(options);
    inspect::fetch_topic_setting(
        &client_settings,
        topic,
        "max.message.bytes",
        DESCRIBE_CONFIG_TIMEOUT,
    )
    .await
}

/// Returns the version of the bundled librdkafka, such as `2.16.0`.
pub fn client_library_version() -> String {
    rdkafka::util::get_rdkafka_version().1
}
