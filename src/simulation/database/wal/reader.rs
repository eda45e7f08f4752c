//! Read transactions on the simulated PostgreSQL.

use async_trait::async_trait;
use parking_lot::Mutex;

use super::Result;
use super::facts::index_of;
use super::session::CatalogSession;
use crate::simulation::options::Sink;
use crate::simulation::oracle::Row;
use crate::source::DatabaseError;
use crate::source::postgres::{SlotReader, SlotSession};
use crate::source::table::{
    FetchSize, RowCondition, RowSelection, RowVisitor, StoredRow, Table, TableReader,
};

/// A session that sees a fixed set of rows, each with the ID of its transaction.
pub(super) struct Reader {
    session: CatalogSession,
    rows: Vec<(u32, Row)>,
    unfetched: Mutex<Vec<Row>>,
}

impl Reader {
    pub(super) fn new(session: CatalogSession, rows: Vec<(u32, Row)>) -> Self {
        Self {
            session,
            rows,
            unfetched: Mutex::default(),
        }
    }

    fn select(&self, table: &Table, selection: &RowSelection) -> Vec<Row> {
        let first = selection.conditions.iter().map(first_transaction).max();
        let is_selected = |xid: u32| xid >= first.unwrap_or_default();
        let table = index_of(table.relation.id);
        let rows = self.rows.iter();
        let rows = rows.filter(|(xid, row)| row.table == table && is_selected(*xid));
        let mut rows = Vec::from_iter(rows.map(|(_, row)| row.clone()));

        // New rows take the places of deleted ones, so the physical order can be any.
        if selection.order_by.is_empty() {
            fastrand::shuffle(&mut rows);
        } else {
            rows.sort_by_key(|row| row.number);
        }
        rows
    }

    async fn round_trip(&self) -> Result<()> {
        self.session.query(|_| ()).await
    }
}

/// Returns the ID of the oldest transaction whose rows a condition selects.
fn first_transaction(condition: &RowCondition) -> u32 {
    let RowCondition::SinceTransaction(first) = condition else {
        unimplemented!("the simulation sets no filter");
    };
    first.0
}

pub(super) fn to_stored(row: &Row) -> StoredRow {
    StoredRow::from_texts(row.values().map(|value| Some(value.to_owned())).into())
}

#[async_trait]
impl TableReader for Reader {
    fn max_listed_ids(&self) -> usize {
        usize::MAX
    }

    async fn count(&self, table: &Table, selection: &RowSelection) -> Result<u64, DatabaseError> {
        self.round_trip().await?;
        Ok(self.select(table, selection).len() as u64)
    }

    async fn visit(
        &self,
        _: &Table,
        _: &[&str],
        _: &RowSelection,
        _: &mut RowVisitor<'_>,
    ) -> Result<(), DatabaseError> {
        unimplemented!("the simulation runs no audit")
    }

    async fn open(&self, table: &Table, selection: &RowSelection) -> Result<(), DatabaseError> {
        *self.unfetched.lock() = self.select(table, selection);
        Ok(self.round_trip().await?)
    }

    async fn fetch(&self, _: &mut FetchSize) -> Result<Vec<StoredRow>, DatabaseError> {
        self.round_trip().await?;

        let world = self.session.world();
        let mut unfetched = self.unfetched.lock();
        let count = unfetched.len().min(world.options.batch_size);
        let rows = Vec::from_iter(unfetched.drain(..count));
        if world.options.sink == Sink::ExactlyOnce {
            rows.iter()
                .for_each(|row| world.oracle().on_sent_at_least_once(row.number));
        }
        Ok(rows.iter().map(to_stored).collect())
    }
}

#[async_trait]
impl SlotReader for Reader {
    fn session(&self) -> &dyn SlotSession {
        &self.session
    }

    async fn has_all_commit_times(&self, _: &Table, _: &RowSelection) -> Result<bool> {
        unimplemented!("the simulated server tracks no commit times")
    }

    async fn measure(&self, _: &Table, _: &RowSelection) -> Result<u64> {
        unimplemented!("the simulated tables have no size")
    }

    async fn prepare_to_hold(&self, _: usize) -> Result<()> {
        Ok(())
    }

    async fn hold(&self, _: &[(Table, RowSelection)]) -> Result<()> {
        self.round_trip().await
    }

    async fn read_in_turn(&self) -> Result<()> {
        unimplemented!("the simulated rows are always held")
    }

    async fn roll_back(&self) -> Result<()> {
        unimplemented!("the simulated rows are always held")
    }

    async fn end(&self) -> Result<()> {
        self.round_trip().await
    }
}
