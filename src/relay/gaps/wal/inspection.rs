//! What inspections and backfills tell gap detection about the outboxes.

use std::sync::atomic::Ordering;

use super::{Exclusion, Gaps, Stored};
use crate::model::{IgnoreReason, Lsn, Operations, RelationId, TableKind, TableName};
use crate::relay::gaps::ledger::{Gap, KnownTables};
use crate::source::postgres::{SourceOptions, StreamFacts};
use crate::source::table::{CapturedTable, OutboxFacts};

impl Gaps {
    /// Records the result of an inspection: which tables are outboxes, and which bypass the stream.
    pub(in crate::relay) fn set_facts(
        &self,
        stream: &StreamFacts,
        stored: &Stored,
        mut excluded: Vec<Exclusion>,
    ) {
        let has_slot = stream.slot.as_ref().is_some_and(|slot| !slot.is_lost());
        *self.0.retains_wal.lock() = Some(has_slot);
        let stored = &stored.gaps;
        let has_pending = stored.open.iter().any(Gap::awaits_backfill);
        if has_pending || excluded.iter().any(|it| it.is_publishable) {
            self.0.needs_backfill.store(true, Ordering::Relaxed);
        }
        let mut tracker = self.tracker();
        let tables = stream.tables.iter().map(|outbox| &outbox.table);
        tracker.tables = tables.map(|table| (table.id, table.name.clone())).collect();
        let has_source = match stream.tables.len() {
            0 => self.source().has_messages_only(),
            count => excluded.iter().filter(|it| !it.is_publishable).count() < count,
        };
        let publication = stream.publication.as_ref();
        tracker.set_unpublished(!publication.is_some_and(|it| has_source && it.inserts));

        let published = publication.map(|publication| Operations {
            updates: publication.updates,
            deletes: publication.deletes,
        });
        let names = stream.tables.iter().map(|outbox| &outbox.table.name);
        let wanted = names.map(|name| (name, self.source().tables.wanted_operations(name)));
        tracker.operations.update(published, wanted);

        // A restore adds the key and the privileges last.
        let is_ready = |it: &OutboxFacts| it.primary_key && it.may_use_schema && it.may_select;
        let lacking = publication.iter().flat_map(|it| it.lacks(&stream.tables));
        let unready = lacking.filter(|it| !is_ready(it)).map(|it| &it.table.name);
        let publishable = excluded.iter().filter(|it| it.is_publishable);
        let unfinished = unready.chain(publishable.map(|it| &it.table));
        tracker.outboxes.unfinished = unfinished.cloned().collect();

        let is_restricted = |it: &&OutboxFacts| publication.is_some_and(|all| all.restricts(it));
        let restricted = stream.tables.iter().filter(is_restricted);
        tracker.outboxes.restricted = restricted.map(|it| it.table.name.clone()).collect();

        // The rows of a recreated outbox follow its predecessor's events (rule R3).
        let is_replacement = |table: &&CapturedTable| {
            let mut known = stored.known_tables().into_iter();
            known.any(|known| known.origin(table.id, &table.name).is_recreated())
                && excluded
                    .iter()
                    .any(|it| it.is_publishable && it.table == table.name)
        };
        let tables = stream.tables.iter().map(|outbox| &outbox.table);
        let replacements = Vec::from_iter(tables.filter(is_replacement).map(|table| table.id));
        let has_new_outbox =
            excluded.iter().filter(|it| it.is_publishable).count() > replacements.len();
        let log_end = stream.slot.as_ref().and_then(|slot| slot.server_lsn);
        let outboxes = &mut tracker.outboxes;
        let replaced_at =
            outboxes.set_replacements(replacements.into_iter(), log_end.unwrap_or_default());
        outboxes.backfill_after = if has_pending || has_new_outbox {
            Lsn::ZERO
        } else {
            replaced_at
        };

        let known = [tracker.known_tables(), stored.known_tables()];
        excluded.extend(find_removed_tables(stream, self.source(), known));
        tracker.outboxes.set_excluded(excluded);
    }

    /// Returns whether an inspection since the last call has found work for a backfill, which is due
    /// for a stream that has delivered everything before this position.
    pub(in crate::relay) fn take_backfill_request(&self, delivered: impl FnOnce() -> Lsn) -> bool {
        let request = &self.0.needs_backfill;
        request.load(Ordering::Relaxed)
            && self.tracker().outboxes.backfill_after <= delivered()
            && request.swap(false, Ordering::Relaxed)
    }

    /// Returns whether such a stream has delivered the events of a recreated outbox's predecessor.
    pub(in crate::relay) fn is_predecessor_delivered(
        &self,
        table: RelationId,
        delivered: Lsn,
    ) -> bool {
        let tracker = self.tracker();
        tracker.outboxes.is_predecessor_delivered(table, delivered)
    }

    /// Records that this process has published these tables.
    pub(in crate::relay) fn on_published(&self, tables: impl IntoIterator<Item = RelationId>) {
        self.tracker().outboxes.published.extend(tables);
    }

    pub(in crate::relay) fn has_published(&self, table: RelationId) -> bool {
        self.tracker().outboxes.published.contains(&table)
    }

    /// Returns whether, at the last check, rows had to be sent before the stream is read.
    pub(in crate::relay) fn has_pending_backfill(&self) -> bool {
        self.tracker().gaps().any(Gap::awaits_backfill)
    }

    /// Returns the outboxes that the last inspection found ready to be published.
    pub(in crate::relay) fn publishable(&self) -> Vec<TableName> {
        self.tracker().outboxes.publishable().cloned().collect()
    }

    /// Records a failed attempt to publish a new outbox, and returns whether it was the first.
    pub(in crate::relay) fn on_publish_failure(&self, table: &TableName) -> bool {
        self.tracker().outboxes.on_failure(table)
    }

    /// Returns an unused id for a gap that is detected at this time, in Unix milliseconds.
    pub(in crate::relay) fn allocate_id(&self, time: i64) -> u64 {
        self.tracker().ledger.allocate_id(time)
    }

    /// Records that events written before this position were delivered without the stream.
    pub(in crate::relay) fn on_backfill(&self, position: Lsn) {
        self.tracker().streamed.exclude_before(position);
    }

    /// Records that this process has created or completed the publication, and created the slot.
    pub(in crate::relay) fn on_slot_created(&self) {
        *self.0.retains_wal.lock() = Some(true);
        self.tracker_for_change().on_slot_created();
    }

    /// Returns whether the server retains WAL for the slot, or `None` before the first inspection.
    pub(in crate::relay) fn retains_wal(&self) -> Option<bool> {
        *self.0.retains_wal.lock()
    }

    /// Returns the last known position of the slot.
    pub(in crate::relay) fn slot_position(&self) -> Option<Lsn> {
        Some(self.tracker().anchor()?.confirmed)
    }

    /// Returns the outboxes that the last inspection found.
    pub(in crate::relay) fn table_ids(&self) -> Vec<RelationId> {
        self.tracker().tables.iter().map(|(id, _)| *id).collect()
    }
}

/// Returns the tables that were sent beside a router, and have left the publication. An inspection
/// ignores them, like those that were never published.
fn find_removed_tables(
    stream: &StreamFacts,
    source: &SourceOptions,
    known: [Option<&KnownTables>; 2],
) -> Vec<Exclusion> {
    let removed = stream.others.iter().filter(|other| {
        let name = &other.name;
        let has_column = |wanted: &str| other.columns.iter().any(|column| column == wanted);
        let is_partition = |outbox: &OutboxFacts| outbox.roots.contains(name);

        other.kind == TableKind::PassedOver(IgnoreReason::Unpublished)
            && source.tables.kind(name, has_column) == Ok(TableKind::Outbox)
            && known.iter().flatten().any(|known| known.was_streamed(name))
            && !stream.tables.iter().any(is_partition)
    });

    let exclusions = removed.map(|other| Exclusion {
        table: other.name.clone(),
        problem: format!(
            "Publication {} no longer includes table {}; add it again once it has a replica identity, or remove \
             it from table.include.list",
            source.publication, other.name
        ),
        is_publishable: false,
    });
    exclusions.collect()
}
