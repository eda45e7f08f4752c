//! Remembers that an inspection has found outboxes unpublished, until a gap covers that period.
//!
//! The catalog need not show it afterwards: neither an UNLOGGED table nor an exclusion from a publication
//! for all tables leaves a row behind. The process that has seen it may never read the slot again, so
//! the note is stored: with the publication's fingerprint, or by itself before the first checkpoint.

use std::collections::{BTreeSet, HashSet};

use super::outboxes::describe_exclusion;
use super::{Reader, Tracker};
use crate::model::{RelationId, TableName};
use crate::relay::gaps::ledger::{Gap, GapBoundary};
use crate::relay::gaps::wal::stored::{Stored, UnpublishedNote};
use crate::source::postgres::{Observation, ObservedPublication, PublicationFingerprint};

/// What inspections have found, and the fingerprint does not say yet.
#[derive(Debug, Default)]
pub(super) struct Interruptions {
    /// Whether the outboxes were unpublished. Each inspection counts only once, because a process that
    /// waits can keep its facts long after another one has opened the gap.
    is_new: bool,
    /// The single outboxes that were excluded while no relay was there to open their gap.
    unattended: HashSet<TableName>,
    /// What this process has found before the first checkpoint, until the store has it.
    early: Option<UnpublishedNote>,
    /// The stored note for which this process has opened a gap.
    covered: Option<UnpublishedNote>,
}

/// An interruption that has yet to be stored.
#[derive(Debug, PartialEq, Eq)]
pub(in crate::relay::gaps::wal) enum Interruption {
    BeforeCheckpoint(UnpublishedNote),
    /// The publication was found unusable after it had this fingerprint.
    AfterCheckpoint(PublicationFingerprint),
}

impl Interruption {
    pub(in crate::relay::gaps::wal) fn add_to(&self, stored: &mut Stored) {
        match self {
            Self::BeforeCheckpoint(note) => stored.gaps.unpublished = Some(note.clone()),
            Self::AfterCheckpoint(fingerprint) => {
                let checkpoint = stored.gaps.checkpoint.as_mut();
                if let Some(known) = checkpoint.and_then(|it| it.fingerprint.as_mut()) {
                    known.is_interrupted |= known == fingerprint;
                }
            }
        }
    }
}

impl Tracker {
    /// Records whether an inspection has found that no outbox's inserts are published.
    pub(in crate::relay::gaps::wal) fn set_unpublished(&mut self, is_unpublished: bool) {
        self.is_unpublished = is_unpublished;
        // An outbox that does not exist has no events.
        self.interruptions.is_new |= is_unpublished && !self.tables.is_empty();
    }

    /// Forgets the inspection from before this process completed the publication and created the slot.
    pub(in crate::relay::gaps::wal) fn on_slot_created(&mut self) {
        self.is_unpublished = false;
        self.interruptions = Interruptions::default();
        self.outboxes.set_excluded(Vec::new());
    }

    /// Notes the last inspection in the fingerprint.
    pub(in crate::relay::gaps::wal) fn note_unpublished(&mut self) {
        let is_new = std::mem::take(&mut self.interruptions.is_new);
        let Some(known) = self.fingerprint.as_mut().filter(|_| is_new) else {
            return;
        };
        known.is_interrupted = true;

        // Only a later inspection vouches for a mark, and a standby moves its marks without any.
        self.ahead = None;
        if self.anchor.own().is_some() {
            return;
        }
        if let Some(checkpoint) = self.stored_checkpoint() {
            self.passed = Some(checkpoint.mark.clone());
        } else if self.anchor().is_some() {
            self.passed = Some(GapBoundary::default());
        }
    }

    /// Does the same for an observation, which can also end the exclusion of a single outbox.
    pub(super) fn note_interruption(&mut self, reader: Reader, now: &Observation) {
        let current = now.publication.as_ref().map(|now| &now.fingerprint);
        let has_ended = |table: &TableName| {
            self.tables.iter().any(|(_, name)| name == table)
                && !self.outboxes.is_excluded(table)
                && !self.has_ongoing_gap(table)
        };
        let has_left_no_trace = current == self.fingerprint.as_ref()
            && self.interruptions.unattended.iter().any(has_ended);
        self.interruptions.is_new |= has_left_no_trace || current.is_none();
        if let Some(current) = current.filter(|_| self.interruptions.is_new) {
            self.note_early_interruption(current);
        }
        self.note_unpublished();

        let names = self.tables.iter().map(|(_, name)| name);
        let unattended = names.filter(|name| {
            reader == Reader::NoRelay
                && self.outboxes.is_excluded(name)
                && !self.has_ongoing_gap(name)
        });
        self.interruptions.unattended = unattended.cloned().collect();
    }

    /// Notes the last inspection by itself, if the next reader would have no fingerprint that says it.
    fn note_early_interruption(&mut self, current: &PublicationFingerprint) {
        let may_be_succeeded = self.ledger.can_store() && self.anchor.own().is_none();
        if self.stored_checkpoint().is_some() || self.fingerprint.is_some() && !may_be_succeeded {
            return;
        }

        let (publication, _) = current.publication;
        let mut tables = self.early_tables(publication);
        tables.extend(self.tables.iter().map(|(_, name)| name.to_string()));
        self.interruptions.early = Some(UnpublishedNote {
            publication,
            tables: Vec::from_iter(tables),
        });
    }

    fn stored_note(&self) -> Option<&UnpublishedNote> {
        self.ledger.stored()?.gaps.unpublished.as_ref()
    }

    /// Leaves this process's note to the store, if that has it. Another process may then open its gap.
    pub(super) fn hand_over_early_interruption(&mut self) {
        if self.interruptions.early.as_ref() == self.stored_note() {
            self.interruptions.early = None;
        }
    }

    /// Returns the tables that any process has found missing from this publication, and that need a gap.
    fn early_tables(&self, publication: u32) -> BTreeSet<String> {
        let Interruptions { early, covered, .. } = &self.interruptions;
        let stored = self
            .stored_note()
            .filter(|it| Some(*it) != covered.as_ref());
        let notes = early.iter().chain(stored);
        let notes = notes.filter(|note| note.publication == publication);
        notes.flat_map(|note| note.tables.clone()).collect()
    }

    /// Returns the gap of an interruption from before the first checkpoint, once it has ended. Its start
    /// is unknown. `opened` are the other gaps of this observation.
    pub(in crate::relay::gaps::wal) fn early_interruption_gap(
        &self,
        now: &Observation,
        opened: &[Gap],
    ) -> Option<Gap> {
        let (publication, _) = self.usable_publication(now)?.fingerprint.publication;
        let noted = self.early_tables(publication);
        let is_as_wide = |gap: &&Gap| !gap.is_tentative && gap.since == GapBoundary::default();
        let has_other_gap = |name: &TableName| {
            let mut others = opened.iter().filter(is_as_wide);
            others.any(|gap| gap.covers(name)) || self.outboxes.is_excluded(name)
        };

        let names = self.tables.iter().map(|(_, name)| name);
        let missed = names.filter(|name| !has_other_gap(name));
        let missed = missed.map(ToString::to_string);
        bypass_gap(missed.filter(|name| noted.contains(name)).collect())
    }

    /// Opens that gap, and returns it.
    pub(super) fn check_early_interruption(
        &mut self,
        now: &Observation,
        opened: &[Gap],
    ) -> Option<Gap> {
        let gap = self.early_interruption_gap(now, opened);
        self.interruptions.early = None;
        self.interruptions.covered = self.stored_note().cloned();
        gap.map(|gap| self.open(gap, now))
    }

    /// Returns the stored note that the next checkpoint replaces.
    pub(in crate::relay::gaps::wal) fn covered_note(&self) -> Option<UnpublishedNote> {
        self.interruptions.covered.clone()
    }

    /// Takes over an interruption that another process has noted since the store was last read.
    pub(in crate::relay::gaps::wal) fn adopt_interruption(&mut self, stored: &Stored) {
        let was_noted = self.ledger.stored().is_some_and(Stored::is_interrupted);
        if stored.is_interrupted()
            && !was_noted
            && let Some(checkpoint) = &stored.gaps.checkpoint
            && let Some(known) = self
                .fingerprint
                .as_mut()
                .filter(|known| !known.is_interrupted)
        {
            known.is_interrupted = true;
            // This process may have moved its marks past the interruption.
            self.passed = Some(checkpoint.mark.clone());
            self.ahead = None;
        }
    }

    pub(in crate::relay::gaps::wal) fn due_interruption(&self) -> Option<Interruption> {
        let stored = &self.ledger.stored()?.gaps;
        let Some(checkpoint) = &stored.checkpoint else {
            let note = self.interruptions.early.clone();
            let note = note.filter(|note| stored.unpublished.as_ref() != Some(note));
            return note.map(Interruption::BeforeCheckpoint);
        };

        let stored = checkpoint.fingerprint.clone();
        let stored = stored.filter(|stored| !stored.is_interrupted)?;
        let interrupted = PublicationFingerprint {
            is_interrupted: true,
            ..stored.clone()
        };
        (self.fingerprint == Some(interrupted)).then_some(Interruption::AfterCheckpoint(stored))
    }

    /// Returns the gap of an interruption that has ended, for the outboxes that get no other one. `change`
    /// is the gap for what the catalog shows.
    pub(super) fn interruption_gap(
        &self,
        publication: &ObservedPublication,
        change: Option<&Gap>,
    ) -> Option<Gap> {
        self.fingerprint
            .as_ref()
            .filter(|known| known.is_interrupted)?;

        let unstreamed = self.unstreamed();
        let has_other_gap = |id: RelationId, name: &TableName| {
            let has_entry = publication.entries.iter().any(|(table, _)| *table == id.0);
            change.is_some_and(|gap| gap.covers(name))
                || has_entry && unstreamed.contains_key(name)
                || self.outboxes.is_excluded(name)
                || self.has_ongoing_gap(name)
        };
        let missed = self
            .tables
            .iter()
            .filter(|(id, name)| !has_other_gap(*id, name));
        let missed = Vec::from_iter(missed.map(|(_, name)| name.to_string()));
        Some(Gap {
            since: self.passed.clone().unwrap_or_default(),
            recreated: self.recreated(),
            ..bypass_gap(missed)?
        })
    }

    pub(in crate::relay::gaps::wal) fn has_ongoing_gap(&self, table: &TableName) -> bool {
        self.gaps()
            .any(|gap| gap.ongoing.is_some() && gap.covers(table))
    }
}

/// Returns a gap without a known start for these tables, if there are any.
fn bypass_gap(tables: Vec<String>) -> Option<Gap> {
    if tables.is_empty() {
        return None;
    }

    let mut gap = Gap {
        cause: describe_exclusion(&tables),
        ..Gap::default()
    };
    gap.set_tables(tables);
    Some(gap)
}
