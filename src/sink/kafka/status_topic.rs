//! A worker's status topic in Kafka.

use std::time::Duration;

use async_trait::async_trait;
use tokio::sync::Mutex;

use super::KafkaConfigTopic;
use crate::clock;
use crate::sink::{BrokerError, BrokerErrorKind, ConfigRecord, ConfigTopic, Offsets, StatusTopic};

/// How librdkafka and outboxd word a missing permission.
const DENIAL_PHRASES: [&str; 2] = ["authorization failed", "lacks the permission"];

pub(crate) struct KafkaStatusTopic {
    /// The topic is created and written like a config topic, but can have several partitions.
    topic: KafkaConfigTopic,
    /// The offsets at which the last read has ended.
    position: Mutex<Offsets>,
}

impl KafkaStatusTopic {
    pub(crate) fn new(topic: KafkaConfigTopic) -> Self {
        Self {
            topic,
            position: Mutex::default(),
        }
    }
}

#[async_trait]
impl StatusTopic for KafkaStatusTopic {
    async fn read_recent(&self, max_age: Duration) -> Result<Vec<ConfigRecord>, BrokerError> {
        let since = clock::unix_time().saturating_sub(max_age).as_millis();
        let since = i64::try_from(since).unwrap_or_default();
        let mut position = self.position.lock().await;

        let reader = self.topic.take_reader().await.map_err(refuse_only_denial)?;
        let read = reader.read_since(self.topic.name(), since, position.clone());
        let (records, ends) = read.await?;
        self.topic.keep_reader(reader).await;

        *position = ends;
        Ok(records)
    }

    async fn write(&self, records: Vec<ConfigRecord>) -> Result<(), BrokerError> {
        let outcome = self.topic.append(records).await;
        outcome.map(drop).map_err(refuse_only_denial)
    }
}

/// A config topic also refuses for its settings, and only the text tells that from a denial.
fn refuse_only_denial(error: BrokerError) -> BrokerError {
    let text = error.reasons.to_lowercase();
    let is_denial = DENIAL_PHRASES.iter().any(|phrase| text.contains(phrase));
    if error.kind == BrokerErrorKind::Refused && !is_denial {
        return BrokerError::unavailable(error);
    }
    error
}

#[cfg(test)]
mod tests {
    use rdkafka::error::{KafkaError, RDKafkaErrorCode};

    use super::*;

    #[test]
    fn only_a_denial_stays_a_refusal() {
        let kind = |reason: &str| refuse_only_denial(BrokerError::refusal(reason)).kind;
        let denial = KafkaError::MessageProduction(RDKafkaErrorCode::TopicAuthorizationFailed);
        assert_eq!(kind(&denial.to_string()), BrokerErrorKind::Refused);
        assert_eq!(kind("its cleanup.policy"), BrokerErrorKind::Unreachable);
    }
}
