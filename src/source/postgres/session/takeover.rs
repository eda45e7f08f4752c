//! Lets a standby instance wait until the replication slot is free.

use std::time::Duration;

use tokio::time::{sleep, timeout};

use super::slot::DEAD_CLIENT_DETECTION;
use crate::model::{ExponentialBackoff, SlotName};
use crate::source::postgres::session::inspect::slot_mark;
use crate::source::postgres::{Database, SourceError};

/// Maximum interval between slot checks. Early checks are more frequent, because a consumer that
/// has just exited holds the slot briefly. Waiting on a lock instead would hold back vacuum.
const MAX_POLL_INTERVAL: Duration = Duration::from_millis(200);
const INITIAL_POLL_INTERVAL: Duration = Duration::from_millis(10);
/// Timeout for one check. A network partition produces no error, only a missing response.
const QUERY_TIMEOUT: Duration = Duration::from_secs(10);

const OPERATION: &str = "waiting for the replication slot";

/// Returns the key of the shared advisory lock held by every session that waits for the slot.
pub(super) fn standby_lock_key(slot: &SlotName) -> String {
    format!("{} standby", slot_mark(slot))
}

impl Database {
    /// Waits until the slot is inactive or has been dropped. While waiting, this session is listed
    /// as a standby of the slot.
    ///
    /// # Errors
    /// Fails if a query fails or times out.
    pub async fn wait_for_free_slot(&self, slot: &SlotName) -> Result<(), SourceError> {
        for setting in DEAD_CLIENT_DETECTION {
            let _ = self.execute(OPERATION, setting).await;
        }
        let sql = "SELECT pg_catalog.pg_advisory_lock_shared(pg_catalog.hashtextextended($1, 0))";
        let lock_key = standby_lock_key(slot);
        self.query(OPERATION, sql, &[&lock_key]).await?;

        // The view `pg_replication_slots` would add a join to each of these frequent queries.
        let sql =
            "SELECT FROM pg_catalog.pg_get_replication_slots() WHERE slot_name = $1 AND active";
        let values = [Some(slot.as_str())];
        let mut intervals = ExponentialBackoff::new(INITIAL_POLL_INTERVAL, MAX_POLL_INTERVAL);
        loop {
            let query = self.query_repeated(OPERATION, sql, &values);
            let rows = timeout(QUERY_TIMEOUT, query).await.unwrap_or_else(|_| {
                let server = self.server();
                let message = format!("PostgreSQL at {server} is not responding");
                Err(SourceError::NotYet(message))
            });
            if rows?.is_empty() {
                break;
            }
            sleep(intervals.next_delay()).await;
        }

        let sql = "SELECT pg_catalog.pg_advisory_unlock_shared(pg_catalog.hashtextextended($1, 0))";
        self.query(OPERATION, sql, &[&lock_key]).await?;
        Ok(())
    }
}
