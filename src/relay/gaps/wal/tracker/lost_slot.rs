//! Ends the loss of a slot at the position that another slot holds in its place.

use super::{KnownSlotPosition, Tracker};
use crate::model::Xid;
use crate::relay::gaps::ledger::{DebtState, Gap, GapBoundary, GapKind};
use crate::relay::gaps::wal::mark::start_of_loss;
use crate::source::postgres::{Observation, SlotRecord};

/// What an observation of the slot that stands in for a lost one does not show.
#[derive(Debug, Clone, Copy, Default)]
pub(in crate::relay::gaps::wal) struct Loss {
    /// Whether that is the recovery slot, and not a snapshot's holding slot.
    pub(in crate::relay::gaps::wal) has_recovery_slot: bool,
    pub(in crate::relay::gaps::wal) is_invalidated: bool,
    /// Whether somebody has created the lost slot again.
    pub(in crate::relay::gaps::wal) is_recreated: bool,
    /// The circumstance in which the store or the settings forbid a repair that nobody has asked for.
    pub(in crate::relay::gaps::wal) obstacle: Option<&'static str>,
}

impl Tracker {
    /// Opens the gap up to the observed slot, whose position becomes the known one. A stream that begins
    /// there therefore opens no second gap. The gap says whether its rows are sent unasked.
    pub(in crate::relay::gaps::wal) fn hold(
        &mut self,
        now: &Observation,
        loss: Loss,
    ) -> Option<Gap> {
        let slot = now.slot.as_ref()?;
        let known = self.anchor().map(|record| record.confirmed);
        if known == Some(slot.confirmed) && (self.is_held || !loss.has_recovery_slot) {
            return None;
        }
        if known.is_none() {
            // This process has expected a first start, before which nothing would have been delivered, or
            // has taken its mark from the new slot.
            self.passed
                .take_if(|mark| mark.lsn > 0 || loss.is_recreated);
            self.streamed.interrupt();
        }

        let earlier = self.held_loss().cloned();
        let fork = self.fork(now);
        let mut switches = now.timelines.iter();
        let is_same_timeline = switches.all(|switch| Some(switch.current) == self.timeline);

        // The judgement only locates the gap, because the loss itself is certain.
        let phase = self.phase;
        let judged = self.take_slot(slot, now, false);
        self.phase = phase;
        let passed = self.passed.get_or_insert_with(GapBoundary::default).clone();
        let mark = judged.map_or(passed, |gap| gap.since);

        // A mark before the fork is in this server's past, whatever has happened to the server since.
        let precedes_fork = fork.is_some_and(|fork| mark.lsn <= fork.offset());
        let since = if precedes_fork {
            mark
        } else {
            start_of_loss(&mark, now)
        };

        // A slot that is merely gone may have been dropped on purpose, or to save the disk.
        let is_invalidated = loss.is_invalidated && is_same_timeline;
        let obstacle = if loss.obstacle.is_some() {
            loss.obstacle
        } else if fork.is_none() && !is_invalidated {
            Some("without a promotion or an invalidation")
        } else if !(precedes_fork || is_invalidated)
            || since.xid.is_none()
            || since.activity.is_none()
        {
            Some("if its start is uncertain")
        } else if self.may_overlap_decision(&since) {
            Some("beside another gap")
        } else {
            None
        };
        let is_repaired = loss.has_recovery_slot && obstacle.is_none();
        let reason = match obstacle.filter(|_| loss.has_recovery_slot) {
            Some(obstacle) => format!(", which is not repaired unasked {obstacle}"),
            None => String::new(),
        };

        let period = match known {
            Some(known) => format!("between {known} and {}", slot.confirmed),
            None => format!("before {}", slot.confirmed),
        };
        let mut gap = Gap {
            cause: format!(
                "replication slot {} was lost {period}{reason}",
                self.settings.slot
            ),
            since,
            moved_to: Some(slot.confirmed.offset()),
            routing: self.stored_routing(),
            recreated: self.recreated(),
            repair: is_repaired.then_some(DebtState::Pending),
            ..Gap::default()
        };

        self.is_held = loss.has_recovery_slot;
        self.anchor = KnownSlotPosition::Other(SlotRecord {
            confirmed: slot.confirmed,
            oldest_running: Xid::NONE,
            reads: now.reads.clone(),
            is_last: false,
        });

        if !loss.has_recovery_slot {
            // An interrupted snapshot stores its gap, but not its position.
            let is_open = self.gaps().any(|open| open.moved_to == gap.moved_to);
            return (!is_open).then(|| self.open(gap, now));
        }

        self.end(&mut gap, now);
        if let Some(mut earlier) = earlier {
            // The recovery slot was lost too. After a failover, the new position can be the lower one.
            earlier.moved_to = None;
            earlier.absorb(gap);
            gap = earlier;
        }
        self.ledger.put(gap.clone());
        Some(gap)
    }

    /// Returns whether a period may have rows that were passed over, which only a person may send. That
    /// includes any period whose transactions are unknown.
    fn may_overlap_decision(&self, since: &GapBoundary) -> bool {
        let (Some(first), Some(time)) = (since.xid, since.time) else {
            return true;
        };
        let has_open_gap = self.gaps().any(|gap| match gap.kind() {
            GapKind::PassedOver => !Xid(first).follows(Xid(gap.until_xid)),
            GapKind::Ongoing(_) => true,
            GapKind::Unproven | GapKind::Debt(_) => false,
        });

        // A gap's id is the second in which it was detected.
        let stored = self.ledger.stored().into_iter();
        let mut dismissed = stored.flat_map(|stored| &stored.gaps.dismissed);
        has_open_gap || dismissed.any(|gap| gap.id >= time.unsigned_abs() / 1000)
    }

    /// Returns the gap that ends at the recovery slot's position.
    pub(in crate::relay::gaps::wal) fn held_loss(&self) -> Option<&Gap> {
        let held = self.anchor().filter(|_| self.is_held)?.confirmed;
        self.gaps().find(|gap| gap.is_loss_before(held))
    }

    /// Leaves the rows that no repair has sent to a person, because later events will now precede them.
    pub(super) fn cancel_repairs(&mut self) {
        let pending = self
            .gaps()
            .filter(|gap| gap.repair == Some(DebtState::Pending));
        for mut gap in Vec::from_iter(pending.cloned()) {
            gap.repair = None;
            self.ledger.put(gap);
        }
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
