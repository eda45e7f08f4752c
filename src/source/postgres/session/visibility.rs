//! Detection of schema changes that the stream has sent but the catalog does not show yet.
//!
//! PostgreSQL streams a transaction once its commit is in the WAL, but other sessions see it a moment
//! later, or only after a synchronous standby has replied. It keeps its locks until then.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::model::Xid;
use crate::source::postgres::{Database, SourceError};

/// The time after which the wait is reported, and continues as a retry.
pub(super) const VISIBILITY_TIMEOUT: Duration = Duration::from_secs(2);
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Lists the transactions that hold an exclusive lock on a table or type. The lock of NOTIFY belongs
/// to no database.
const SCHEMA_CHANGES_QUERY: &str = "
SELECT pg_catalog.unnest(pg_catalog.array_agg(transactionid::text::oid) FILTER (WHERE locktype = 'transactionid'))
FROM pg_catalog.pg_locks
WHERE granted AND mode IN ('ExclusiveLock', 'AccessExclusiveLock')
GROUP BY virtualtransaction
HAVING pg_catalog.bool_or(locktype IN ('relation', 'object') AND database <> 0)";

impl Database {
    /// Returns the transactions that may have changed a table in a way that is not yet visible.
    pub(crate) async fn invisible_schema_changes(&self) -> Result<Vec<Xid>, SourceError> {
        let operation = "checking for schema changes in progress";
        let rows = self.query(operation, SCHEMA_CHANGES_QUERY, &[]).await?;
        Ok(rows.iter().map(|row| Xid(row.get(0))).collect())
    }

    /// Waits until the catalog shows the schema changes of a streamed transaction (rule R6).
    ///
    /// # Errors
    /// Fails with a retryable error if that takes more than a moment.
    pub(crate) async fn wait_for_catalog(&self, streamed: Option<Xid>) -> Result<(), SourceError> {
        let Some(xid) = streamed else {
            return Ok(());
        };
        let deadline = Instant::now() + VISIBILITY_TIMEOUT;
        while self.invisible_schema_changes().await?.contains(&xid) {
            if Instant::now() >= deadline {
                return Err(SourceError::NotYet(format!(
                    "transaction {} has changed a table, and its commit is not yet visible to other \
                     sessions; check that the servers in synchronous_standby_names are replicating",
                    xid.0
                )));
            }
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }
}
