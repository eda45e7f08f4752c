//! The target of `heartbeat.action.query`.

use async_trait::async_trait;

use super::DatabaseError;

/// A database that runs a statement with each heartbeat.
#[async_trait]
pub trait HeartbeatTarget: Send + Sync {
    async fn execute(&self, statement: &str) -> Result<(), DatabaseError>;
}
