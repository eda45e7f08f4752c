//! What gap detection keeps about a first start while only its holding slot exists.
//!
//! The holding slot alone prevents the loss of events. The stored note lets a
//! later process notice if that slot or the publication was lost or changed in the meantime.

use serde::{Deserialize, Serialize};

use super::mark::{mark_at, surviving_mark};
use super::tracker::Tracker;
use super::{Gaps, Stored};
use crate::model::{Xid, list_names};
use crate::relay::gaps::ledger::{Backfill, DebtState, Gap, GapBoundary, KnownTables, OwedRows};
use crate::source::postgres::{
    Observation, PublicationFingerprint, SlotSession, SnapshotMode, SourceError,
};

/// The state of the database just before the holding slot was created.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(in crate::relay) struct FirstStartNote {
    since: GapBoundary,
    fingerprint: Option<PublicationFingerprint>,
    /// Whether the connector has had an outbox, so that the slot may have events.
    pub(in crate::relay) has_outbox: bool,
    /// The gap for a lost position, until a new position ends it.
    pub(in crate::relay) gap: Option<u64>,
    /// The slot's position, once it no longer moves. It reveals a slot that was created again while this
    /// note could not be read.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::relay) position: Option<u64>,
    /// The [selection](crate::relay::gaps::ledger::selection_hash) that matched no outbox while the slot
    /// followed the WAL.
    #[serde(skip_serializing_if = "Option::is_none")]
    advanced_with: Option<u32>,
    /// The outboxes that the first start has covered, once the configured slot is about to be created.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::relay) tables: Option<KnownTables>,
    /// See [`Self::unfinished_snapshot`]. Releases up to 0.1.5 store none.
    #[serde(skip_serializing_if = "Option::is_none")]
    snapshot: Option<SnapshotExtent>,
    /// The rows of that snapshot. Releases up to 0.1.6 store none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::relay) owed_rows: Option<OwedRows>,
}

/// The existing rows that a first start sends, from the fewest to the most.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(in crate::relay) enum SnapshotExtent {
    None,
    /// Those that were written since the connector began to wait for their table without a position.
    SinceWait,
    All,
}

impl SnapshotExtent {
    /// Returns the extent for a first start, given the oldest transaction of such a wait.
    pub(in crate::relay) fn select(mode: SnapshotMode, awaited_since: Option<Xid>) -> Self {
        match (mode, awaited_since) {
            (SnapshotMode::Initial | SnapshotMode::WhenNeeded, _) => Self::All,
            (SnapshotMode::NoData, Some(_)) => Self::SinceWait,
            (SnapshotMode::NoData, None) => Self::None,
        }
    }
}

/// The reason for which a connector goes on without finishing its snapshot.
#[derive(Debug, Clone, Copy)]
pub(in crate::relay) enum Abandonment {
    SlotCreated,
    ModeChanged,
}

impl Abandonment {
    /// Returns a gap that has no start, so that every row without a record is missing.
    pub(in crate::relay) fn to_gap(self) -> Gap {
        let reason = match self {
            Self::SlotCreated => "another client created the replication slot",
            Self::ModeChanged => "snapshot.mode was changed to no_data",
        };
        Gap {
            cause: format!("the snapshot was abandoned, because {reason}"),
            has_only_new_tables: true,
            ..Gap::default()
        }
    }
}

impl FirstStartNote {
    /// Returns the extent of a snapshot that has begun, and is neither complete nor covered by a gap.
    pub(in crate::relay) fn unfinished_snapshot(&self) -> SnapshotExtent {
        // Earlier releases note an outbox when a snapshot begins, and the tables when it has ended.
        let implied = if self.has_outbox && self.tables.is_none() {
            SnapshotExtent::All
        } else {
            SnapshotExtent::None
        };
        self.snapshot.unwrap_or(implied)
    }

    pub(in crate::relay) fn set_unfinished_snapshot(&mut self, extent: SnapshotExtent) {
        self.snapshot = Some(extent);
    }

    /// Returns whether a later note says more than that time has passed.
    pub(in crate::relay) fn is_outdated_by(&self, later: &Self) -> bool {
        self.fingerprint != later.fingerprint || self.advanced_with != later.advanced_with
    }
}

impl Gaps {
    /// Returns the note for a holding slot that is about to be created.
    pub(in crate::relay) async fn observe_first_start(
        &self,
        database: &dyn SlotSession,
    ) -> Result<FirstStartNote, SourceError> {
        let now = database.observe(self.source(), &self.table_ids()).await?;
        Ok(FirstStartNote {
            since: mark_at(&now, None),
            fingerprint: now.publication.map(|publication| publication.fingerprint),
            ..FirstStartNote::default()
        })
    }

    /// Returns the note for a holding slot that is about to follow the WAL.
    pub(in crate::relay) async fn observe_wait(
        &self,
        database: &dyn SlotSession,
    ) -> Result<FirstStartNote, SourceError> {
        let note = self.observe_first_start(database).await?;
        Ok(FirstStartNote {
            advanced_with: Some(self.tracker().settings.selection),
            ..note
        })
    }

    /// Opens a gap if the slot has followed the WAL while the settings missed the outboxes, as with a
    /// misspelt name. The snapshot sends their rows, so the audit asks only whether any were deleted.
    pub(in crate::relay) async fn check_corrected_names(
        &self,
        database: &dyn SlotSession,
        note: &mut FirstStartNote,
    ) -> Result<(), SourceError> {
        let now = database.observe(self.source(), &[]).await?;
        let mut tracker = self.tracker_for_change();
        let earlier = note.advanced_with.take();
        let is_corrected = earlier.is_some_and(|earlier| earlier != tracker.settings.selection);
        if !is_corrected || !tracker.settings.wants_earlier_rows {
            return Ok(());
        }

        Self::add_unstreamed_period(&mut tracker, now, "listed");
        Ok(())
    }

    /// Like [`Self::check_corrected_names`], for outboxes that were awaited without a publication. A
    /// position must be held by now, so that one without any row so far has missed nothing.
    pub(in crate::relay) async fn on_late_publication(
        &self,
        database: &dyn SlotSession,
    ) -> Result<(), SourceError> {
        let tables = self.table_ids();
        if database.unused_tables(&tables).await?.len() == tables.len() {
            return Ok(());
        }

        let now = database.observe(self.source(), &[]).await?;
        Self::add_unstreamed_period(&mut self.tracker_for_change(), now, "published");
        Ok(())
    }

    fn add_unstreamed_period(tracker: &mut Tracker, now: Observation, until: &str) {
        let tables = Vec::from_iter(tracker.tables.iter().map(|(_, name)| name.to_string()));
        let gap = Gap {
            id: tracker.ledger.allocate_id(now.time),
            cause: format!(
                "{} may have had events before it was {until}",
                list_names(&tables)
            ),
            tables,
            system: now.reads.system,
            until_xid: now.next_xid.0,
            until_time: Some(now.time),
            is_tentative: true,
            has_only_new_tables: true,
            backfill: Some(Backfill {
                xid: now.next_xid.0,
                state: DebtState::Sent,
            }),
            ..Gap::default()
        };
        tracker.ledger.put(gap);
    }

    /// Returns the note for a holding slot that exists without one, and needs this transaction.
    pub(in crate::relay) async fn reconstruct_first_start(
        &self,
        database: &dyn SlotSession,
        oldest_needed: Option<Xid>,
        is_comment_lost: bool,
    ) -> Result<FirstStartNote, SourceError> {
        let now = database.observe(self.source(), &self.table_ids()).await?;
        let fingerprint = now.publication.map(|publication| {
            let changed_by = Xid(publication.changed_by);
            let may_be_newer =
                oldest_needed.is_some_and(|xid| changed_by.is_since(xid, now.next_xid));
            if is_comment_lost && may_be_newer {
                // It was probably replaced. No publication has this fingerprint, so a gap opens.
                PublicationFingerprint::default()
            } else {
                publication.fingerprint
            }
        });

        let since = GapBoundary {
            xid: oldest_needed.map(|xid| xid.0),
            ..GapBoundary::default()
        };
        Ok(FirstStartNote {
            since,
            fingerprint,
            ..FirstStartNote::default()
        })
    }

    /// Makes detection begin at the held position, which can be older than this process.
    pub(in crate::relay) fn recall_first_start(&self, note: &FirstStartNote) {
        let mut tracker = self.tracker_for_change();
        tracker.begin_at(
            note.since.clone(),
            note.fingerprint.clone(),
            note.tables.clone(),
        );
    }

    pub(in crate::relay) fn known_tables(&self) -> Option<KnownTables> {
        self.tracker().known_tables().cloned()
    }

    /// Records that the wait for a table has ended. The first start covers the outboxes that exist now.
    pub(in crate::relay) fn on_first_outbox(&self) {
        self.tracker_for_change().forget_tables();
    }

    /// Replaces or removes the note, and stores the gaps that are not stored yet.
    pub(in crate::relay) async fn store_first_start(
        &self,
        database: &dyn SlotSession,
        note: Option<&FirstStartNote>,
    ) -> Result<(), SourceError> {
        let gaps = self.tracker().ledger.unstored.clone();
        let change = |stored: &mut Stored| {
            stored.gaps.first_start = note.cloned();
            gaps.iter().for_each(|gap| stored.gaps.put(gap));
        };

        let written = self.store().update(database, change).await?;
        self.tracker_for_change().ledger.on_saved(written, &gaps);
        self.publish();
        Ok(())
    }

    /// Opens this gap for the rows of the note's unfinished snapshot.
    pub(in crate::relay) async fn open_snapshot_gap(
        &self,
        database: &dyn SlotSession,
        gap: Gap,
        note: &FirstStartNote,
    ) -> Result<(), SourceError> {
        let now = database.observe(self.source(), &[]).await?;
        let id = self.allocate_id(now.time);

        let mut tracker = self.tracker_for_change();
        let mut gap = Gap {
            id,
            snapshot_xid: surviving_mark(&note.since, &now).xid,
            system: now.reads.system,
            until_xid: now.next_xid.0,
            until_time: Some(now.time),
            routing: Some(tracker.settings.routing),
            ..gap
        };
        gap.set_tables(
            tracker
                .tables
                .iter()
                .map(|(_, name)| name.to_string())
                .collect(),
        );
        let outlook = match gap.result {
            Some(_) => "They may not have been sent",
            None => "All rows of the outbox will be audited",
        };
        tracing::warn!("Gap {id} opened: {}. {outlook}.", gap.cause);
        tracker.ledger.put(gap);
        drop(tracker);

        self.publish();
        Ok(())
    }

    /// Opens a gap for a position that was lost after the time of this note, and returns its id.
    pub(in crate::relay) async fn open_first_start_gap(
        &self,
        database: &dyn SlotSession,
        cause: String,
        note: &FirstStartNote,
    ) -> Result<u64, SourceError> {
        let now = database.observe(self.source(), &[]).await?;
        let id = self.allocate_id(now.time);

        let mut tracker = self.tracker_for_change();
        let gap = Gap {
            id,
            cause,
            since: surviving_mark(&note.since, &now),
            system: now.reads.system,
            until_xid: now.next_xid.0,
            until_time: Some(now.time),
            // The logical decoding messages were lost with the position, which the audit must know.
            moved_to: Some(now.log_end.offset()),
            routing: Some(tracker.settings.routing),
            ..Gap::default()
        };
        tracing::warn!(
            "Gap {id} opened: {}. The outbox will be audited for that period.",
            gap.describe()
        );
        tracker.ledger.put(gap);
        drop(tracker);

        self.publish();
        Ok(id)
    }

    /// Extends such a gap to the present, once a new position exists.
    pub(in crate::relay) async fn end_first_start_gap(
        &self,
        database: &dyn SlotSession,
        id: u64,
    ) -> Result<(), SourceError> {
        let now = database.observe(self.source(), &[]).await?;
        self.on_backfill(now.log_end);

        let mut tracker = self.tracker_for_change();
        let gap = tracker.gaps().find(|gap| gap.id == id).cloned();
        if let Some(mut gap) = gap {
            gap.until_xid = now.next_xid.0;
            gap.until_time = Some(now.time);
            tracker.ledger.put(gap);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn snapshot_of_an_earlier_release_is_unfinished_until_its_tables_are_noted() {
        for (json, expected) in [
            (r#"{"has_outbox":false}"#, SnapshotExtent::None),
            (r#"{"has_outbox":true}"#, SnapshotExtent::All),
            (r#"{"has_outbox":true,"tables":{}}"#, SnapshotExtent::None),
            (
                r#"{"has_outbox":true,"snapshot":"none"}"#,
                SnapshotExtent::None,
            ),
        ] {
            let note: FirstStartNote = serde_json::from_str(json).unwrap();
            assert_eq!(note.unfinished_snapshot(), expected, "{json}");
        }
    }
}
