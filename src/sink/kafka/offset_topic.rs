//! A connector's position in Kafka Connect's offsets topic, written without transactions.

use async_trait::async_trait;
use rdkafka::error::RDKafkaErrorCode;

use super::admin;
use super::findings::untested_write;
use super::read::Isolation;
use super::remedies::StoredState;
use super::retention::TopicRetention;
use super::topic_writer::{self, TopicWriteError};
use super::working_login::WorkingLogin;
use crate::model::finding::Finding;
use crate::sink::TransactionSetupError::{Denied, Transient, Unsupported};
use crate::sink::{
    ConfigRecord, KafkaOptions, OffsetTopic, PositionTopic, StoredValue, TransactionSetupError,
};

type Result<T> = std::result::Result<T, TransactionSetupError>;

pub(super) struct KafkaOffsetTopic {
    kafka: KafkaOptions,
    topic: PositionTopic,
    login: WorkingLogin,
}

impl KafkaOffsetTopic {
    pub(super) fn new(kafka: &KafkaOptions, topic: PositionTopic) -> Self {
        Self {
            kafka: kafka.clone(),
            topic,
            login: WorkingLogin::new(kafka),
        }
    }

    fn describe(&self, retention: TopicRetention) -> Option<Finding> {
        retention.to_finding(&self.kafka, &self.topic.name, StoredState::LogPosition)
    }

    fn grant_command(&self) -> String {
        let operations = ["Read", "Write", "Create", "DescribeConfigs"];
        (self.kafka).grant_command(&operations, "topic", &[&self.topic.name])
    }

    fn denial(&self, action: &str) -> TransactionSetupError {
        Denied(format!(
            "the Kafka client is not authorised to {action} topic {}, which stores the position; run: {}",
            self.topic.name,
            self.grant_command()
        ))
    }

    /// Adds the command that grants the permissions to a denial.
    fn explain<T>(&self, action: &str, result: Result<T>) -> Result<T> {
        result.map_err(|error| match error {
            Denied(_) => self.denial(action),
            error => error,
        })
    }

    /// Writes a value, or a tombstone.
    async fn store(&self, value: Option<Vec<u8>>) -> Result<()> {
        let name = &self.topic.name;
        let explain = |error: rdkafka::error::KafkaError| match error.rdkafka_error_code() {
            Some(RDKafkaErrorCode::TopicAuthorizationFailed) => self.denial("write to"),
            Some(RDKafkaErrorCode::MessageSizeTooLarge) => Unsupported(format!(
                "the position is too large for topic {name}; raise its max.message.bytes and the producer's \
                 max.request.size"
            )),
            _ => Transient(format!(
                "cannot store the position in topic {name}: {error}"
            )),
        };

        let record = ConfigRecord {
            key: String::from_utf8_lossy(&self.topic.key).into_owned(),
            value,
        };
        match topic_writer::write(&self.login, name, &[record]).await {
            Ok(_) => Ok(()),
            Err(TopicWriteError::Setup(error)) => Err(error.into()),
            Err(TopicWriteError::Client(error)) => Err(explain(error)),
        }
    }

    async fn probe(&self) -> Result<Vec<Finding>> {
        let name = &self.topic.name;
        if self.read().await?.is_none() {
            let creation = self.topic.create_on_cluster(&self.kafka, true).await;
            self.explain("create", creation)?;
            let message = format!("Topic {name} will be created to store the position.");
            return Ok(vec![Finding::ok(message), untested_write(name)]);
        }

        let mut findings = vec![match admin::can_write(&self.kafka, name).await {
            Some(true) => Finding::ok(format!("Topic {name} stores the position.")),
            Some(false) => return Err(self.denial("write to")),
            None => untested_write(name),
        }];

        let retention = TopicRetention::inspect(&self.kafka, name).await?;
        findings.extend(self.describe(retention));
        Ok(findings)
    }
}

#[async_trait]
impl OffsetTopic for KafkaOffsetTopic {
    async fn read(&self) -> Result<Option<StoredValue>> {
        let stored = self.topic.read_with(&self.login, Isolation::Committed);
        self.explain("read", stored.await)
    }

    async fn read_uncommitted(&self) -> Result<Option<StoredValue>> {
        let stored = self.topic.read_with(&self.login, Isolation::Uncommitted);
        self.explain("read", stored.await)
    }

    async fn prepare(&self) -> Result<Option<Finding>> {
        let retention = TopicRetention::inspect(&self.kafka, &self.topic.name).await?;
        if retention == TopicRetention::Missing {
            let creation = self.topic.create_on_cluster(&self.kafka, false).await;
            self.explain("create", creation)?;
        }

        // Kafka Connect's ACLs hide the topic's settings, so only `check` says that they are unknown.
        Ok(self
            .describe(retention)
            .filter(|_| retention != TopicRetention::Unknown))
    }

    async fn write(&self, value: Vec<u8>) -> Result<()> {
        self.store(Some(value)).await
    }

    async fn delete(&self) -> Result<()> {
        self.store(None).await
    }

    async fn check(&self) -> Vec<Finding> {
        let findings = self.probe().await;
        findings.unwrap_or_else(|error| vec![error.to_finding()])
    }
}
