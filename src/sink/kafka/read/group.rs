//! Finds out whether Kafka Connect workers are members of a group, without joining it.

use std::time::Duration;

use rdkafka::TopicPartitionList;
use rdkafka::consumer::{BaseConsumer, Consumer, ConsumerContext};
use rdkafka::error::RDKafkaErrorCode::{GroupAuthorizationFailed, InvalidArgument, NoError};

use super::error::ReadError;
use super::lookup::Operation;
use crate::sink::kafka::access::{KafkaClientSettings, QuietContext};
use crate::sink::kafka::admin::FetchMode;

impl ConsumerContext for QuietContext {}

/// A group, and a topic that the client may describe. Neither need exist.
pub(super) struct GroupQuery {
    pub(super) settings: KafkaClientSettings,
    pub(super) group: String,
    pub(super) topic: String,
    pub(super) timeout: Duration,
}

/// What the brokers say about a group before it is listed.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum GroupEvidence {
    Denied,
    /// Its coordinator says that it does not exist, or is one of consumers.
    NoWorkers,
    /// Its coordinator is ready, so a listing has the group if it exists.
    Listable,
}

impl GroupQuery {
    /// Returns whether the group has members that are not consumers, or `None` if it is denied.
    pub(super) fn has_workers(&self, operation: &Operation<'_>) -> Result<Option<bool>, ReadError> {
        operation.retry(|timeout| {
            // A listing silently omits a group that is denied, or whose coordinator is not ready.
            match self.describe(operation, timeout)? {
                GroupEvidence::Denied => return Ok(None),
                GroupEvidence::NoWorkers => return Ok(Some(false)),
                GroupEvidence::Listable => {}
            }

            let consumer = operation.connection.consumer();
            let listing = consumer.fetch_group_list(Some(&self.group), operation.timeout)?;
            Ok(Some(listing.groups().iter().any(|group| {
                !matches!(group.state(), "Empty" | "Dead") && group.protocol_type() != "consumer"
            })))
        })
    }

    /// Asks each broker in turn, until one is the coordinator.
    pub(super) fn describe(
        &self,
        operation: &Operation<'_>,
        timeout: Duration,
    ) -> Result<GroupEvidence, ReadError> {
        for broker in operation
            .metadata(Some(&self.topic), operation.timeout)?
            .brokers()
        {
            operation.check_cancelled()?;
            match operation
                .connection
                .describe_group(&self.group, broker.id(), timeout)?
            {
                NoError => return Ok(GroupEvidence::NoWorkers),
                // The client withholds the description of any other kind of group, even an empty one.
                InvalidArgument => return Ok(GroupEvidence::Listable),
                GroupAuthorizationFailed => return Ok(GroupEvidence::Denied),
                _ => {}
            }
        }
        self.wait_for_coordinator(operation)
    }

    /// Uses a consumer of the group, whose first request makes a new cluster create its coordinators.
    fn wait_for_coordinator(&self, operation: &Operation<'_>) -> Result<GroupEvidence, ReadError> {
        let mut config = FetchMode::default().apply(self.settings.config.clone());
        config.set("group.id", &self.group);
        // After half of this time, a client that is still logging in tries a further broker.
        config.set("reconnect.backoff.ms", "1000");
        config.set("reconnect.backoff.max.ms", "1000");
        let client: BaseConsumer<QuietContext> =
            config.create_with_context(self.settings.quiet_context())?;

        // Polling also serves the token callback. The query reports a denial only as a timeout.
        let is_denied = || {
            std::iter::from_fn(|| client.poll(Duration::from_millis(10)))
                .filter_map(Result::err)
                .any(|error| error.rdkafka_error_code() == Some(GroupAuthorizationFailed))
        };
        let patient = Operation {
            timeout: self.timeout,
            ..*operation
        };
        patient.retry(|timeout| {
            if is_denied() {
                return Ok(GroupEvidence::Denied);
            }

            let mut partitions = TopicPartitionList::new();
            partitions.add_partition(&self.topic, 0);
            client.committed_offsets(partitions, timeout)?;
            Ok(GroupEvidence::Listable)
        })
    }
}
