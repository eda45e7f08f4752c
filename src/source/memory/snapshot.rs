//! A snapshot of the table behind the in-memory change log.

use async_trait::async_trait;
use parking_lot::Mutex;

use crate::model::ErrorClass;
use crate::source::DatabaseError;
use crate::source::changes::{Result, SnapshotRows, TieSearch};
use crate::source::table::{FetchSize, RowSelection, RowVisitor, StoredRow, Table, TableReader};

/// The rows of the outboxes, and those of the open scan that are still to be returned.
pub(super) struct MemorySnapshot {
    pub(super) tables: Vec<(Table, Vec<[String; 4]>)>,
    pub(super) unfetched: Mutex<std::vec::IntoIter<[String; 4]>>,
}

impl MemorySnapshot {
    fn rows_of(&self, table: &Table) -> Vec<[String; 4]> {
        let mut tables = self.tables.iter();
        let (_, rows) = tables
            .find(|(known, _)| known.name() == table.name())
            .unwrap();
        rows.clone()
    }
}

fn unsupported<T>() -> Result<T> {
    Err(DatabaseError::new(
        ErrorClass::Fatal,
        "a snapshot only scans",
    ))
}

#[async_trait]
impl TableReader for MemorySnapshot {
    fn max_listed_ids(&self) -> usize {
        0
    }

    async fn count(&self, table: &Table, _: &RowSelection) -> Result<u64> {
        Ok(self.rows_of(table).len() as u64)
    }

    async fn visit(
        &self,
        _: &Table,
        _: &[&str],
        _: &RowSelection,
        _: &mut RowVisitor<'_>,
    ) -> Result<()> {
        unsupported()
    }

    async fn open(&self, table: &Table, _: &RowSelection) -> Result<()> {
        *self.unfetched.lock() = self.rows_of(table).into_iter();
        Ok(())
    }

    async fn fetch(&self, _: &mut FetchSize) -> Result<Vec<StoredRow>> {
        let row = self.unfetched.lock().next();
        Ok(Vec::from_iter(row.map(|values| {
            StoredRow::from_texts(values.map(Some).into())
        })))
    }
}

#[async_trait]
impl SnapshotRows for MemorySnapshot {
    /// The rows are kept in the order in which they were written.
    async fn has_ties(&self, _: &TieSearch<'_>) -> Result<bool> {
        Ok(false)
    }

    fn tables(&self) -> Vec<(Table, RowSelection)> {
        let tables = self.tables.iter();
        tables
            .map(|(table, _)| (table.clone(), RowSelection::default()))
            .collect()
    }
}
