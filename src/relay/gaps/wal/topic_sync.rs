//! Reads and writes the offsets topic on behalf of the periodic check, which must not wait for brokers.

use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::timeout;

use super::{Gaps, Occasion, Stored};
use crate::clock;
use crate::model::{ErrorChain, scale_check_interval};
use crate::source::postgres::{SlotSession, SourceError, StreamFacts};

/// The interval between reads while a gap is open, which a command may close, or after a failure.
const BUSY_INTERVAL: Duration = Duration::from_secs(20);
/// The interval between reads otherwise. They show a standby the reader's gaps.
const IDLE_INTERVAL: Duration = Duration::from_secs(300);
/// The time for which a preflight waits for a write before it refuses to start.
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(5);

impl Gaps {
    /// Runs for as long as the connector is monitored.
    pub(in crate::relay) async fn sync_topic(self) {
        let mut synced_at = clock::now();
        loop {
            self.0.is_checked.notified().await;
            if !self.is_sync_due(clock::elapsed(synced_at)) {
                continue;
            }

            // A network partition does not produce an error.
            let sync = timeout(IDLE_INTERVAL, Box::pin(self.sync()));
            if let Ok(Err(error)) = sync.await {
                tracing::debug!(error = %ErrorChain(&error), "Could not store the connector's state.");
            }
            synced_at = clock::now();
            self.publish();
        }
    }

    /// Stores at once that a preflight has found the outboxes unpublished, if it has.
    pub(in crate::relay) async fn store_interruption(&self, database: &dyn SlotSession) {
        if self.tracker().due_interruption().is_some() {
            self.store_before_refusal(database).await;
        }
    }

    /// Stores what is due, because a start that is refused exits before the background task has written.
    /// After a failure, that task or the next start tries again.
    pub(super) async fn store_before_refusal(&self, database: &dyn SlotSession) {
        if self.store().is_topic() {
            let _ = timeout(REFUSAL_TIMEOUT, self.store_due(database, Occasion::Check)).await;
        }
    }

    /// Marks a slot that another tool has created, once that is due.
    pub(in crate::relay) async fn mark_external_slot(
        &self,
        database: &dyn SlotSession,
        stream: &StreamFacts,
        stored: &Stored,
    ) -> Result<(), SourceError> {
        let store = self.store();
        let is_due = store.should_mark(stream, stored);
        if is_due && !store.is_topic() {
            return store.mark_slot(database).await;
        }

        // The next checkpoint takes it along.
        self.0.needs_marker.store(is_due, Ordering::Relaxed);
        Ok(())
    }

    fn is_sync_due(&self, elapsed: Duration) -> bool {
        let store = self.store();
        if !store.is_topic() {
            return false;
        }
        if self.0.status.expects_stored_pause() {
            return true;
        }

        // A standby learns from the topic that a lost slot is being repaired.
        let has_incident = self.has_open() || self.0.status.recovery_slot().is_some();
        let is_busy = store.is_topic_unread() || !store.can_store() || has_incident;

        let tracker = self.tracker();
        let has_write = tracker.due_interruption().is_some()
            || tracker.due_checkpoint(Occasion::Check).is_some();
        has_write && tracker.ledger.write_failure.is_none()
            || is_busy && elapsed >= scale_check_interval(BUSY_INTERVAL)
            || elapsed >= scale_check_interval(IDLE_INTERVAL)
    }

    async fn sync(&self) -> Result<(), SourceError> {
        let database = self.connect().await?;
        self.store().load_topic(&*database).await?;
        if self.store().is_topic_unread() {
            return Ok(());
        }

        self.notice_pause(&*database).await?;
        self.store_due(&*database, Occasion::Check).await
    }

    /// Pauses or resumes the connector if another replica has stored such a request.
    pub(in crate::relay) async fn notice_pause(
        &self,
        database: &dyn SlotSession,
    ) -> Result<(), SourceError> {
        let status = &self.0.status;
        if status.follows_stored_pause() {
            let state = self.store().read(database).await?;
            status.apply_stored_pause(state.stored.gaps.pause);
        }
        Ok(())
    }
}
