//! Turns successive observations of the server into gaps. It performs no I/O.

mod checkpoint;
mod outboxes;
mod reader;

pub(in crate::relay) use outboxes::Exclusion;
use outboxes::TrackedOutboxes;
use reader::{KnownSlotPosition, Phase};

use super::cause::{SuspicionLevel, long_changes, publication_change, slot_change};
use super::mark::mark_at;
use super::open_gaps::OpenGaps;
use super::store::Stored;
use super::streamed::Streamed;
use crate::model::{Lsn, RelationId, TableName, Xid};
use crate::relay::gaps::ledger::{Gap, GapBoundary, GapKind, KnownTables, MAX_GAPS, MIXED_ROUTING};
use crate::source::postgres::{
    Observation, ObservedPublication, ObservedSlot, PublicationFingerprint, SlotRecord,
};

/// The reason for an observation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::relay) enum Occasion {
    /// A periodic check, or one while the slot cannot be read yet.
    Check,
    /// This process is about to read the slot.
    Start {
        /// Whether it has just watched another relay release the slot.
        is_takeover: bool,
    },
}

/// The settings that detection depends on.
#[derive(Debug, Default)]
pub(super) struct TrackerSettings {
    pub(super) slot: String,
    pub(super) publication: String,
    /// A random number that identifies this process.
    pub(super) writer: u32,
    /// A hash of the role's name.
    pub(super) role: u32,
    /// A hash of the brokers and topics that this process sends to.
    pub(super) destination: u32,
    /// See [`routing_hash`](crate::relay::gaps::ledger::routing_hash).
    pub(super) routing: u32,
    /// See [`selection_hash`](crate::relay::gaps::ledger::selection_hash).
    pub(super) selection: u32,
    /// Whether the rows that a table has when it is first listed are to be sent (`snapshot.mode`).
    pub(super) wants_earlier_rows: bool,
    /// Whether the slot is dropped at every shutdown, so that a new one is expected.
    pub(super) drops_slot: bool,
}

#[derive(Debug, Default)]
pub(super) struct Tracker {
    pub(super) settings: TrackerSettings,
    pub(super) tables: Vec<(RelationId, TableName)>,
    /// Whether the last inspection found that no outbox's inserts are published.
    pub(super) is_unpublished: bool,
    pub(super) outboxes: TrackedOutboxes,
    pub(super) ledger: OpenGaps,
    pub(super) streamed: Streamed,
    /// The first transaction whose events were streamed since the slot last moved.
    pub(super) first_xid: Option<Xid>,
    phase: Phase,
    anchor: KnownSlotPosition,
    /// The timeline of the anchor and the marks, if it is known.
    pub(super) timeline: Option<u32>,
    /// The position at which this process began to read, or its predecessor did after a clean stop.
    read_from: Option<u64>,
    pub(super) fingerprint: Option<PublicationFingerprint>,
    /// The number of the publication's members when it had that fingerprint, or 0 if unknown.
    members: u32,
    /// The position before which events may have been sent with other settings than this process's.
    rerouted_until: u64,
    /// The newest mark that the slot has passed, and one that it has yet to pass.
    passed: Option<GapBoundary>,
    ahead: Option<GapBoundary>,
    /// A position that the stored mark should reach, so that the next audit does not start earlier.
    checkpoint_target: Option<u64>,
    /// The event that stopped the stream, which `outboxd skip` may then pass.
    pub(super) poison_event: Option<String>,
}

impl Tracker {
    pub(super) fn gaps(&self) -> impl Iterator<Item = &Gap> {
        self.ledger.gaps()
    }

    /// Returns the last slot position that a relay accounts for.
    pub(super) fn anchor(&self) -> Option<&SlotRecord> {
        self.anchor.record()
    }

    pub(super) fn is_streaming(&self) -> bool {
        matches!(self.phase, Phase::Streaming { .. })
    }

    /// Makes detection begin at this time, unless a relay has already accounted for a slot.
    pub(super) fn begin_at(
        &mut self,
        mark: GapBoundary,
        fingerprint: Option<PublicationFingerprint>,
        tables: Option<KnownTables>,
    ) {
        if self.anchor().is_none() {
            self.passed = Some(mark);
            self.fingerprint = fingerprint;
            self.outboxes.known = tables.or(self.outboxes.known.take());
        }
    }

    pub(super) const fn known_tables(&self) -> Option<&KnownTables> {
        self.outboxes.known.as_ref()
    }

    /// Lets the next check list the known outboxes anew, unless a slot has had a list of its own.
    pub(super) fn forget_tables(&mut self) {
        if self.anchor().is_none() {
            self.outboxes.known = None;
        }
    }

    pub(super) fn on_connected(&mut self, pid: i32) {
        self.phase = Phase::Streaming { pid };
    }

    /// Records the end of an attempt. Everything before `confirmed` was acknowledged.
    pub(super) fn on_disconnected(&mut self, confirmed: Lsn) {
        if !self.phase.is_idle() {
            self.anchor.leave_at(confirmed);
        }
        let last_pid = self.phase.pid();
        self.phase = Phase::Idle { last_pid };
    }

    /// Excludes rows that cleanup has deleted, and therefore proven, from later statistics.
    pub(super) fn on_cleanup(&mut self, rows: u64) {
        let marks = self.passed.iter_mut().chain(&mut self.ahead);
        for activity in marks.filter_map(|mark| mark.activity.as_mut()) {
            activity.deleted += rows;
        }
    }

    /// Takes over what other processes have written since the comment was last read.
    pub(super) fn load(&mut self, stored: Stored, can_store: bool) {
        let previous = self.ledger.load(stored, can_store);
        let Some(Stored { record, gaps }) = self.ledger.stored() else {
            return;
        };
        let writer = self.settings.writer;
        let checkpoint = gaps.checkpoint.as_ref().filter(|checkpoint| {
            checkpoint.writer != writer && previous.gaps.checkpoint.as_ref() != Some(checkpoint)
        });
        if let Some(checkpoint) = checkpoint {
            self.fingerprint = checkpoint.fingerprint.clone().or(self.fingerprint.take());
            self.outboxes.known = checkpoint.tables.clone().or(self.outboxes.known.take());
            // A mark from before the slot existed can be on a timeline that a failover has ended.
            let own = self
                .passed
                .as_ref()
                .filter(|_| self.anchor.record().is_some());
            if own.is_none_or(|own| own.lsn < checkpoint.mark.lsn) {
                self.passed = Some(checkpoint.mark.clone());
            }
        }
        if let Some(record) = record
            && (checkpoint.is_some() || previous.record.as_ref() != Some(record))
            && self.phase.is_idle()
        {
            self.passed.get_or_insert_with(|| GapBoundary {
                xid: Some(record.oldest_running.0),
                ..GapBoundary::default()
            });
            self.anchor = KnownSlotPosition::Other(record.clone());
            self.timeline = gaps.checkpoint.as_ref().and_then(|it| it.timeline);
            self.streamed.interrupt();
        }
    }

    /// Returns the transactions whose catalog rows are needed to judge this publication.
    pub(super) fn changes_to_examine(&self, publication: &ObservedPublication) -> Vec<u32> {
        let is_changed = self.fingerprint.as_ref() != Some(&publication.fingerprint);
        let mark = self.passed.as_ref().filter(|_| is_changed);
        let is_recent = |xid: &u32| mark.is_some_and(|mark| mark.may_precede(*xid));
        long_changes(publication).filter(is_recent).collect()
    }

    /// Processes an observation, and returns the gaps that it reveals. `predates_slot` says that the
    /// publication is unchanged since the slot's position; it is used if there is no fingerprint.
    pub(super) fn observe(
        &mut self,
        now: &Observation,
        occasion: Occasion,
        predates_slot: bool,
    ) -> Vec<Gap> {
        let is_usable = |it: &&_| !self.is_unpublished && !self.has_unnoticed_removal(it);
        let publication = now.publication.as_ref().filter(is_usable);
        let Some(slot) = &now.slot else {
            if self.anchor().is_none() {
                // No event can have been missed before the first start. After a failover, the IDs
                // of transactions can be lower again.
                self.passed
                    .take_if(|mark| !mark.may_precede(now.oldest_running.0));
                self.passed.get_or_insert_with(|| mark_at(now, None));
                let current = publication.map(|publication| publication.fingerprint.clone());
                self.fingerprint = self.fingerprint.take().or(current);
                self.streamed.resume(Lsn::ZERO);
                if self.outboxes.known.is_none() {
                    self.update_known_tables();
                }
            }
            return Vec::new();
        };
        self.passed.get_or_insert_with(|| GapBoundary {
            xid: slot.catalog_xmin.map(|xid| xid.0),
            ..GapBoundary::default()
        });
        if let Some(known) = &mut self.fingerprint {
            known.is_interrupted |= self.is_unpublished || now.publication.is_none();
        }
        let is_own = slot.holder.is_some() && slot.holder == self.phase.pid();
        let is_other_relay =
            slot.is_held_by_relay && !is_own && !matches!(self.phase, Phase::Connecting { .. });
        let is_reader = occasion != Occasion::Check || is_own && self.is_streaming();
        let (mut slot_gap, mut publication_gap, mut table_gaps) = (None, None, Vec::new());
        if let Occasion::Start { is_takeover } = occasion {
            if self
                .stored_routing()
                .is_some_and(|old| old != self.settings.routing)
            {
                self.rerouted_until = now.log_end.offset();
            }
            self.begin_reading(slot.confirmed.offset());
            slot_gap = self.check_slot(slot, now, is_takeover);
            let last_pid = self.phase.pid();
            self.phase = Phase::Connecting { last_pid };
        }
        if is_other_relay {
            self.streamed.interrupt();
        }
        let has_checked_tables = is_reader && publication.is_some();
        let mut opened = Vec::new();
        if has_checked_tables {
            opened = self.check_coverage(now);
        }
        let is_vouched = publication.is_some_and(|publication| {
            if is_reader || self.fingerprint.is_none() && predates_slot {
                let others;
                (others, table_gaps) = self.check_entries(publication, now);
                publication_gap = self.check_publication(&others, now, predates_slot);
            }
            self.fingerprint.as_ref() == Some(&publication.fingerprint)
        });
        // Two causes for the same rows are one gap.
        if let Some(gap) = &mut slot_gap
            && let Some(other) = publication_gap.take_if(|other| {
                !other.is_tentative && self.tables.iter().all(|(_, table)| other.covers(table))
            })
        {
            gap.combine(other);
        }
        let gaps = slot_gap
            .into_iter()
            .chain(publication_gap)
            .chain(table_gaps);
        opened.extend(gaps.map(|gap| self.open(gap, now)));
        if has_checked_tables {
            opened.extend(self.check_exclusions(now));
        }
        if occasion != Occasion::Check || !opened.is_empty() {
            self.checkpoint_target = Some(now.log_end.offset());
        }
        if is_reader || is_other_relay {
            if is_vouched {
                let has_passed = |mark: &mut GapBoundary| mark.lsn <= slot.confirmed.offset();
                self.passed = self.ahead.take_if(has_passed).or(self.passed.take());
                self.ahead
                    .get_or_insert_with(|| mark_at(now, self.passed.as_ref()));
            }
            if has_checked_tables {
                self.update_known_tables();
            }
            let relay = if is_reader {
                KnownSlotPosition::Own
            } else {
                KnownSlotPosition::Other
            };
            self.anchor = relay(SlotRecord {
                confirmed: slot.confirmed,
                oldest_running: Xid::NONE,
                reads: now.reads.clone(),
                is_last: false,
            });
        }
        opened
    }

    fn begin_reading(&mut self, position: u64) {
        let last_stop = self.ledger.stored().and_then(Stored::final_position);
        let read_from = match last_stop {
            Some((stop, _)) if stop.lsn == position => stop.read_from,
            _ => position,
        };
        self.read_from.get_or_insert(read_from);
    }

    /// Returns the routing of the events since the stored checkpoint, if it is known.
    fn stored_routing(&self) -> Option<u32> {
        let checkpoint = self.ledger.stored()?.gaps.checkpoint.as_ref()?;
        let is_redirected = checkpoint.destination != self.settings.destination;
        checkpoint
            .routing
            .or(is_redirected.then_some(MIXED_ROUTING))
    }

    /// Returns the routing of the events since this mark.
    fn routing_since(&self, mark: &GapBoundary) -> u32 {
        match mark.xid_lsn < self.rerouted_until {
            true => MIXED_ROUTING,
            false => self.settings.routing,
        }
    }

    /// Returns whether a relay may have read the slot with a role that could not write the comment.
    fn may_have_unrecorded_reader(&self, now: &Observation) -> bool {
        let stored = self.ledger.stored();
        let Some(checkpoint) = stored.and_then(|stored| stored.gaps.checkpoint.as_ref()) else {
            return false;
        };
        let fingerprints = checkpoint
            .fingerprint
            .as_ref()
            .zip(now.publication.as_ref());
        let has_new_owner =
            fingerprints.is_some_and(|(old, new)| old.owner != new.fingerprint.owner);
        has_new_owner
            || checkpoint
                .role
                .is_some_and(|role| role != self.settings.role)
    }

    fn check_slot(
        &mut self,
        slot: &ObservedSlot,
        now: &Observation,
        is_takeover: bool,
    ) -> Option<Gap> {
        let poison_event = self.poison_event.take();
        let switch = now
            .timelines
            .iter()
            .find(|it| Some(it.timeline) == self.timeline);
        let fork = switch.map(|it| it.end);
        self.timeline.take_if(|_| fork.is_some());
        let Some(mut known) = self.anchor().cloned().filter(|_| !self.settings.drops_slot) else {
            self.streamed.resume(slot.confirmed);
            return None;
        };
        // Positions after the fork were delivered from WAL that this server does not have.
        let read_until = known.confirmed;
        known.confirmed = fork.map_or(read_until, |fork| fork.min(read_until));
        let was_read = if known.reads.since == now.reads.since {
            now.reads.transactions > known.reads.transactions
        } else {
            now.reads.transactions > 0
        };
        known.is_last &= !(was_read && self.may_have_unrecorded_reader(now));
        let suspicion = if known.reads.system == SlotRecord::UPGRADE {
            // The upgrade has created the publication again.
            self.fingerprint = now.publication.as_ref().map(|it| it.fingerprint.clone());
            Some(SuspicionLevel::Tentative)
        } else {
            slot_change(&known, slot, now)
        };
        let is_unread = known.is_last && known.left_at(&now.reads).is_some();
        self.streamed.resume(match is_unread {
            true => known.confirmed,
            false => slot.confirmed,
        });
        let since = self.mark_before(read_until);
        // Positions and transaction ids are reused after a failover, and differ between clusters.
        let is_other_system = known.reads.system != now.reads.system;
        let common_end = fork.or(now.recovery_end);
        let is_lost = |mark: &GapBoundary| common_end.is_some_and(|end| end.offset() < mark.lsn);
        let is_rewound = known.reads.since != now.reads.since && is_lost(&since);
        let checkpoint = self
            .ledger
            .stored()
            .and_then(|it| it.gaps.checkpoint.as_ref());
        let since = match checkpoint {
            Some(stored) if is_rewound && !is_other_system && !is_lost(&stored.mark) => {
                stored.mark.clone()
            }
            _ if is_rewound || is_other_system => GapBoundary {
                time: since.time,
                ..GapBoundary::default()
            },
            _ => since,
        };
        if is_rewound || is_other_system {
            (self.passed, self.ahead) = (Some(since.clone()), None);
            self.streamed = Streamed::default();
            self.streamed.resume(slot.confirmed);
        }
        // Without the comment, `outboxd skip` cannot record that it moved the slot.
        let skipped = poison_event.filter(|_| !self.ledger.can_store());
        let is_tentative = match suspicion? {
            SuspicionLevel::Tentative if is_takeover => return None,
            SuspicionLevel::Tentative => true,
            SuspicionLevel::Definite => skipped.is_some(),
        };
        self.first_xid = None;
        let (name, from, to) = (&self.settings.slot, known.confirmed, slot.confirmed);
        Some(Gap {
            cause: format!(
                "replication slot {name} was moved or recreated between {from} and {to}"
            ),
            since,
            // Positions are comparable only within one WAL.
            moved_from: (known.reads.since == now.reads.since).then_some(from.offset()),
            moved_to: Some(to.offset()),
            was_read,
            is_tentative,
            skipped,
            routing: self.stored_routing(),
            ..Gap::default()
        })
    }

    fn check_publication(
        &mut self,
        publication: &ObservedPublication,
        now: &Observation,
        predates_slot: bool,
    ) -> Option<Gap> {
        let known = self.fingerprint.replace(publication.fingerprint.clone());
        let members = std::mem::replace(&mut self.members, publication.members);
        if known.is_none() && predates_slot {
            return None;
        }
        let change_since = |mark: &GapBoundary| {
            let removed = members.saturating_sub(publication.members);
            publication_change(known.as_ref(), publication, removed, |xid| {
                mark.may_precede(xid)
            })
        };
        let passed = self.passed.clone().unwrap_or_default();
        let change = change_since(&passed)?;
        // The later mark is better, unless its check missed a table that was just being created.
        let is_better = |mark: &GapBoundary| {
            mark.lsn > passed.lsn && change_since(mark).as_ref() == Some(&change)
        };
        let since = self.ahead.clone().filter(is_better).unwrap_or(passed);
        let (suspicion, changed) = change;
        let mut gap = self.publication_gap(&changed, since, now);
        gap.is_tentative = suspicion == SuspicionLevel::Tentative;
        gap.holds_cleanup = true;
        Some(gap)
    }

    /// Describes a change to the publication that affects these tables, or all if none is given.
    fn publication_gap(&self, changed: &[u32], since: GapBoundary, now: &Observation) -> Gap {
        let period = match since.lsn {
            0 => format!("before {}", now.log_end),
            lsn => format!("between {} and {}", Lsn::new(lsn), now.log_end),
        };
        let mut gap = Gap {
            cause: format!(
                "publication {} was changed {period}",
                self.settings.publication
            ),
            since,
            ..Gap::default()
        };
        let tables = self.tables.iter().filter(|(id, _)| changed.contains(&id.0));
        gap.set_tables(tables.map(|(_, name)| name.to_string()).collect());
        gap
    }

    /// Adds a gap that ends now, and returns it.
    fn open(&mut self, mut gap: Gap, now: &Observation) -> Gap {
        gap.id = self.ledger.allocate_id(now.time);
        gap.system.clone_from(&now.reads.system);
        gap.until_xid = now.next_xid.0;
        gap.routing = gap.routing.or(Some(self.routing_since(&gap.since)));
        // Rows that an open gap covers are not reported twice.
        for open in self.gaps().filter(|open| open.kind() == GapKind::Bypass) {
            let covers = |table| open.covers(table) || !gap.covers(table);
            if open.system == gap.system
                && self.tables.iter().all(|(_, table)| covers(table))
                && let (Some(first), Some(own_first)) = (open.since.xid, gap.since.xid)
                && now.next_xid.follows(Xid(open.until_xid))
                && Xid(own_first).follows(Xid(first))
                && Xid(open.until_xid).follows(Xid(own_first))
            {
                gap.since.xid = Some(open.until_xid);
            }
        }
        let similar = self.gaps().filter(|open| open.kind() == gap.kind());
        let limit = if gap.is_tentative { 1 } else { MAX_GAPS };
        if let Some(mut last) = similar.skip(limit - 1).last().cloned() {
            last.absorb(gap);
            gap = last;
        }
        self.ledger.put(gap.clone());
        gap
    }

    /// Returns the newest mark at or before this position.
    fn mark_before(&self, position: Lsn) -> GapBoundary {
        let ahead = self.ahead.as_ref();
        let mark = ahead.filter(|mark| mark.lsn <= position.offset());
        mark.or(self.passed.as_ref()).cloned().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests;
