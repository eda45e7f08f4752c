//! What gap detection knows and stores between the loss of the slot and its replacement.

use super::Gaps;
use crate::model::SlotName;
use crate::source::postgres::{SlotSession, SourceError};

impl Gaps {
    /// Returns whether a relay is known to have read the slot on this database system.
    pub(in crate::relay) async fn has_read_system(
        &self,
        database: &dyn SlotSession,
    ) -> Result<bool, SourceError> {
        let Some(known) = self.tracker().anchor().cloned() else {
            return Ok(false);
        };
        let now = database.observe(self.source(), &[]).await?;
        Ok(known.reads.system == now.reads.system)
    }

    /// Returns whether a recovery slot was created since a relay last read the configured one.
    pub(in crate::relay) fn has_held_position(&self) -> bool {
        self.tracker().is_held
    }

    /// Opens and stores the gap up to the position of this slot, which stands in for the lost one,
    /// unless some process has done so already.
    pub(in crate::relay) async fn on_position_held(
        &self,
        database: &dyn SlotSession,
        slot: &SlotName,
    ) -> Result<(), SourceError> {
        let is_recovery_slot = *slot == self.source().slot.recovery();
        let state = self.store().read(database).await?;
        if state.is_unavailable() {
            // The stored position will show the gap once it can be read.
            self.tracker().is_held |= is_recovery_slot;
            return Ok(());
        }
        // The state may have become readable only now.
        self.check(database).await?;

        let mut options = self.source().clone();
        options.slot = slot.clone();
        let mut now = database.observe(&options, &self.table_ids()).await?;
        now.timelines = self.read_timelines(database, &now, &state).await?;

        let Some(gap) = self.tracker_for_change().hold(&now, is_recovery_slot) else {
            return Ok(());
        };
        tracing::warn!(
            "Gap {} opened: {}. The outbox will be audited for that period once delivery has resumed.",
            gap.id,
            gap.describe()
        );
        self.store_before_refusal(database).await;
        self.check(database).await
    }
}
