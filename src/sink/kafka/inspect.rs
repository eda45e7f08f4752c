//! Read-only inspection of a Kafka cluster's metadata and configuration.

use std::collections::BTreeMap;
use std::str::FromStr;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use rdkafka::metadata::Metadata;

use super::access::KafkaClientSettings;
pub(super) use super::admin::wait_for_token;
use super::admin::{self, AdminConnection};
use super::blocking::run_blocking;
use crate::sink::{BrokerError, KafkaOptions};

/// Information about a Kafka cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterInfo {
    /// The advertised addresses of the brokers, as `host:port`.
    pub brokers: Vec<String>,
    /// The topics visible to the client, with their partition counts.
    pub topics: BTreeMap<String, usize>,
    /// Whether the broker creates a missing topic on first write (`auto.create.topics.enable`), or
    /// `None` if the setting is unavailable.
    pub creates_topics: Option<bool>,
    /// Non-fatal errors that occurred while connecting, such as an unavailable bootstrap server.
    pub troubles: Vec<String>,
}

/// Queries the cluster without modifying it. May take slightly longer than the given timeout.
///
/// # Errors
/// Returns all client errors if no broker could be queried.
pub async fn inspect(
    options: &KafkaOptions,
    timeout: Duration,
) -> Result<ClusterInfo, BrokerError> {
    let settings = KafkaClientSettings::load(options);
    let (metadata, warnings) = list_topics(&settings, timeout).await?;
    let first_broker = metadata.brokers().first().map(|broker| broker.id());
    let creates_topics = match first_broker {
        Some(id) => fetch_broker_setting(&settings, id, "auto.create.topics.enable", timeout).await,
        None => None,
    };
    Ok(ClusterInfo {
        brokers: metadata
            .brokers()
            .iter()
            .map(|broker| format!("{}:{}", broker.host(), broker.port()))
            .collect(),
        topics: count_partitions(&metadata),
        creates_topics,
        troubles: warnings,
    })
}

/// Returns the partition count of each topic that the client may describe.
pub(super) async fn partition_counts(
    settings: &KafkaClientSettings,
    timeout: Duration,
) -> Result<BTreeMap<String, usize>, BrokerError> {
    let (metadata, _) = list_topics(settings, timeout).await?;
    Ok(count_partitions(&metadata))
}

async fn list_topics(
    settings: &KafkaClientSettings,
    timeout: Duration,
) -> Result<(Metadata, Vec<String>), BrokerError> {
    wait_for_token(settings).await?;
    let settings = settings.clone();
    run_blocking(move |is_cancelled| cancellable_metadata(&settings, timeout, is_cancelled)).await?
}

fn count_partitions(metadata: &Metadata) -> BTreeMap<String, usize> {
    let topics = metadata.topics().iter();
    topics
        .map(|topic| (topic.name().to_owned(), topic.partitions().len()))
        .collect()
}

/// Returns the addresses that the bootstrap servers advertise, even if [`inspect`] fails.
///
/// A client leaves the bootstrap server as soon as it knows these addresses. If they are wrong, it
/// may complete no request, and only its statistics show them.
pub(super) async fn learn_advertised(options: &KafkaOptions) -> Vec<String> {
    const TIMEOUT: Duration = Duration::from_secs(2);

    let mut settings = KafkaClientSettings::load(options);
    settings.config.set("statistics.interval.ms", "100");
    let task = tokio::task::spawn_blocking(move || {
        let connection = AdminConnection::open(&settings).ok()?;
        std::thread::sleep(TIMEOUT);
        Some(connection.advertised())
    });
    task.await.ok().flatten().unwrap_or_default()
}

/// Fetches the metadata of all topics with a new client, which proves the current credentials.
pub(super) fn metadata(
    settings: &KafkaClientSettings,
    timeout: Duration,
) -> Result<(Metadata, Vec<String>), BrokerError> {
    AdminConnection::open(&settings.reload())?.metadata(None, timeout, &AtomicBool::new(false))
}

/// Fetches the metadata of all topics with the shared client, and gives up early once
/// `is_cancelled` is set.
pub(super) fn cancellable_metadata(
    settings: &KafkaClientSettings,
    timeout: Duration,
    is_cancelled: &AtomicBool,
) -> Result<(Metadata, Vec<String>), BrokerError> {
    admin::with_shared(settings, timeout, is_cancelled, |connection, timeout| {
        connection.metadata(None, timeout, is_cancelled)
    })
}

/// Reads a broker setting. Returns `None` if the broker does not support the request (Event Hubs)
/// or the client lacks permission.
pub(super) async fn fetch_broker_setting<T: FromStr>(
    settings: &KafkaClientSettings,
    broker: i32,
    name: &str,
    timeout: Duration,
) -> Option<T> {
    let described = admin::broker_settings(settings, broker, timeout).await;
    described.ok()?.get(name)?.parse().ok()
}

/// Reads a topic setting. Returns `None` if it is unavailable or cannot be parsed as `T`.
pub(super) async fn fetch_topic_setting<T: FromStr>(
    settings: &KafkaClientSettings,
    topic: &str,
    name: &str,
    timeout: Duration,
) -> Option<T> {
    let described = admin::topic_settings(settings, &[topic.to_owned()], timeout).await;
    described.ok()?.get(topic)?.get(name)?.parse().ok()
}

/// Returns the cluster's ID, if the brokers respond and have one.
pub(super) async fn fetch_cluster_id(settings: &KafkaClientSettings) -> Option<String> {
    const TIMEOUT: Duration = Duration::from_secs(5);

    let settings = settings.clone();
    let id = run_blocking(move |is_cancelled| {
        admin::with_shared(&settings, TIMEOUT, is_cancelled, |connection, timeout| {
            connection.cluster_id(timeout, is_cancelled)
        })
    });
    id.await.ok()?.ok()
}
