//! Deprecated counter methods of `ConnectorStatus`.

use crate::ops::ConnectorStatus;

impl ConnectorStatus {
    /// Counts an event skipped by `outboxd skip`.
    #[deprecated(note = "use `metrics().skipped_events.increment(1)`")]
    pub fn passed_over(&self) {
        self.metrics().skipped_events.increment(1);
    }

    /// Counts a row sent by the snapshot.
    #[deprecated(note = "use `metrics().snapshot_rows.increment(1)`")]
    pub fn read_by_snapshot(&self) {
        self.metrics().snapshot_rows.increment(1);
    }

    /// Counts a reconnect of the replication stream.
    #[deprecated(note = "use `metrics().reconnects.increment(1)`")]
    pub fn reconnected(&self) {
        self.metrics().reconnects.increment(1);
    }

    /// Counts duplicate events that the server resent and outboxd skipped.
    #[deprecated(note = "use `metrics().skipped_duplicates.increment(events)`")]
    pub fn skipped(&self, events: u64) {
        self.metrics().skipped_duplicates.increment(events);
    }
}
