//! A change log with a stored position: the in-memory one, behind a network.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures_util::FutureExt;
use parking_lot::Mutex;
use serde_json::Value;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep_until};

use super::{Database, Launch, execute};
use crate::config::Settings;
use crate::model::Problem;
use crate::model::finding::Finding;
use crate::relay::changes::{ChangeConfig, skip_obstacle};
use crate::relay::run::run_changes_unaudited;
use crate::relay::{ChangeSkipRequest, RunContext, RunFailure, skip_changes};
use crate::simulation::broker::OffsetRecord;
use crate::simulation::fault::Fault;
use crate::simulation::link::{Network, Session};
use crate::simulation::oracle::{EventNumber, Row};
use crate::simulation::process::Process;
use crate::simulation::world::{World, delay};
use crate::source::SourceOrigin;
use crate::source::changes::{
    ChangeBatch, ChangeContext, ChangeSession, ChangeSource, Continuity, EarlierRows,
    LogInspection, PositionStore, Result, SideRecord, SnapshotRows, SourcePosition,
};
use crate::source::memory::changes::{MemoryLog, MemoryLogState, Offset, side_record};
use crate::source::memory::table;

/// The interval at which an idle log is read, which shows a lost connection.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

struct Server {
    world: Arc<World>,
    network: Network,
    state: watch::Sender<MemoryLogState>,
    committed: Notify,
    /// The furthest position so far. A delayed write to the topic can replace it with an earlier one.
    furthest: Mutex<usize>,
    /// The events that the log will not supply, until a stored gap covers them.
    bypassed: Mutex<Vec<EventNumber>>,
}

impl OffsetRecord for Server {
    fn get(&self, key: &[u8]) -> Option<Vec<u8>> {
        if let Some(side) = side_record(key) {
            return self
                .state
                .borrow()
                .records
                .get(&side)
                .cloned()
                .map(Into::into);
        }
        let offset = self.state.borrow().offset()?;
        Some(offset.to_json().to_string().into_bytes())
    }

    fn set(&self, key: &[u8], value: &[u8]) {
        if let Some(side) = side_record(key) {
            let text = String::from_utf8(value.to_vec()).unwrap();
            self.state
                .send_modify(|state| drop(state.records.insert(side, text)));
            return self.excuse_events_in_gaps();
        }
        let offset = Offset::from_json(&serde_json::from_slice(value).unwrap()).unwrap();
        let before = self.stored();
        self.state.send_modify(|state| state.set_offset(offset));
        self.on_stored("broker", before);
    }
}

impl Server {
    /// Returns the number of transactions that a new instance would not send.
    fn stored(&self) -> usize {
        let offset = self.state.borrow().offset();
        offset.filter(|it| !it.1).map_or(0, |it| it.0)
    }

    /// Has the oracle judge the position that has replaced `before`.
    fn on_stored(&self, actor: impl std::fmt::Display, before: usize) {
        let (stored, mut furthest) = (self.stored(), self.furthest.lock());
        *furthest = stored.max(*furthest);
        let events = self.events(before, stored);
        (self.world).record(actor, format_args!("stores {stored}, after {events:?}"));
        (events.into_iter()).for_each(|event| self.world.on_confirmed(event));
    }

    /// Excuses the bypassed events that a stored gap covers, unless it promises to send their rows.
    fn excuse_events_in_gaps(&self) {
        let ledger = self
            .state
            .borrow()
            .records
            .get(&SideRecord::Ledger)
            .cloned();
        let ledger: Value = ledger.map_or(Value::Null, |text| text.parse().unwrap());

        // A routine period may raise no alert.
        let gaps = ledger["open"].as_array().into_iter().flatten();
        for gap in gaps.filter(|gap| gap["is_routine"] != true) {
            let tables = gap["tables"].as_array().unwrap();
            let promises_rows = gap["backfill"].is_object() && gap["backfill"]["state"] != "failed";
            let is_covered = |event: &mut EventNumber| {
                let row = self.world.oracle().row(*event).clone();
                let name = table(row.table).name().to_string();
                let has_table = tables.is_empty() || tables.iter().any(|table| *table == name);
                has_table && (row.is_deleted || !promises_rows)
            };
            let covered = Vec::from_iter(self.bypassed.lock().extract_if(.., is_covered));
            self.world.excuse("are in a gap", &covered);
        }
    }

    /// Excuses the rows that are gone before the connector has stored its first position.
    fn on_first_position(&self) {
        if self.state.borrow().stored.is_none() {
            self.world
                .excuse("predate the connector", &self.deleted_events());
        }
    }

    fn deleted_events(&self) -> Vec<EventNumber> {
        let mut events = self.events(0, usize::MAX);
        events.retain(|event| self.world.oracle().row(*event).is_deleted);
        events
    }

    /// Returns the events of these transactions.
    fn events(&self, first: usize, end: usize) -> Vec<EventNumber> {
        let state = self.state.borrow();
        let oracle = self.world.oracle();
        let rows = state.transactions.iter().take(end).skip(first).flatten();
        rows.filter_map(|[id, ..]| oracle.find(id)).collect()
    }
}

pub(super) struct ChangeDatabase {
    server: Arc<Server>,
    open_transactions: Mutex<BTreeMap<u64, Vec<Row>>>,
}

impl ChangeDatabase {
    pub(super) fn new(world: &Arc<World>) -> Self {
        let state = watch::Sender::new(MemoryLogState {
            read_ahead: world.options.batch_size - 1,
            stored: (!world.options.has_snapshot).then_some(0),
            starts_with_snapshot: world.options.has_snapshot,
            accepts_gaps: world.options.accepts_gaps,
            second_table: (world.options.tables > 1).then(Vec::new),
            uses_topic: world.options.has_offsets_topic,
            ..MemoryLogState::default()
        });
        Self {
            server: Arc::new(Server {
                world: Arc::clone(world),
                network: Network::default(),
                state,
                committed: Notify::new(),
                furthest: Mutex::default(),
                bypassed: Mutex::default(),
            }),
            open_transactions: Mutex::default(),
        }
    }

    fn config<'c>(&self, launch: Launch<'c>, skips_gap: bool) -> Config<'c> {
        let client = Client {
            server: Arc::clone(&self.server),
            process: Arc::clone(launch.process),
            log: MemoryLog {
                tables: launch.config.source.tables.clone(),
                state: self.server.state.clone(),
            },
            skips_gap,
        };
        Config(launch.config, Arc::new(client))
    }
}

#[async_trait(?Send)]
impl Database for ChangeDatabase {
    fn network(&self) -> &Network {
        &self.server.network
    }

    fn begin(&self, rows: &[Row]) -> u64 {
        let id = rows[0].number as u64;
        self.open_transactions.lock().insert(id, rows.to_vec());
        id
    }

    fn commit(&self, transaction: u64) -> bool {
        let rows = self.open_transactions.lock().remove(&transaction).unwrap();
        self.server.state.send_modify(|state| {
            for row in &rows {
                if row.is_deleted {
                    state.deleted.push(row.id.clone());
                }
                if row.table == 1 {
                    state.second_table.as_mut().unwrap().push(row.id.clone());
                }
            }
            let values = rows.iter().map(|row| row.values().map(str::to_owned));
            state.transactions.push(values.collect());
            // Another table's transaction.
            (state.transactions).extend((fastrand::u8(..4) == 0).then(Vec::new));
        });
        self.server.committed.notify_waiters();
        true
    }

    fn pending(&self) -> Vec<EventNumber> {
        self.server.events(self.server.stored(), usize::MAX)
    }

    fn is_drained(&self) -> bool {
        let server = &self.server;
        let stored = match server.world.options.has_offsets_topic {
            true => server.stored().max(*server.furthest.lock()),
            false => server.stored(),
        };
        stored == server.state.borrow().transactions.len()
    }

    fn offset_record(&self) -> Option<Arc<dyn OffsetRecord>> {
        let has_topic = self.server.world.options.has_offsets_topic;
        has_topic.then(|| Arc::clone(&self.server) as _)
    }

    async fn run(&self, launch: Launch<'_>) -> std::result::Result<(), RunFailure> {
        run_changes_unaudited(&self.config(launch, false), launch.context).await
    }

    async fn skip(&self, launch: Launch<'_>, event: EventNumber) -> bool {
        let request = ChangeSkipRequest {
            table: None,
            events: vec![self.server.world.oracle().row(event).id.clone()],
            commit: None,
            reason: "simulated".to_owned(),
        };
        let config = self.config(launch, false);
        let RunContext { stop, status, .. } = launch.context;
        let skip = skip_changes(&config, stop, status, request);
        skip.await.is_ok()
    }

    async fn skip_gap(&self, launch: Launch<'_>, place: String) -> bool {
        let config = self.config(launch, true);
        let RunContext { stop, status, .. } = launch.context;
        let skip = skip_obstacle(&config, stop, status, place, "simulated".to_owned());
        skip.await.is_ok()
    }

    fn on_listed(&self, table: usize) {
        let world = &self.server.world;
        let mut events = self.server.events(0, usize::MAX);
        events.retain(|event| world.oracle().row(*event).table == table);
        self.server.bypassed.lock().extend(events);
    }

    fn inject(&self, fault: Fault) {
        let server = &self.server;
        let has_changed = server.state.send_if_modified(|state| {
            let (stored, end) = (state.stored.unwrap_or(0), state.transactions.len());
            match fault {
                Fault::StalePosition if state.removed < stored && !state.is_snapshot_due => {
                    state.stored = Some(fastrand::usize(state.removed..stored));
                    server.network.shut_down(delay());
                }
                Fault::LostPosition if stored.max(state.removed) < end => {
                    state.removed = fastrand::usize(stored.max(state.removed) + 1..=end);
                }
                _ => return false,
            }
            true
        });
        if has_changed {
            server.world.on_effect("database", fault);
        }
    }
}

struct Config<'c>(&'c Settings, Arc<Client>);

impl ChangeConfig for Config<'_> {
    fn settings(&self) -> &Settings {
        self.0
    }

    fn change_source(&self) -> Arc<dyn ChangeSource> {
        self.1.clone()
    }
}

#[derive(Clone)]
struct Client {
    server: Arc<Server>,
    process: Arc<Process>,
    /// The log, with the tables that this process's file lists.
    log: MemoryLog,
    /// Whether the process is the command with which an operator accepts a gap.
    skips_gap: bool,
}

impl Client {
    /// Records the events that are lost once this process passes the gap after a position.
    fn on_gap(&self, stored: usize) {
        let server = &self.server;
        let mut lost = Vec::new();
        if self.skips_gap {
            let removed = server.state.borrow().removed;
            lost = server.events(stored, removed);
        } else if server.world.options.accepts_gaps {
            lost = server.deleted_events();
        }

        server.bypassed.lock().extend(lost);
        // An interrupted attempt may have stored the gap already.
        server.excuse_events_in_gaps();
    }
}

#[async_trait]
impl ChangeSource for Client {
    fn location(&self) -> String {
        self.log.location()
    }

    fn address(&self) -> String {
        self.location()
    }

    fn with_name(&self, _: &str, _: &str) -> Box<dyn ChangeSource> {
        Box::new(self.clone())
    }

    fn origin(&self) -> SourceOrigin<'_> {
        self.log.origin()
    }

    fn describe_retention(&self) -> &'static str {
        self.log.describe_retention()
    }

    fn earlier_rows(&self) -> EarlierRows {
        self.log.earlier_rows()
    }

    async fn connect(&self) -> Result<Box<dyn ChangeSession>> {
        let link = self.server.network.connect(&self.process).await?;
        Ok(Box::new(LogSession {
            session: Session::new(link, execute(self.log.connect())?),
            client: self.clone(),
            last_read: Instant::now(),
        }))
    }

    async fn open_snapshot(
        &self,
        position: Option<&SourcePosition>,
    ) -> Result<Box<dyn SnapshotRows>> {
        // The log repeats the rows that were committed after the position.
        self.server.world.oracle().allow_duplicates();
        let link = self.server.network.connect(&self.process).await?;
        let rows = link
            .request(|| execute(self.log.open_snapshot(position)))
            .await;
        link.close();
        rows?
    }
}

struct LogSession {
    session: Session<dyn ChangeSession>,
    client: Client,
    last_read: Instant,
}

#[async_trait]
impl ChangeSession for LogSession {
    async fn inspect(&mut self, context: &mut dyn ChangeContext) -> Result<LogInspection> {
        self.session
            .request(|it| execute(it.inspect(context)))
            .await
    }

    fn position_store(&mut self) -> Option<&mut dyn PositionStore> {
        (!self.client.server.world.options.has_offsets_topic).then_some(self as _)
    }

    fn encode_offset(&mut self, position: &SourcePosition) -> Result<Value> {
        Ok(position.get::<Offset>()?.to_json())
    }

    async fn decode_offset(&mut self, offset: &Value) -> Result<SourcePosition> {
        Ok(SourcePosition::new(Offset::from_json(offset).unwrap()))
    }

    async fn check_position(
        &self,
        stored: Option<&SourcePosition>,
        context: &mut dyn ChangeContext,
    ) -> Result<Continuity> {
        let check = self.session.request(|session| {
            let continuity = execute(session.check_position(stored, context))?;
            if let Some(stored) = stored.filter(|_| continuity.gap.is_some()) {
                self.client.on_gap(stored.get::<Offset>()?.0);
            }
            Ok(continuity)
        });
        check.await
    }

    async fn first_position(&self) -> Result<Option<SourcePosition>> {
        let find = self.session.request(|session| {
            self.client.server.on_first_position();
            execute(session.first_position())
        });
        find.await
    }

    fn describe(&self) -> String {
        self.client.log.location()
    }

    async fn claim(&mut self) -> Result<bool> {
        self.session.request(|it| execute(it.claim())).await
    }

    async fn is_claimed(&self) -> Result<bool> {
        self.session.request(|it| execute(it.is_claimed())).await
    }

    fn describe_rival(&self) -> Option<String> {
        None
    }

    fn standstill(&self) -> Option<Problem> {
        None
    }

    async fn ping(&self) -> Result<()> {
        self.session.request(|it| execute(it.ping())).await
    }

    async fn follow(&mut self, after: &SourcePosition, max_bytes: usize) -> Result<()> {
        let verdict = self.client.server.world.oracle().on_read(0, max_bytes);
        self.client.server.world.judge(verdict);
        (self
            .session
            .request(|it| execute(it.follow(after, max_bytes))))
        .await
    }

    async fn scan(&mut self, after: Option<&SourcePosition>) -> Result<()> {
        self.session.request(|it| execute(it.scan(after))).await
    }

    fn stop_reading(&self) {
        self.session.peek(|session| session.stop_reading());
    }

    fn has_outbox(&self) -> bool {
        self.session.peek(|session| session.has_outbox()) != Some(false)
    }

    async fn readable(&mut self) {
        let has_entries = |it: &mut (dyn ChangeSession + 'static)| {
            let readable = tokio::task::unconstrained(it.readable());
            readable.now_or_never().is_some()
        };
        if self.session.peek(has_entries) != Some(true) {
            tokio::select! {
                biased;
                () = self.client.server.committed.notified() => {}
                () = sleep_until(self.last_read + POLL_INTERVAL) => {}
            }
        }
    }

    async fn read(&mut self, context: &mut dyn ChangeContext) -> Result<ChangeBatch> {
        self.last_read = Instant::now();
        let link = &self.session.link;
        let read = self.session.request(|session| {
            execute(session.read(context)).inspect(|batch| {
                if !batch.changes.is_empty() {
                    link.on_event_read();
                }
            })
        });
        let result = read.await;

        // A long wait for the broker closes the stream (rule R11). The other replica can then take
        // over within a transaction.
        let world = &link.process.world;
        if result.is_err() && world.options.replicas > 1 {
            world.on_cause(Fault::Disconnect);
        }
        result
    }
}

#[async_trait]
impl PositionStore for LogSession {
    async fn load(&mut self, findings: &mut Vec<Finding>) -> Result<Option<SourcePosition>> {
        (self
            .session
            .request(|it| execute(it.position_store().unwrap().load(findings))))
        .await
    }

    async fn initialise(&mut self, start: &SourcePosition) -> Result<()> {
        (self
            .session
            .request(|it| execute(it.position_store().unwrap().initialise(start))))
        .await
    }

    async fn store(&mut self, previous: &SourcePosition, position: &SourcePosition) -> Result<()> {
        let Client {
            server, process, ..
        } = &self.client;
        let store = self.session.request(|it| {
            let before = server.stored();
            execute(it.position_store().unwrap().store(previous, position))?;
            server.on_stored(process, before);
            Ok(())
        });
        store.await
    }

    async fn read_record(&self, record: SideRecord) -> Result<Option<String>> {
        let read = self
            .session
            .request(|session| execute(session.position_store().unwrap().read_record(record)));
        read.await
    }

    async fn write_record(&self, record: SideRecord, text: &str) -> Result<()> {
        let write = self.session.request(|session| {
            execute(session.position_store().unwrap().write_record(record, text))?;
            self.client.server.excuse_events_in_gaps();
            Ok(())
        });
        write.await
    }
}
