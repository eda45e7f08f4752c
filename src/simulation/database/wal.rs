//! PostgreSQL with one slot and one publication.
//!
//! - `state` is the WAL and the slot, and `catalog` has the tables and the publication.
//! - `holding_slot` has the position until that slot exists, and `lost_slot` after its loss.
//! - `recovery` restarts, promotes and restores the server.
//! - `sender` streams them over a pipe, in the `pgoutput` format, and `batch` returns them to SQL.
//! - `session` runs the other statements, with the `facts` that they report, and a `reader` for rows.
//! - `stores` has the connector's state, from which `losses` decides which events need not be delivered.

mod batch;
mod catalog;
mod facts;
mod former_slots;
mod holding_slot;
mod losses;
mod lost_slot;
mod pgoutput;
mod reader;
mod recovery;
mod sender;
mod session;
mod state;
mod stores;

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::{Database, Launch};
use crate::model::{ConnectorIdentity, Lsn, SlotName};
use crate::relay::run::run_wal_on;
use crate::relay::{self, RunFailure, SkipRequest};
use crate::simulation::broker::OffsetRecord;
use crate::simulation::fault::Fault;
use crate::simulation::link::Network;
use crate::simulation::options::Sink;
use crate::simulation::oracle::{EventNumber, Row};
use crate::simulation::process::Process;
use crate::simulation::world::{World, delay};
use crate::source::postgres::{
    BatchOwner, Inbound, OpenedBatch, ReplicationStream, Server, SlotServer, SlotSession,
    SourceError, SourceOptions, SystemIdentity, TimelineSwitch,
};
use batch::SimulatedBatch;
use state::State;

type Result<T, E = SourceError> = std::result::Result<T, E>;

struct Postgres {
    world: Arc<World>,
    network: Network,
    state: Mutex<State>,
    /// Signals new WAL, a request for a reply, and the release of the slot.
    changed: Notify,
}

pub(super) struct WalDatabase(Arc<Postgres>);

impl WalDatabase {
    pub(super) fn new(world: &Arc<World>) -> Self {
        Self(Arc::new(Postgres {
            world: Arc::clone(world),
            network: Network::default(),
            state: Mutex::new(State::new(world)),
            changed: Notify::new(),
        }))
    }

    fn client(&self, launch: Launch<'_>) -> Arc<dyn SlotServer> {
        Arc::new(Client(Arc::clone(&self.0), Arc::clone(launch.process)))
    }
}

#[async_trait(?Send)]
impl Database for WalDatabase {
    fn network(&self) -> &Network {
        &self.0.network
    }

    fn begin(&self, rows: &[Row]) -> u64 {
        self.0.changed.notify_waiters();
        self.0.state.lock().begin(rows)
    }

    fn commit(&self, transaction: u64) -> bool {
        self.0.changed.notify_waiters();
        self.0.state.lock().commit(transaction)
    }

    fn pending(&self) -> Vec<EventNumber> {
        let state = self.0.state.lock();
        let has_position = state.has_slot || state.loss.is_unresolved();
        let start = if has_position { state.confirmed } else { 0 };
        state.streamed_events(start..u64::MAX).collect()
    }

    fn is_drained(&self) -> bool {
        let state = self.0.state.lock();
        let awaits_backfill = |(_, row): &(_, Row)| self.0.world.oracle().is_owed(row.number);
        state.has_slot
            && state.held.is_none()
            && !state.loss.is_unresolved()
            && state.confirmed == state.wal_end
            && !state.bypassed.iter().any(awaits_backfill)
    }

    async fn run(&self, launch: Launch<'_>) -> Result<(), RunFailure> {
        run_wal_on(self.client(launch), launch.config, launch.context).await
    }

    async fn skip(&self, launch: Launch<'_>, event: EventNumber) -> bool {
        let Some(commit) = self.0.state.lock().commit_of(event) else {
            return false;
        };
        let request = SkipRequest {
            lsn: Lsn::new(commit),
            event: Some(self.0.world.oracle().row(event).id.clone()),
            reason: "simulated".to_owned(),
        };
        let (stop, status) = (launch.context.stop, launch.context.status);
        let skip = relay::wal::skip(
            self.client(launch),
            None,
            launch.config,
            stop,
            status,
            request,
            Default::default(),
        );
        matches!(skip.await, Ok(true))
    }

    fn lose_slot(&self, is_failover: bool) {
        let mut state = self.0.state.lock();
        state.lose_slot();
        if is_failover {
            state.replicated = state.wal_end;
            state.fail_over();
        }
        self.0.network.shut_down(delay());
    }

    fn is_slot_lost(&self) -> bool {
        self.0.state.lock().loss.is_unresolved()
    }

    async fn replace_slot(&self, launch: Launch<'_>, is_by_hand: bool) -> bool {
        if is_by_hand {
            self.0.state.lock().intervene_by_hand();
            return true;
        }

        // A person may ask for a third slot.
        self.0.state.lock().loss.is_saving_disk = false;
        let resume = lost_slot::resume(self.client(launch), launch.config);
        Box::pin(resume).await.is_ok()
    }

    fn offset_record(&self) -> Option<Arc<dyn OffsetRecord>> {
        let has_topic = self.0.world.options.has_offsets_topic;
        has_topic.then(|| Arc::clone(&self.0) as Arc<dyn OffsetRecord>)
    }

    fn ended_gaps(&self) -> Vec<u64> {
        self.0.state.lock().ended_gaps()
    }

    fn definite_gaps(&self) -> usize {
        self.0.state.lock().definite_gaps()
    }

    async fn close_gaps(&self, launch: Launch<'_>) -> bool {
        let ended = self.ended_gaps();
        self.0.state.lock().in_gaps = None;
        let Ok(session) = self
            .client(launch)
            .connect(&launch.config.source, None)
            .await
        else {
            return false;
        };

        let store = relay::WalStore::for_command(launch.config);
        let update = store.update(&*session, |stored| {
            stored.gaps.open.retain(|gap| !ended.contains(&gap.id));
        });
        update.await.is_ok()
    }

    fn forgotten_events(&self) -> Vec<EventNumber> {
        self.0.state.lock().forgotten_events()
    }

    fn on_listed(&self, table: usize) {
        self.0.state.lock().on_listed(table);
    }

    fn on_slot_renamed(&self, slot: &SlotName) {
        self.0.state.lock().abandon_slot(slot);
    }

    fn inject(&self, fault: Fault) {
        let mut state = self.0.state.lock();
        match fault {
            Fault::LostPosition if state.holder.is_none() => return state.advance_slot(),
            Fault::NewOwner => return state.change_owner(),
            Fault::StalePosition => state.restart(),
            Fault::Failover => state.fail_over(),
            Fault::Restore => state.restore(),
            Fault::LostSlot => {
                if !state.lose_slot() {
                    return;
                }
                if fastrand::bool() {
                    state.fail_over();
                }
            }
            _ => return,
        }
        self.0.network.shut_down(delay());
    }
}

struct Client(Arc<Postgres>, Arc<Process>);

#[async_trait]
impl SlotServer for Client {
    async fn connect(&self, _: &SourceOptions, _: Option<&Server>) -> Result<Box<dyn SlotSession>> {
        let link = self.0.network.connect(&self.1).await?;
        Ok(Box::new(session::CatalogSession::new(&self.0, link)))
    }

    async fn check_accepts_connections(&self, _: &SourceOptions, _: &Server) -> Result<()> {
        self.0.network.connect(&self.1).await?.close();
        Ok(())
    }

    async fn timeline_history(&self, _: &SourceOptions, _: &Server) -> Result<Vec<TimelineSwitch>> {
        self.0.network.connect(&self.1).await?.close();
        Ok(self.0.state.lock().timelines.clone())
    }

    async fn start_stream(
        &self,
        _: &ConnectorIdentity,
        options: &SourceOptions,
        _: &Server,
        _: Option<Duration>,
    ) -> Result<(ReplicationStream, Inbound, SystemIdentity)> {
        let link = self.0.network.connect(&self.1).await?;
        let started = link.request(|| sender::start(&self.0, &link)).await;
        let world = &self.0.world;
        if started.is_err() && !world.options.has_router && world.options.sink != Sink::ExactlyOnce
        {
            // The relay cannot tell this walsender from that of another instance.
            world.oracle().allow_duplicates();
        }
        let Some((io, pid, system)) = started? else {
            link.close();
            return Err(self.0.state.lock().refusal_to_stream());
        };
        let stream = ReplicationStream::over(io, options, pid);
        Ok((stream, Inbound::default(), system))
    }

    async fn open_batch(
        &self,
        _: &SourceOptions,
        owner: &BatchOwner,
        original: &SlotName,
    ) -> Result<OpenedBatch> {
        let link = self.0.network.connect(&self.1).await?;
        SimulatedBatch::open(&self.0, link, owner, original).await
    }
}
