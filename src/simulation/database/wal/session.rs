//! A regular session on the simulated PostgreSQL.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures_util::stream::{self, BoxStream, StreamExt};
use tokio::time::sleep;

use super::facts::{OUTBOXES, index_of, unread_slot};
use super::reader::{Reader, to_stored};
use super::state::{SYSTEM_ID, State};
use super::{Postgres, Result};
use crate::model::{
    Column, Lsn, PublicationName, Relation, RelationId, ReplicaAddress, SlotName, TableFacts,
    TableName, TypeNames, Xid,
};
use crate::simulation::link::Link;
use crate::simulation::milestone::Milestone;
use crate::simulation::world::World;
use crate::source::postgres::{
    Addition, CatalogWrites, Comment, Database, Facts, FirstStartFacts, Horizon, LastInspection,
    Observation, OrderFacts, RecordedSlot, RestoredRows, RouteStats, RowCompletion, RowSearch,
    Server, SlotFacts, SlotOwner, SlotReader, SlotSession, SourceError, SourceOptions, Standbys,
    StateComments, StoredSize, StreamFacts, TableHistories, TupleVersion, VersionVisitor,
    WaitReporter,
};
use crate::source::table::{CapturedTable, OutboxFacts, RowCondition, Table};

/// The interval at which a statement checks whether a lock is free.
const LOCK_CHECK_INTERVAL: Duration = Duration::from_millis(50);

pub(super) struct CatalogSession {
    server: Arc<Postgres>,
    link: Arc<Link>,
    address: Server,
}

fn indexes<'o>(outboxes: impl IntoIterator<Item = &'o OutboxFacts>) -> Vec<usize> {
    let outboxes = outboxes.into_iter();
    outboxes.map(|outbox| index_of(outbox.table.id)).collect()
}

fn not_owner() -> SourceError {
    SourceError::Server {
        doing: "storing the state",
        message: "must be owner of publication".to_owned(),
        code: "42501".to_owned(),
        routine: "aclcheck_error".to_owned(),
        hint: String::new(),
    }
}

impl CatalogSession {
    pub(super) fn new(server: &Arc<Postgres>, link: Arc<Link>) -> Self {
        let address = Server {
            name: "a simulated server".to_owned(),
            address: ([0, 0, 0, 0], 0).into(),
        };
        Self {
            server: Arc::clone(server),
            link,
            address,
        }
    }

    pub(super) fn world(&self) -> &World {
        &self.server.world
    }

    pub(super) async fn query<T>(&self, query: impl FnOnce(&mut State) -> T) -> Result<T> {
        let query = || {
            let mut state = self.server.state.lock();
            let wal_end = state.wal_end;
            let result = query(&mut state);
            if state.wal_end != wal_end {
                self.server.changed.notify_waiters();
            }
            result
        };
        Ok(self.link.request(query).await?)
    }

    /// Runs a statement that changes the publication, once no other session's addition locks it.
    async fn alter_publication<T>(&self, statement: impl Fn(&mut State) -> T) -> Result<T> {
        loop {
            let attempt = self.query(|state| {
                let holder = state.catalog.addition().map(|addition| &addition.link);
                let is_free = holder.is_none_or(|holder| Arc::ptr_eq(holder, &self.link));
                is_free.then(|| statement(state))
            });
            if let Some(result) = attempt.await? {
                return Ok(result);
            }
            sleep(LOCK_CHECK_INTERVAL).await;
        }
    }

    async fn publish(&self, tables: Vec<usize>) -> Result<()> {
        let publish = self.alter_publication(|state| {
            let xid = state.assign_xid();
            state.publish(xid, &tables);
        });
        publish.await
    }

    /// Returns the comment of this session's open addition, if it has one.
    fn uncommitted_comment<'s>(&self, state: &'s mut State) -> Option<&'s mut String> {
        let addition = state.catalog.addition()?;
        Arc::ptr_eq(&addition.link, &self.link).then_some(&mut addition.comment)
    }

    fn visible_comment(&self, state: &mut State) -> String {
        let uncommitted = self.uncommitted_comment(state).cloned();
        uncommitted.unwrap_or_else(|| state.catalog.comment.clone())
    }
}

impl Drop for CatalogSession {
    fn drop(&mut self) {
        self.link.close();
    }
}

/// A query whose result is constant takes no time, which keeps idle runs short.
#[async_trait]
impl SlotSession for CatalogSession {
    fn server(&self) -> &Server {
        &self.address
    }

    async fn ended(&mut self) -> bool {
        self.link.client_end.cancelled().await;
        false
    }

    // === The slot and the publication ===

    async fn inspect(&self, options: &SourceOptions, _: &WaitReporter<'_>) -> Result<Facts> {
        self.facts(options).await
    }

    async fn facts(&self, options: &SourceOptions) -> Result<Facts> {
        self.query(|state| state.facts(options)).await
    }

    async fn stream_facts(&self, options: &SourceOptions) -> Result<StreamFacts> {
        Ok(self.facts(options).await?.stream)
    }

    async fn recheck_stream_facts(
        &self,
        options: &SourceOptions,
        slot: Option<SlotFacts>,
        _: &mut Option<LastInspection>,
    ) -> Result<StreamFacts> {
        let stream = self.stream_facts(options).await?;
        Ok(StreamFacts { slot, ..stream })
    }

    async fn slot_facts(&self, slot: &SlotName) -> Result<Option<SlotFacts>> {
        let look_up = self.query(|state| {
            if state.is_holding_slot(slot) {
                state.holding_slot_facts()
            } else if state.is_recovery_slot(slot) {
                state.recovery_slot_facts()
            } else if slot.as_str() == state.slot_name {
                state.slot_facts()
            } else {
                state.former_slot_facts(slot)
            }
        });
        look_up.await
    }

    async fn wait_for_free_slot(&self, _: &SlotName) -> Result<()> {
        while self.query(|state| state.holder.is_some()).await? {
            let is_active = || self.server.state.lock().holder.is_some();
            while is_active() && !self.link.broken.is_cancelled() {
                tokio::select! {
                    biased;
                    () = self.server.changed.notified() => {}
                    () = self.link.broken.cancelled() => {}
                }
            }
        }
        Ok(())
    }

    async fn claim_slot(&self, _: &SlotName) -> Result<()> {
        if self.query(|state| state.claim(&self.link)).await? {
            return Ok(());
        }
        let reason = "another instance is creating the slot";
        Err(SourceError::NotYet(reason.to_owned()))
    }

    async fn create_named_slot(&self, slot: &SlotName, _: bool) -> Result<Lsn> {
        let create = self.query(|state| {
            if state.is_holding_slot(slot) {
                state.create_holding_slot();
            } else if state.is_recovery_slot(slot) {
                state.create_recovery_slot();
            } else {
                state.end_loss();
                state.on_new_position();
                state.create_slot(state.wal_end);
            }
            Lsn::new(state.wal_end)
        });
        create.await
    }

    async fn create_publication(&self, _: &SourceOptions, tables: &[OutboxFacts]) -> Result<()> {
        self.publish(indexes(tables)).await?;
        self.world()
            .on_reached("database", Milestone::CreatedPublication);
        Ok(())
    }

    async fn add_to_publication(&self, _: &SourceOptions, tables: &[&OutboxFacts]) -> Result<()> {
        self.publish(indexes(tables.iter().copied())).await
    }

    // === The holding slot ===

    async fn first_start_facts(&self, _: &SourceOptions) -> Result<FirstStartFacts> {
        let look_up = self.query(|state| FirstStartFacts {
            holding_slot: state.holding_slot_facts(),
            recovery_slot: state.recovery_slot_facts(),
            ..FirstStartFacts::default()
        });
        look_up.await
    }

    async fn copy_slot(&self, from: &SlotName, to: &SlotName) -> Result<()> {
        let copy = self.query(|state| {
            if state.is_holding_slot(from) {
                state.copy_holding_slot();
                return true;
            }
            if state.is_recovery_slot(from) {
                return state.copy_recovery_slot();
            }
            state.copy_former_slot(from, to)
        });
        let missing = || SourceError::NotYet(format!("slot {from} does not exist"));
        copy.await?.then_some(()).ok_or_else(missing)
    }

    async fn advance_slot(&self, slot: &SlotName, target: Lsn) -> Result<()> {
        let advance = self.query(|state| {
            assert!(state.is_holding_slot(slot), "{slot} was advanced");
            state.advance_holding_slot(target.offset());
        });
        advance.await
    }

    async fn drop_slot(&self, slot: &SlotName) -> Result<()> {
        let remove = self.query(|state| {
            if state.is_recovery_slot(slot) {
                state.drop_recovery_slot();
            } else if slot.as_str() == state.slot_name {
                state.drop_configured_slot();
            } else {
                state.drop_holding_slot(slot);
            }
        });
        remove.await
    }

    async fn release_claim(&self) -> Result<()> {
        self.query(|state| state.release_claim(&self.link)).await
    }

    async fn slot_claimant(&self, _: &SlotName) -> Result<Option<i32>> {
        self.query(|state| state.claimant()).await
    }

    async fn announced_address(&self, _: i32) -> Result<Option<ReplicaAddress>> {
        Ok(None)
    }

    async fn read_wait_marker(&self, _: &SourceOptions) -> Result<Option<Xid>> {
        Ok(self.server.state.lock().catalog.wait_marker.map(Xid))
    }

    async fn create_wait_marker(&self, _: &SourceOptions, since: Xid) -> Result<()> {
        self.query(|state| state.catalog.wait_marker = Some(since.0))
            .await
    }

    async fn drop_wait_marker(&self, _: &SourceOptions) -> Result<()> {
        self.query(|state| state.catalog.wait_marker = None).await
    }

    async fn are_created_since(&self, tables: &[RelationId], first: Xid) -> Result<bool> {
        let check = self.query(|state| {
            let mut tables = tables.iter();
            tables.all(|id| state.catalog.created_by[index_of(*id)] >= first.0)
        });
        check.await
    }

    // === Gaps ===

    async fn observe(&self, options: &SourceOptions, tables: &[RelationId]) -> Result<Observation> {
        let observe = self.query(|state| {
            let mut now = state.observe(tables);
            let stand_in = if state.is_recovery_slot(&options.slot) {
                state.loss.held
            } else if state.is_holding_slot(&options.slot) {
                state.held
            } else {
                return now;
            };
            now.slot = stand_in.map(unread_slot);
            now.reads.transactions = 0;
            now
        });
        observe.await
    }

    async fn catalog_writes(&self, _: &[u32]) -> Result<Vec<CatalogWrites>> {
        self.query(|_| Vec::new()).await
    }

    async fn horizon(&self, _: &SourceOptions) -> Result<Horizon> {
        self.query(|state| state.horizon()).await
    }

    async fn state_comments(
        &self,
        options: &SourceOptions,
        _: Option<&str>,
    ) -> Result<StateComments> {
        let read = self.query(|state| {
            let configured = Comment {
                publication: options.publication.clone(),
                text: Some(self.visible_comment(state)),
                may_write: state.catalog.is_owned,
            };
            let own = state.world.options.has_empty_publication.then(|| Comment {
                publication: PublicationName::for_state_of(&options.user),
                text: Some(state.stores.empty_publication.clone()),
                may_write: true,
            });
            StateComments {
                system: SYSTEM_ID.to_owned(),
                since: state.resets,
                configured: state.catalog.publication.map(|_| configured),
                own: Vec::from_iter(own),
            }
        });
        read.await
    }

    async fn replace_comment(
        &self,
        options: &SourceOptions,
        old: Option<&str>,
        new: &str,
    ) -> Result<bool> {
        if options.publication == PublicationName::for_state_of(&options.user) {
            return self
                .query(|state| state.replace_empty_publication(old, new))
                .await;
        }

        let replace = self.alter_publication(|state| {
            if old != Some(&self.visible_comment(state)) {
                return Ok(false);
            }
            if !state.catalog.is_owned {
                // Delivery goes on, and the gap is stored once there is another store.
                for (_, row) in &state.bypassed {
                    state.world.oracle().allow_passing(row.number);
                }
                return Err(not_owner());
            }

            match self.uncommitted_comment(state) {
                Some(comment) => new.clone_into(comment),
                None => state.set_comment(new.to_owned()),
            }
            Ok(true)
        });
        replace.await?
    }

    // === Snapshots and backfills ===

    async fn begin_snapshot(
        self: Box<Self>,
        _: &SourceOptions,
        _: &WaitReporter<'_>,
    ) -> Result<(Lsn, Box<dyn SlotReader>)> {
        let begin = self.query(|state| {
            state.create_holding_slot();
            (state.wal_end, state.existing_rows(u64::MAX))
        });
        let (position, rows) = begin.await?;
        Ok((Lsn::new(position), Box::new(Reader::new(*self, rows))))
    }

    /// The name of an exported snapshot is its position.
    async fn begin_reading(self: Box<Self>, snapshot: Option<&str>) -> Result<Box<dyn SlotReader>> {
        let begin = self.query(|state| {
            if !state.has_slot {
                state.on_resumed_snapshot();
            } else if snapshot.is_none() {
                state
                    .world
                    .on_reached("database", Milestone::ResumedBackfill);
                state.on_rows_read_again();
            }
            state.existing_rows(snapshot.map_or(u64::MAX, |name| name.parse().unwrap()))
        });
        let rows = begin.await?;
        Ok(Box::new(Reader::new(*self, rows)))
    }

    async fn begin_addition<'o>(
        &self,
        _: &SourceOptions,
        outboxes: &[&'o OutboxFacts],
    ) -> Result<Option<Addition<'o>>> {
        let begin = self.alter_publication(|state| {
            let snapshot = state.wal_end.to_string();
            let open = state.begin_addition(&self.link, indexes(outboxes.iter().copied()))?;
            let mut outboxes = outboxes.to_vec();
            outboxes.retain(|outbox| open.tables.contains(&index_of(outbox.table.id)));
            Some(Addition {
                outboxes,
                xid: Xid(open.xid),
                snapshot,
            })
        });
        begin.await
    }

    async fn commit_addition(&self) -> Result<()> {
        let commit = self.query(|state| {
            state.commit_addition();
            state.world.on_reached("database", Milestone::Backfill);
        });
        commit.await
    }

    async fn outboxes_with_data<'o>(
        &self,
        outboxes: &'o [OutboxFacts],
    ) -> Result<Vec<&'o OutboxFacts>> {
        let ids = Vec::from_iter(outboxes.iter().map(|outbox| outbox.table.id));
        let unused = self.unused_tables(&ids).await?;
        let has_data = |outbox: &&OutboxFacts| !unused.contains(&outbox.table.id);
        Ok(outboxes.iter().filter(has_data).collect())
    }

    async fn unused_tables(&self, tables: &[RelationId]) -> Result<HashSet<RelationId>> {
        let find = self.query(|state| {
            let is_used = |table| state.committed_rows().any(|(_, row)| row.table == table);
            let tables = tables.iter().copied();
            tables.filter(|id| !is_used(index_of(*id))).collect()
        });
        find.await
    }

    async fn count_rows(&self, table: &CapturedTable, _: i64) -> Result<i64> {
        self.query(|state| state.rows_of(index_of(table.id)).len() as i64)
            .await
    }

    // === Cleanup ===

    async fn rows_by_route(
        &self,
        outbox: &OutboxFacts,
        _: &str,
        _: Option<&str>,
    ) -> Result<Vec<RouteStats>> {
        let rows = self.query(|state| state.rows_of(index_of(outbox.table.id)));
        let mut rows = rows.await?;
        rows.sort_by(|left, right| left.route.cmp(&right.route));
        let groups = rows.chunk_by(|left, right| left.route == right.route);
        let stats = groups.map(|rows| RouteStats {
            route: Some(rows[0].route.clone()),
            rows: rows.len() as u64,
            oldest: None,
        });
        Ok(stats.collect())
    }

    /// A row's version is its event's number.
    async fn for_each_event(
        &self,
        outbox: &OutboxFacts,
        (_, ids): (&Column, &[String]),
        _: Option<(&Column, &[String])>,
        on_row: &mut VersionVisitor<'_>,
    ) -> Result<()> {
        let rows = self.query(|state| state.rows_of(index_of(outbox.table.id)));
        for row in rows.await?.iter().filter(|row| ids.contains(&row.id)) {
            on_row(TupleVersion(row.number.to_string()), &to_stored(row));
        }
        Ok(())
    }

    async fn delete_versions(
        &self,
        _: &OutboxFacts,
        _: &Column,
        versions: &[&TupleVersion],
    ) -> Result<u64> {
        let delete = self.query(|state| {
            for version in versions {
                state.world.on_deleted(version.0.parse().unwrap());
                state.world.on_reached("database", Milestone::CleanedRow);
            }
            versions.len() as u64
        });
        delete.await
    }

    // === What never changes ===

    async fn table_facts(&self, id: RelationId) -> Result<TableFacts> {
        self.query(|_| OUTBOXES[index_of(id)].facts.clone()).await
    }

    async fn tables_facts(&self, ids: &[RelationId]) -> Result<HashMap<RelationId, TableFacts>> {
        let facts = |id: &RelationId| (*id, OUTBOXES[index_of(*id)].facts.clone());
        self.query(|_| ids.iter().map(facts).collect()).await
    }

    async fn add_former_types(
        &self,
        facts: TableFacts,
        _: &Relation,
        _: &TypeNames,
    ) -> Result<TableFacts> {
        Ok(facts)
    }

    async fn find_completion(&self, _: &RowSearch) -> Result<RowCompletion> {
        Ok(RowCompletion::None)
    }

    async fn histories(
        &self,
        _: &[RelationId],
        _: &SlotName,
        _: Option<Xid>,
    ) -> Result<TableHistories> {
        Ok(TableHistories::unchanged(&*OUTBOXES))
    }

    async fn order_facts(&self, _: &[RelationId]) -> Result<HashMap<RelationId, OrderFacts>> {
        Ok(HashMap::new())
    }

    async fn stored_size(&self, _: &[RelationId]) -> Result<StoredSize> {
        Ok(StoredSize::default())
    }

    async fn backend(&self) -> Result<i32> {
        unimplemented!("the simulated rows are always held")
    }

    async fn is_blocking(&self, _: i32) -> Result<bool> {
        unimplemented!("the simulated rows are always held")
    }

    async fn restored_rows(&self, _: &Table) -> Result<Option<RestoredRows>> {
        Ok(None)
    }

    async fn original_rows(&self, _: &Table, _: bool) -> Result<RowCondition> {
        Ok(RowCondition::SinceTransaction(Xid(0)))
    }

    async fn table_sizes(&self, tables: &[OutboxFacts]) -> Result<Vec<i64>> {
        Ok(vec![0; tables.len()])
    }

    async fn prepare_for_cleaning(&self) -> Result<()> {
        Ok(())
    }

    async fn lock_waits(&self, _: &SourceOptions) -> Result<BoxStream<'static, String>> {
        Ok(stream::empty().boxed())
    }

    async fn slot_owner(&self, _: &SourceOptions) -> Result<SlotOwner> {
        Ok(SlotOwner::default())
    }

    async fn idle_slots(&self) -> Result<Vec<SlotName>> {
        let slots = self.server.state.lock().former_slots();
        Ok(slots.into_iter().map(|(name, _)| name).collect())
    }

    async fn recorded_slots(&self) -> Result<Vec<RecordedSlot>> {
        self.query(|state| state.recorded_slots()).await
    }

    async fn find_new_primary(&self, _: &SourceOptions) -> Result<Option<Database>> {
        Ok(None)
    }

    async fn count_waiting_events(&self, _: &SourceOptions) -> Result<Option<u64>> {
        Ok(None)
    }

    async fn is_slot_younger(&self, _: &SourceOptions) -> Result<bool> {
        Ok(false)
    }

    async fn limit_statements(&self, _: Duration) -> Result<()> {
        Ok(())
    }

    async fn standbys(&self, _: &SlotName) -> Result<Standbys> {
        Ok(Standbys::default())
    }

    async fn request_standby_feedback(&self) -> Result<()> {
        Ok(())
    }

    async fn wait_for_catalog(&self, _: Option<Xid>) -> Result<()> {
        Ok(())
    }

    async fn invisible_schema_changes(&self) -> Result<Vec<Xid>> {
        Ok(Vec::new())
    }

    async fn enable_failover(&self, _: &SourceOptions) -> Result<()> {
        Ok(())
    }

    /// No simulated table lacks a column.
    async fn are_unused(&self, names: &[TableName]) -> Result<bool> {
        Ok(names.is_empty())
    }
}
