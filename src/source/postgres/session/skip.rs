//! Skips a transaction by advancing the replication slot.

use crate::model::{Lsn, SlotName};
use crate::source::postgres::{Database, SourceError};

impl Database {
    /// Advances the slot to just after the commit at this position. The server does this without
    /// converting any value to text. Later commits are still delivered.
    ///
    /// # Errors
    /// Fails if the server rejects the request, for example with a retryable error because another
    /// process is using the slot.
    pub async fn skip_transaction(&self, slot: &SlotName, commit: Lsn) -> Result<(), SourceError> {
        self.advance_slot(slot, commit.next()).await
    }
}
