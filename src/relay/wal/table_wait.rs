//! Waits for a connector's first outbox, while the holding slot keeps the position.
//!
//! The slot follows the WAL, so that a misspelt name does not fill the server's disk. Each replica
//! waits by itself, and claims the slot only to move it.

use std::time::Duration;

use tokio::time::sleep;

use super::findings::AwaitedTable;
use super::holding_slot::HoldingSlot;
use crate::clock;
use crate::config::PostgresSettings;
use crate::model::{Lsn, SlotName, Xid, scale_interval};
use crate::ops::ConnectorStatus;
use crate::source::advisory::Advisory;
use crate::source::postgres::{FirstStartFacts, SlotSession, SourceError, StreamFacts};
use crate::source::table::OutboxFacts;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
const ADVANCE_INTERVAL: Duration = Duration::from_secs(10);

/// A WAL position, and a transaction ID that was read afterwards.
#[derive(Debug, Clone, Copy)]
struct Boundary {
    position: Lsn,
    /// This transaction and all later ones commit after the position.
    next_xid: Xid,
}

/// The result of a check after which the wait continues.
struct StillWaiting {
    awaited: AwaitedTable,
    held: Lsn,
}

/// The wait of one connector, across attempts.
pub(super) struct TableWait<'c> {
    config: &'c PostgresSettings,
    status: &'c ConnectorStatus,
    /// The holding slot's position when it was last seen without an outbox.
    held: Option<Boundary>,
    has_begun: bool,
    may_hold_message: bool,
}

impl<'c> TableWait<'c> {
    pub(super) fn new(config: &'c PostgresSettings, status: &'c ConnectorStatus) -> Self {
        Self {
            config,
            status,
            held: None,
            has_begun: false,
            may_hold_message: false,
        }
    }

    pub(super) fn has_begun(&self) -> bool {
        self.has_begun
    }

    /// Returns once the preflight has to run again, usually because an outbox exists. The session
    /// must have claimed the slot, and has released it afterwards.
    pub(super) async fn wait(
        &mut self,
        database: &dyn SlotSession,
        holding_slot: &mut HoldingSlot<'_>,
        held: Lsn,
    ) -> Result<(), SourceError> {
        self.held = Some(self.read_boundary(database, held).await?);
        self.has_begun = true;
        database.release_claim().await?;

        let mut advanced_at = clock::now();
        let mut target = None;
        while let Some(waiting) = self.check(database, holding_slot).await? {
            // Another replica has moved the slot.
            if self.held.is_none_or(|held| held.position != waiting.held) {
                self.held = Some(self.read_boundary(database, waiting.held).await?);
            }
            self.status
                .set_awaited_table(Some(waiting.awaited.describe()));
            self.status.report_streaming(None);

            if target.is_none() && clock::elapsed(advanced_at) >= scale_interval(ADVANCE_INTERVAL) {
                // One observation cannot supply both values: its transaction ID comes from the
                // statement's snapshot, which is taken before the WAL position is read.
                let wal_end = database.observe(&self.config.source, &[]).await?.log_end;
                target = Some(self.read_boundary(database, wal_end).await?);
            }
            if let Some(boundary) = target
                && self.is_settled(database, boundary).await?
            {
                self.advance(database, holding_slot, boundary).await?;
                advanced_at = clock::now();
                target = None;
            }
            sleep(scale_interval(CHECK_INTERVAL)).await;
        }

        self.status.set_starting();
        Ok(())
    }

    /// Like [`Self::wait`], for a publication that can be created only with its tables. A marker
    /// in the database tells whichever process finds the table that its rows are owed.
    pub(super) async fn wait_without_position(
        &mut self,
        database: &dyn SlotSession,
        first_start: &FirstStartFacts,
    ) -> Result<(), SourceError> {
        let source = &self.config.source;
        if database.read_wait_marker(source).await?.is_none() {
            let since = database.observe(source, &[]).await?.oldest_running;
            database.create_wait_marker(source, since).await?;
        }
        self.has_begun = true;
        database.release_claim().await?;

        loop {
            let facts = database.facts(source).await?;
            let awaited = AwaitedTable::find(&facts, first_start, self.config);
            let Some(awaited) = awaited.filter(|awaited| awaited.defers_publication) else {
                break;
            };
            self.status.set_awaited_table(Some(awaited.describe()));
            self.status.report_streaming(None);
            sleep(scale_interval(CHECK_INTERVAL)).await;
        }

        self.status.set_awaited_table(None);
        self.status.set_starting();
        Ok(())
    }

    async fn read_boundary(
        &self,
        database: &dyn SlotSession,
        position: Lsn,
    ) -> Result<Boundary, SourceError> {
        let next_xid = database.observe(&self.config.source, &[]).await?.next_xid;
        Ok(Boundary { position, next_xid })
    }

    /// Returns whether every transaction that can have committed before the boundary has ended. One
    /// that waits for a synchronous standby is in the WAL, although its table is not visible yet.
    async fn is_settled(
        &self,
        database: &dyn SlotSession,
        boundary: Boundary,
    ) -> Result<bool, SourceError> {
        let now = database.observe(&self.config.source, &[]).await?;
        Ok(now.oldest_running.follows(boundary.next_xid))
    }

    /// Returns `None` if there is nothing to wait for any more, or nothing to wait with.
    async fn check(
        &self,
        database: &dyn SlotSession,
        holding_slot: &mut HoldingSlot<'_>,
    ) -> Result<Option<StillWaiting>, SourceError> {
        let facts = database.facts(&self.config.source).await?;
        let state = holding_slot.gaps.store().read(database).await?;
        let first_start = database.first_start_facts(&self.config.source).await?;
        holding_slot.recall(&facts.stream, &state.about(&facts.stream));

        let awaited = AwaitedTable::find(&facts, &first_start, self.config);
        if awaited.is_none() {
            // The next preflight can fail early, if another replica has the claim.
            self.status.set_awaited_table(None);
        }

        let held = first_start
            .holding_slot
            .filter(|slot| !slot.is_lost() && facts.stream.publication.is_some())
            .and_then(|slot| slot.confirmed_flush_lsn);
        let waiting = awaited.zip(held);
        Ok(waiting.map(|(awaited, held)| StillWaiting { awaited, held }))
    }

    /// Moves the holding slot to a settled boundary, if a check shows that no event precedes it.
    async fn advance(
        &mut self,
        database: &dyn SlotSession,
        holding_slot: &mut HoldingSlot<'_>,
        target: Boundary,
    ) -> Result<(), SourceError> {
        let source = &self.config.source;
        match database.claim_slot(&source.slot).await {
            // The other instance may have a corrected file, and be sending its snapshot.
            Err(SourceError::NotYet(_)) => return Ok(()),
            outcome => outcome?,
        }

        // The note must be read before the check that finds no outbox.
        let note = holding_slot.gaps.observe_wait(database).await?;
        if let Some(waiting) = self.check(database, holding_slot).await?
            && waiting.held < target.position
            && !holding_slot.has_had_outbox()
            && database.are_unused(&waiting.awaited.incomplete).await?
            && let Some(limit) = self.find_limit(database, &holding_slot.name).await?
        {
            let position = target.position.min(limit);
            holding_slot.advance(database, note, position).await?;
            self.held = Some(Boundary { position, ..target });
        }
        database.release_claim().await
    }

    /// Returns the position up to which the slot has no logical decoding message. Those are events that
    /// need no table.
    async fn find_limit(
        &mut self,
        database: &dyn SlotSession,
        name: &SlotName,
    ) -> Result<Option<Lsn>, SourceError> {
        // Only flushed WAL can be searched.
        let slot = database.slot_facts(name).await?;
        let flushed = slot.and_then(|slot| slot.server_lsn);
        if self.config.source.messages.is_none() {
            return Ok(flushed);
        }
        if self.config.expects_messages() || self.may_hold_message {
            return Ok(None);
        }

        let mut held = self.config.source.options.clone();
        held.slot = name.clone();
        let count = database.count_waiting_events(&held).await;
        database.limit_statements(Duration::ZERO).await?;

        if count.unless_refused()?.flatten() == Some(0) {
            return Ok(flushed);
        }

        // Each further search would decode more WAL.
        self.may_hold_message = true;
        tracing::warn!(
            "Replication slot {name} keeps its position, and so retains WAL, until the table exists: a logical \
             decoding message may be waiting in it."
        );
        Ok(None)
    }

    /// Returns whether every outbox was created during this wait, so that no earlier slot can have had its events.
    pub(super) async fn has_seen_creation(
        &self,
        database: &dyn SlotSession,
        stream: &StreamFacts,
    ) -> Result<bool, SourceError> {
        // A wait without a position has no publication either.
        let Some(boundary) = self.held else {
            return Ok(self.has_begun);
        };
        let tables = Vec::from_iter(stream.tables.iter().map(|outbox| outbox.table.id));
        database.are_created_since(&tables, boundary.next_xid).await
    }

    /// Returns whether every outbox was created after the held position, and has been published from
    /// its beginning. The stream then has all of its rows, which a snapshot would only repeat.
    pub(super) async fn precedes_outboxes(
        &self,
        database: &dyn SlotSession,
        stream: &StreamFacts,
        first_start: &FirstStartFacts,
        held: Lsn,
    ) -> Result<bool, SourceError> {
        let is_held = self.held.is_some_and(|boundary| boundary.position == held);
        let Some(publication) = stream.publication.as_ref().filter(|_| is_held) else {
            return Ok(false);
        };

        let schemas = &first_start.published_schemas;
        let is_covered = |outbox: &OutboxFacts| {
            publication.all_tables || schemas.contains(&outbox.table.name.schema)
        };
        if !stream.tables.iter().all(is_covered) {
            return Ok(false);
        }

        self.has_seen_creation(database, stream).await
    }
}
