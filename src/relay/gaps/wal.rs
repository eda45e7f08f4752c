//! Detects and stores gaps: periods in which events may have bypassed the stream (rule R8).
//!
//! The stream does not reveal that the slot was moved or that the publication excluded an outbox
//! for a while, so both are inferred from the catalog. `gaps::resolve` then audits each gap.
//!
//! - `inspection` reports the outboxes, and `check` observes the server.
//! - `judgement` decides what an observation means, and `tracker` applies that.
//! - `open_gaps` holds the gaps, and `resolution` lets audits close them.
//! - `stored` is the stored form of the ledger and the last `mark`, and `stores` reads and writes it.
//! - `topic_sync` does so in the background, if the store is the offsets topic.
//! - `first_start` covers the time before the slot exists, and `lost_slot` that after its loss.
//! - `own_offset` notices a slot that was lost together with its state.
//! - `forecast` lets a command see the gaps that the next start would open.
//! - `streamed` remembers the latest events.

mod check;
mod first_start;
mod forecast;
mod inspection;
mod judgement;
mod lost_slot;
mod mark;
mod open_gaps;
mod own_offset;
mod resolution;
mod stored;
mod stores;
mod streamed;
mod topic_sync;
mod tracker;

use std::hash::BuildHasher;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, watch};

pub(in crate::relay) use check::record_skip;
pub(in crate::relay) use first_start::{Abandonment, FirstStartNote, SnapshotExtent};
pub(super) use mark::may_be_restored;
pub(in crate::relay) use stored::KnownCluster;
pub(crate) use stored::Stored;
pub(crate) use stores::{Place, State, WalStore};
pub(in crate::relay) use tracker::Exclusion;

use crate::config::PostgresSettings;
use crate::model::{Begin, Cause, Lsn, Xid, short_digest};
use crate::ops::ConnectorStatus;
use crate::relay::event::ids::IdHash;
use crate::relay::gaps::ledger::{
    RowTrace, Skipped, Witness, address_hash, routing_hash, selection_hash,
};
use crate::source::postgres::{SlotServer, SlotSession, SnapshotMode, SourceError, SourceOptions};
use tracker::{Occasion, Tracker, TrackerSettings};

/// A shared handle to a connector's gap detection.
#[derive(Clone)]
pub(in crate::relay) struct Gaps(Arc<Shared>);

struct Shared {
    config: PostgresSettings,
    servers: Arc<dyn SlotServer>,
    status: ConnectorStatus,
    store: WalStore,
    /// Held while a start judges the slot.
    start: tokio::sync::Mutex<()>,
    /// Signals the end of each periodic check.
    is_checked: Notify,
    /// Whether the next checkpoint has to mark the slot.
    needs_marker: AtomicBool,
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
        Self::with_store(&WalStore::for_delivery(config), servers, status)
    }

    fn with_store(
        store: &WalStore,
        servers: Arc<dyn SlotServer>,
        status: &ConnectorStatus,
    ) -> Self {
        let config = store.config();
        let destination = format!("{} {}", config.sink, config.router.topic_pattern());
        let mut tracker = Tracker::default();
        tracker.settings = TrackerSettings {
            slot: config.source.slot.to_string(),
            publication: config.source.publication.to_string(),
            writer: fastrand::u32(..),
            role: u32::from_be_bytes(short_digest(&config.source.user)),
            destination: foldhash::quality::FixedState::default().hash_one(destination) as u32,
            address: address_hash(config),
            routing: routing_hash(config, &config.source.tables),
            selection: selection_hash(config, &config.source.tables),
            wants_earlier_rows: config.source.snapshot != SnapshotMode::NoData,
            drops_slot: config.source.drop_on_stop,
        };
        Self(Arc::new(Shared {
            config: config.clone(),
            servers,
            status: status.clone(),
            store: store.clone(),
            start: tokio::sync::Mutex::default(),
            is_checked: Notify::new(),
            needs_marker: AtomicBool::new(false),
            tracker: Mutex::new(tracker),
            generation: AtomicU64::new(0),
            retains_wal: Mutex::default(),
            has_work: Notify::new(),
            needs_backfill: AtomicBool::new(false),
            proven: watch::Sender::new(None),
        }))
    }

    pub(in crate::relay) fn store(&self) -> &WalStore {
        &self.0.store
    }

    pub(in crate::relay) fn status(&self) -> &ConnectorStatus {
        &self.0.status
    }

    fn source(&self) -> &SourceOptions {
        &self.0.config.source
    }

    /// Returns the servers that are observed, which the stream and the monitor must use too.
    pub(in crate::relay) fn servers(&self) -> &dyn SlotServer {
        &*self.0.servers
    }

    pub(in crate::relay) fn shared_servers(&self) -> Arc<dyn SlotServer> {
        Arc::clone(&self.0.servers)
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

    /// Shows the open gaps on the status page and in the metrics.
    fn publish(&self) {
        let tracker = self.tracker();
        let ledger = &tracker.ledger;
        let routing = tracker.settings.routing;
        let gaps = tracker.gaps().filter(|gap| !gap.is_tentative);
        let can_store = ledger.can_store() && ledger.write_failure.is_none();
        let views = gaps.map(|gap| gap.view(&self.0.config, routing, can_store));
        let periods = [
            (
                ledger.stored().and_then(|it| it.gaps.unverified.as_ref()),
                true,
            ),
            (ledger.unverified.as_ref(), false),
        ];
        let views = views.chain(periods.into_iter().filter_map(|(period, is_stored)| {
            let period = period.filter(|it| !it.is_quiet())?;
            Some(period.view(&self.0.config, routing, is_stored))
        }));
        // A publication that does not exist yet will belong to the role that creates it.
        let is_stored = ledger.write_failure.is_none() && !ledger.is_read_only();
        let failure = ledger.write_failure.iter().map(|reason| {
            format!(
                "The connector's state cannot be stored in {}: {reason}. Delivery \
                 continues, but a restart forgets new gaps, and does not notice a new slot.name, a new table list \
                 or a lost holding slot.",
                self.store().place()
            )
        });
        let failure = failure.collect();
        self.0
            .status
            .set_standing_problems(Cause::StateNotStored, failure);
        self.0.status.set_gaps(views.collect(), is_stored);
        if tracker.is_streaming() && tracker.gaps().next().is_some() {
            self.0.has_work.notify_one();
        }
    }

    pub(in crate::relay) async fn store_skip(&self, skipped: &Skipped) -> Result<(), SourceError> {
        let database = self.servers().connect(self.source(), None).await?;
        record_skip(&*database, self.store(), skipped).await
    }

    /// Returns the slots from whose position the configured one has continued.
    pub(in crate::relay) fn former_slots(&self) -> Vec<String> {
        let tracker = self.tracker();
        let stored = tracker.ledger.stored();
        stored.map_or_else(Vec::new, |stored| stored.gaps.continues.clone())
    }

    pub(in crate::relay) fn on_connected(&self, backend_pid: i32, timeline: u32) {
        self.tracker().timeline = Some(timeline);
        self.tracker_for_change().on_connected(backend_pid);
        self.publish();
    }

    /// Records the end of an attempt. Everything before `confirmed` was acknowledged.
    pub(in crate::relay) fn on_disconnected(&self, confirmed: Lsn) {
        self.tracker_for_change().on_disconnected(confirmed);
        self.0.proven.send_replace(None);
    }

    /// Records that another relay has won the race for the slot.
    pub(in crate::relay) fn on_slot_taken(&self) {
        self.tracker_for_change().on_slot_taken();
    }

    /// Records a streamed event of this transaction.
    pub(in crate::relay) fn on_event(&self, transaction: Begin, event: IdHash, trace: RowTrace) {
        let mut tracker = self.tracker();
        let xid = transaction.xid;
        tracker.on_row(Witness { trace, xid });
        tracker.streamed.push(transaction.final_lsn, event);
        if transaction.xid != Xid::NONE {
            tracker.first_xid.get_or_insert(transaction.xid);
        }
    }

    /// Records that an earlier stream has delivered every transaction between these positions.
    pub(in crate::relay) fn on_proven(&self, range: RangeInclusive<Lsn>) {
        self.0.proven.send_replace(Some(range));
    }

    /// Records that the events from this position onwards were not acknowledged.
    pub(in crate::relay) fn on_abandoned(&self, confirmed: Lsn) {
        let mut tracker = self.tracker();
        // A connection that has confirmed nothing yet knows less than the slot.
        let known = tracker
            .anchor()
            .map_or(confirmed, |record| record.confirmed);
        tracker.streamed.truncate(confirmed.max(known));
    }

    /// Records the id of the event that stopped the stream.
    pub(in crate::relay) fn on_poison_event(&self, id: &str) {
        self.tracker().poison_event = Some(id.to_owned());
    }
}
