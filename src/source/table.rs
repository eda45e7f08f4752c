//! Outbox tables and their rows, independent of the database.

mod catalog;
mod coarse_order;
mod creation_time;
pub(crate) mod directory;
mod fetch_size;
mod ordered_batch;
mod reader;
mod row;
pub(crate) mod schedule;
mod selection;
pub(crate) mod survey;

pub use catalog::{
    CapturedTable, Generated, HiddenRows, OutboxColumn, OutboxFacts, Partition, RowSecurity,
    Storage,
};
pub(crate) use coarse_order::{CoarseOrder, are_time_ordered};
pub(in crate::source) use creation_time::CREATED_NAMES;
pub(crate) use creation_time::OrderColumns;
pub use fetch_size::FetchSize;
pub(in crate::source) use ordered_batch::OrderedBatch;
pub(in crate::source) use reader::TextVisitor;
pub use reader::{Extent, RowVisitor, TableReader};
pub(in crate::source) use row::RowBuilder;
pub use row::{InvalidRow, StoredRow};
pub use selection::{DeliveredRows, RowCondition, RowSelection};

use crate::model::{Column, Relation, TableFacts, TableName};

/// A table or document container, with the columns from which events are built.
#[derive(Debug, Clone)]
pub struct Table {
    pub relation: Relation,
    /// Nullability, keys and defaults of its columns.
    pub(crate) facts: TableFacts,
    pub(in crate::source) is_partitioned: bool,
}

impl Table {
    pub(crate) const fn name(&self) -> &TableName {
        &self.relation.table
    }

    pub(in crate::source) fn column_index(&self, name: &str) -> Option<usize> {
        let mut columns = self.relation.columns.iter();
        columns.position(|column| column.name == name)
    }

    /// Returns the names of a row's values: the columns, then the computed values.
    pub(crate) fn value_names(&self) -> impl Iterator<Item = &str> {
        let computed = self.facts.computed.iter().map(|it| &it.column);
        self.relation
            .columns
            .iter()
            .chain(computed)
            .map(|it| it.name.as_str())
    }

    /// Returns the SQL for one of the [`Self::value_names`].
    pub(in crate::source) fn value_sql(
        &self,
        name: &str,
        quote: impl Fn(&str) -> String,
    ) -> String {
        let computed = self.facts.computed.iter().find(|it| it.column.name == name);
        computed.map_or_else(|| quote(name), |it| it.sql.clone())
    }

    /// Returns the columns with these indexes.
    pub(in crate::source) fn columns_at(&self, indexes: &[usize]) -> Vec<&Column> {
        let columns = &self.relation.columns;
        indexes
            .iter()
            .filter_map(|index| columns.get(*index))
            .collect()
    }

    /// Returns whether the column is not known to be NOT NULL.
    pub(in crate::source) fn is_nullable(&self, column: &Column) -> bool {
        let facts = self.facts.column(&column.name);
        !facts.is_some_and(|facts| facts.not_null)
    }
}
