//! The consumer group through which the replicas of a worker divide their connectors.

use std::collections::BTreeSet;

use async_trait::async_trait;

use crate::model::finding::Finding;

/// What one member knows about the group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct GroupView {
    /// The number of partitions that the members divide.
    pub(crate) partitions: usize,
    pub(crate) owned: BTreeSet<usize>,
    /// The notes that the other members have published.
    pub(crate) notes: BTreeSet<String>,
}

/// Membership in the group. It decides only who should run a connector, never who may.
///
/// A replica stays idle for as long as it sees another's note, so an implementation must guarantee
/// the following:
///
/// - **Notes expire.** That of a member which has left, died or stopped publishing disappears from
///   the views of the others.
/// - **A view is recent, or there is none.**
/// - **Partitions are dealt in turn,** so that consecutive ones have different owners.
/// - **An error is not final.** The member reports it, and joins again by itself.
#[async_trait]
pub(crate) trait ReplicaGroup: Send + Sync {
    /// Returns `None` while this replica is no member. Never blocks.
    fn view(&self) -> Option<GroupView>;

    /// Replaces this member's note, which is at most 1 KiB. The first call joins the group. Never
    /// blocks.
    fn publish(&self, note: String);

    /// Leaves the group for good, so that the others need not wait for a timeout. Ends soon, even
    /// without brokers.
    async fn leave(&self);

    /// Returns whether the group can be used. Neither joins nor changes it.
    async fn check(&self) -> Finding;
}
