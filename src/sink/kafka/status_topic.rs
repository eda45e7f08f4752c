//! A worker's status topic in Kafka.

use std::time::Duration;

use async_trait::async_trait;
use tokio::sync::Mutex;

use super::KafkaConfigTopic;
use super::config_topic::StorageFailure;
use crate::clock;
use crate::sink::{BrokerError, ConfigRecord, ConfigTopic, Offsets, StatusTopic};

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

        // Connecting needs no permission on the topic, so only the read can be denied.
        let reader = self.topic.take_reader().await;
        let reader = reader.map_err(BrokerError::unavailable)?;
        let read = reader.read_since(self.topic.name(), since, position.clone());
        let (records, ends) = read.await?;
        self.topic.keep_reader(reader).await;

        *position = ends;
        Ok(records)
    }

    async fn write(&self, records: Vec<ConfigRecord>) -> Result<(), BrokerError> {
        let outcome = self.topic.write(self.topic.name(), &records).await;
        outcome.map(drop).map_err(refuse_only_denial)
    }
}

/// A config topic also refuses for its settings, which must not look like a missing permission.
fn refuse_only_denial(failure: StorageFailure) -> BrokerError {
    match failure {
        StorageFailure::Denied(reason) => BrokerError::refusal(reason),
        StorageFailure::Other(error) => BrokerError::unavailable(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sink::BrokerErrorKind;

    #[test]
    fn only_a_denial_stays_a_refusal() {
        let denial = StorageFailure::Denied("any wording".to_owned());
        assert_eq!(refuse_only_denial(denial).kind, BrokerErrorKind::Refused);

        let other = StorageFailure::Other(BrokerError::refusal("its cleanup.policy"));
        assert_eq!(refuse_only_denial(other).kind, BrokerErrorKind::Unreachable);
    }
}
