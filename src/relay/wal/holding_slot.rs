//! The slot that holds a connector's first position until the configured slot may exist.
//!
//! Every release takes the configured slot as proof that the snapshot is complete, so that slot must
//! come last. Until then, the holding slot keeps the events that are inserted and deleted again, across
//! any interruption. The configured slot is then copied from it, and it is dropped. If another tool has
//! created the configured slot, a holding slot that is ahead of it says that its snapshot is unfinished.
//!
//! A snapshot that has begun is noted until it is complete. If the connector goes on without it, a gap
//! takes the note's place first.
//!
//! Only a session that has claimed the configured slot creates, moves or replaces the holding slot.

use std::time::Duration;

use tokio::time::sleep;

use super::failover::apply_failover;
use crate::config::PostgresSettings;
use crate::model::{Lsn, SlotName};
use crate::relay::gaps::ledger::OwedRows;
use crate::relay::gaps::wal::{Abandonment, FirstStartNote, Gaps, SnapshotExtent, Stored};
use crate::source::postgres::{
    SlotFacts, SlotSession, SourceError, StreamFacts, ignore_deferrable_error,
};

/// The attempts to claim the slot at a shutdown: 5 seconds in total.
const CLAIM_RETRIES: u32 = 50;
const CLAIM_RETRY_DELAY: Duration = Duration::from_millis(100);

/// What a connector knows about its holding slot, across attempts.
pub(super) struct HoldingSlot<'c> {
    config: &'c PostgresSettings,
    pub(super) gaps: Gaps,
    pub(super) name: SlotName,
    /// Set while a first start is known to be unfinished. It is also stored.
    note: Option<FirstStartNote>,
    /// Whether the configured slot exists. The note outlasts its creation by a moment.
    has_successor: bool,
    /// Whether this process has held a position without knowing the stored state.
    is_provisional: bool,
    /// Whether this process has completed the snapshot or opened its gap, even if the store missed that.
    is_snapshot_settled: bool,
}

impl<'c> HoldingSlot<'c> {
    pub(super) fn new(config: &'c PostgresSettings, gaps: Gaps) -> Self {
        Self {
            config,
            gaps,
            name: config.source.slot.holding(),
            note: None,
            has_successor: false,
            is_provisional: false,
            is_snapshot_settled: false,
        }
    }

    /// Returns whether the slot was last seen in use for an unfinished first start.
    pub(super) fn is_in_use(&self) -> bool {
        (self.note.is_some() || self.is_provisional) && !self.has_successor
    }

    /// Returns whether a first start is on record.
    pub(super) fn has_note(&self) -> bool {
        self.note.is_some()
    }

    /// Returns whether the connector has had an outbox since the held position.
    pub(super) fn has_had_outbox(&self) -> bool {
        self.note.as_ref().is_some_and(|note| note.has_outbox)
    }

    pub(super) fn is_snapshot_settled(&self) -> bool {
        self.is_snapshot_settled
    }

    fn unfinished_snapshot(&self) -> SnapshotExtent {
        let note = self.note.as_ref();
        note.map_or(SnapshotExtent::None, FirstStartNote::unfinished_snapshot)
    }

    /// Takes over what other processes have noted.
    pub(super) fn recall(&mut self, stream: &StreamFacts, stored: &Stored) {
        self.has_successor = stream.slot.is_some();
        self.is_provisional &= !self.has_successor;
        self.is_snapshot_settled &= self.has_successor;

        let Some(mut stored) = stored.gaps.first_start.clone() else {
            self.note.take_if(|_| self.has_successor);
            return;
        };
        // The other fields change below, and an earlier release's snapshot is known only from them.
        let snapshot = if self.is_snapshot_settled {
            SnapshotExtent::None
        } else {
            stored.unfinished_snapshot()
        };
        stored.set_unfinished_snapshot(snapshot);

        // Without the configured slot, the first start begins again, with today's outboxes.
        stored.tables.take_if(|_| !self.has_successor);
        if let Some(own) = &self.note {
            stored.has_outbox |= own.has_outbox;
            stored.gap = stored.gap.or(own.gap);
        }
        if self.note.as_ref() != Some(&stored) {
            self.gaps.recall_first_start(&stored);
        }
        self.note = Some(stored);
    }

    /// Returns the position that an earlier attempt has secured, unless there is none or it is lost.
    /// This must precede any change to the publication, which gap detection would otherwise miss.
    pub(super) async fn resume(
        &mut self,
        database: &dyn SlotSession,
        stream: &StreamFacts,
        stored: &Stored,
        found: Option<&SlotFacts>,
        has_outbox: bool,
    ) -> Result<Option<Lsn>, SourceError> {
        // A slot cannot read a publication that is created after its position.
        let usable = found.filter(|slot| !slot.is_lost());
        let Some((slot, publication)) = usable.zip(stream.publication.as_ref()) else {
            return Ok(None);
        };

        let mut note = match self.note.clone() {
            Some(note) => note,
            None => {
                // The connector was put on record before the holding slot was created.
                let is_comment_lost = publication.may_alter && stored.owner.is_none();
                self.gaps
                    .reconstruct_first_start(database, slot.catalog_xmin, is_comment_lost)
                    .await?
            }
        };
        let held = slot.confirmed_flush_lsn.unwrap_or_default().offset();
        // After a restore, a slot that was created again can also be behind the first one.
        if note.gap.is_none() && note.position.is_some_and(|noted| noted != held) {
            let gap =
                self.gaps
                    .open_first_start_gap(database, self.describe_loss("disappeared"), &note);
            gap.await?;
        }
        if has_outbox {
            self.gaps.check_corrected_names(database, &mut note).await?;
        }
        self.on_held(database, note, has_outbox).await?;

        if slot.failover == Some(false) {
            apply_failover(database, &self.config.source, &self.name).await?;
        }

        // Earlier attempts may have sent rows that this process does not remember.
        self.gaps.on_backfill(slot.server_lsn.unwrap_or_default());
        Ok(slot.confirmed_flush_lsn)
    }

    /// Gives up a position that [`Self::resume`] could not use. If it can have had events, a gap is
    /// stored first, for which the publication must exist by now.
    pub(super) async fn abandon(
        &mut self,
        database: &dyn SlotSession,
        stored: &Stored,
        found: Option<&SlotFacts>,
        has_table: bool,
    ) -> Result<(), SourceError> {
        let source = &self.config.source;
        let loss = match found {
            Some(slot) if slot.is_lost() => "was invalidated".to_owned(),
            Some(_) => format!("lost publication {}", source.publication),
            // A new position is expected after every shutdown.
            None if source.drop_on_stop => return Ok(()),
            None if self.is_in_use() => "disappeared".to_owned(),
            None => return Ok(()),
        };

        let may_have_events = has_table || self.has_had_outbox() || self.config.expects_messages();
        let has_gap = self.note.as_ref().is_some_and(|note| note.gap.is_some());
        if may_have_events && !has_gap {
            // After a failover, only a note that the new server has too is from its past.
            let mut note = stored.gaps.first_start.clone().unwrap_or_default();
            let cause = self.describe_loss(&loss);
            let gap = self.gaps.open_first_start_gap(database, cause, &note);
            note.gap = Some(gap.await?);
            note.set_unfinished_snapshot(self.unfinished_snapshot());
            self.note = Some(note);
        }

        if self.note.as_ref().is_some_and(|note| note.gap.is_some()) {
            self.store_loss(database).await?;
        }
        database.drop_slot(&self.name).await
    }

    /// Records that a snapshot is about to send its first row.
    pub(super) async fn on_snapshot_begun(
        &mut self,
        database: &dyn SlotSession,
        extent: SnapshotExtent,
    ) -> Result<(), SourceError> {
        self.is_snapshot_settled = false;
        if let Some(note) = &mut self.note {
            note.set_unfinished_snapshot(extent);
        }
        self.store(database).await
    }

    /// Returns the rows that an earlier attempt of an unfinished snapshot had to send.
    pub(super) fn owed_rows(&self) -> Option<OwedRows> {
        self.note.as_ref()?.owed_rows
    }

    /// Records the rows of a snapshot, unless an earlier attempt with the same settings has.
    pub(super) async fn note_owed_rows(
        &mut self,
        database: &dyn SlotSession,
        rows: OwedRows,
    ) -> Result<(), SourceError> {
        let is_noted = self
            .owed_rows()
            .is_some_and(|noted| noted.settings == rows.settings);
        let Some(note) = self.note.as_mut().filter(|_| !is_noted && rows.count > 0) else {
            return Ok(());
        };
        note.owed_rows = Some(rows);
        self.store(database).await
    }

    /// Stores the gap for those rows, some of which are gone.
    pub(super) async fn on_rows_deleted(
        &mut self,
        database: &dyn SlotSession,
    ) -> Result<(), SourceError> {
        if let Some(note) = &mut self.note {
            self.gaps
                .open_snapshot_gap(database, OwedRows::gap(), note)
                .await?;
            note.owed_rows = None;
        }
        self.store_loss(database).await
    }

    /// Stores a gap if an unfinished snapshot has rows that the first start will no longer send.
    pub(super) async fn narrow_snapshot(
        &mut self,
        database: &dyn SlotSession,
        extent: SnapshotExtent,
    ) -> Result<(), SourceError> {
        if self.unfinished_snapshot() <= extent {
            return Ok(());
        }
        self.abandon_snapshot(database, Abandonment::ModeChanged)
            .await
    }

    /// Stores a gap if another client has created the configured slot during the first start. That
    /// slot cancels the snapshot. If the holding slot `is_left_behind`, it also lacks later events.
    pub(super) async fn yield_to_slot(
        &mut self,
        database: &dyn SlotSession,
        is_left_behind: bool,
    ) -> Result<(), SourceError> {
        if self.unfinished_snapshot() != SnapshotExtent::None {
            return self
                .abandon_snapshot(database, Abandonment::SlotCreated)
                .await;
        }

        let cause = self.describe_loss("was passed by a slot that another client created");
        let may_have_events = |note: &&mut FirstStartNote| note.has_outbox && note.gap.is_none();
        let Some(note) = self.note.as_mut().filter(may_have_events) else {
            return Ok(());
        };
        if is_left_behind {
            let gap = self.gaps.open_first_start_gap(database, cause, note);
            note.gap = Some(gap.await?);
            self.store_loss(database).await?;
        }
        Ok(())
    }

    async fn abandon_snapshot(
        &mut self,
        database: &dyn SlotSession,
        reason: Abandonment,
    ) -> Result<(), SourceError> {
        if let Some(note) = &self.note {
            self.gaps
                .open_snapshot_gap(database, reason.to_gap(), note)
                .await?;
        }
        self.settle_snapshot();
        self.store_loss(database).await
    }

    fn settle_snapshot(&mut self) {
        self.is_snapshot_settled = true;
        if let Some(note) = &mut self.note {
            note.set_unfinished_snapshot(SnapshotExtent::None);
            note.owed_rows = None;
        }
    }

    /// Like [`Self::store`], for a new gap. The next step destroys the only other evidence of its loss,
    /// and therefore waits while the store is locked.
    async fn store_loss(&self, database: &dyn SlotSession) -> Result<(), SourceError> {
        if !self.gaps.store().can_store() {
            return Ok(());
        }
        match self
            .gaps
            .store_first_start(database, self.note.as_ref())
            .await
        {
            Err(error) if error.class().is_transient() => Err(error),
            result => ignore_deferrable_error(result),
        }
    }

    fn describe_loss(&self, loss: &str) -> String {
        format!(
            "replication slot {}, which held the position of the first start, {loss}",
            self.name
        )
    }

    /// Secures a position while the stored state is unavailable. Whether this is a first start is
    /// decided once it can be read.
    pub(super) async fn hold_provisionally(
        &mut self,
        database: &dyn SlotSession,
    ) -> Result<(), SourceError> {
        let name = &self.name;
        // Whoever has dropped the first one may be saving the disk.
        if !self.is_provisional && database.slot_facts(name).await?.is_none() {
            // A comment without this record would later look as if it had been lost.
            let store = self.gaps.store();
            if !store.is_topic() {
                store.record_owner(database, false).await?;
            }

            let held = database
                .create_named_slot(name, self.config.source.failover)
                .await?;
            tracing::warn!(
                "Created replication slot {name}, which holds position {held} and retains WAL."
            );
        }
        self.is_provisional = true;
        Ok(())
    }

    /// Stores the gap of a lost slot that this one replaces, which must not wait for the whole snapshot.
    pub(super) async fn end_loss(&self, database: &dyn SlotSession) -> Result<(), SourceError> {
        if self.config.source.drop_on_stop || !self.gaps.has_read_system(database).await? {
            return Ok(());
        }
        self.gaps.on_position_held(database, &self.name).await?;
        self.store_loss(database).await
    }

    /// Records that the slot has a position, which is not older than the note.
    pub(super) async fn on_held(
        &mut self,
        database: &dyn SlotSession,
        mut note: FirstStartNote,
        has_outbox: bool,
    ) -> Result<(), SourceError> {
        self.end_gap(database).await?;

        note.gap = None;
        note.set_unfinished_snapshot(self.unfinished_snapshot());
        note.has_outbox |= has_outbox;
        if note.has_outbox {
            let slot = database.slot_facts(&self.name).await?;
            note.position = slot
                .and_then(|slot| slot.confirmed_flush_lsn)
                .map(|held| held.offset());
        }
        self.gaps.recall_first_start(&note);
        self.note = Some(note);
        self.store(database).await
    }

    /// Moves the slot of a connector that has no outbox, and first records what that passes.
    pub(super) async fn advance(
        &mut self,
        database: &dyn SlotSession,
        note: FirstStartNote,
        target: Lsn,
    ) -> Result<(), SourceError> {
        if self
            .note
            .as_ref()
            .is_none_or(|own| own.is_outdated_by(&note))
        {
            self.on_held(database, note, false).await?;
        }
        database.advance_slot(&self.name, target).await
    }

    /// Extends the gap of a lost position, if there is one, to the new position.
    async fn end_gap(&self, database: &dyn SlotSession) -> Result<(), SourceError> {
        match self.note.as_ref().and_then(|note| note.gap) {
            Some(gap) => self.gaps.end_first_start_gap(database, gap).await,
            None => Ok(()),
        }
    }

    async fn store(&self, database: &dyn SlotSession) -> Result<(), SourceError> {
        if !self.gaps.store().can_store() {
            return Ok(());
        }
        let note = self.note.as_ref();
        ignore_deferrable_error(self.gaps.store_first_start(database, note).await)
    }

    /// Records that no rows remain to be sent, and the outboxes that a [copy](Self::copy) will cover. The
    /// settings may list others before its first checkpoint.
    pub(super) async fn note_coverage(
        &mut self,
        database: &dyn SlotSession,
    ) -> Result<(), SourceError> {
        self.settle_snapshot();
        if let Some(note) = &mut self.note {
            note.tables = self.gaps.known_tables();
        }
        self.store(database).await
    }

    /// Creates the configured slot at the held position, which declares the snapshot complete.
    pub(super) async fn copy(&self, database: &dyn SlotSession) -> Result<(), SourceError> {
        let slot = &self.config.source.slot;
        database.copy_slot(&self.name, slot).await
    }

    /// Completes a [copy](Self::copy), and drops the holding slot.
    pub(super) async fn release(&mut self, database: &dyn SlotSession) -> Result<(), SourceError> {
        self.has_successor = true;
        self.is_provisional = false;

        let source = &self.config.source;
        apply_failover(database, source, &source.slot).await?;
        database.drop_slot(&self.name).await
    }

    /// Ends the first start, once gap detection has taken over the configured slot.
    pub(super) async fn forget(&mut self, database: &dyn SlotSession) -> Result<(), SourceError> {
        if self.note.is_none() {
            return Ok(());
        }
        self.end_gap(database).await?;
        self.note = None;
        self.store(database).await
    }

    /// Drops the slot of an unfinished first start if the file asks for that. Otherwise says that it
    /// stays.
    pub(super) async fn shut_down(&self) {
        let source = &self.config.source;
        if !self.is_in_use() || !source.drop_on_stop {
            return self.log_retention();
        }

        let drop_slot = async {
            let database = self.gaps.servers().connect(source, None).await?;
            // Another replica may be sending its snapshot. This one's last session ends within moments.
            let mut retries = 0..CLAIM_RETRIES;
            while let Err(error) = database.claim_slot(&source.slot).await {
                retries.next().ok_or(error)?;
                sleep(CLAIM_RETRY_DELAY).await;
            }
            database.drop_slot(&self.name).await
        };
        match drop_slot.await {
            Ok(()) => tracing::warn!(
                "Dropped replication slot {} because slot.drop.on.stop=true.",
                self.name
            ),
            Err(error) => {
                tracing::error!("Could not drop replication slot {}: {error}.", self.name);
                self.log_retention();
            }
        }
    }

    /// Warns that the slot of an unfinished first start outlives this process.
    pub(super) fn log_retention(&self) {
        let name = &self.name;
        if self.is_in_use() {
            tracing::warn!(
                "The first start is unfinished. Replication slot {name} holds its position, and retains WAL until \
                 outboxd runs again. If it never will, drop the slot: SELECT pg_drop_replication_slot('{name}')"
            );
        }
    }
}
