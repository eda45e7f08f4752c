//! Failures to read a topic, and the command that grants the missing permissions.

use rdkafka::ClientConfig;
use rdkafka::error::KafkaError;

use crate::sink::kafka::admin::AdminError;
use crate::sink::kafka::remedies;
use crate::sink::{BrokerError, BrokerErrorKind};

/// An error that prevents reading topics to the end.
#[derive(Debug, thiserror::Error)]
pub(in crate::sink::kafka) enum ReadError {
    #[error(transparent)]
    Client(#[from] KafkaError),
    #[error(transparent)]
    Request(#[from] AdminError),
    #[error(transparent)]
    Connection(#[from] BrokerError),
    #[error("timed out reading topic {0}")]
    Timeout(String),
    #[error(
        "cannot read to the end of topic {topic}, partition {partition}: another producer has an open \
         transaction; try again after the transaction completes"
    )]
    OpenTransaction { topic: String, partition: i32 },
    #[error("records were deleted from a topic while it was being read; try again")]
    Truncated,
    #[error("the Kafka client is not authorised to read topic {}", .0.join(", "))]
    Denied(Vec<String>),
    #[error("the read was cancelled")]
    Cancelled,
}

impl ReadError {
    /// Converts the error, and adds the remedy if a permission is missing.
    pub(super) fn explain(&self, config: &ClientConfig) -> BrokerError {
        match self {
            Self::Denied(topics) => BrokerError::refusal(format_args!(
                "{self}; it needs the Read and Describe permissions, and DescribeConfigs to recognise \
                 compaction; grant them with: {}",
                grant_command(config, topics)
            )),
            // Callers take a refusal for a missing permission.
            Self::Connection(error) if error.kind != BrokerErrorKind::Refused => error.clone(),
            _ => BrokerError::unavailable(self),
        }
    }
}

/// Returns the command that allows the client to read these topics.
pub(super) fn grant_command(config: &ClientConfig, topics: &[String]) -> String {
    let operations = ["Read", "Describe", "DescribeConfigs"];
    remedies::grant_command(config, &operations, "topic", topics)
}
