//! Ends the loss of a slot at the position that another slot holds in its place.

use super::{KnownSlotPosition, Tracker};
use crate::model::Xid;
use crate::relay::gaps::ledger::{Gap, GapBoundary};
use crate::source::postgres::{Observation, SlotRecord};

impl Tracker {
    /// Opens the gap up to the observed slot, whose position becomes the known one. A stream that begins
    /// there therefore opens no second gap.
    pub(in crate::relay::gaps::wal) fn hold(
        &mut self,
        now: &Observation,
        is_recovery_slot: bool,
    ) -> Option<Gap> {
        let slot = now.slot.as_ref()?;
        let known = self.anchor().map(|record| record.confirmed);
        if known == Some(slot.confirmed) && (self.is_held || !is_recovery_slot) {
            return None;
        }
        if known.is_none() {
            // This process has expected a first start, before which nothing would have been delivered.
            self.passed.take_if(|mark| mark.lsn > 0);
            self.streamed.interrupt();
        }

        // The judgement only locates the gap, because the loss itself is certain.
        let phase = self.phase;
        let judged = self.take_slot(slot, now, false);
        self.phase = phase;
        let passed = self.passed.get_or_insert_with(GapBoundary::default).clone();

        let period = match known {
            Some(known) => format!("between {known} and {}", slot.confirmed),
            None => format!("before {}", slot.confirmed),
        };
        let gap = Gap {
            cause: format!("replication slot {} was lost {period}", self.settings.slot),
            since: judged.map_or(passed, |gap| gap.since),
            moved_to: Some(slot.confirmed.offset()),
            routing: self.stored_routing(),
            ..Gap::default()
        };

        self.is_held = is_recovery_slot;
        self.anchor = KnownSlotPosition::Other(SlotRecord {
            confirmed: slot.confirmed,
            oldest_running: Xid::NONE,
            reads: now.reads.clone(),
            is_last: false,
        });

        // An interrupted snapshot stores its gap, but not its position.
        let is_open = !is_recovery_slot && self.gaps().any(|open| open.moved_to == gap.moved_to);
        (!is_open).then(|| self.open(gap, now))
    }

    /// Drops this process's gap for a lost slot if another replica has stored one for the same loss.
    pub(super) fn drop_repeated_losses(&mut self) {
        let Some(stored) = self.ledger.stored().filter(|_| self.phase.is_idle()) else {
            return;
        };

        let is_loss =
            |gap: &Gap| !gap.is_tentative && gap.moved_from.is_none() && gap.moved_to.is_some();
        let losses = Vec::from_iter(stored.gaps.open.iter().filter(|gap| is_loss(gap)).cloned());
        self.ledger.unstored.retain(|own| {
            let is_same = |other: &Gap| {
                other.id != own.id && other.system == own.system && other.moved_to == own.moved_to
            };
            !is_loss(own) || !losses.iter().any(is_same)
        });
    }
}
