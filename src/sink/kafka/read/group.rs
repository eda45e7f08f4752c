//! Finds out whether Kafka Connect workers are members of a group, without joining it.

use rdkafka::TopicPartitionList;
use rdkafka::consumer::Consumer;
use rdkafka::error::RDKafkaErrorCode;

use super::error::ReadError;
use super::lookup::Operation;
use crate::model::ExponentialBackoff;
use crate::sink::kafka::blocking::CONNECTING_TIMEOUT;

/// Returns whether the group has members that are not consumers, or `None` if the client may not
/// describe it. `topic` need not exist.
pub(super) fn has_workers(
    operation: &Operation<'_>,
    group: &str,
    topic: &str,
) -> Result<Option<bool>, ReadError> {
    let connection = operation.connection;
    let mut partitions = TopicPartitionList::new();
    partitions.add_partition(topic, 0);

    // A new cluster creates its coordinators at the first request, which may then never end.
    let mut waits = ExponentialBackoff::new(CONNECTING_TIMEOUT, operation.timeout);
    operation.retry(|_| {
        // A listing silently omits a group that the client may not describe, or whose coordinator is not
        // ready. A query for the group's offsets fails in both cases.
        match connection.query_group(group, &partitions, waits.next_delay()) {
            Err(error) if error.code == RDKafkaErrorCode::GroupAuthorizationFailed => {
                return Ok(None);
            }
            outcome => outcome?,
        }

        let listing = connection
            .consumer()
            .fetch_group_list(Some(group), operation.timeout)?;
        Ok(Some(listing.groups().iter().any(|group| {
            !matches!(group.state(), "Empty" | "Dead") && group.protocol_type() != "consumer"
        })))
    })
}
