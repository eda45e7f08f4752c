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

    pub(in crate::source::postgres) async fn is_read_only_by_default(
        &self,
    ) -> Result<bool, SourceError> {
        // NULL selects the default, until the statement ends. `pg_settings` would list every setting.
        let sql =
            "SELECT pg_catalog.set_config('default_transaction_read_only', NULL, true) = 'on'";
        let operation = "checking whether the server is read-only";
        let rows = self.query_repeated(operation, sql, &[]).await?;
        Ok(rows.first().is_some_and(|row| row.get(0)))
    }
}
