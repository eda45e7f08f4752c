//! One connector's entry in Kafka Connect's offsets topic.

use async_trait::async_trait;

use super::{StoredValue, TransactionSetupError};
use crate::model::finding::Finding;

/// The record that stores a position without transactions. Each error says how to fix its cause.
#[async_trait]
pub(crate) trait OffsetTopic: Send + Sync {
    /// Reads the key's partition. Returns `None` if the topic does not exist.
    async fn read(&self) -> Result<Option<StoredValue>, TransactionSetupError>;

    /// Creates the topic if it is missing. Returns a finding if it can lose the record, which has a
    /// cause if it may have.
    async fn prepare(&self) -> Result<Option<Finding>, TransactionSetupError>;

    /// Replaces the value, and waits for the acknowledgement. A failed write can still take effect.
    async fn write(&self, value: Vec<u8>) -> Result<(), TransactionSetupError>;

    /// Reports what keeps a readable topic from storing the record, without writing to it.
    async fn check(&self) -> Vec<Finding> {
        Vec::new()
    }
}
