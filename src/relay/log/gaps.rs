//! Detects and stores gaps: periods in which events may have bypassed the stream (rule R8).
//!
//! The stream does not reveal that the slot was moved or that the publication excluded an outbox
//! for a while, so both are inferred from the catalog. `relay::gaps` then audits each gap.
//!
//! - `tracker` compares successive observations, by the rules in `cause`.
//! - `gap`, `known_tables` and `store` define what is kept in the publication's comment.
//! - `streamed` remembers the latest events.

mod cause;
mod gap;
mod known_tables;
mod store;
mod streamed;
mod tracker;

use std::hash::BuildHasher;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};

pub(crate) use gap::Gap;
pub(in crate::relay) use gap::{AuditResult, Backfill, BackfillState, Scope};
pub(in crate::relay) use store::{Dismissal, Stored, decode};
pub(super) use tracker::{Exclusion, Occasion};

use crate::config::PostgresSettings;
use crate::model::{Begin, ErrorChain, Lsn, RelationId, TableName, Xid};
use crate::ops::ConnectorStatus;
use crate::relay::event::ids::{IdHash, IdSet};
use crate::source::postgres::{
    Observation, STATS_DELAY, SlotRecord, SlotServer, SlotSession, SourceError, SourceOptions,
    StreamFacts, ignore_deferrable_error,
};
use store::Checkpoint;
use tracker::{Settings, Tracker};

/// The timeout for storing the final position at shutdown.
const FINAL_WRITE_TIMEOUT: Duration = Duration::from_secs(2);

/// A shared handle to a connector's gap detection.
#[derive(Clone)]
pub(in crate::relay) struct Gaps(Arc<Shared>);

struct Shared {
    config: PostgresSettings,
    servers: Arc<dyn SlotServer>,
    status: ConnectorStatus,
    tracker: Mutex<Tracker>,
    /// Incremented by every change that makes an observation in progress obsolete.
    generation: AtomicU64,
    /// Whether the server retains WAL for the slot, or `None` before the first inspection.
    retains_wal: Mutex<Option<bool>>,
    has_work: Notify,
    /// Whether an inspection has found an outbox to publish, or rows that must be sent first.
    needs_backfill: AtomicBool,
    /// The part of the current stream's WAL that an earlier stream has delivered exactly once.
    proven: watch::Sender<Option<RangeInclusive<Lsn>>>,
}

impl Gaps {
    pub(in crate::relay) fn new(
        config: &PostgresSettings,
        servers: Arc<dyn SlotServer>,
        status: &ConnectorStatus,
    ) -> Self {
        let destination = format!("{} {}", config.sink, config.router.topic_pattern());
        let mut tracker = Tracker::default();
        tracker.settings = Settings {
            slot: config.source.slot.to_string(),
            publication: config.source.publication.to_string(),
            writer: fastrand::u32(..),
            destination: foldhash::quality::FixedState::default().hash_one(destination) as u32,
            routing: gap::routing_hash(config),
            drops_slot: config.source.drop_on_stop,
        };
        Self(Arc::new(Shared {
            config: config.clone(),
            servers,
            status: status.clone(),
            tracker: Mutex::new(tracker),
            generation: AtomicU64::new(0),
            retains_wal: Mutex::default(),
            has_work: Notify::new(),
            needs_backfill: AtomicBool::new(false),
            proven: watch::Sender::new(None),
        }))
    }

    fn source(&self) -> &SourceOptions {
        &self.0.config.source
    }

    /// Returns the servers that are observed, which the stream and the monitor must use too.
    pub(super) fn servers(&self) -> &dyn SlotServer {
        &*self.0.servers
    }

    async fn connect(&self) -> Result<Box<dyn SlotSession>, SourceError> {
        self.servers().connect(self.source(), None).await
    }

    fn tracker(&self) -> MutexGuard<'_, Tracker> {
        self.0.tracker.lock()
    }

    /// Locks the tracker for a change that invalidates the observations in progress.
    fn tracker_for_change(&self) -> MutexGuard<'_, Tracker> {
        let tracker = self.tracker();
        self.0.generation.fetch_add(1, Ordering::Relaxed);
        tracker
    }

    /// Records the result of an inspection: which tables are outboxes, and which bypass the stream.
    pub(super) fn set_facts(&self, stream: &StreamFacts, excluded: Vec<Exclusion>) {
        let has_slot = stream.slot.as_ref().is_some_and(|slot| !slot.is_lost());
        *self.0.retains_wal.lock() = Some(has_slot);
        let stored = Stored::from_facts(stream, &self.source().slot).gaps.open;
        let is_pending = |gap: &Gap| gap.has_backfill(BackfillState::Pending);
        if stored.iter().any(is_pending) || excluded.iter().any(|it| it.is_publishable) {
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
        tracker.is_unpublished = !publication.is_some_and(|it| has_source && it.inserts);
        tracker.outboxes.set_excluded(excluded);
    }

    /// Returns whether an inspection since the last call has found work for a backfill.
    pub(super) fn take_backfill_request(&self) -> bool {
        let request = &self.0.needs_backfill;
        request.load(Ordering::Relaxed) && request.swap(false, Ordering::Relaxed)
    }

    /// Returns whether, at the last check, rows had to be sent before the stream is read.
    pub(super) fn has_pending_backfill(&self) -> bool {
        let is_pending = |gap: &Gap| gap.has_backfill(BackfillState::Pending);
        self.tracker().gaps().any(is_pending)
    }

    /// Returns the outboxes that the last inspection found ready to be published.
    pub(super) fn publishable(&self) -> Vec<TableName> {
        self.tracker().outboxes.publishable().cloned().collect()
    }

    /// Records a failed attempt to publish a new outbox, and returns whether it was the first.
    pub(super) fn on_publish_failure(&self, table: &TableName) -> bool {
        self.tracker().outboxes.on_failure(table)
    }

    /// Returns an unused id for a gap that is detected at this time, in Unix milliseconds.
    pub(super) fn allocate_id(&self, time: i64) -> u64 {
        self.tracker().allocate_id(time)
    }

    /// Records that events written before this position were delivered without the stream.
    pub(super) fn on_backfill(&self, position: Lsn) {
        self.tracker().streamed.exclude_before(position);
    }

    /// Records that this process has created or completed the publication, and created the slot.
    pub(super) fn on_slot_created(&self) {
        *self.0.retains_wal.lock() = Some(true);
        let mut tracker = self.tracker_for_change();
        tracker.is_unpublished = false;
        tracker.outboxes.set_excluded(Vec::new());
    }

    /// Returns whether the server retains WAL for the slot, or `None` before the first inspection.
    pub(super) fn retains_wal(&self) -> Option<bool> {
        *self.0.retains_wal.lock()
    }

    /// Returns the last known position of the slot.
    pub(super) fn slot_position(&self) -> Option<Lsn> {
        Some(self.tracker().anchor.as_ref()?.confirmed)
    }

    /// Observes the server, opens the gaps that this reveals, and stores what is due.
    pub(super) async fn check(
        &self,
        database: &dyn SlotSession,
        occasion: Occasion,
    ) -> Result<(), SourceError> {
        if self.retains_wal().is_none() {
            // The outbox tables are not known yet.
            return Ok(());
        }
        let (opened, has_publication) = loop {
            let generation = self.0.generation.load(Ordering::Relaxed);
            let mut now = self.observe(database).await?;
            if occasion != Occasion::Check && self.may_have_stale_reads(&now) {
                sleep(STATS_DELAY).await;
                now = self.observe(database).await?;
            }
            let has_fingerprint = self.tracker().fingerprint.is_some();
            let predates_slot =
                !has_fingerprint && !database.horizon(self.source()).await?.changed_since_slot;
            let mut tracker = self.tracker();
            if self.0.generation.load(Ordering::Relaxed) == generation {
                self.0.generation.fetch_add(1, Ordering::Relaxed);
                self.load(&mut tracker, &now);
                let opened = tracker.observe(&now, occasion, predates_slot);
                break (opened, now.publication.is_some());
            }
        };
        for gap in opened.iter().filter(|gap| !gap.is_tentative) {
            if let Some(problem) = &gap.ongoing {
                tracing::warn!(
                    "Gap {} opened: {}. The other outboxes are still delivered. {problem}",
                    gap.id,
                    gap.cause
                );
                continue;
            }
            let can_store = self.tracker().can_store;
            tracing::warn!(
                "Gap {} opened: {}. Delivery continues, and the outbox will be audited for that period.{}",
                gap.id,
                gap.cause,
                match can_store {
                    true => String::new(),
                    false => format!(
                        " This role cannot store the gap. If outboxd exits before it logs the result, run: {}",
                        gap.command(&self.0.config, false)
                    ),
                }
            );
        }
        self.publish();
        let due = self.tracker().due_checkpoint(occasion);
        match due.filter(|_| has_publication) {
            Some(checkpoint) => ignore_deferrable_error(self.save(database, checkpoint).await),
            None => Ok(()),
        }
    }

    /// Returns the outboxes that the last inspection found.
    pub(super) fn table_ids(&self) -> Vec<RelationId> {
        self.tracker().tables.iter().map(|(id, _)| *id).collect()
    }

    async fn observe(&self, database: &dyn SlotSession) -> Result<Observation, SourceError> {
        database.observe(self.source(), &self.table_ids()).await
    }

    /// Returns whether the slot looks unread although it has moved, which may only mean that the
    /// statistics lag.
    fn may_have_stale_reads(&self, now: &Observation) -> bool {
        let comment = now
            .publication
            .as_ref()
            .and_then(|it| it.comment.as_deref());
        let record = Stored::parse(comment, &self.source().slot).record;
        let known = record.or_else(|| self.tracker().anchor.clone());
        let positions = known.zip(now.slot.as_ref());
        now.reads.transactions == 0
            && positions.is_some_and(|(known, slot)| slot.confirmed > known.confirmed)
    }

    fn load(&self, tracker: &mut Tracker, now: &Observation) {
        if let Some(publication) = &now.publication {
            let stored = Stored::parse(publication.comment.as_deref(), &self.source().slot);
            tracker.load(stored, publication.may_alter);
        }
    }

    /// Stores a checkpoint, and the gaps that are not stored yet.
    async fn save(
        &self,
        database: &dyn SlotSession,
        (checkpoint, record): (Checkpoint, SlotRecord),
    ) -> Result<(), SourceError> {
        let gaps = self.tracker().unstored.clone();
        let change = |stored: &mut Stored| {
            let writer = stored.gaps.checkpoint.as_ref().map(|old| old.writer);
            // A final position is wrong once another process has started.
            if !record.is_last || writer.is_none_or(|writer| writer == checkpoint.writer) {
                stored.gaps.checkpoint = Some(checkpoint.clone());
                stored.record = Some(record.clone());
            }
            gaps.iter().for_each(|gap| stored.gaps.put(gap));
        };
        let stored = Stored::update(database, self.source(), change).await?;
        let mut tracker = self.tracker_for_change();
        tracker.unstored.retain(|gap| !gaps.contains(gap));
        tracker.stored = stored;
        drop(tracker);
        self.publish();
        Ok(())
    }

    /// Stores the position at which this process leaves the slot.
    pub(super) async fn save_final_position(&self) {
        let write = async {
            let database = self.connect().await?;
            let now = self.observe(&*database).await?;
            let checkpoint = {
                let mut tracker = self.tracker_for_change();
                self.load(&mut tracker, &now);
                tracker.final_checkpoint(&now)
            };
            match checkpoint {
                Some(checkpoint) => self.save(&*database, checkpoint).await,
                None => Ok(()),
            }
        };
        // Without a final position, the next process assumes a crash.
        if let Ok(Err(error)) = timeout(FINAL_WRITE_TIMEOUT, write).await {
            tracing::debug!(error = %ErrorChain(&error), "Could not store the slot's final position.");
        }
    }

    /// Shows the open gaps on the status page and in the metrics.
    fn publish(&self) {
        let tracker = self.tracker();
        let gaps = tracker.gaps().filter(|gap| !gap.is_tentative);
        let views = gaps.map(|gap| gap.view(&self.0.config, tracker.can_store));
        let periods = [
            (&tracker.stored.gaps.unverified, true),
            (&tracker.unverified, false),
        ];
        let views = views.chain(periods.into_iter().filter_map(|(period, is_stored)| {
            let period = period.as_ref().filter(|it| !it.has_expired())?;
            Some(period.view(&self.0.config, is_stored))
        }));
        // A publication that does not exist yet will belong to the role that creates it.
        let is_stored = tracker.can_store || !tracker.has_read_comment;
        self.0.status.set_gaps(views.collect(), is_stored);
        if tracker.is_streaming() && tracker.gaps().next().is_some() {
            self.0.has_work.notify_one();
        }
    }

    pub(super) fn on_connected(&self, backend_pid: i32) {
        self.tracker_for_change().on_connected(backend_pid);
        self.publish();
    }

    /// Records the end of an attempt. Everything before `confirmed` was acknowledged.
    pub(super) fn on_disconnected(&self, confirmed: Lsn) {
        self.tracker_for_change().on_disconnected(confirmed);
        self.0.proven.send_replace(None);
    }

    /// Records a streamed event of this transaction.
    pub(super) fn on_event(&self, transaction: Begin, event: IdHash) {
        let mut tracker = self.tracker();
        tracker.streamed.push(transaction.final_lsn, event);
        if transaction.xid != Xid::NONE {
            tracker.first_xid.get_or_insert(transaction.xid);
        }
    }

    /// Estimates the first transaction after the events that a gap has skipped. A slot can have been
    /// moved long before that was detected.
    pub(in crate::relay) fn estimate_end(&self, gap: &Gap) -> Xid {
        let detected = Xid(gap.until_xid);
        let first = self.tracker().first_xid;
        first
            .filter(|xid| gap.moved_to.is_some() && detected.follows(*xid))
            .unwrap_or(detected)
    }

    /// Records that an earlier stream has delivered every transaction between these positions.
    pub(super) fn on_proven(&self, range: RangeInclusive<Lsn>) {
        self.0.proven.send_replace(Some(range));
    }

    /// Waits until the gap is known to need no audit, which for most gaps is never.
    pub(in crate::relay) async fn wait_until_explained(&self, gap: &Gap) {
        let mut proven = self.0.proven.subscribe();
        let explains = |range: &Option<_>| range.iter().any(|it| gap.is_explained_by(it));
        // This cannot fail, because `self` holds the sender.
        let _ = proven.wait_for(explains).await;
    }

    /// Records that the events from this position onwards were not acknowledged.
    pub(super) fn on_abandoned(&self, confirmed: Lsn) {
        self.tracker().streamed.truncate(confirmed);
    }

    /// Records the id of the event that stopped the stream.
    pub(super) fn on_poison_event(&self, id: &str) {
        self.tracker().poison_event = Some(id.to_owned());
    }

    /// Waits for the next check that finds an open gap while this process is streaming, and returns
    /// the open gaps.
    pub(in crate::relay) async fn open_gaps(&self) -> Vec<Gap> {
        self.0.has_work.notified().await;
        let tracker = self.tracker();
        tracker
            .gaps()
            .filter(|_| tracker.is_streaming())
            .cloned()
            .collect()
    }

    pub(in crate::relay) fn has_open(&self) -> bool {
        self.tracker().gaps().next().is_some()
    }

    /// Records that cleanup has deleted this many delivered rows.
    pub(in crate::relay) fn on_cleanup(&self, rows: u64) {
        self.tracker().on_cleanup(rows);
    }

    pub(in crate::relay) fn can_store(&self) -> bool {
        self.tracker().can_store
    }

    /// Returns the recently streamed events, and whether no others were delivered during the gap.
    pub(in crate::relay) fn streamed_during(&self, gap: &Gap) -> (IdSet, bool) {
        let streamed = &self.tracker().streamed;
        let is_complete = streamed.is_complete_from(Lsn::new(gap.since.xid_lsn));
        (streamed.to_set(), is_complete)
    }

    /// Adds a tentative gap to the unverified period, and returns that period.
    pub(in crate::relay) async fn add_unverified(
        &self,
        gap: &Gap,
        reason: &str,
    ) -> Result<Gap, SourceError> {
        let mut period = Gap::default();
        let mut extend = |unverified: &mut Option<Gap>| {
            period = gap.to_unverified(unverified.take(), reason);
            *unverified = Some(period.clone());
        };
        if self.can_store() {
            let database = self.connect().await?;
            let change = |stored: &mut Stored| extend(&mut stored.gaps.unverified);
            let stored = Stored::update(&*database, self.source(), change).await?;
            self.tracker_for_change().stored.gaps.unverified = stored.gaps.unverified;
        } else {
            extend(&mut self.tracker().unverified);
        }
        Ok(period)
    }

    /// Replaces a gap with its audited version, or closes it. Returns `false` if the gap has changed
    /// or been closed in the meantime.
    pub(in crate::relay) async fn replace(
        &self,
        old: &Gap,
        new: Option<&Gap>,
    ) -> Result<bool, SourceError> {
        let mut is_replaced = false;
        let mut replace = |gaps: &mut Vec<Gap>| {
            if let Some(index) = gaps.iter().position(|gap| gap == old) {
                gaps.splice(index..=index, new.cloned());
                is_replaced = true;
            }
        };
        if self.tracker().unstored.contains(old) {
            replace(&mut self.tracker_for_change().unstored);
        } else {
            let database = self.connect().await?;
            let change = |stored: &mut Stored| replace(&mut stored.gaps.open);
            let stored = Stored::update(&*database, self.source(), change).await?;
            self.tracker_for_change().stored.gaps.open = stored.gaps.open;
        }
        self.publish();
        Ok(is_replaced)
    }
}

/// Records that `outboxd skip` has moved the slot to this position, so that no gap opens.
pub(super) async fn record_skip(
    database: &dyn SlotSession,
    source: &SourceOptions,
) -> Result<(), SourceError> {
    let slot = database.slot_facts(&source.slot).await?;
    let position = slot.and_then(|slot| slot.confirmed_flush_lsn);
    let change = |stored: &mut Stored| {
        if let (Some(record), Some(position)) = (&mut stored.record, position) {
            record.confirmed = position;
        }
    };
    ignore_deferrable_error(Stored::update(database, source, change).await.map(drop))
}
