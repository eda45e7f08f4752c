//! Scans the in-memory table, always in insertion order.

use async_trait::async_trait;
use tokio::sync::Mutex;

use super::MemorySource;
use super::state::{COLUMNS, MemoryRow};
use crate::model::ErrorClass;
use crate::source::DatabaseError;
use crate::source::table::{
    FetchSize, RowCondition, RowSelection, RowVisitor, StoredRow, Table, TableReader,
};

type Result<T> = std::result::Result<T, DatabaseError>;

pub(super) struct MemoryReader {
    source: MemorySource,
    remaining_rows: Mutex<Vec<StoredRow>>,
}

impl MemoryReader {
    pub(super) fn new(source: MemorySource) -> Self {
        let remaining_rows = Mutex::default();
        Self {
            source,
            remaining_rows,
        }
    }

    fn select(&self, columns: &[&str], selection: &RowSelection) -> Result<Vec<StoredRow>> {
        let mut selected = Vec::new();
        for row in &self.source.state().rows {
            let results = selection
                .conditions
                .iter()
                .map(|condition| matches_condition(row, condition));
            if !results.collect::<Result<Vec<bool>>>()?.contains(&false) {
                selected.push(row.values(columns));
            }
        }
        Ok(selected)
    }
}

fn matches_condition(row: &MemoryRow, condition: &RowCondition) -> Result<bool> {
    let is_listed = |column: &str, texts: &[String]| {
        row.value(column).is_some_and(|value| texts.contains(value))
    };
    match condition {
        RowCondition::OneOf { column, texts } => Ok(is_listed(column, texts)),
        RowCondition::NoneOf { column, texts } => Ok(!is_listed(column, texts)),
        RowCondition::Delivered(_) => Ok(row.is_delivered),
        RowCondition::Since { .. }
        | RowCondition::Until { .. }
        | RowCondition::SinceTransaction(_) => Err(DatabaseError::new(
            ErrorClass::Fatal,
            "in-memory rows have no timestamp",
        )),
    }
}

#[async_trait]
impl TableReader for MemoryReader {
    fn max_listed_ids(&self) -> usize {
        usize::MAX
    }

    async fn count(&self, _: &Table, selection: &RowSelection) -> Result<u64> {
        Ok(self.select(&[], selection)?.len() as u64)
    }

    async fn visit(
        &self,
        _: &Table,
        columns: &[&str],
        selection: &RowSelection,
        visitor: &mut RowVisitor<'_>,
    ) -> Result<()> {
        Ok(self
            .select(columns, selection)?
            .iter()
            .try_for_each(visitor)?)
    }

    async fn open(&self, _: &Table, selection: &RowSelection) -> Result<()> {
        *self.remaining_rows.lock().await = self.select(&COLUMNS, selection)?;
        Ok(())
    }

    async fn fetch(&self, _: &mut FetchSize) -> Result<Vec<StoredRow>> {
        Ok(std::mem::take(&mut *self.remaining_rows.lock().await))
    }
}
