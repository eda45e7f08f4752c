//! Detects the gaps of single outboxes: those that are new, and those that bypass the stream.

use std::collections::{HashMap, HashSet};

use super::Tracker;
use crate::model::{Lsn, RelationId, TableName, list_names};
use crate::relay::gaps::ledger::{Gap, GapBoundary, KnownTables, OutboxOrigin, Witnesses};
use crate::relay::gaps::wal::mark::start_of_loss;
use crate::source::postgres::{Observation, ObservedPublication};

/// The number of failed attempts to publish a new outbox after which a gap opens.
const MAX_FAILURES: u32 = 3;
/// The time that a restore may take before a gap opens for its unpublished outbox.
const RESTORE_TIME_MS: i64 = 15 * 60 * 1000;
/// The age beyond which a mark's transaction IDs may have been used again.
const MAX_MARK_AGE_MS: i64 = 7 * 24 * 60 * 60 * 1000;
/// The number of problems that an ongoing gap quotes.
const MAX_QUOTED_PROBLEMS: usize = 3;

/// An outbox whose events do not reach the stream.
#[derive(Debug, Clone)]
pub(in crate::relay) struct Exclusion {
    pub(in crate::relay) table: TableName,
    /// The cause and its fix.
    pub(in crate::relay) problem: String,
    /// Whether outboxd will publish the table itself.
    pub(in crate::relay) is_publishable: bool,
}

#[derive(Debug, Default)]
pub(in crate::relay::gaps::wal) struct TrackedOutboxes {
    pub(super) known: Option<KnownTables>,
    excluded: Vec<Exclusion>,
    /// The number of failed attempts to publish each table.
    failures: HashMap<TableName, u32>,
    /// The excluded tables that outboxd may be able to publish once a restore has finished with them.
    pub(in crate::relay::gaps::wal) unfinished: HashSet<TableName>,
    /// The outboxes that are published with a row filter or a column list.
    pub(in crate::relay::gaps::wal) restricted: HashSet<TableName>,
    /// The tables that this process has published. If one is unpublished, somebody has removed it.
    pub(in crate::relay::gaps::wal) published: HashSet<RelationId>,
    /// For each recreated outbox that is to be published, the end of the WAL when it was first seen.
    replaced_at: HashMap<RelationId, Lsn>,
    /// The position that the stream must pass before the requested backfill.
    pub(in crate::relay::gaps::wal) backfill_after: Lsn,
    /// The server's time at the first of the consecutive checks that found a restore in progress.
    restoring_since: Option<i64>,
    /// The publication's entries at the last check.
    entries: HashSet<(u32, u32)>,
}

impl TrackedOutboxes {
    /// Records the result of an inspection.
    pub(in crate::relay::gaps::wal) fn set_excluded(&mut self, excluded: Vec<Exclusion>) {
        let tables: HashSet<&TableName> = excluded.iter().map(|it| &it.table).collect();
        self.failures.retain(|table, _| tables.contains(table));
        self.excluded = excluded;
    }

    /// Records the recreated outboxes that are to be published, and returns the position before which
    /// their predecessors' events are.
    pub(in crate::relay::gaps::wal) fn set_replacements(
        &mut self,
        tables: impl Iterator<Item = RelationId>,
        log_end: Lsn,
    ) -> Lsn {
        let seen_at = |id| (id, self.replaced_at.get(&id).copied().unwrap_or(log_end));
        self.replaced_at = tables.map(seen_at).collect();
        self.replaced_at.values().copied().max().unwrap_or_default()
    }

    /// Returns whether a stream at this position has delivered the events of an outbox's predecessor.
    pub(in crate::relay::gaps::wal) fn is_predecessor_delivered(
        &self,
        table: RelationId,
        delivered: Lsn,
    ) -> bool {
        let position = self.replaced_at.get(&table);
        position.is_some_and(|position| *position <= delivered)
    }

    /// Records a failed attempt to publish a table, and returns whether it was the first.
    pub(in crate::relay::gaps::wal) fn on_failure(&mut self, table: &TableName) -> bool {
        let failures = self.failures.entry(table.clone()).or_default();
        *failures = failures.saturating_add(1);
        *failures == 1
    }

    pub(in crate::relay::gaps::wal) fn publishable(&self) -> impl Iterator<Item = &TableName> {
        let excluded = self.excluded.iter();
        excluded.filter(|it| it.is_publishable).map(|it| &it.table)
    }

    pub(super) fn is_excluded(&self, table: &TableName) -> bool {
        self.excluded
            .iter()
            .any(|exclusion| exclusion.table == *table)
    }

    fn origin(&self, id: RelationId, table: &TableName) -> OutboxOrigin {
        let known = self.known.as_ref();
        known.map_or(OutboxOrigin::Streamed, |known| known.origin(id, table))
    }
}

impl Tracker {
    /// Returns the origin of each outbox that has not been streamed.
    pub(super) fn unstreamed(&self) -> HashMap<TableName, OutboxOrigin> {
        let tables = self.tables.iter();
        let origins = tables.map(|(id, name)| (name, self.outboxes.origin(*id, name)));
        let unstreamed = origins.filter(|(_, origin)| *origin != OutboxOrigin::Streamed);
        unstreamed
            .map(|(name, origin)| (name.clone(), origin))
            .collect()
    }

    /// Returns the outboxes that have not been streamed, but have the name of one that was.
    pub(super) fn recreated(&self) -> Vec<String> {
        let tables = self.tables.iter();
        let tables = tables.filter(|(id, name)| self.outboxes.origin(*id, name).is_recreated());
        tables.map(|(_, name)| name.to_string()).collect()
    }

    /// Returns whether an outbox has left the publication since the last inspection. Its events are
    /// already being missed, so the observation must not advance the marks.
    pub(super) fn has_unnoticed_removal(&self, publication: &ObservedPublication) -> bool {
        // A new publication opens a gap anyway, and one for all tables has no entries.
        let known_row = self.fingerprint.as_ref().map(|known| known.publication);
        if known_row != Some(publication.fingerprint.publication) {
            return false;
        }
        let published: HashSet<u32> = publication.entries.iter().map(|(id, _)| *id).collect();
        let previous = self.outboxes.entries.iter().map(|(id, _)| *id);
        let removed: HashSet<u32> = previous.filter(|id| !published.contains(id)).collect();
        let mut tables = self.tables.iter();
        tables.any(|(id, table)| removed.contains(&id.0) && !self.outboxes.is_excluded(table))
    }

    /// Opens the gaps of the outboxes that changed settings or a new name have added, and returns
    /// them. The slot may have passed their events, if the publication included them.
    pub(super) fn check_coverage(&mut self, now: &Observation) -> Vec<Gap> {
        let Some(known) = &self.outboxes.known else {
            return Vec::new();
        };

        if known.has_selection(self.settings.selection) {
            let gap = self.find_arrivals(known, now);
            return Vec::from_iter(gap.map(|gap| self.open(gap, now)));
        }

        // The stream follows a renamed outbox by its OID (rule R12).
        let tables = self.tables.iter().filter(|(id, _)| !known.contains_id(*id));
        let names = tables.map(|(_, name)| name);
        let mut uncovered = known.find_unknown(names);

        // A backfill sends the rows of the tables that outboxd publishes itself.
        let backfilled: HashSet<&TableName> = self.outboxes.publishable().collect();
        if self.settings.wants_earlier_rows {
            uncovered.new.retain(|name| !backfilled.contains(name));
        } else {
            // Only the rows from before a table's first listing may be left out.
            uncovered.new.retain(|name| known.was_awaited(name));
        }

        let is_recent = |mark: &GapBoundary| mark.time > Some(now.time - MAX_MARK_AGE_MS);
        let since = Some(known.unlisted_since()).filter(is_recent);
        let gaps = uncovered.into_gaps(since.unwrap_or_default());
        let open = |gap| {
            let gap = Gap {
                // The statistics of the other outboxes say nothing about these.
                has_only_new_tables: true,
                ..gap
            };
            self.open(gap, now)
        };
        gaps.into_iter().map(open).collect()
    }

    /// Returns the audit of the new outboxes that may have had rows under a name that is not listed.
    fn find_arrivals(&self, known: &KnownTables, now: &Observation) -> Option<Gap> {
        let altered = &now.publication.as_ref()?.altered_since_creation;
        let is_accounted_for = |name: &TableName| {
            self.outboxes.is_excluded(name)
                || self
                    .gaps()
                    .any(|gap| gap.backfill.is_some() && gap.covers(name))
        };
        let arrivals = self.tables.iter().filter(|(id, name)| {
            let is_new = !known.contains_id(*id) && known.origin(*id, name) == OutboxOrigin::New;
            is_new && altered.contains(&id.0) && !is_accounted_for(name)
        });
        let tables = Vec::from_iter(arrivals.map(|(_, name)| name.to_string()));

        (self.settings.wants_earlier_rows && !tables.is_empty()).then(|| Gap {
            cause: format!(
                "{} may have had rows under another name",
                list_names(&tables)
            ),
            tables,
            is_tentative: true,
            has_only_new_tables: true,
            ..Gap::default()
        })
    }

    /// Returns the gaps of the new outboxes that somebody else has published, and the publication
    /// with only the entries that remain unexplained.
    pub(super) fn check_entries(
        &mut self,
        publication: &ObservedPublication,
        now: &Observation,
    ) -> (ObservedPublication, Vec<Gap>) {
        let current = publication.entries.iter().copied().collect();
        let previous = std::mem::replace(&mut self.outboxes.entries, current);
        let names: HashMap<u32, &TableName> =
            self.tables.iter().map(|(id, name)| (id.0, name)).collect();
        let has_gap = |table: &TableName, xid: u32| {
            self.gaps().any(|gap| {
                let is_just_listed =
                    gap.has_only_new_tables && !gap.is_tentative && gap.until_xid == now.next_xid.0;
                gap.backfill.is_some_and(|backfill| backfill.xid == xid)
                    || (is_just_listed || gap.ongoing.is_some()) && gap.covers(table)
            })
        };
        let known = self.outboxes.known.as_ref();
        let since = known.map(|known| known.since.clone()).unwrap_or_default();
        // In a copy of the database, every table has been replaced, and the publication too.
        let id = publication.fingerprint.publication.0;
        let is_same = self.fingerprint.iter().all(|it| it.publication.0 == id);
        let mut unstreamed = self.unstreamed();
        unstreamed.retain(|_, origin| is_same || *origin != OutboxOrigin::Replaced);
        let mut others = publication.clone();
        let mut added = Vec::new();
        others
            .entries
            .retain(|entry @ &(id, xid)| match names.get(&id) {
                _ if previous.contains(entry) => false,
                Some(table) if has_gap(table, xid) => false,
                Some(table) if unstreamed.contains_key(*table) => {
                    if since.may_precede_row(xid, now.next_xid) {
                        added.push(id);
                    }
                    false
                }
                _ => true,
            });
        // Only the creating transaction itself can have written to these before they were published.
        let (at_creation, later): (Vec<u32>, Vec<u32>) = added
            .iter()
            .partition(|id| publication.published_at_creation.contains(id));
        let groups = [(later, false), (at_creation, true)].into_iter();
        let gaps = groups
            .filter(|(tables, _)| !tables.is_empty())
            .map(|(tables, is_tentative)| Gap {
                is_tentative,
                has_only_new_tables: true,
                recreated: self.recreated(),
                ..self.publication_gap(&tables, since.clone(), now)
            });
        (others, gaps.collect())
    }

    /// Returns the outboxes that bypass the stream altogether, or with their updates or deletes.
    fn all_exclusions(&self) -> Vec<Exclusion> {
        let excluded = &self.outboxes.excluded;
        let mut losses = self.operations.losses(&self.settings.publication);
        losses.retain(|(table, _)| excluded.iter().all(|other| other.table != *table));

        let partial = losses.into_iter().map(|(table, problem)| Exclusion {
            table,
            problem,
            is_publishable: false,
        });
        excluded.iter().cloned().chain(partial).collect()
    }

    /// Maintains the one ongoing gap, which lists the outboxes that bypass the stream. A table that
    /// no longer does moves to a gap that can be audited. Returns the ongoing gap if it has grown.
    pub(super) fn check_exclusions(&mut self, now: &Observation) -> Option<Gap> {
        let exclusions = self.all_exclusions();
        let ongoing = self.gaps().find(|gap| gap.ongoing.is_some()).cloned();
        let ongoing = ongoing.and_then(|gap| self.split_off_ended(gap, &exclusions, now));
        let listed: HashSet<&String> = ongoing.iter().flat_map(|gap| &gap.tables).collect();
        let unstreamed = self.unstreamed();
        let outboxes = &mut self.outboxes;
        let is_recreated = |table| unstreamed.get(table).is_some_and(|it| it.is_recreated());
        outboxes.restoring_since = (outboxes.unfinished.iter().any(is_recreated))
            .then(|| outboxes.restoring_since.unwrap_or(now.time));
        let outboxes = &self.outboxes;
        let may_wait = outboxes.restoring_since > Some(now.time - RESTORE_TIME_MS);
        let is_listed = |it: &Exclusion| listed.contains(&it.table.to_string());
        let is_lasting = |it: &&Exclusion| {
            let failures = outboxes.failures.get(&it.table);
            let is_restoring = outboxes.unfinished.contains(&it.table)
                && unstreamed
                    .get(&it.table)
                    .is_some_and(|it| it.is_recreated());
            // A recreated outbox waits for its predecessor's events, which may be blocked.
            let has_failed = !it.is_publishable || failures >= Some(&MAX_FAILURES) || is_restoring;
            has_failed && !(is_restoring && may_wait) || is_listed(it)
        };
        let excluded: Vec<&Exclusion> = exclusions.iter().filter(is_lasting).collect();
        let added = excluded.iter().filter(|it| !is_listed(it));
        let added: Vec<&TableName> = added.map(|it| &it.table).collect();
        let is_new = |table: &&TableName| unstreamed.contains_key(*table);
        let marks = added.iter().map(|it| self.start_of_exclusion(is_new(it)));
        let marks = ongoing.iter().map(|gap| gap.since.clone()).chain(marks);
        let tables: Vec<String> = excluded.iter().map(|it| it.table.to_string()).collect();
        let problems = excluded.iter().take(MAX_QUOTED_PROBLEMS);
        let problems: Vec<&str> = problems.map(|it| it.problem.as_str()).collect();
        let mut gap = Gap {
            since: marks.min_by_key(|mark| mark.lsn)?,
            cause: describe_exclusion(&tables),
            tables,
            ongoing: Some(problems.join(". Also: ")),
            has_only_new_tables: ongoing.iter().all(|gap| gap.has_only_new_tables)
                && added.iter().all(is_new),
            recreated: self.recreated(),
            system: now.reads.system.clone(),
            ..ongoing.clone().unwrap_or_default()
        };
        let has_grown = !added.is_empty();
        if ongoing.is_none() {
            gap.id = self.ledger.allocate_id(now.time);
        }
        if self.gaps().all(|open| *open != gap) {
            self.ledger.put(gap.clone());
        }
        has_grown.then_some(gap)
    }

    /// Ends the gap for the tables that are no longer excluded, and returns what remains of it.
    fn split_off_ended(
        &mut self,
        ongoing: Gap,
        exclusions: &[Exclusion],
        now: &Observation,
    ) -> Option<Gap> {
        let excluded = exclusions.iter();
        let excluded: HashSet<String> = excluded.map(|it| it.table.to_string()).collect();
        let tables = ongoing.tables.iter().cloned();
        let (remaining, ended): (Vec<_>, Vec<_>) = tables.partition(|it| excluded.contains(it));
        if ended.is_empty() {
            return Some(ongoing);
        }
        let gap = Gap {
            cause: describe_exclusion(&ended),
            tables: ended,
            ongoing: None,
            since: start_of_loss(&ongoing.since, now),
            until_xid: now.next_xid.0,
            until_time: Some(now.time),
            ..ongoing.clone()
        };
        if remaining.is_empty() {
            self.ledger.put(gap);
            return None;
        }
        self.open(gap, now);
        Some(Gap {
            tables: remaining,
            ..ongoing
        })
    }

    /// Returns a time before which none of an excluded table's events can have been missed.
    fn start_of_exclusion(&self, is_new: bool) -> GapBoundary {
        match &self.outboxes.known {
            Some(known) if is_new => known.since.clone(),
            Some(_) => self.passed.clone().unwrap_or_default(),
            None => GapBoundary::default(),
        }
    }

    /// Adds the streamed outboxes to the known ones. Without an earlier list, an excluded outbox may
    /// have been streamed too.
    pub(super) fn update_known_tables(&mut self) {
        let ids: HashSet<RelationId> = self.tables.iter().map(|(id, _)| *id).collect();
        self.outboxes.published.retain(|id| ids.contains(id));

        let mut new = self.unstreamed();
        for (id, name) in &self.tables {
            if self.outboxes.published.contains(id) {
                new.remove(name);
            }
        }
        let excluded = self.outboxes.excluded.iter().map(|it| &it.table);
        let waiting: HashSet<&TableName> = excluded.filter(|it| new.contains_key(*it)).collect();
        let known = self.outboxes.known.as_ref();
        let since = match known {
            Some(known) if !waiting.is_empty() => known.since.clone(),
            // A new outbox has no witnesses, and those of the others would only enlarge the state.
            _ => GapBoundary {
                witnesses: Witnesses::default(),
                ..self.passed.clone().unwrap_or_default()
            },
        };
        let mut next = known.cloned().unwrap_or_default();
        let is_streamed = |name: &TableName| !waiting.contains(name);
        next.update(&self.tables, is_streamed, self.settings.selection, since);

        // A table that is yet to be published says nothing about its predecessor's entry.
        let publishable: HashSet<&TableName> = self.outboxes.publishable().collect();
        let excluded = self.outboxes.excluded.iter();
        let excluded: HashSet<&TableName> = excluded.map(|it| &it.table).collect();
        for (_, name) in &self.tables {
            if is_streamed(name) && !publishable.contains(name) {
                let is_whole = !excluded.contains(name) && !self.outboxes.restricted.contains(name);
                next.set_whole(name, is_whole);
            }
        }
        self.outboxes.known = Some(next);
    }
}

pub(super) fn describe_exclusion(tables: &[String]) -> String {
    format!("the events of {} bypassed the stream", list_names(tables))
}
