//! Shows whether a client can reach the leaders of a topic, without sending a record.

use std::collections::BTreeMap;
use std::time::Duration;

use rdkafka::ClientContext;
use rdkafka::client::Client;
use rdkafka::error::{KafkaError, KafkaResult, RDKafkaErrorCode};
use rdkafka::metadata::MetadataTopic;

/// Returns one partition for each leader's ID. A negative ID stands for no leader.
pub(super) fn partition_by_leader(topic: &MetadataTopic) -> BTreeMap<i32, i32> {
    let partitions = topic.partitions().iter();
    partitions.map(|it| (it.leader(), it.id())).collect()
}

/// Logs in to a partition's leader, by asking it for the offsets. `Write` permits that, and a
/// service that refuses it has responded too.
pub(super) fn reach_leader<C: ClientContext>(
    client: &Client<C>,
    topic: &str,
    partition: i32,
    timeout: Duration,
) -> KafkaResult<()> {
    match client.fetch_watermarks(topic, partition, timeout) {
        Ok(_) | Err(KafkaError::MetadataFetch(RDKafkaErrorCode::TopicAuthorizationFailed)) => {
            Ok(())
        }
        Err(error) => Err(error),
    }
}
