//! The creation of a topic that stores state: compacted, with one partition.

use std::time::Duration;

use super::access::KafkaClientSettings;
use super::blocking::run_blocking;
use super::creation::TopicSettings;
use super::new_topic::{CreationError, NewTopic};

/// The replication factor of a new topic, if there are enough brokers. It is Kafka Connect's.
const REPLICATION_FACTOR: usize = 3;
/// The segment size of a new topic. Only full segments are compacted.
pub(super) const SEGMENT_BYTES: u64 = 50 << 20;

pub(super) fn default_replication_factor(brokers: usize) -> i32 {
    i32::try_from(brokers.clamp(1, REPLICATION_FACTOR)).unwrap_or(1)
}

/// Creates the topic, or only tests that. Returns `false` if it exists already.
pub(super) async fn create(
    client: &KafkaClientSettings,
    name: &str,
    replication_factor: i32,
    timeout: Duration,
    is_dry_run: bool,
) -> Result<bool, CreationError> {
    let client = client.clone();
    let name = name.to_owned();
    run_blocking(move |is_cancelled| {
        create_with(replication_factor, |settings| {
            let topic = NewTopic {
                name: &name,
                settings,
                is_dry_run,
            };
            topic.create(&client, timeout, is_cancelled)
        })
    })
    .await?
}

fn create_with(
    replication_factor: i32,
    mut create: impl FnMut(&TopicSettings) -> Result<bool, CreationError>,
) -> Result<bool, CreationError> {
    let required = TopicSettings {
        partitions: 1,
        replication_factor,
        config: vec![("cleanup.policy".to_owned(), "compact".to_owned())],
    };
    let mut preferred = required.clone();
    preferred
        .config
        .push(("segment.bytes".to_owned(), SEGMENT_BYTES.to_string()));

    match create(&preferred) {
        // A managed service, such as MSK Serverless, may choose the segment size itself.
        Err(error) if error.is_lasting() => create(&required),
        outcome => outcome,
    }
}

#[cfg(test)]
mod tests {
    use rdkafka::error::RDKafkaErrorCode::{
        InvalidConfig, InvalidReplicationFactor, PolicyViolation,
    };

    use super::*;

    #[test]
    fn only_the_segment_size_is_given_up_after_a_refusal() {
        for (code, expected) in [
            (PolicyViolation, &[true, false][..]),
            (InvalidConfig, &[true, false]),
            (InvalidReplicationFactor, &[true]),
        ] {
            let mut has_segment_size = Vec::new();
            let outcome = create_with(default_replication_factor(5), |topic| {
                assert_eq!((topic.partitions, topic.replication_factor), (1, 3));
                assert!(
                    topic
                        .config
                        .contains(&("cleanup.policy".into(), "compact".into()))
                );
                has_segment_size.push(topic.config.iter().any(|(key, _)| key == "segment.bytes"));
                Err(CreationError::Refused(code.into()))
            });

            assert!(outcome.is_err());
            assert_eq!(has_segment_size, expected, "{code}");
        }
    }
}
