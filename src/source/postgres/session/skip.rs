//! Skips a transaction by advancing the replication slot.

use postgres_protocol::escape::escape_literal;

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
        let slot = escape_literal(slot.as_str());
        let target = commit.next();
        let sql =
            format!("SELECT pg_catalog.pg_replication_slot_advance({slot}::name, '{target}')");
        self.execute("skipping a transaction", &sql).await
    }
}
