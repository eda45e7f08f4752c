//! Diagnosis of records that remain unacknowledged while the brokers are reachable.
//!
//! librdkafka retries without reporting the error, so this module queries the topic's metadata.

use std::sync::Weak;
use std::time::{Duration, Instant};

use rdkafka::error::RDKafkaErrorCode;
use rdkafka::metadata::{Metadata, MetadataPartition, MetadataTopic};
use rdkafka::producer::Producer;

use super::access::KafkaClientSettings;
use super::{KafkaProducer, inspect};
use crate::sink::DeliveryFailure;

/// The result of inspecting a topic, its leaders and the connections to them.
enum Diagnosis {
    /// The reason the topic's records are blocked.
    Cause(DeliveryFailure),
    /// All leaders are reachable, but a partition is under-replicated. Contains the number of
    /// in-sync replicas and the total number of replicas.
    UnderReplicated(usize, usize),
    /// Nothing is wrong with the topic, or the brokers did not respond because they are throttling.
    Unknown,
}

/// Inspects the topic of a record that was enqueued at `since`. Blocks the calling thread.
fn inspect_topic(
    producer: &KafkaProducer,
    topic: &str,
    since: Instant,
    timeout: Duration,
) -> Diagnosis {
    let client = producer.client();
    if let Some((code, reason)) = client.fatal_error() {
        return Diagnosis::Cause(DeliveryFailure::from_producer_error(code, &reason));
    }
    if let Some(reason) = client.context().producer_id_error() {
        let code = RDKafkaErrorCode::CoordinatorNotAvailable;
        return Diagnosis::Cause(DeliveryFailure::from_topic_error(code, topic, reason));
    }
    let Ok(metadata) = client.fetch_metadata(Some(topic), timeout) else {
        if client.context().throttles().longest().is_some() {
            return Diagnosis::Unknown;
        }
        let code = RDKafkaErrorCode::BrokerTransportFailure;
        let reason = client.context().last_error(since);
        return reason.map_or(Diagnosis::Unknown, |reason| {
            Diagnosis::Cause(DeliveryFailure::from_topic_error(code, topic, reason))
        });
    };
    let Some(topic_metadata) = metadata.topics().iter().find(|entry| entry.name() == topic) else {
        return Diagnosis::Unknown;
    };
    if let Some(error) = topic_metadata.error() {
        let code = error.into();
        let mut refusal = None;
        if code == RDKafkaErrorCode::UnknownTopicOrPartition {
            refusal = client.context().creation_errors.get(topic);
        }
        let all = client.fetch_metadata(None, timeout);
        let all = all.as_ref().map_or(&[][..], Metadata::topics);
        let names = all.iter().map(MetadataTopic::name);
        let plain = || DeliveryFailure::from_topic_error(code, topic, code.to_string());
        return Diagnosis::Cause(collision(topic, names).or(refusal).unwrap_or_else(plain));
    }
    let partitions = topic_metadata.partitions();
    let is_throttling = |broker| client.context().throttles().of_broker(broker).is_some();
    let unreachable_leader = partitions.iter().find_map(|partition| {
        let reason = match leader(&metadata, partition) {
            None => "no leader has been elected".to_owned(),
            // Requests that time out behind a throttle are recorded as errors of the broker.
            Some(_) if is_throttling(partition.leader()) => return None,
            Some(leader) => client.context().broker_error(&leader, since)?,
        };
        Some((partition.id(), reason))
    });
    if let Some((id, reason)) = unreachable_leader {
        let code = if client.context().auth.is_rejected() {
            RDKafkaErrorCode::Authentication
        } else {
            RDKafkaErrorCode::LeaderNotAvailable
        };
        let reason = format!("the leader of partition {id} is unreachable: {reason}");
        return Diagnosis::Cause(DeliveryFailure::from_topic_error(code, topic, reason));
    }
    least_replicated(partitions).map_or(Diagnosis::Unknown, |(in_sync, all)| {
        Diagnosis::UnderReplicated(in_sync, all)
    })
}

/// Returns the numbers of in-sync replicas and of all replicas for the worst of the under-replicated
/// partitions.
pub(super) fn least_replicated(partitions: &[MetadataPartition]) -> Option<(usize, usize)> {
    let replicas = partitions
        .iter()
        .map(|partition| (partition.isr().len(), partition.replicas().len()));
    replicas.filter(|(in_sync, all)| in_sync < all).min()
}

/// Returns whether an under-replicated topic refuses records. If its minimum is unavailable, that
/// is assumed.
pub(super) async fn lacks_replicas(
    settings: &KafkaClientSettings,
    topic: &str,
    in_sync: usize,
    timeout: Duration,
) -> bool {
    let minimum: Option<usize> =
        inspect::fetch_topic_setting(settings, topic, "min.insync.replicas", timeout).await;
    minimum.is_none_or(|minimum| in_sync < minimum)
}

/// Returns the failure of a topic that cannot exist beside one of `topics`.
fn collision<'t>(
    topic: &str,
    mut topics: impl Iterator<Item = &'t str>,
) -> Option<DeliveryFailure> {
    // Names that differ only in `.` and `_` collide in the broker's metrics
    // (`Topic.hasCollisionChars`). The broker then only reports that the topic does not exist.
    let collides =
        |other: &&str| *other != topic && normalize_name(other).eq(normalize_name(topic));
    let other = topics.find(collides)?;

    let code = RDKafkaErrorCode::InvalidTopic;
    let reason = format!("{code}: the name collides with topic {other}");
    Some(DeliveryFailure::from_topic_error(code, topic, reason))
}

fn normalize_name(topic: &str) -> impl Iterator<Item = u8> {
    topic
        .bytes()
        .map(|byte| if byte == b'.' { b'_' } else { byte })
}

/// Returns the leader of a partition as `host:port/id`, the format that librdkafka uses.
fn leader(metadata: &Metadata, partition: &MetadataPartition) -> Option<String> {
    let id = partition.leader();
    let broker = metadata.brokers().iter().find(|broker| broker.id() == id)?;
    Some(format!("{}:{}/{id}", broker.host(), broker.port()))
}

/// Returns the reason a record for `topic` is unacknowledged, if it can be determined.
pub(super) async fn diagnose(
    producer: Weak<KafkaProducer>,
    settings: &KafkaClientSettings,
    topic: &str,
    since: Instant,
    timeout: Duration,
) -> Option<DeliveryFailure> {
    let name = topic.to_owned();
    // Metadata requests are blocking.
    let task = tokio::task::spawn_blocking(move || {
        producer.upgrade().map_or(Diagnosis::Unknown, |producer| {
            inspect_topic(&producer, &name, since, timeout)
        })
    });
    match task.await {
        Ok(Diagnosis::Cause(failure)) => Some(failure),
        Ok(Diagnosis::UnderReplicated(in_sync, total)) => {
            lacks_replicas(settings, topic, in_sync, timeout)
                .await
                .then(|| {
                    let code = RDKafkaErrorCode::NotEnoughReplicas;
                    let reason = format!("{code}: {in_sync} of {total} replicas are in sync");
                    DeliveryFailure::from_topic_error(code, topic, reason)
                })
        }
        Ok(Diagnosis::Unknown) | Err(_) => None,
    }
}
