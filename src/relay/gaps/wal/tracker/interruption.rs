//! Remembers that an inspection has found outboxes unpublished, until a gap covers that period.
//!
//! The catalog need not show it afterwards: neither an UNLOGGED table nor an exclusion from a publication
//! for all tables leaves a row behind. The process that has seen it may never read the slot again, so
//! the note is stored with the publication's fingerprint.

use std::collections::HashSet;

use super::outboxes::describe_exclusion;
use super::{Reader, Tracker};
use crate::model::{RelationId, TableName};
use crate::relay::gaps::ledger::Gap;
use crate::relay::gaps::wal::Stored;
use crate::source::postgres::{Observation, ObservedPublication, PublicationFingerprint};

/// What inspections have found, and the fingerprint does not say yet.
#[derive(Debug, Default)]
pub(super) struct Interruptions {
    /// Whether the outboxes were unpublished. Each inspection counts only once, because a process that
    /// waits can keep its facts long after another one has opened the gap.
    is_new: bool,
    /// The single outboxes that were excluded while no relay was there to open their gap.
    unattended: HashSet<TableName>,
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
        if self.anchor.own().is_none()
            && let Some(checkpoint) = self.stored_checkpoint()
        {
            self.passed = Some(checkpoint.mark.clone());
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
        self.note_unpublished();

        let names = self.tables.iter().map(|(_, name)| name);
        let unattended = names.filter(|name| {
            reader == Reader::NoRelay
                && self.outboxes.is_excluded(name)
                && !self.has_ongoing_gap(name)
        });
        self.interruptions.unattended = unattended.cloned().collect();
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

    /// Returns the stored fingerprint, if its interruption has yet to be stored.
    pub(in crate::relay::gaps::wal) fn due_interruption(&self) -> Option<PublicationFingerprint> {
        let stored = self.stored_checkpoint()?.fingerprint.clone();
        let stored = stored.filter(|stored| !stored.is_interrupted)?;
        let interrupted = PublicationFingerprint {
            is_interrupted: true,
            ..stored.clone()
        };
        (self.fingerprint == Some(interrupted)).then_some(stored)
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
        if missed.is_empty() {
            return None;
        }

        let mut gap = Gap {
            cause: describe_exclusion(&missed),
            since: self.passed.clone().unwrap_or_default(),
            recreated: self.recreated(),
            ..Gap::default()
        };
        gap.set_tables(missed);
        Some(gap)
    }

    pub(in crate::relay::gaps::wal) fn has_ongoing_gap(&self, table: &TableName) -> bool {
        self.gaps()
            .any(|gap| gap.ongoing.is_some() && gap.covers(table))
    }
}
