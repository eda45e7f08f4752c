//! The polling interface for the in-memory table.

use async_trait::async_trait;

use super::reader::MemoryReader;
use super::state::{COLUMNS, MemoryRow, SessionId};
use super::{InjectedFault, MemorySource};
use crate::model::{
    Column, ConnectorIdentity, ErrorClass, Relation, RelationId, TableFacts, TableName, TypeOid,
};
use crate::source::DatabaseError;
use crate::source::poll::interface::{EventPlanner, Inspection, PollSession};
use crate::source::poll::{
    Backlog, Batch, Cursor, DeadRow, DeadSelection, Evaluator, Keep, NewestRow, Peer, Polling,
    Purge, PurgedPage, ReadRequest, Rejection, RowHandle, RowId, Share, Sharing, StrandedPage,
    TableMapping,
};
use crate::source::table::{DeliveredRows, RowCondition, Table, TableReader};

type Result<T> = std::result::Result<T, DatabaseError>;

pub(super) struct MemorySession {
    source: MemorySource,
    id: SessionId,
}

impl MemorySession {
    pub(super) fn open(source: MemorySource) -> Self {
        let id = {
            let mut state = source.state();
            state.last_session += 1;
            state.last_session
        };
        Self { source, id }
    }

    /// Applies `change` to the selected rows and returns their previous state.
    fn update_selected(
        &self,
        table: &TableMapping,
        selection: &DeadSelection,
        change: impl Fn(&mut MemoryRow),
    ) -> Vec<DeadRow> {
        let mut state = self.source.state();
        let rows = state.rows.iter_mut();
        let rows = rows.filter(|row| row.is_selected(selection, table.max_attempts));
        rows.map(|row| {
            let before = row.describe();
            change(row);
            before
        })
        .collect()
    }
}

/// Releases the session's claims and locks.
impl Drop for MemorySession {
    fn drop(&mut self) {
        let mut state = self.source.state();
        state.instances.remove(&self.id);
        state.claims.retain(|_, owner| *owner != self.id);
        state.unlock_rows(self.id);
    }
}

/// Returns `public.outbox` for index 0, and otherwise `public.events`.
pub(crate) fn table(index: usize) -> Table {
    let column = |name: &str| Column {
        name: name.to_owned(),
        type_oid: TypeOid::TEXT,
        type_modifier: -1,
        is_key: name == "id",
    };
    Table {
        relation: Relation {
            id: RelationId(index as u32 + 1),
            table: TableName {
                schema: "public".to_owned(),
                name: if index == 0 { "outbox" } else { "events" }.to_owned(),
            },
            columns: COLUMNS.map(column).into(),
        },
        facts: TableFacts::default(),
        is_partitioned: false,
    }
}

#[async_trait]
impl PollSession for MemorySession {
    fn server(&self) -> String {
        "this process".to_owned()
    }

    async fn inspect(
        &self,
        polling: &Polling,
        planner: &mut dyn EventPlanner,
    ) -> Result<Inspection> {
        let shape = self.source.state().shape;
        let table = table(shape.table);
        let mut inspection = Inspection::default();
        if let Some(events) = planner.plan(&table, &mut inspection.findings) {
            let mut mapping =
                TableMapping::without_sql(table, &events.key, polling.queue.max_attempts);
            if shape.has_uuid_key {
                mapping.keys.identity = vec![0];
                mapping.keys.order = vec![0];
            }
            if shape.has_retention {
                mapping.keep = Keep::Days(1);
            }
            mapping.set_event_columns(events);
            inspection.tables.push(mapping);
        }
        Ok(inspection)
    }

    async fn read(
        &self,
        table: &TableMapping,
        share: &Share,
        cursor: &mut Cursor,
        request: ReadRequest<'_>,
    ) -> Result<Batch> {
        let mut state = self.source.state();
        if state.shape.has_uuid_key {
            return state.read_in_order(self.id, (table, share), cursor, &request);
        }

        let query = cursor.plan(&request);
        let result = state.select(self.id, (table, share), &query, &request);
        Ok(cursor.advance(result, &request))
    }

    async fn mark_delivered(&self, _: &TableMapping, rows: &[RowHandle]) -> Result<u64> {
        // As on a server, a concurrent read may not see the marks yet.
        tokio::task::yield_now().await;
        let mut state = self.source.state();
        match state.fault.take() {
            Some(InjectedFault::Disconnect) => {
                return Err(DatabaseError::new(ErrorClass::Retry, "connection lost"));
            }
            Some(InjectedFault::Update { id, payload }) => state.update(&id, &payload),
            None => {}
        }
        let mut marked_count = 0;
        for handle in rows {
            if let Some(row) = state.find(handle) {
                row.is_delivered = true;
                let id = row.id.clone();
                state.ids_marked.push(id);
                marked_count += 1;
            }
        }
        drop(state);
        self.source.progress.send_replace(());
        Ok(marked_count)
    }

    async fn record_rejection(
        &self,
        _: &TableMapping,
        row: &RowHandle,
        Rejection { reason, .. }: Rejection<'_>,
    ) -> Result<Option<i32>> {
        Ok(self.source.state().find(row).map(|row| {
            row.attempts += 1;
            row.version += 1;
            row.error = Some(reason.to_owned());
            row.attempts
        }))
    }

    async fn dead_keys(&self, table: &TableMapping, limit: usize) -> Result<Vec<String>> {
        let rows = self.dead_rows(table, &DeadSelection::All, limit).await?;
        Ok(rows.into_iter().filter_map(|row| row.key).collect())
    }

    async fn purge(
        &self,
        table: &TableMapping,
        after: Option<&RowId>,
        purge: Purge,
    ) -> Result<PurgedPage> {
        const PAGE_ROWS: usize = 2;
        let mut state = self.source.state();
        let after = after.and_then(RowId::number);
        let is_expired = |row: &&MemoryRow| row.is_delivered && table.keep != Keep::Forever;
        let numbers = state.rows.iter().filter(is_expired).map(|row| row.number);
        let numbers = numbers.filter(|number| Some(*number) > after);
        let page = Vec::from_iter(numbers.take(PAGE_ROWS));

        if purge == Purge::Delete {
            state.rows.retain(|row| !page.contains(&row.number));
        }
        Ok(PurgedPage {
            resume_after: page.get(PAGE_ROWS - 1).copied().map(RowId::from_number),
            rows: page.len() as u64,
        })
    }

    async fn register(&self, table: &TableMapping, sharing: Sharing) -> Result<Share> {
        self.source.state().instances.insert(self.id);
        Ok(Share::new(table.relation().id, sharing))
    }

    async fn claim(&self, share: &mut Share) -> Result<usize> {
        let mut state = self.source.state();
        let instances = state.instances.len();
        let free = (0..share.parts()).filter(|part| !state.claims.contains_key(part));
        let claimed = share.parts_to_claim(instances, free);
        state
            .claims
            .extend(claimed.iter().map(|part| (*part, self.id)));
        share.add_parts(claimed);
        Ok(share.surplus(instances))
    }

    async fn release(&self, share: &mut Share, parts: usize) -> Result<()> {
        let released = share.remove_parts(parts);
        self.source
            .state()
            .claims
            .retain(|part, _| !released.contains(part));
        Ok(())
    }

    async fn unlock_rows(&self) -> Result<()> {
        self.source.state().unlock_rows(self.id);
        Ok(())
    }

    async fn backlog(&self, table: &TableMapping) -> Result<Backlog> {
        let state = self.source.state();
        let count = |predicate: fn(&MemoryRow, i32) -> bool| {
            state
                .rows
                .iter()
                .filter(|row| predicate(row, table.max_attempts))
                .count() as u64
        };
        Ok(Backlog {
            pending: count(MemoryRow::is_pending),
            dead: count(MemoryRow::is_dead),
            oldest: 0.0,
        })
    }

    async fn dead_rows(
        &self,
        table: &TableMapping,
        selection: &DeadSelection,
        limit: usize,
    ) -> Result<Vec<DeadRow>> {
        let mut rows = self.update_selected(table, selection, |_| ());
        rows.truncate(limit);
        Ok(rows)
    }

    async fn retry(&self, table: &TableMapping, selection: &DeadSelection) -> Result<Vec<DeadRow>> {
        Ok(self.update_selected(table, selection, |row| {
            (row.attempts, row.version) = (0, row.version + 1);
        }))
    }

    async fn discard(
        &self,
        table: &TableMapping,
        selection: &DeadSelection,
        reason: &str,
        max_rows: Option<usize>,
    ) -> Result<Vec<DeadRow>> {
        let selected = self.dead_rows(table, selection, usize::MAX).await?;
        if max_rows.is_some_and(|max| selected.len() > max) {
            return Ok(Vec::new());
        }

        Ok(self.update_selected(table, selection, |row| {
            row.is_delivered = true;
            row.error = Some(reason.to_owned());
        }))
    }

    fn evaluator(&self) -> Option<&dyn Evaluator> {
        None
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

    async fn find_stranded_rows(
        &self,
        _: &TableMapping,
        _: Option<&RowId>,
        _: u32,
    ) -> Result<StrandedPage> {
        Ok(StrandedPage::default())
    }

    fn sendable_condition(&self, _: &TableMapping) -> Option<RowCondition> {
        None
    }

    fn delivered_condition(&self, _: &TableMapping) -> RowCondition {
        RowCondition::Delivered(DeliveredRows(String::new()))
    }

    async fn into_reader(self: Box<Self>) -> Result<Box<dyn TableReader>> {
        Ok(Box::new(MemoryReader::new(self.source.clone())))
    }
}
