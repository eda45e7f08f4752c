//! Applies the judgement of the slot when this process begins to read it.

use super::{Phase, Tracker};
use crate::model::Lsn;
use crate::relay::gaps::ledger::Gap;
use crate::relay::gaps::wal::judgement::{
    KnownSlot, SlotJudgement, SlotReason, SuspicionLevel, judge_slot,
};
use crate::relay::gaps::wal::mark::start_of_loss;
use crate::relay::gaps::wal::streamed::Streamed;
use crate::source::postgres::{Observation, ObservedSlot, SlotRecord};

impl Tracker {
    /// Makes this process the slot's reader, and returns the gap since the last one, if there is any.
    pub(super) fn take_slot(
        &mut self,
        slot: &ObservedSlot,
        now: &Observation,
        is_takeover: bool,
    ) -> Option<Gap> {
        let judgement = self
            .known_slot(now)
            .map(|known| judge_slot(&known, slot, now));
        let gap = match &judgement {
            Some(judgement) => self.slot_gap(judgement, slot, is_takeover),
            None => self.gap_after_own_offset(now),
        };
        self.own_offset = None;

        let is_denied = self.ledger.is_read_only() && self.ledger.write_failure.is_some();
        if is_denied && judgement.is_none() && !self.settings.drops_slot {
            self.unjudged_start = Some(now.clone());
        }

        self.begin_reading(now);
        match judgement {
            Some(judgement) => self.apply(judgement, now),
            None => self.streamed.resume(slot.confirmed),
        }
        if gap.is_some() {
            self.first_xid = None;
        }
        gap
    }

    /// Returns the gap that any replacement of a lost slot will have, unless one is open for the slot.
    pub(in crate::relay::gaps::wal) fn gap_without_slot(&self, now: &Observation) -> Option<Gap> {
        let KnownSlot { record, mark, .. } = self.known_slot(now)?;
        let is_open = self
            .gaps()
            .any(|gap| !gap.is_tentative && gap.moved_to.is_some());

        (!is_open && !self.is_held && record.reads.system != SlotRecord::UPGRADE).then(|| Gap {
            cause: format!(
                "replication slot {} was lost after {}",
                self.settings.slot, record.confirmed
            ),
            since: start_of_loss(&mark, now),
            ..Gap::default()
        })
    }

    /// Returns the gap of a slot that only the connector's own offset shows to have existed. The offset
    /// has no mark, so the gap's start is unknown.
    pub(in crate::relay::gaps::wal) fn gap_after_own_offset(
        &self,
        now: &Observation,
    ) -> Option<Gap> {
        let offset = self.own_offset?;
        let position = now.slot.as_ref().map_or(now.log_end, |slot| slot.confirmed);

        (now.slot.is_none() || position != offset).then(|| Gap {
            cause: format!(
                "replication slot {} was lost after {offset}, according to the connector's offset in Kafka",
                self.settings.slot
            ),
            moved_to: Some(position.offset()),
            ..Gap::default()
        })
    }

    /// Judges a start at which the store was denied, before a checkpoint replaces the evidence.
    pub(super) fn judge_earlier_start(&mut self) {
        let Some(stored) = self.ledger.stored() else {
            return;
        };
        // An idle process judges the slot against the stored record at its next start.
        let Some(start) = self.unjudged_start.take().filter(|_| !self.phase.is_idle()) else {
            return;
        };
        let (Some(record), Some(checkpoint), Some(slot)) =
            (&stored.record, &stored.gaps.checkpoint, &start.slot)
        else {
            return;
        };

        let known = KnownSlot {
            record,
            fork: None,
            mark: checkpoint.mark.clone(),
            stored_mark: None,
            moved_back_from: stored.gaps.moved_back_from.map(Lsn::new),
            is_lost: checkpoint.is_lost,
            may_have_unrecorded_reader: self.may_have_unrecorded_reader(&start),
        };
        let judgement = judge_slot(&known, slot, &start);

        // The next check then judges the publication from the stored mark, too.
        self.passed = Some(judgement.since.clone());
        self.ahead = None;

        if let Some(gap) = self.slot_gap(&judgement, slot, false) {
            self.open(gap, &start);
        }
    }

    /// Returns what the slot is judged against, unless a new one is expected.
    fn known_slot(&self, now: &Observation) -> Option<KnownSlot<'_>> {
        let record = self.anchor().filter(|_| !self.settings.drops_slot)?;
        Some(KnownSlot {
            record,
            fork: self.fork(now),
            mark: self.mark_before(record.confirmed),
            stored_mark: self.stored_checkpoint().map(|checkpoint| &checkpoint.mark),
            moved_back_from: self.find_move_back(now),
            is_lost: self.is_on_record_as_lost(record),
            may_have_unrecorded_reader: self.may_have_unrecorded_reader(now),
        })
    }

    /// Returns whether the store says that the slot was lost at this position. A start that has judged the
    /// replacement knows another one, even if it has yet to store that.
    fn is_on_record_as_lost(&self, known: &SlotRecord) -> bool {
        let position = self.ledger.stored().and_then(|stored| stored.position());
        let checkpoint = self.stored_checkpoint();
        position == Some(known.confirmed) && checkpoint.is_some_and(|checkpoint| checkpoint.is_lost)
    }

    /// Returns the position up to which a standby may have a slot that the present one has replaced.
    fn find_move_back(&self, now: &Observation) -> Option<Lsn> {
        if self.is_held {
            return Some(now.log_end);
        }
        let stored = self
            .ledger
            .stored()
            .and_then(|stored| stored.gaps.moved_back_from);
        self.moved_back_from.max(stored.map(Lsn::new))
    }

    /// Returns the position at which the known timeline has ended, if it has.
    pub(in crate::relay::gaps::wal) fn fork(&self, now: &Observation) -> Option<Lsn> {
        let mut switches = now.timelines.iter();
        let switch = switches.find(|switch| Some(switch.timeline) == self.timeline)?;
        Some(switch.end)
    }

    /// Returns whether a relay may have read the slot with a role that could not store its position.
    fn may_have_unrecorded_reader(&self, now: &Observation) -> bool {
        let Some(checkpoint) = self.stored_checkpoint() else {
            return false;
        };

        let publications = checkpoint
            .fingerprint
            .as_ref()
            .zip(now.publication.as_ref());
        let has_new_owner =
            publications.is_some_and(|(old, new)| old.owner != new.fingerprint.owner);
        let has_new_role = checkpoint
            .role
            .is_some_and(|role| role != self.settings.role);
        has_new_owner || has_new_role
    }

    /// Returns the gap that a judgement calls for.
    fn slot_gap(
        &self,
        judgement: &SlotJudgement,
        slot: &ObservedSlot,
        is_takeover: bool,
    ) -> Option<Gap> {
        // Without a store, `outboxd skip` cannot record that it moved the slot.
        let skipped = self
            .poison_event
            .clone()
            .filter(|_| !self.ledger.can_store());
        let is_tentative = match judgement.reason.suspicion()? {
            // This process has watched the other relay read the slot up to here.
            SuspicionLevel::Tentative if is_takeover && !self.may_be_stale => return None,
            SuspicionLevel::Tentative => true,
            SuspicionLevel::Definite => skipped.is_some(),
        };

        let caveat = if judgement.is_routine {
            " (or outboxd's session ended abruptly, which looks the same)"
        } else {
            ""
        };
        Some(Gap {
            cause: format!(
                "replication slot {} was moved or recreated between {} and {}{caveat}",
                self.settings.slot, judgement.expected, slot.confirmed
            ),
            since: judgement.since.clone(),
            moved_from: judgement.is_same_wal.then_some(judgement.expected.offset()),
            moved_to: Some(slot.confirmed.offset()),
            was_read: judgement.was_read,
            is_tentative,
            is_routine: judgement.is_routine && !self.may_be_stale,
            skipped,
            routing: self.stored_routing(),
            ..Gap::default()
        })
    }

    /// Records what every start changes, whatever the judgement.
    fn begin_reading(&mut self, now: &Observation) {
        let routing = self.settings.routing;
        if self.stored_routing().is_some_and(|old| old != routing) {
            self.rerouted_until = now.log_end.offset();
        }
        if self.fork(now).is_some() {
            self.timeline = now.timelines.last().map(|switch| switch.current);
        }

        if self.is_held {
            self.moved_back_from = Some(now.log_end);
        }

        self.poison_event = None;
        let was_final = match self.phase {
            Phase::Connecting { was_final, .. } => was_final,
            _ => self.anchor().is_some_and(|record| record.is_last),
        };
        self.phase = Phase::Connecting {
            last_pid: self.phase.pid(),
            was_final,
        };
    }

    /// Discards the knowledge that a judgement has shown to be outdated.
    fn apply(&mut self, judgement: SlotJudgement, now: &Observation) {
        if judgement.reason == SlotReason::Upgraded {
            // The upgrade has created the publication again.
            let publication = now.publication.as_ref();
            self.fingerprint = publication.map(|publication| publication.fingerprint.clone());
        }

        if judgement.has_lost_marks {
            self.passed = Some(judgement.since);
            self.ahead = None;
            self.streamed = Streamed::default();
        }
        self.streamed.resume(judgement.unread_from);
    }
}
