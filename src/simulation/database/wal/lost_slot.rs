//! The loss of the simulated slot, and the recovery slot that ends it.

use std::sync::Arc;

use super::state::State;
use crate::config::PostgresSettings;
use crate::model::SlotName;
use crate::relay::wal::{Move, SlotResumption, Survey, apply_move, record_resumption};
use crate::relay::{Failure, WalStore};
use crate::simulation::fault::Fault;
use crate::simulation::milestone::Milestone;
use crate::source::postgres::{SlotFacts, SlotServer};

#[derive(Default)]
pub(super) struct SlotLoss {
    /// The position from which no slot has the events, until there is a new one.
    pub(super) since: Option<u64>,
    /// The position of the recovery slot, if it exists.
    pub(super) held: Option<u64>,
    /// Whether the operator has dropped the recovery slot of this loss.
    pub(super) is_saving_disk: bool,
    /// The position of the standby's copy of a slot that was moved back, until the slot has passed it.
    pub(super) on_standby: Option<u64>,
}

impl SlotLoss {
    pub(super) const fn is_unresolved(&self) -> bool {
        self.since.is_some() || self.held.is_some()
    }
}

impl State {
    pub(super) fn is_recovery_slot(&self, slot: &SlotName) -> bool {
        SlotName::new(&self.slot_name).unwrap().recovery() == *slot
    }

    pub(super) fn recovery_slot_facts(&self) -> Option<SlotFacts> {
        Some(self.unread_slot_facts(self.loss.held?))
    }

    /// Drops the slot, if it is the only one and is on record as read. Returns whether it has.
    pub(super) fn lose_slot(&mut self) -> bool {
        let marker = format!("outboxd slot={}", self.slot_name);
        let is_marked = self.stored_text().split("; ").any(|part| part == marker);
        let gaps = self.stored_gaps();
        let is_on_record =
            is_marked && gaps["checkpoint"].is_object() && gaps["first_start"].is_null();
        let is_alone =
            self.held.is_none() && self.former_slots.is_empty() && !self.loss.is_unresolved();
        if !self.has_slot || !is_on_record || !is_alone {
            return false;
        }

        self.remove_slot();
        self.loss = SlotLoss {
            since: Some(self.confirmed),
            ..SlotLoss::default()
        };
        self.world.on_effect("database", Fault::LostSlot);
        true
    }

    /// Loses the recovery slot in a failover, unless the standby has a copy.
    pub(super) fn lose_recovery_slot(&mut self) {
        self.loss.is_saving_disk = false;
        if !self.has_slot && self.loss.held.is_some() && fastrand::bool() {
            self.loss.since = self.loss.held.take();
            self.world
                .on_reached("database", Milestone::LostRecoverySlot);
        }
    }

    fn remove_slot(&mut self) {
        self.has_slot = false;
        self.holder = None;
        self.earlier_positions.clear();
        self.reads = 0;
    }

    /// Records a new position at the end of the WAL. Only the events before it can be left to a gap.
    pub(super) fn end_loss(&mut self) {
        let Some(since) = self.loss.since.take() else {
            return;
        };
        self.append_replicated();

        let missed = self
            .committed_rows()
            .filter(|(transaction, _)| transaction.commit >= since);
        let missed =
            Vec::from_iter(missed.map(|(transaction, row)| (transaction.xid, row.clone())));
        self.bypassed.extend(missed);
        self.excuse_events_in_gaps();
    }

    pub(super) fn create_recovery_slot(&mut self) {
        assert!(
            self.loss.held.is_none(),
            "two sessions have created the recovery slot"
        );
        assert!(!self.loss.is_saving_disk, "a third slot was created");

        self.end_loss();
        self.loss.held = Some(self.wal_end);
        self.world.on_reached("database", Milestone::RecoverySlot);
    }

    /// Returns `false` if the operator has just created the one slot or dropped the other.
    pub(super) fn copy_recovery_slot(&mut self) -> bool {
        let held = self.loss.held.filter(|_| !self.has_slot);
        held.inspect(|held| self.create_slot(*held)).is_some()
    }

    pub(super) fn drop_recovery_slot(&mut self) {
        if let Some(held) = self.loss.held.take() {
            let is_covered = self.has_slot && self.confirmed <= held;
            assert!(
                is_covered,
                "the recovery slot had the only copy of its position"
            );
        }
    }

    pub(super) fn drop_configured_slot(&mut self) {
        let is_covered = self.loss.held.is_some_and(|held| held <= self.confirmed);
        assert!(
            !self.has_slot || is_covered,
            "the slot had the only copy of its position"
        );
        assert!(
            self.holder.is_none(),
            "a slot was replaced while it was being read"
        );
        if self.has_slot {
            self.loss.on_standby = Some(self.confirmed);
        }
        self.remove_slot();
    }

    /// Does one of the things that an operator may do with SQL once a position is held.
    pub(super) fn intervene_by_hand(&mut self) {
        let is_stored = self.stored_gaps()["checkpoint"]["is_held"] == true;
        if self.has_slot || self.loss.held.is_none() || !is_stored {
            return;
        }

        if fastrand::u8(..3) == 0 {
            self.world.record("operator", "drops the recovery slot");
            self.loss.since = self.loss.held.take();
            self.loss.is_saving_disk = true;
        } else {
            self.append_replicated();
            self.create_slot(self.wal_end);
            self.world
                .on_reached("operator", Milestone::SlotCreatedByHand);
        }
    }
}

/// Does what `outboxd setup --apply --resume` does.
pub(super) async fn resume(
    servers: Arc<dyn SlotServer>,
    config: &PostgresSettings,
) -> Result<(), Failure> {
    let source = &config.source;
    let session = &*servers.connect(source, None).await?;
    session.claim_slot(&source.slot).await?;
    let facts = session.facts(source).await?;
    let survey = Survey::for_command(session, &WalStore::for_command(config), facts).await?;
    let mut moves = survey.situation.resumption().unwrap_or_default();

    if let Some(Move::ResumeFromRecovery | Move::ResumeAtEnd) = moves.first() {
        let resumption = SlotResumption::find(session, Arc::clone(&servers), &survey);
        if let Some(resumption) = resumption.await? {
            resumption.hold(source).await?;
            resumption.send().await?;
            moves = &[Move::ResumeFromRecovery];
        }
        record_resumption(session, &survey).await;
    }
    for change in moves {
        apply_move(session, source, *change).await?;
    }
    Ok(())
}
