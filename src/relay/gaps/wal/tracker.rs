//! Turns successive observations of the server into gaps. It performs no I/O.
//!
//! `slot`, `publication` and `outboxes` each compare one part of an observation with what is known,
//! and apply the result. `interruption` remembers what only an inspection could see. A *mark* is a point
//! in time before which every event is accounted for.
//!
//! The slot and the catalog are observed at every connection and every 10 s. These open a gap:
//!
//! - The slot was recreated, or advanced while no instance was known to be reading it.
//! - A standby was promoted before the relay had caught up from a held position or a converted
//!   slot. A standby never moves its copy of a slot back, so that copy can be ahead.
//! - A failover lost WAL, and the slot is past the fork. After a kill, that is only audited.
//! - An outbox was found unpublished or UNLOGGED, or has left the publication unobserved. The start
//!   of the gap is unknown if the connector had not streamed yet.
//! - The holding slot or its publication was lost, or a snapshot was abandoned.
//! - The publication stopped publishing updates or deletes that were being sent. If no check saw
//!   that, the period is only unverified.
//!
//! A kill, an announced upgrade and any other change of the publication are audited, and open a gap
//! only if events are missing. A kill raises no alert by itself, because a slot that was advanced
//! afterwards looks like one whose reader has passed delivered or rolled-back transactions. A slot
//! that is behind the stored position raises none either, because a crash of the server takes it
//! back too.
//!
//! A stop that could not store its final position counts as a kill. So does one that follows a race
//! with another replica for the slot, if nothing was confirmed yet.

mod checkpoint;
mod interruption;
mod lost_slot;
mod operations;
mod outboxes;
mod publication;
mod reader;
mod slot;
mod witnesses;

use interruption::Interruptions;
pub(super) use lost_slot::Loss;
use operations::TrackedOperations;
pub(in crate::relay) use outboxes::Exclusion;
use outboxes::TrackedOutboxes;
pub(super) use reader::outdates;
use reader::{KnownSlotPosition, Phase, Reader};

use super::mark::{mark_at, start_of_loss};
use super::open_gaps::OpenGaps;
use super::stored::{PublicationCheckpoint, Stored};
use super::streamed::Streamed;
use crate::model::{Lsn, RelationId, TableName, Xid};
use crate::relay::gaps::ledger::{
    Gap, GapBoundary, GapKind, KnownTables, MAX_GAPS, MIXED_ROUTING, Witnesses,
};
use crate::source::postgres::{
    Observation, ObservedPublication, ObservedSlot, PublicationFingerprint, SlotRecord,
};

/// The reason for an observation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Occasion {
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
    /// See [`address_hash`](crate::relay::gaps::ledger::address_hash).
    pub(super) address: u32,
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
    is_unpublished: bool,
    interruptions: Interruptions,
    pub(super) outboxes: TrackedOutboxes,
    pub(super) operations: TrackedOperations,
    pub(super) ledger: OpenGaps,
    pub(super) streamed: Streamed,
    /// The first transaction whose events were streamed since the slot last moved.
    pub(super) first_xid: Option<Xid>,
    phase: Phase,
    /// The server's time at the last observation.
    observed_at: Option<i64>,
    /// What this process saw when it began to read while its store was denied.
    unjudged_start: Option<Observation>,
    /// Whether another role may have stored a later state in a topic that could not be read.
    pub(super) may_be_stale: bool,
    anchor: KnownSlotPosition,
    /// Whether the anchor is the position of a recovery slot, from which no relay has resumed yet.
    pub(super) is_held: bool,
    /// The position in the connector's own offset, if that is the only trace of an earlier slot.
    pub(super) own_offset: Option<Lsn>,
    /// See [`CommentGaps::moved_back_from`](super::stored::CommentGaps::moved_back_from).
    pub(super) moved_back_from: Option<Lsn>,
    /// The timeline of the anchor and the marks, if it is known.
    pub(super) timeline: Option<u32>,
    pub(super) fingerprint: Option<PublicationFingerprint>,
    /// The number of the publication's members when it had that fingerprint, or 0 if unknown.
    members: u32,
    /// The position before which events may have been sent with other settings than this process's.
    rerouted_until: u64,
    /// The newest mark that the slot has passed, and one that it has yet to pass.
    passed: Option<GapBoundary>,
    ahead: Option<GapBoundary>,
    /// The rows that were streamed last.
    witnesses: Witnesses,
    /// Whether cleanup has deleted a witness of the stored checkpoint.
    is_stored_witness_gone: bool,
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
        match self.phase {
            Phase::Streaming { .. } => self.anchor.leave_at(confirmed),
            // This start has replaced a final position, and has not moved the slot.
            Phase::Connecting {
                was_final: true, ..
            } => self.anchor.leave_at(Lsn::ZERO),
            Phase::Connecting { .. } => self.anchor.disown(),
            Phase::Idle { .. } => {}
        }
        let last_pid = self.phase.pid();
        self.phase = Phase::Idle { last_pid };
    }

    /// Records that another relay has won the race for the slot.
    pub(super) fn on_slot_taken(&mut self) {
        if let Phase::Connecting { was_final, .. } = &mut self.phase {
            *was_final = false;
        }
        self.on_disconnected(Lsn::ZERO);
    }

    /// Takes over what other processes have written since the comment was last read.
    pub(super) fn load(&mut self, stored: Stored, can_store: bool) {
        self.hand_over_early_interruption();
        self.adopt_interruption(&stored);
        let previous = self.ledger.load(stored, can_store);
        self.drop_repeated_losses();
        self.judge_earlier_start();
        let Some(Stored { record, gaps, .. }) = self.ledger.stored() else {
            return;
        };

        let writer = self.settings.writer;
        let checkpoint = gaps.checkpoint.as_ref().filter(|checkpoint| {
            checkpoint.writer != writer && previous.gaps.checkpoint.as_ref() != Some(checkpoint)
        });
        let witnesses = checkpoint.map(|checkpoint| checkpoint.mark.witnesses.clone());
        if let Some(checkpoint) = checkpoint {
            self.fingerprint = checkpoint.fingerprint.clone().or(self.fingerprint.take());
            self.outboxes.known = checkpoint.tables.clone().or(self.outboxes.known.take());
            let streamed = &mut self.operations.streamed;
            *streamed = streamed.union(checkpoint.operations.unwrap_or_default());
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
            && !self.anchor.own().is_some_and(|own| outdates(own, record))
        {
            self.passed.get_or_insert_with(|| GapBoundary {
                xid: Some(record.oldest_running.0),
                ..GapBoundary::default()
            });
            self.anchor = KnownSlotPosition::Other(record.clone());
            self.is_held = gaps.checkpoint.iter().any(|checkpoint| checkpoint.is_held);
            self.timeline = gaps.checkpoint.as_ref().and_then(|it| it.timeline);
            self.streamed.interrupt();
        }

        if let Some(witnesses) = witnesses.filter(|_| self.phase.is_idle()) {
            self.adopt_witnesses(witnesses);
        }
    }

    /// Processes an observation, and returns the gaps that it reveals. `predates_slot` says that the
    /// publication is unchanged since the slot's position; it is used if there is no fingerprint.
    pub(super) fn observe(
        &mut self,
        now: &Observation,
        occasion: Occasion,
        predates_slot: bool,
    ) -> Vec<Gap> {
        self.observed_at = Some(now.time);
        let publication = self.usable_publication(now);
        let Some(slot) = &now.slot else {
            self.interruptions = Interruptions::default();
            self.await_first_slot(publication, now);
            return Vec::new();
        };

        self.passed.get_or_insert_with(|| GapBoundary {
            xid: slot.catalog_xmin.map(|xid| xid.0),
            ..GapBoundary::default()
        });

        // A slot cannot be moved while it is being read, so only a start has to judge it.
        let holder = self.phase.reader_of(slot);
        let (reader, slot_gap) = match occasion {
            Occasion::Check => (holder, None),
            Occasion::Start { .. } if slot.is_held_by_relay => (holder, None),
            Occasion::Start { is_takeover } => {
                (Reader::ThisProcess, self.take_slot(slot, now, is_takeover))
            }
        };
        if holder == Reader::OtherRelay {
            self.streamed.interrupt();
        }
        self.note_interruption(reader, now);

        let previous = self.fingerprint.clone();
        let opened = match publication {
            Some(publication) if reader == Reader::ThisProcess => {
                let mut opened = self.check_coverage(now);
                opened.extend(self.check_publication(publication, now, predates_slot, slot_gap));
                opened.extend(self.check_exclusions(now));
                opened.extend(self.check_early_interruption(now, &opened));
                opened
            }
            // Any other process only needs a first fingerprint, with which to compare later.
            Some(publication) if self.fingerprint.is_none() && predates_slot => {
                self.check_publication(publication, now, predates_slot, slot_gap)
            }
            _ => Vec::from_iter(slot_gap.map(|gap| self.open(gap, now))),
        };

        if occasion != Occasion::Check || !opened.is_empty() {
            self.checkpoint_target = Some(now.log_end.offset());
        }
        self.follow_reader(reader, slot, publication, now);

        // A change without a gap may be a removal that the last inspection came too early to see.
        if opened.is_empty() && previous.is_some() && previous != self.fingerprint {
            self.ahead = None;
        }
        opened
    }

    /// Notes the state from which detection will begin. No event is missed before the first start.
    fn await_first_slot(&mut self, publication: Option<&ObservedPublication>, now: &Observation) {
        if self.anchor().is_some() {
            return;
        }

        // After a failover, the IDs of transactions can be lower again.
        self.passed
            .take_if(|mark| !mark.may_precede(now.oldest_running.0));
        self.passed.get_or_insert_with(|| mark_at(now, None));

        if self.fingerprint.is_none() {
            self.fingerprint = publication.map(|publication| publication.fingerprint.clone());
        }
        if self.outboxes.known.is_none() {
            self.update_known_tables();
        }
        // A snapshot sends the rows that are written until the slot exists, without listing them.
        if !self.settings.wants_earlier_rows {
            self.streamed.resume(Lsn::ZERO);
        }
    }

    /// Accepts the slot's position if a relay is reading it, and moves the marks along.
    fn follow_reader(
        &mut self,
        reader: Reader,
        slot: &ObservedSlot,
        publication: Option<&ObservedPublication>,
        now: &Observation,
    ) {
        let record = SlotRecord {
            confirmed: slot.confirmed,
            oldest_running: Xid::NONE,
            reads: now.reads.clone(),
            is_last: false,
        };
        self.anchor = match reader {
            Reader::ThisProcess => KnownSlotPosition::Own(record),
            Reader::OtherRelay => KnownSlotPosition::Other(record),
            Reader::NoRelay => return,
        };
        self.is_held = false;
        if reader == Reader::ThisProcess {
            self.cancel_repairs();
        }
        self.moved_back_from.take_if(|end| *end <= slot.confirmed);

        // A mark says that no event was missed before it, which requires a checked publication.
        let Some(publication) = publication else {
            return;
        };
        if self.fingerprint.as_ref() == Some(&publication.fingerprint) {
            let has_passed = |mark: &mut GapBoundary| mark.lsn <= slot.confirmed.offset();
            self.passed = self.ahead.take_if(has_passed).or(self.passed.take());
            if self.ahead.is_none() {
                self.ahead = Some(self.witnessed_mark(now, self.passed.as_ref()));
            }
        }

        if reader == Reader::ThisProcess {
            self.update_known_tables();
        }
    }

    fn stored_checkpoint(&self) -> Option<&PublicationCheckpoint> {
        self.ledger.stored()?.gaps.checkpoint.as_ref()
    }

    /// Returns the routing of the events since the stored checkpoint, if it is known.
    fn stored_routing(&self) -> Option<u32> {
        let checkpoint = self.stored_checkpoint()?;
        let is_redirected = checkpoint.destination != self.settings.destination;
        checkpoint
            .routing
            .or(is_redirected.then_some(MIXED_ROUTING))
    }

    /// Returns the routing of the events since this mark.
    fn routing_since(&self, mark: &GapBoundary) -> u32 {
        if mark.xid_lsn < self.rerouted_until {
            MIXED_ROUTING
        } else {
            self.settings.routing
        }
    }

    /// Gives a new gap its id, and makes it end now.
    fn end(&mut self, gap: &mut Gap, now: &Observation) {
        gap.id = self.ledger.allocate_id(now.time);
        gap.system.clone_from(&now.reads.system);
        gap.until_xid = now.next_xid.0;
        gap.until_time = Some(now.time);
        gap.routing = gap.routing.or(Some(self.routing_since(&gap.since)));
    }

    /// Adds a gap that ends now, and returns it.
    fn open(&mut self, mut gap: Gap, now: &Observation) -> Gap {
        self.end(&mut gap, now);
        // A precaution keeps its transaction ID, without which its audit could not prove a loss.
        if !gap.is_tentative {
            gap.since = start_of_loss(&gap.since, now);
        }

        // Rows that an open gap covers are not reported twice.
        for open in self
            .gaps()
            .filter(|open| open.kind() == GapKind::PassedOver)
        {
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
