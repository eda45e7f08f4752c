//! Tests with a new client whether a new producer would work, without sending a record.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use rdkafka::error::RDKafkaErrorCode;
use rdkafka::metadata::MetadataTopic;

use super::access::KafkaClientSettings;
use super::admin::{self, AdminConnection};
use super::blocking::run_blocking;
use super::diagnosis::least_replicated;
use super::leaders::partition_by_leader;

/// What a client that has logged in has learnt about the topic.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum TopicState {
    /// Every leader has responded, or no topic was named.
    Reachable,
    /// Every leader has responded, but a partition has only this many of its replicas in sync.
    UnderReplicated(usize),
    Missing,
}

/// Logs in to a broker, and to each leader of `topic`.
///
/// # Errors
/// Returns why that has failed.
pub(super) async fn run(
    settings: &KafkaClientSettings,
    topic: Option<&str>,
    timeout: Duration,
) -> Result<TopicState, String> {
    let settings = settings.clone();
    let topic = topic.map(str::to_owned);
    let outcome = run_blocking(move |is_cancelled| {
        let trial = Trial {
            connection: AdminConnection::open(&settings).map_err(|error| error.reasons)?,
            deadline: Instant::now() + timeout,
            is_cancelled,
        };
        trial.inspect(topic.as_deref())
    });
    outcome.await.map_err(|error| error.reasons)?
}

/// Returns those of `topics` to which the brokers say that this login may not write.
pub(super) async fn forbidden_topics(
    settings: &KafkaClientSettings,
    topics: &[String],
    timeout: Duration,
) -> Vec<String> {
    let operations = admin::allowed_operations(settings, topics, timeout).await;
    let mut operations = operations.unwrap_or_default();
    operations.retain(|_, access| access.can_write() == Some(false));
    operations.into_keys().collect()
}

struct Trial<'c> {
    connection: AdminConnection,
    deadline: Instant,
    is_cancelled: &'c AtomicBool,
}

impl Trial<'_> {
    fn inspect(&self, name: Option<&str>) -> Result<TopicState, String> {
        let response = self
            .connection
            .metadata(name, self.time_left()?, self.is_cancelled);
        let (metadata, _) = response.map_err(|error| error.reasons)?;
        if metadata.brokers().is_empty() {
            return Err("the cluster lists no brokers".to_owned());
        }
        let Some(name) = name else {
            return Ok(TopicState::Reachable);
        };
        let Some(topic) = metadata.topics().first() else {
            return Ok(TopicState::Missing);
        };

        match topic.error().map(RDKafkaErrorCode::from) {
            Some(RDKafkaErrorCode::UnknownTopicOrPartition) => return Ok(TopicState::Missing),
            Some(code) => return Err(format!("topic {name}: {code}")),
            None => self.reach_leaders(topic)?,
        }

        Ok(match least_replicated(topic.partitions()) {
            Some((in_sync, _)) => TopicState::UnderReplicated(in_sync),
            None => TopicState::Reachable,
        })
    }

    fn reach_leaders(&self, topic: &MetadataTopic) -> Result<(), String> {
        let name = topic.name();
        for (leader, partition) in partition_by_leader(topic) {
            if leader < 0 {
                return Err(format!(
                    "partition {partition} of topic {name} has no leader"
                ));
            }
            self.connection
                .reach_leader(name, partition, self.time_left()?)
                .map_err(|error| error.reasons)?;
        }
        Ok(())
    }

    fn time_left(&self) -> Result<Duration, String> {
        let time_left = self.deadline.checked_duration_since(Instant::now());
        time_left
            .filter(|_| !self.is_cancelled.load(Ordering::Relaxed))
            .ok_or_else(|| "the brokers did not respond in time".to_owned())
    }
}
