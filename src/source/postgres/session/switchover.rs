//! Notices a switchover that has left the former primary running.
//!
//! A primary cannot become a standby without a restart, which ends every session. But it can be made
//! read-only for the application, which outboxd's sessions override.

use crate::source::postgres::{Database, SourceError, SourceOptions};

impl Database {
    /// Returns a session on the writable server that the settings lead to, if this one is read-only.
    pub(crate) async fn find_new_primary(
        &self,
        options: &SourceOptions,
    ) -> Result<Option<Self>, SourceError> {
        if !self.is_read_only_by_default().await? {
            return Ok(None);
        }

        // Delivery from this server continues while no other is reachable.
        let Ok(other) = Self::connect(options).await else {
            return Ok(None);
        };
        let is_writable = matches!(other.is_read_only_by_default().await, Ok(false));
        Ok(is_writable.then_some(other))
    }

    async fn is_read_only_by_default(&self) -> Result<bool, SourceError> {
        let sql = "SELECT reset_val FROM pg_catalog.pg_settings WHERE name = 'default_transaction_read_only'";
        let operation = "checking whether the server is read-only";
        let rows = self.query_text_rows(operation, sql).await?;
        Ok(rows.first().and_then(|row| row.get(0)) == Some("on"))
    }
}
