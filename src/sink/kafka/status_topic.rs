//! A worker's status topic in Kafka.

use std::time::Duration;

use async_trait::async_trait;
use tokio::sync::Mutex;

use super::KafkaConfigTopic;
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

        let reader = self.topic.take_reader().await?;
        let read = reader.read_since(self.topic.name(), since, position.clone());
        let (records, ends) = read.await?;
        self.topic.keep_reader(reader).await;

        *position = ends;
        Ok(records)
    }

    async fn write(&self, records: Vec<ConfigRecord>) -> Result<(), BrokerError> {
        self.topic.append(records).await.map(drop)
    }
}
