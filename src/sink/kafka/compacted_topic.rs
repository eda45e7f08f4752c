//! The creation of a topic that stores state: compacted, with one partition.

use std::time::Duration;

use rdkafka::admin::{AdminOptions, NewTopic, TopicReplication};
use rdkafka::error::{KafkaError, RDKafkaErrorCode};

use super::access::KafkaClientSettings;

/// The replication factor of a new topic, if there are enough brokers. It is Kafka Connect's.
const REPLICATION_FACTOR: usize = 3;
/// The segment size of a new topic. Only full segments are compacted.
pub(super) const SEGMENT_BYTES: u64 = 50 << 20;

#[derive(Debug, thiserror::Error)]
pub(super) enum CreationError {
    /// rdkafka's admin client never serves the token callback.
    #[error("outboxd cannot create topics with an access token")]
    UsesTokens,
    #[error(transparent)]
    Client(#[from] KafkaError),
    #[error("{0}")]
    Refused(RDKafkaErrorCode),
}

pub(super) fn default_replication_factor(brokers: usize) -> i32 {
    i32::try_from(brokers.clamp(1, REPLICATION_FACTOR)).unwrap_or(1)
}

/// Creates the topic, or only tests that. Returns `false` if it exists already.
pub(super) async fn create(
    settings: &KafkaClientSettings,
    name: &str,
    replication_factor: i32,
    timeout: Duration,
    is_dry_run: bool,
) -> Result<bool, CreationError> {
    if settings.tokens.is_some() {
        return Err(CreationError::UsesTokens);
    }
    let segment_bytes = SEGMENT_BYTES.to_string();
    let topic = define(name, replication_factor, &segment_bytes);
    let options = AdminOptions::new()
        .request_timeout(Some(timeout))
        .validate_only(is_dry_run);
    let admin = settings.admin_client()?;
    let results = admin.create_topics(&[topic], &options).await?;
    match results.into_iter().find_map(Result::err) {
        None => Ok(true),
        Some((_, RDKafkaErrorCode::TopicAlreadyExists)) => Ok(false),
        Some((_, code)) => Err(CreationError::Refused(code)),
    }
}

fn define<'t>(name: &'t str, replication_factor: i32, segment_bytes: &'t str) -> NewTopic<'t> {
    NewTopic::new(name, 1, TopicReplication::Fixed(replication_factor))
        .set("cleanup.policy", "compact")
        .set("segment.bytes", segment_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn state_topic_is_ordered_replicated_and_never_expires() {
        let topic = define("positions", default_replication_factor(5), "1");
        assert_eq!(topic.num_partitions, 1);
        assert!(matches!(topic.replication, TopicReplication::Fixed(3)));
        assert!(topic.config.contains(&("cleanup.policy", "compact")));
    }
}
