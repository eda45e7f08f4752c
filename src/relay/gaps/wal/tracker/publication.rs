//! Applies the judgement of the publication.

use super::Tracker;
use crate::model::{Lsn, Xid};
use crate::relay::gaps::ledger::{Gap, GapBoundary};
use crate::relay::gaps::wal::judgement::{
    PublicationChange, SuspicionLevel, judge_publication, long_changes,
};
use crate::source::postgres::{Observation, ObservedPublication};

impl Tracker {
    /// Returns the transactions whose catalog rows are needed to judge this publication.
    pub(in crate::relay::gaps::wal) fn changes_to_examine(
        &self,
        publication: &ObservedPublication,
        next_xid: Xid,
    ) -> Vec<u32> {
        let is_changed = self.fingerprint.as_ref() != Some(&publication.fingerprint);
        let mark = self.passed.as_ref().filter(|_| is_changed);
        let is_recent = |xid: &u32| mark.is_some_and(|mark| mark.may_precede_row(*xid, next_xid));
        long_changes(publication).filter(is_recent).collect()
    }

    /// Returns the publication, unless it is failing to publish the outboxes right now. Such a period
    /// is judged once it has ended.
    pub(super) fn usable_publication<'o>(
        &self,
        now: &'o Observation,
    ) -> Option<&'o ObservedPublication> {
        let publication = now.publication.as_ref()?;
        (!self.is_unpublished && !self.has_unnoticed_removal(publication)).then_some(publication)
    }

    /// Opens the gaps for the publication's changes, together with that of the slot, and returns them.
    /// Later changes are judged against the publication as it is now.
    pub(super) fn check_publication(
        &mut self,
        publication: &ObservedPublication,
        now: &Observation,
        predates_slot: bool,
        mut slot_gap: Option<Gap>,
    ) -> Vec<Gap> {
        let (unexplained, table_gaps) = self.check_entries(publication, now);
        let mut change_gap = self.change_gap(&unexplained, now, predates_slot);
        let interruption_gap = self.interruption_gap(publication, change_gap.as_ref());
        self.fingerprint = Some(publication.fingerprint.clone());
        self.members = publication.members;

        // Two causes for the same rows are one gap.
        if let Some(gap) = &mut slot_gap
            && let Some(other) = change_gap.take_if(|other| {
                !other.is_tentative && self.tables.iter().all(|(_, table)| other.covers(table))
            })
        {
            gap.combine(other);
        }

        let gaps = [slot_gap, change_gap, interruption_gap].into_iter();
        let gaps = gaps.flatten().chain(table_gaps);
        gaps.map(|gap| self.open(gap, now)).collect()
    }

    /// Returns the gap for the changes since the known fingerprint, if there are any.
    fn change_gap(
        &self,
        publication: &ObservedPublication,
        now: &Observation,
        predates_slot: bool,
    ) -> Option<Gap> {
        let known = self.fingerprint.as_ref();
        if known.is_none() && predates_slot {
            return None;
        }

        let removed = self.members.saturating_sub(publication.members);
        let judge = |since: &GapBoundary| {
            judge_publication(known, since, publication, removed, now.next_xid)
        };
        let passed = self.passed.clone().unwrap_or_default();
        let change = judge(&passed)?;

        // The later mark is better, unless its check missed a table that was just being created.
        let is_same = |other: PublicationChange| {
            other.suspicion() == change.suspicion() && other.tables == change.tables
        };
        let is_better =
            |mark: &GapBoundary| mark.lsn > passed.lsn && judge(mark).is_some_and(is_same);
        let since = self.ahead.clone().filter(is_better).unwrap_or(passed);

        Some(Gap {
            is_tentative: change.suspicion() == SuspicionLevel::Tentative,
            holds_cleanup: true,
            ..self.publication_gap(&change.tables, since, now)
        })
    }

    /// Describes a change to the publication that affects these tables, or all if none is given.
    pub(super) fn publication_gap(
        &self,
        changed: &[u32],
        since: GapBoundary,
        now: &Observation,
    ) -> Gap {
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
}
