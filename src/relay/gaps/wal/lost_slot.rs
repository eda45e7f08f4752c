//! What gap detection knows and stores between the loss of the slot and its replacement.

use super::tracker::Loss;
use super::{Gaps, Occasion, State};
use crate::model::SlotName;
use crate::relay::gaps::ledger::{DebtState, Gap};
use crate::source::postgres::{ObservedSlot, SlotSession, SourceError};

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

    /// Returns whether the server has been promoted since the last known position.
    pub(in crate::relay) async fn was_promoted(
        &self,
        database: &dyn SlotSession,
    ) -> Result<bool, SourceError> {
        let mut now = database.observe(self.source(), &[]).await?;
        now.timelines = self.read_timelines(database).await?;
        Ok(self.tracker().fork(&now).is_some())
    }

    /// Returns the gap that ends at the recovery slot's position.
    pub(in crate::relay) fn held_loss(&self) -> Option<Gap> {
        self.tracker().held_loss().cloned()
    }

    /// Returns how far the repair of that gap has come. Only a stored verdict counts.
    pub(in crate::relay) fn repair_state(&self) -> Option<DebtState> {
        let tracker = self.tracker();
        let stored = tracker.ledger.stored()?.repair_state(&self.0.config)?;
        tracker.held_loss()?.repair.and(Some(stored))
    }

    /// Returns whether a gap has yet to reach a store that has not refused it.
    pub(in crate::relay) fn has_unstored(&self) -> bool {
        let ledger = &self.tracker().ledger;
        ledger.can_store() && ledger.write_failure.is_none() && !ledger.unstored.is_empty()
    }

    /// Stores that the gap's rows have been sent, or else that they are left to a person.
    pub(in crate::relay) async fn end_repair(
        &self,
        database: &dyn SlotSession,
        mut gap: Gap,
        is_paid: bool,
    ) -> Result<(), SourceError> {
        gap.repair = is_paid.then_some(DebtState::Sent);
        self.tracker_for_change().ledger.put(gap);
        let outcome = self.store_due(database, Occasion::Check).await;
        self.publish();
        outcome
    }

    /// Opens and stores the gap up to the position of this slot, which stands in for the lost one,
    /// unless some process has done so already.
    pub(in crate::relay) async fn on_position_held(
        &self,
        database: &dyn SlotSession,
        slot: &SlotName,
    ) -> Result<(), SourceError> {
        let state = self.store().read(database).await?;
        if state.is_unavailable() {
            // The stored position will show the gap once it can be read.
            self.tracker().is_held |= *slot == self.source().slot.recovery();
            return Ok(());
        }
        // The state may have become readable only now.
        self.check(database).await?;

        if let Some(gap) = self.open_loss(database, slot, &state, false).await? {
            tracing::warn!("Gap {} opened: {}.", gap.id, gap.describe());
        } else if !self.has_unstored() {
            return Ok(());
        }
        self.store_before_refusal(database).await;
        self.check(database).await
    }

    /// Lets a [detached](Self::detached) handle learn what is stored.
    pub(in crate::relay) async fn recall(
        &self,
        database: &dyn SlotSession,
    ) -> Result<(), SourceError> {
        self.judge(database, Occasion::Check).await.map(drop)
    }

    /// Opens the gap that a recovery slot has or would have, for a command that stores nothing.
    pub(in crate::relay) async fn rehearse_loss(
        &self,
        database: &dyn SlotSession,
    ) -> Result<(), SourceError> {
        let state = self.store().read(database).await?;
        let slot = self.source().slot.recovery();
        self.open_loss(database, &slot, &state, true).await?;
        Ok(())
    }

    /// Opens that gap. In a rehearsal, a missing slot counts as created now.
    async fn open_loss(
        &self,
        database: &dyn SlotSession,
        slot: &SlotName,
        state: &State,
        is_rehearsal: bool,
    ) -> Result<Option<Gap>, SourceError> {
        let mut options = self.source().clone();
        options.slot = slot.clone();
        let mut now = database.observe(&options, &self.table_ids()).await?;
        now.timelines = self.read_timelines(database).await?;
        if is_rehearsal && now.slot.is_none() {
            now.slot = Some(ObservedSlot {
                confirmed: now.log_end,
                ..ObservedSlot::default()
            });
        }

        let lost = database.slot_facts(&self.source().slot).await?;
        let obstacle = if state.is_writable() {
            state.stored.find_repair_obstacle(&self.0.config)
        } else {
            Some("without a store")
        };
        let loss = Loss {
            has_recovery_slot: *slot == self.source().slot.recovery(),
            is_invalidated: lost.as_ref().is_some_and(|slot| slot.is_lost()),
            is_recreated: lost.is_some_and(|slot| slot.has_position()),
            obstacle,
        };
        Ok(self.tracker_for_change().hold(&now, loss))
    }
}
