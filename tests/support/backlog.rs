//! Keeps a test's writers from outrunning outboxd, so that a slow machine only delays the test.

use std::time::{Duration, Instant};

use tokio_postgres::Client;

/// The unconfirmed WAL at which writers pause. It holds about 30,000 small events.
pub const MAX_WAL_BYTES: usize = 16 << 20;
/// The pending rows of a polled table at which writers pause.
pub const MAX_PENDING_ROWS: usize = 5000;
const CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// The limit for one writer.
#[derive(Default)]
pub struct BacklogLimit {
    /// When the backlog was last found to be below the limit.
    checked_at: Option<Instant>,
}

impl BacklogLimit {
    /// Returns whether the writer may continue. Returns `false` only after a pause, so that a
    /// loop can ask again at once.
    pub async fn has_room(&mut self, session: &Client) -> bool {
        if (self.checked_at).is_some_and(|time| time.elapsed() < CHECK_INTERVAL) {
            return true;
        }
        // The writer's own statement reports a lost session.
        if is_full(session).await.unwrap_or(false) {
            tokio::time::sleep(CHECK_INTERVAL).await;
            return false;
        }
        self.checked_at = Some(Instant::now());
        true
    }
}

/// Measures the backlog of the database's slot, or else of its polled outbox.
async fn is_full(session: &Client) -> Result<bool, tokio_postgres::Error> {
    let sql = format!(
        "SELECT (SELECT pg_current_wal_lsn() - confirmed_flush_lsn > {MAX_WAL_BYTES}
                 FROM pg_replication_slots WHERE slot_name = current_database()),
                EXISTS (SELECT FROM pg_attribute WHERE attrelid = to_regclass('outbox') AND attname = 'processed_on_utc')"
    );
    let row = session.query_one(&sql, &[]).await?;
    let (is_slot_behind, is_polled): (Option<bool>, bool) = (row.get(0), row.get(1));
    if is_slot_behind.is_some() || !is_polled {
        return Ok(is_slot_behind == Some(true));
    }
    let sql = format!(
        "SELECT FROM outbox WHERE processed_on_utc IS NULL OFFSET {MAX_PENDING_ROWS} LIMIT 1"
    );
    Ok(session.query_opt(&sql, &[]).await?.is_some())
}
