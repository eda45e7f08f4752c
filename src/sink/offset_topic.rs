//! One connector's entry in Kafka Connect's offsets topic.

use async_trait::async_trait;

use super::{StoredValue, TransactionSetupError};
use crate::model::finding::Finding;

/// The record that stores a connector's position without transactions.
///
/// An implementation must guarantee the following:
///
/// - **Unreadable is never reported as absent.** A connector without a position makes a first
///   start, which can skip events (rule R7). A read that cannot reach the end of the partition must
///   therefore fail.
/// - **A write succeeds only once the broker has acknowledged it.** A write that has failed may
///   still take effect later. That is safe, because an older position only causes duplicates.
/// - **Only [`prepare`](Self::prepare), [`write`](Self::write) and [`delete`](Self::delete) change anything,** because
///   commands call the other methods beside a running connector.
/// - **An error is not final.** The connector keeps using the same value, which must reconnect by
///   itself. Each error says how to fix its cause, and is `Transient` if another attempt can help.
#[async_trait]
pub(crate) trait OffsetTopic: Send + Sync {
    /// Returns the key's latest committed value in its partition, or `None` if the topic does not
    /// exist.
    async fn read(&self) -> Result<Option<StoredValue>, TransactionSetupError>;

    /// Like [`read`](Self::read), for a key that no transaction writes. It does not wait for the open
    /// transactions of others, such as a killed instance that this one has yet to fence.
    async fn read_uncommitted(&self) -> Result<Option<StoredValue>, TransactionSetupError> {
        self.read().await
    }

    /// Creates the topic if it is missing. Returns a finding if the topic's settings let it lose the
    /// record. The finding has a cause if that may already have happened.
    async fn prepare(&self) -> Result<Option<Finding>, TransactionSetupError>;

    /// Replaces the value, and waits for the acknowledgement.
    async fn write(&self, value: Vec<u8>) -> Result<(), TransactionSetupError>;

    /// Deletes the record, and waits for the acknowledgement.
    async fn delete(&self) -> Result<(), TransactionSetupError> {
        let reason = "the sink cannot delete a record".to_owned();
        Err(TransactionSetupError::Unsupported(reason))
    }

    /// Reports what keeps a readable topic from storing the record, without writing to it.
    async fn check(&self) -> Vec<Finding> {
        Vec::new()
    }
}
