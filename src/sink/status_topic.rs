//! The topic in which the workers of a Kafka Connect cluster report on their connectors.

use std::time::Duration;

use async_trait::async_trait;

use super::{BrokerError, ConfigRecord};

/// Access to a worker's status topic. Delivery never depends on it.
///
/// An error is not final. Its kind is `Refused` only if a permission is missing.
#[async_trait]
pub(crate) trait StatusTopic: Send + Sync {
    /// Returns the records that no earlier call has returned, up to this age. Those of one key are in
    /// order. A missing topic has none.
    async fn read_recent(&self, max_age: Duration) -> Result<Vec<ConfigRecord>, BrokerError>;

    /// Writes records in order, creating the topic if necessary.
    async fn write(&self, records: Vec<ConfigRecord>) -> Result<(), BrokerError>;
}
