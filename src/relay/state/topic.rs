//! The keys and records of Kafka Connect's offsets topic.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures_util::future::BoxFuture;
use serde_json::{Map, Value, json};
use tokio::time::timeout;

use super::StateRecord;
use crate::config::Settings;
use crate::model::finding::Finding;
use crate::model::{Cause, advice};
use crate::relay::error::Failure;
use crate::sink::{OffsetTopic, PositionTopic, TransactionSetupError};

/// The time for which a command waits for a topic that is only a former store.
pub(in crate::relay) const FORMER_TIMEOUT: Duration = Duration::from_secs(5);

/// A request to the topic, which completes while delivery continues.
pub(in crate::relay) type TopicRequest<T> = BoxFuture<'static, Result<T, TransactionSetupError>>;

/// A record of outboxd's own.
#[derive(Clone)]
pub(in crate::relay) struct TopicRecord {
    name: String,
    topic: Arc<dyn OffsetTopic>,
}

impl TopicRecord {
    /// Returns `None` if the sink has no such topic.
    pub(in crate::relay) fn open(settings: &Settings, name: &str, key: &Value) -> Option<Self> {
        Some(Self {
            name: name.to_owned(),
            topic: open_topic(settings, name, key)?,
        })
    }

    /// Creates the topic if it is missing, and warns if it can lose the record.
    pub(in crate::relay) async fn prepare(&self) -> Result<(), TransactionSetupError> {
        if let Some(finding) = self.topic.prepare().await? {
            tracing::warn!("{finding}");
        }
        Ok(())
    }

    /// Fails if the brokers would refuse a write.
    pub(in crate::relay) async fn check_writable(&self) -> Result<(), TransactionSetupError> {
        let findings = self.topic.check().await;
        if findings
            .iter()
            .all(|finding| finding.cause != Some(Cause::DestinationUnavailable))
        {
            return Ok(());
        }
        Err(TransactionSetupError::Denied(format!(
            "the Kafka client may not create or write to topic {}",
            self.name
        )))
    }
}

#[async_trait]
impl StateRecord for TopicRecord {
    type Error = TransactionSetupError;

    async fn read(&self) -> Result<Option<String>, TransactionSetupError> {
        let value = self
            .topic
            .read_uncommitted()
            .await?
            .and_then(|stored| stored.value);
        Ok(value.map(|bytes| String::from_utf8_lossy(&bytes).into_owned()))
    }

    async fn write(&self, text: &str) -> Result<bool, TransactionSetupError> {
        self.topic.write(text.as_bytes().to_vec()).await?;
        Ok(true)
    }
}

/// Returns a key that Kafka Connect does not take for a connector's.
pub(in crate::relay) fn record_key(kind: &str, owner: &str, partition: &Value) -> Value {
    json!([format!("outboxd {kind} of {owner}"), partition])
}

/// Returns Debezium's source partition, with these fields after `server`.
pub(in crate::relay) fn source_partition(
    settings: &Settings,
    fields: Vec<(&'static str, String)>,
) -> Value {
    let mut partition = Map::from_iter([("server".to_owned(), json!(settings.topic_prefix))]);
    let fields = fields.into_iter();
    partition.extend(fields.map(|(name, value)| (name.to_owned(), json!(value))));
    partition.into()
}

/// Returns the record with this key, or `None` if the sink has no such topic.
pub(in crate::relay) fn open_topic(
    settings: &Settings,
    name: &str,
    key: &Value,
) -> Option<Arc<dyn OffsetTopic>> {
    settings.offsets_client(name).offset_topic(PositionTopic {
        name: name.to_owned(),
        key: key.to_string().into_bytes(),
    })
}

/// Reads a topic for a connector that has another store now. Returns `None` if it stays unread.
///
/// # Errors
/// Fails if the connector is to run, and the topic is only unavailable.
pub(in crate::relay) async fn read_former<T>(
    read: impl Future<Output = Result<T, TransactionSetupError>>,
    is_delivering: bool,
) -> Result<Option<T>, Failure> {
    if !is_delivering {
        return Ok(timeout(FORMER_TIMEOUT, read)
            .await
            .ok()
            .and_then(Result::ok));
    }

    match read.await {
        Err(error @ TransactionSetupError::Transient(_)) => Err(error.into()),
        // A connector that may not read the topic cannot have started with it.
        result => Ok(result.ok()),
    }
}

/// Returns the error for a connector that has neither a position table nor such a topic.
pub(in crate::relay) fn missing_topic(settings: &Settings) -> Failure {
    Failure::from(Finding::error(
        format!(
            "The position cannot be stored, because {} has no offsets topic.",
            settings.sink.capabilities().name
        ),
        advice(
            "set outboxd.position.table to a table in the source database, and run `outboxd setup FILE` \
             for the statements that create it",
        ),
    ))
}
