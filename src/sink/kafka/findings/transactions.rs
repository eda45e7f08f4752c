//! Tests of whether the brokers allow exactly-once delivery.
//!
//! Nothing here may use the connector's transactional ID, which would fence a running instance.

use std::time::Duration;

use crate::model::finding::Finding;
use crate::model::{Fix, advice};
use crate::sink::TransactionSetupError::Denied;
use crate::sink::driver::CHECK_TIMEOUT;
use crate::sink::kafka::compacted_topic::SEGMENT_BYTES;
use crate::sink::kafka::read::{Compaction, KafkaReader};
use crate::sink::kafka::remedies::StoredState;
use crate::sink::kafka::transactions::probe_transactions;
use crate::sink::kafka::{admin, inspect};
use crate::sink::{
    KafkaOptions, PositionTopic, StoredValue, TopicReader, TransactionEvidence, TransactionOptions,
};

/// The suffix of the transactional ID that is tried. A connector's own ID ends in a number.
const PROBE_SUFFIX: &str = "-check";
/// The size and the age of a segment up to which either keeps the position's topic small.
const MAX_SEGMENT_BYTES: u64 = 2 * SEGMENT_BYTES;
const MAX_SEGMENT_AGE: Duration = Duration::from_secs(3 * 3600);

struct Checker<'k> {
    kafka: &'k KafkaOptions,
    is_own_position: fn(&[u8]) -> bool,
    evidence: TransactionEvidence,
}

pub(in crate::sink::kafka) async fn check_transactions(
    kafka: &KafkaOptions,
    options: &TransactionOptions,
    topic: &PositionTopic,
    is_own_position: fn(&[u8]) -> bool,
) -> TransactionEvidence {
    let mut checker = Checker {
        kafka,
        is_own_position,
        evidence: TransactionEvidence::default(),
    };
    match KafkaReader::open(kafka, CHECK_TIMEOUT).await {
        Ok(reader) => {
            checker.probe_transactions(options).await;
            checker.probe_topic(reader, topic).await;
        }
        Err(_) => {
            let fix = advice("check again once the brokers respond");
            let doubt = (TransactionEvidence::UNAVAILABLE.to_owned(), fix);
            checker.evidence.doubts.push(doubt);
        }
    }
    checker.evidence
}

impl Checker<'_> {
    async fn probe_transactions(&mut self, options: &TransactionOptions) {
        let probe = TransactionOptions {
            id: format!("{}{PROBE_SUFFIX}", options.id),
            ..options.clone()
        };
        match probe_transactions(self.kafka, &probe).await {
            Ok(()) => {}
            Err(Denied(_)) => {
                let reason = format!(
                    "the Kafka client is not authorised to use transactional ID {}, which is tested in place of {} \
                     so as not to interrupt a running instance; without the permission for the latter, events \
                     are not delivered exactly once",
                    probe.id, options.id
                );
                let ids = [&options.id, &probe.id];
                let command = self
                    .kafka
                    .grant_command(&["Write"], "transactional-id", &ids);
                self.evidence.doubts.push((reason, advice(command)));
            }
            Err(error) => self.evidence.add_error(&error),
        }
    }

    async fn probe_topic(&mut self, reader: KafkaReader, topic: &PositionTopic) {
        let name = &topic.name;
        let (denied, may_be_missing) = match topic.read(self.kafka).await {
            Ok(Some(stored)) => return self.probe_existing(reader, topic, &stored).await,
            Ok(None) => match topic.create_on_cluster(self.kafka, true).await {
                Ok(()) => {
                    self.evidence.untested_topic = Some(name.clone());
                    let message = format!("Topic {name} will be created to store the position.");
                    return self.evidence.findings.push(Finding::ok(message));
                }
                Err(Denied(_)) => ("create the missing", true),
                Err(error) => return self.evidence.add_error(&error),
            },
            // Without any permission, the client cannot tell whether the topic exists.
            Err(Denied(_)) => {
                let cluster = inspect(self.kafka, CHECK_TIMEOUT).await;
                (
                    "read",
                    !cluster.is_ok_and(|it| it.topics.contains_key(name)),
                )
            }
            Err(error) => return self.evidence.add_error(&error),
        };
        self.add_denial(name, denied, may_be_missing);
    }

    async fn probe_existing(
        &mut self,
        reader: KafkaReader,
        topic: &PositionTopic,
        stored: &StoredValue,
    ) {
        let name = &topic.name;

        let has_own_position = stored.value.as_deref().is_some_and(self.is_own_position);
        self.evidence
            .findings
            .push(Finding::ok(match &stored.value {
                Some(_) if has_own_position => {
                    format!("Topic {name} has outboxd's position.")
                }
                Some(_) => {
                    format!("Topic {name} has Debezium's offset, from which outboxd resumes.")
                }
                None => format!("Topic {name} has no position for this connector yet."),
            }));
        let compaction = reader
            .compaction(std::slice::from_ref(name))
            .await
            .remove(name);
        self.evidence.position_reader = Some(TopicReader::new(reader, None));

        match admin::can_write(self.kafka, name).await {
            Some(true) => {}
            Some(false) => self.add_denial(name, "write to", false),
            None => self.evidence.untested_topic = Some(name.clone()),
        }

        match compaction {
            Some(Compaction::Enabled { segment, .. }) => {
                let warning = segment.and_then(|segment| check_segments(self.kafka, name, segment));
                self.evidence.findings.extend(warning);
            }
            Some(Compaction::Disabled) => self.evidence.findings.push(Finding::warning(
                format!(
                    "Topic {name} is not compacted, so it grows with every transaction, and its retention can \
                     delete the position, which causes duplicates."
                ),
                advice(if self.kafka.is_event_hubs() {
                    self.kafka.compaction_fix(name, StoredState::TransactionPosition)
                } else {
                    self.kafka.alter_topic_command(name, &format!("cleanup.policy=compact,segment.bytes={SEGMENT_BYTES}"))
                }),
            )),
            Some(Compaction::Withheld) | None => self.evidence.findings.push(Finding::warning(
                format!("Cannot tell whether topic {name} is compacted."),
                grant_topic(self.kafka, name, false),
            )),
        }
    }

    fn add_denial(&mut self, topic: &str, action: &str, may_be_missing: bool) {
        let reason = format!(
            "the Kafka client is not authorised to {action} topic {topic}, which stores the position"
        );
        self.evidence
            .obstacles
            .push((reason, grant_topic(self.kafka, topic, may_be_missing)));
    }
}

/// Warns if the positions can accumulate, because the segment that is being written is never compacted.
fn check_segments(
    kafka: &KafkaOptions,
    topic: &str,
    (bytes, age): (u64, Duration),
) -> Option<Finding> {
    (bytes > MAX_SEGMENT_BYTES && age > MAX_SEGMENT_AGE && !kafka.is_event_hubs()).then(|| {
        Finding::warning(
            format!(
                "Topic {topic} is compacted only after it has grown by {} MiB (segment.bytes) or for {} hours \
                 (segment.ms). Each transaction adds about 600 bytes, and a Kafka Connect worker that uses the \
                 topic reads all of it at every start. {} reduces the number of transactions.",
                bytes >> 20,
                age.as_secs() / 3600,
                TransactionOptions::COMMIT_INTERVAL
            ),
            advice(kafka.alter_topic_command(topic, &format!("segment.bytes={SEGMENT_BYTES}"))),
        )
    })
}

fn grant_topic(kafka: &KafkaOptions, topic: &str, may_be_missing: bool) -> Fix {
    let mut operations = vec!["Read", "Write", "DescribeConfigs"];
    operations.extend(may_be_missing.then_some("Create"));
    advice(kafka.grant_command(&operations, "topic", &[topic]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn either_segment_limit_keeps_the_topic_small() {
        let kafka = KafkaOptions {
            bootstrap_servers: "b:9092".to_owned(),
            properties: Vec::new(),
            creation: None,
            tokens: None,
            placement: None,
            renewal: None,
        };
        for (bytes, hours, is_reported) in [
            (1 << 30, 168, true),
            (1 << 30, 1, false),
            (SEGMENT_BYTES, 168, false),
        ] {
            let finding = check_segments(&kafka, "t", (bytes, Duration::from_secs(hours * 3600)));
            assert_eq!(finding.is_some(), is_reported, "{bytes} {hours}");
        }
    }
}
