//! Whether a topic that stores state keeps its records.

use super::KafkaOptions;
use super::access::KafkaClientSettings;
use super::inspect::fetch_topic_setting;
use super::read::KafkaReader;
use super::remedies::StoredState;
use crate::model::finding::Finding;
use crate::model::{Cause, advice};
use crate::sink::BrokerError;
use crate::sink::driver::CHECK_TIMEOUT;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum TopicRetention {
    /// The topic does not exist.
    Missing,
    Compacted,
    /// Its `cleanup.policy` cannot be read. No record has been deleted so far.
    Unknown,
    /// The brokers will delete its old records.
    Limited,
    /// It is not known to be compacted, and its first records are gone.
    Expired,
}

impl TopicRetention {
    pub(super) async fn inspect(kafka: &KafkaOptions, topic: &str) -> Result<Self, BrokerError> {
        let deletes = deletes_old_records(kafka, topic).await;
        if deletes == Some(false) {
            return Ok(Self::Compacted);
        }

        let reader = KafkaReader::open(kafka, CHECK_TIMEOUT).await?;
        let offset = reader.highest_start_offset(topic).await?;
        Ok(Self::from_start_offset(offset, deletes))
    }

    /// Judges a topic that is not known to be compacted.
    fn from_start_offset(offset: Option<i64>, deletes: Option<bool>) -> Self {
        match offset {
            None => Self::Missing,
            Some(0) if deletes.is_none() => Self::Unknown,
            Some(0) => Self::Limited,
            Some(_) => Self::Expired,
        }
    }

    /// Describes the risk to what the topic stores.
    pub(super) fn to_finding(
        self,
        kafka: &KafkaOptions,
        topic: &str,
        state: StoredState,
    ) -> Option<Finding> {
        let contents = match state {
            StoredState::Connectors => "connectors, which must then be registered again",
            _ => "the position",
        };

        let mut fix = kafka.compaction_fix(topic, state);
        // After the fix, nothing shows that the position has expired.
        if self == Self::Expired && state == StoredState::LogPosition {
            fix = format!(
                "first let outboxd start, which opens a gap if the position is gone, and then: {fix}"
            );
        }

        Some(match self {
            Self::Missing | Self::Compacted => return None,
            Self::Unknown => Finding::unknown(
                format!("Cannot tell whether topic {topic} is compacted. If it is not, its retention can delete {contents}."),
                advice(format!("look at its cleanup policy, and if that deletes records: {fix}")),
            ),
            Self::Limited => Finding::warning(
                format!("Topic {topic} has a cleanup.policy with delete, so its retention can delete {contents}."),
                advice(fix),
            ),
            Self::Expired => Finding::warning(
                format!("The first records of topic {topic} have expired, and with them perhaps {contents}."),
                advice(fix),
            )
            .with_cause(Cause::StateExpired),
        })
    }
}

/// Returns whether the topic's `cleanup.policy` deletes old records, if it can be read.
pub(super) async fn deletes_old_records(kafka: &KafkaOptions, topic: &str) -> Option<bool> {
    let settings = KafkaClientSettings::load(kafka);
    let policy: String =
        fetch_topic_setting(&settings, topic, "cleanup.policy", CHECK_TIMEOUT).await?;
    Some(policy.contains("delete"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn topic_with_an_unreadable_policy_is_not_taken_for_compacted() {
        let judge = |offset| TopicRetention::from_start_offset(Some(offset), None);
        assert_eq!(judge(0), TopicRetention::Unknown);
        assert_eq!(judge(1), TopicRetention::Expired);
    }
}
