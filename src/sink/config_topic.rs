//! The topic in which a Kafka Connect cluster stores its connectors, and that cluster's group.

use async_trait::async_trait;

use super::BrokerError;
use crate::model::finding::Finding;

/// A record's key, and its value unless it is a tombstone.
#[derive(Clone, PartialEq, Eq)]
#[cfg_attr(test, derive(Debug))]
pub(crate) struct ConfigRecord {
    pub(crate) key: String,
    pub(crate) value: Option<Vec<u8>>,
}

/// The committed records from an offset to the end of the topic.
pub(crate) struct ConfigTail {
    /// The records with their offsets.
    pub(crate) records: Vec<(i64, ConfigRecord)>,
    /// The end offset, which is 0 if the topic does not exist.
    pub(crate) end: i64,
    pub(crate) cluster_id: Option<String>,
}

/// Access to a worker's config topic.
///
/// The topic is the only record of the worker's connectors (rule R7). An implementation must
/// guarantee the following:
///
/// - **All readers see one order.** Each worker derives the connectors by applying the records in
///   the order of their offsets, so a topic with several partitions is an error.
/// - **A read is complete, or it fails.** The worker continues from the end offset that it is
///   given, so it would never see a record that was left out.
/// - **A write succeeds only once the broker has acknowledged all its records.**
/// - **What is unknown is an error.** In particular, the worker starts connectors if it is told
///   that Kafka Connect is not active, and both would then deliver the same events.
/// - **An error is not final.** The worker keeps using the same value, which must reconnect by
///   itself. Each error says how to fix its cause.
#[async_trait]
pub(crate) trait ConfigTopic: Send + Sync {
    /// Returns the name of the topic.
    fn name(&self) -> &str;

    /// Returns the ID of the Kafka Connect workers' group.
    fn group(&self) -> &str;

    /// Returns every committed record from this offset on, in order. Compaction leaves gaps between
    /// the offsets. A topic that exists but cannot be read must give an error, never an empty tail.
    async fn read(&self, from: i64) -> Result<ConfigTail, BrokerError>;

    /// Writes records in order, creating the topic if necessary. Returns the last one's offset.
    ///
    /// After an error, any of the records may have been written, or may still be.
    async fn append(&self, records: Vec<ConfigRecord>) -> Result<i64, BrokerError>;

    /// Writes records to the cluster's offsets topic, creating it if necessary.
    async fn store_offsets(
        &self,
        topic: &str,
        records: Vec<ConfigRecord>,
    ) -> Result<(), BrokerError>;

    /// Returns a finding if the topic's settings let it lose records. The finding has a cause if
    /// that has already happened.
    async fn check_retention(&self) -> Result<Option<Finding>, BrokerError>;

    /// Returns a finding unless the client is known to have the permission to write. Stores nothing.
    async fn check_write(&self) -> Option<Finding> {
        None
    }

    /// Returns whether a Kafka Connect worker is a member of the group. Fails if that is unknown.
    async fn is_connect_active(&self) -> Result<bool, BrokerError>;
}
