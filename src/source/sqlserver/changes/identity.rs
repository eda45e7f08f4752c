//! The locks with which a connector's reader shows its tables and its destination (rule R17).
//!
//! A session cannot list locks without a privilege, but it can test whether one is held.

use super::ChangeTableSession;
use crate::model::short_digest;
use crate::source::changes::Result;

impl ChangeTableSession {
    /// Returns the lock that only a replica takes, and the one that says that such a lock is held.
    fn identity_locks(&self) -> [String; 2] {
        let name = hex::encode(short_digest(&self.source.connector));
        [
            format!("identity {}", self.source.identity),
            format!("identity of {name}"),
        ]
    }

    pub(super) async fn show_identity(&self) -> Result<()> {
        for lock in self.identity_locks() {
            self.log.claim(&lock).await?;
        }
        Ok(())
    }

    /// Returns whether the connector's reader is known to send different things.
    pub(super) async fn has_rival(&self) -> Result<bool> {
        let [own, any] = self.identity_locks();
        Ok(!self.log.is_free(&any).await? && self.log.is_free(&own).await?)
    }
}
