//! Polled tables: the in-memory ones, behind a network.

mod row_faults;

use std::collections::BTreeMap;
use std::error::Error;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use async_trait::async_trait;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::{Database, Launch, execute};
use crate::config::PollConfig;
use crate::model::finding::Finding;
use crate::model::{ConnectorIdentity, ErrorClass, RelationId, TableSelection};
use crate::relay::run::run_polling;
use crate::relay::{ProcessMode, RunFailure};
use crate::simulation::fault::Fault;
use crate::simulation::link::{Network, Session};
use crate::simulation::milestone::Milestone;
use crate::simulation::oracle::{EventNumber, Row};
use crate::simulation::process::Process;
use crate::simulation::world::{World, millis};
use crate::source::memory::{self, MemorySource, Shape};
use crate::source::poll::interface::{EventPlanner, Inspection, PollSession, PollSource};
use crate::source::poll::{
    Backlog, Batch, Cursor, DeadRow, DeadSelection, Evaluator, NewestRow, OnRefusal, Peer,
    PolledRow, Polling, Purge, PurgedPage, ReadRequest, Rejection, RowHandle, RowId, Share,
    Sharing, StrandedPage, TableMapping,
};
use crate::source::table::{RowCondition, TableReader};
use crate::source::{DatabaseError, SourceOrigin};
use row_faults::RowFaults;

pub(in crate::simulation) use row_faults::RowFault;

type Result<T, E = DatabaseError> = std::result::Result<T, E>;

pub(super) struct TableDatabase {
    world: Arc<World>,
    network: Network,
    tables: Vec<MemorySource>,
    /// The part of each open transaction in each table.
    open_transactions: Mutex<BTreeMap<u64, Vec<u64>>>,
    row_faults: Arc<RowFaults>,
}

impl TableDatabase {
    pub(super) fn new(world: &Arc<World>) -> Self {
        let options = world.options;
        let create_table = |table| {
            MemorySource::new(options.selection(options.listing)).with_shape(Shape {
                table,
                has_uuid_key: options.has_uuid_key,
                has_retention: options.deletes_rows,
            })
        };
        Self {
            world: Arc::clone(world),
            network: Network::default(),
            tables: (0..options.tables).map(create_table).collect(),
            open_transactions: Mutex::default(),
            row_faults: Arc::default(),
        }
    }

    /// Returns the committed rows of the listed tables that are marked, or those that are not.
    fn rows(&self, is_marked: bool) -> Vec<EventNumber> {
        let oracle = self.world.oracle();
        let ids = self.tables.iter().flat_map(|table| table.ids(is_marked));
        let mut events = Vec::from_iter(ids.filter_map(|id| oracle.find(&id)));
        events.retain(|event| oracle.is_listed(oracle.row(*event).table));
        events.sort_unstable();
        events
    }

    /// Makes one of the newest pending rows fail for a while. A row whose expression fails is rejected,
    /// which the oracle allows only for a poison row, unless the row holds back its table instead.
    fn inject_row_fault(&self, fault: Fault) {
        let pending = self.rows(false);
        let recent = &pending[pending.len().saturating_sub(fastrand::usize(1..=8))..];
        let Some(&event) = fastrand::choice(recent) else {
            return;
        };

        let options = self.world.options;
        let is_poison = self.world.oracle().is_poison(event);
        let row_fault = match fault {
            Fault::RefusedWrite if fastrand::bool() => RowFault::Locked,
            Fault::RefusedWrite => RowFault::Refused,
            _ if is_poison && fastrand::bool() => RowFault::Header,
            _ if options.on_refusal == OnRefusal::Hold && !options.has_dead_letters => {
                RowFault::Key
            }
            _ => return,
        };
        self.break_row(event, row_fault, millis(100..=15_000));
    }

    fn set_marked(&self, event: EventNumber, is_marked: bool) {
        let row = self.world.oracle().row(event).clone();
        self.tables[row.table].set_marked(&row.id, is_marked);
    }
}

#[async_trait(?Send)]
impl Database for TableDatabase {
    fn network(&self) -> &Network {
        &self.network
    }

    fn begin(&self, rows: &[Row]) -> u64 {
        let parts = self.tables.iter().enumerate().map(|(index, table)| {
            table.begin(
                rows.iter()
                    .filter(|row| row.table == index)
                    .map(Row::values),
            )
        });
        let id = rows[0].number as u64;
        self.open_transactions.lock().insert(id, parts.collect());
        id
    }

    fn commit(&self, transaction: u64) -> bool {
        let parts = self.open_transactions.lock().remove(&transaction).unwrap();
        for (table, part) in self.tables.iter().zip(parts) {
            table.commit(part);
        }
        true
    }

    fn pending(&self) -> Vec<EventNumber> {
        self.rows(false)
    }

    async fn run(&self, launch: Launch<'_>) -> Result<(), RunFailure> {
        let config = PollConfig {
            common: launch.config,
            polling: launch.config.polling.as_ref().unwrap(),
            mapping: &launch.config.source.mapping,
            source: &Client {
                database: self,
                process: launch.process,
                selection: &launch.config.source.tables,
            },
        };
        run_polling(config, launch.context, ProcessMode::Alone).await
    }

    async fn skip(&self, _: Launch<'_>, event: EventNumber) -> bool {
        self.set_marked(event, true);
        true
    }

    fn retry(&self, event: EventNumber) {
        self.set_marked(event, false);
        let mut oracle = self.world.oracle();
        let payload = oracle.row(event).payload.clone();
        oracle.on_updated(event, &payload);
    }

    fn break_row(&self, event: EventNumber, row_fault: RowFault, duration: Duration) {
        let fault = match row_fault {
            RowFault::Locked | RowFault::Refused => Fault::RefusedWrite,
            RowFault::Key | RowFault::Header => Fault::FailingExpression,
        };
        self.world
            .on_effect(format_args!("row {event} ({row_fault:?})"), fault);
        let id = self.world.oracle().row(event).id.clone();
        self.row_faults
            .set(&id, row_fault, Instant::now() + duration);
    }

    /// The position in Kafka does not list the unmarked rows of a table that was left out.
    fn on_listed(&self, table: usize) {
        for event in self.pending() {
            let mut oracle = self.world.oracle();
            if oracle.row(event).table == table && !oracle.is_owed(event) {
                oracle.on_sent_at_least_once(event);
            }
        }
    }

    fn inject(&self, fault: Fault) {
        if matches!(fault, Fault::RefusedWrite | Fault::FailingExpression) {
            return self.inject_row_fault(fault);
        }

        let mut rows = self.rows(fault == Fault::RowReset);
        rows.retain(|row| !self.world.oracle().is_poison(*row));
        // A row is most often changed just after it has been written or marked.
        let recent = &rows[rows.len().saturating_sub(fastrand::usize(1..=8))..];
        let Some(&event) = fastrand::choice(recent) else {
            return;
        };
        self.world.on_effect(format_args!("row {event}"), fault);
        if fault == Fault::RowReset {
            self.set_marked(event, false);
            return self.world.oracle().on_reset(event);
        }

        let mut row = self.world.oracle().row(event).clone();
        row.payload.extend(fastrand::bool().then_some('+'));
        self.tables[row.table].update(&row.id, &row.payload);
        self.world.oracle().on_updated(event, &row.payload);
    }
}

struct Client<'c> {
    database: &'c TableDatabase,
    process: &'c Arc<Process>,
    /// The tables that this process's file lists.
    selection: &'c TableSelection,
}

#[async_trait]
impl PollSource for Client<'_> {
    fn database(&self) -> &str {
        self.database.tables[0].database()
    }

    fn location(&self) -> String {
        self.database.tables[0].location()
    }

    fn origin(&self) -> SourceOrigin<'_> {
        SourceOrigin {
            tables: self.selection,
            ..self.database.tables[0].origin()
        }
    }

    fn token_expiry(&self) -> Option<SystemTime> {
        None
    }

    async fn connect(&self) -> Result<Box<dyn PollSession>> {
        let link = self.database.network.connect(self.process).await?;

        let mut parts = BTreeMap::new();
        for (index, table) in self.database.tables.iter().enumerate() {
            let relation = memory::table(index).relation;
            if self.selection.includes(&relation.table).unwrap() {
                parts.insert(relation.id, (table.clone(), execute(table.connect())?));
            }
        }
        Ok(Box::new(TableSession {
            session: Session::new(link, Box::new(parts)),
            row_faults: Arc::clone(&self.database.row_faults),
        }))
    }

    fn diagnose(&self, error: &(dyn Error + 'static), class: ErrorClass) -> Finding {
        self.database.tables[0].diagnose(error, class)
    }
}

/// Each listed table, with a session on it.
type Parts = BTreeMap<RelationId, (MemorySource, Box<dyn PollSession>)>;

struct TableSession {
    session: Session<Parts>,
    row_faults: Arc<RowFaults>,
}

/// Implements [`PollSession`], with the listed methods as plain requests about one table.
macro_rules! poll_session {
    ($(fn $name:ident($($argument:ident: $type:ty),*) -> $output:ty, for $id:expr;)*) => {
        #[async_trait]
        impl PollSession for TableSession {
            $(async fn $name(&self, $($argument: $type),*) -> Result<$output> {
                self.request($id, |_, session| execute(session.$name($($argument),*))).await
            })*

            async fn inspect(&self, polling: &Polling, planner: &mut dyn EventPlanner) -> Result<Inspection> {
                self.session.request(|parts| inspect(parts, polling, planner)).await
            }

            async fn read(
                &self,
                table: &TableMapping,
                share: &Share,
                cursor: &mut Cursor,
                request: ReadRequest<'_>,
            ) -> Result<Batch> {
                let verdict = self.world().oracle().on_read(request.limit, request.max_bytes);
                self.world().judge(verdict);
                let read = self.request(id(table), |source, session| {
                    let batch = execute(session.read(table, share, cursor, request))?;
                    if let Batch::Rows { rows, .. } = &batch {
                        if !rows.is_empty() {
                            self.session.link.on_event_read();
                        }
                        self.row_faults.check_read(source, table, rows.iter().map(PolledRow::id))?;
                    }
                    Ok(batch)
                });
                read.await
            }

            async fn record_rejection(
                &self,
                table: &TableMapping,
                row: &RowHandle,
                rejection: Rejection<'_>,
            ) -> Result<Option<i32>> {
                let record = self.request(id(table), |source, session| {
                    self.row_faults.check_write(source, [row.id()].into_iter())?;
                    execute(session.record_rejection(table, row, rejection))
                });
                record.await
            }

            fn evaluator(&self) -> Option<&dyn Evaluator> {
                Some(self)
            }

            async fn catalog_version(&self) -> Result<Option<String>> {
                Ok(None)
            }

            async fn make_marks_durable(&self) -> Result<()> {
                Ok(())
            }

            async fn newest_rows(&self, _: &TableMapping) -> Result<Vec<NewestRow>> {
                Ok(Vec::new())
            }

            async fn identify(&self, _: &ConnectorIdentity) -> Result<()> {
                Ok(())
            }

            async fn peers(&self, _: &ConnectorIdentity, _: &[RelationId]) -> Result<Vec<Peer>> {
                Ok(Vec::new())
            }

            async fn find_frozen_instance(&self, _: &TableMapping) -> Result<Option<String>> {
                Ok(None)
            }

            async fn rejected_rows(&self, _: &TableMapping) -> Result<u64> {
                Ok(0)
            }

            async fn find_stranded_rows(&self, _: &TableMapping, _: Option<&RowId>, _: u32) -> Result<StrandedPage> {
                Ok(StrandedPage::default())
            }

            fn sendable_condition(&self, _: &TableMapping) -> Option<RowCondition> {
                None
            }

            async fn mark_delivered(&self, table: &TableMapping, rows: &[RowHandle]) -> Result<u64> {
                let mark = self.request(id(table), |source, session| {
                    self.row_faults.check_write(source, rows.iter().map(RowHandle::id))?;
                    let count = execute(session.mark_delivered(table, rows))?;
                    self.on_marked(source, rows.len());
                    Ok(count)
                });
                mark.await
            }

            async fn purge(&self, table: &TableMapping, after: Option<&RowId>, purge: Purge) -> Result<PurgedPage> {
                let purge = self.request(id(table), |source, session| {
                    let marked = source.ids(true);
                    let page = execute(session.purge(table, after, purge))?;
                    self.on_purged(source, marked);
                    Ok(page)
                });
                purge.await
            }

            async fn unlock_rows(&self) -> Result<()> {
                let unlock = |parts: &mut Parts| parts.values().try_for_each(|(_, session)| execute(session.unlock_rows()));
                self.session.request(unlock).await
            }

            fn server(&self) -> String {
                "a simulated server".to_owned()
            }

            async fn notified(&self) {
                self.session.link.client_end.cancelled().await;
            }

            fn is_closed(&self) -> bool {
                self.session.link.client_end.is_cancelled()
            }

            fn delivered_condition(&self, _: &TableMapping) -> RowCondition {
                unimplemented!("the simulation runs no audit")
            }

            async fn into_reader(self: Box<Self>) -> Result<Box<dyn TableReader>> {
                unimplemented!("the simulation runs no audit")
            }
        }
    };
}

poll_session! {
    fn dead_keys(table: &TableMapping, limit: usize) -> Vec<String>, for id(table);
    fn register(table: &TableMapping, sharing: Sharing) -> Share, for id(table);
    fn claim(share: &mut Share) -> usize, for share.table();
    fn release(share: &mut Share, parts: usize) -> (), for share.table();
    fn backlog(table: &TableMapping) -> Backlog, for id(table);
    fn dead_rows(table: &TableMapping, selection: &DeadSelection, limit: usize) -> Vec<DeadRow>, for id(table);
    fn retry(table: &TableMapping, selection: &DeadSelection) -> Vec<DeadRow>, for id(table);
    fn discard(table: &TableMapping, selection: &DeadSelection, reason: &str, max_rows: Option<usize>) -> Vec<DeadRow>, for id(table);
}

#[async_trait]
impl Evaluator for TableSession {
    fn maskable_options(&self, _: &TableMapping) -> Vec<String> {
        vec![row_faults::KEY.to_owned(), row_faults::HEADER.to_owned()]
    }

    async fn list_pending(&self, table: &TableMapping, limit: usize) -> Result<Vec<RowId>> {
        let rows = self.request(id(table), |source, _| Ok(source.unmarked_rows()));
        let rows = rows.await?.into_iter().take(limit);
        Ok(rows.map(|(row, _)| row).collect())
    }

    async fn evaluate(
        &self,
        table: &TableMapping,
        rows: &[RowId],
        options: &[String],
    ) -> Result<()> {
        let faults = &self.row_faults;
        let check = self.request(id(table), |source, _| {
            faults.check_expressions(source, rows, options)
        });
        check.await
    }

    async fn event_id(&self, table: &TableMapping, row: &RowId) -> Result<Option<String>> {
        let rows = self.request(id(table), |source, _| Ok(source.unmarked_rows()));
        let mut rows = rows.await?.into_iter();
        Ok(rows.find(|(id, _)| id == row).map(|(_, event)| event))
    }

    fn mask_for(&self, _: &TableMapping, rows: &[RowId]) -> Result<String> {
        Ok(format!("{rows:?}"))
    }
}

fn id(table: &TableMapping) -> RelationId {
    table.relation().id
}

fn inspect(parts: &Parts, polling: &Polling, planner: &mut dyn EventPlanner) -> Result<Inspection> {
    let mut inspection = Inspection::default();
    for (_, session) in parts.values() {
        let part = execute(session.inspect(polling, planner))?;
        inspection.tables.extend(part.tables);
        inspection.findings.extend(part.findings);
    }
    Ok(inspection)
}

impl TableSession {
    fn world(&self) -> &World {
        &self.session.link.process.world
    }

    /// Has the server run a statement on one table.
    async fn request<T>(
        &self,
        table: RelationId,
        statement: impl FnOnce(&MemorySource, &dyn PollSession) -> Result<T>,
    ) -> Result<T> {
        let request = self.session.request(|parts| {
            let (source, session) = &parts[&table];
            statement(source, &**session)
        });
        request.await
    }

    fn events(&self, ids: &[String]) -> Vec<EventNumber> {
        let oracle = self.world().oracle();
        ids.iter().filter_map(|id| oracle.find(id)).collect()
    }

    /// Has the oracle judge a statement that was to mark this many rows.
    fn on_marked(&self, table: &MemorySource, count: usize) {
        let events = self.events(&table.take_marked());
        let missed = count - events.len();

        let process = &self.session.link.process;
        self.world()
            .record(process, format_args!("marks {events:?}, misses {missed}"));
        events
            .into_iter()
            .for_each(|event| self.world().on_confirmed(event));
    }

    /// Has the oracle judge the deletion of any of these marked rows.
    fn on_purged(&self, table: &MemorySource, mut ids: Vec<String>) {
        let remaining = table.ids(true);
        ids.retain(|id| !remaining.contains(id));
        for event in self.events(&ids) {
            self.world().on_deleted(event);
            self.world().on_reached("database", Milestone::ExpiredRow);
        }
    }
}
