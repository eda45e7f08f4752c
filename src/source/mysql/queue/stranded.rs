//! Counts stranded rows through an index on the mark. Without one, `pages` reads the whole table.

use super::{Database, Result};
use crate::source::mysql::catalog::DataType;
use crate::source::mysql::connection::quote;
use crate::source::poll::{StrandedRows, TableMapping};
use crate::source::sql::SqlDatabase;
use crate::source::sql::stranded::UnmarkedSearch;

impl Database {
    /// See [`PollSession::seek_stranded_rows`](crate::source::poll::interface::PollSession::seek_stranded_rows).
    pub(in crate::source::mysql) async fn seek_stranded_rows(
        &self,
        table: &TableMapping,
    ) -> Result<Option<StrandedRows>> {
        let sql = Self::sql(table);
        let Some(search) = UnmarkedSearch::new(sql) else {
            return Ok(None);
        };
        let layout = self.layout(table)?;
        let find_index = |is_first: &dyn Fn(&String) -> bool| {
            let mut indexes = layout.indexes.iter();
            indexes.find(|index| index.columns.first().is_some_and(is_first))
        };
        let is_scanned = find_index(&|column| table.decides_delivery(column)).is_none();
        let source = match find_index(&|column| *column == search.column) {
            Some(index) => format!("{} FORCE INDEX ({})", sql.table(), quote(&index.name)),
            // No page has the newest rows, and each poll reads the whole table anyway.
            None if is_scanned && !table.keys.is_numbered => sql.table(),
            None => return Ok(None),
        };

        let data_type = layout.column(&search.column)?.data_type();
        let is_unmarked = search.condition(|column, mark| match &data_type {
            // An index on an ENUM serves only equality. Its labels are numbered from 1, and 0 stands
            // for an invalid one.
            DataType::Enum(labels) => {
                let numbered = labels.iter().zip(1_usize..);
                let others = numbered.filter(|(label, _)| mark != format!("'{label}'"));
                let numbers = others.map(|(_, number)| number).chain([0]);
                let numbers = Vec::from_iter(numbers.map(|number| number.to_string()));
                format!("{column} IN ({})", numbers.join(", "))
            }
            _ => format!("{column} <> {mark}"),
        });

        let query = search.query(&source, &is_unmarked);
        let query = self
            .connection
            .with_time_limit(&query, UnmarkedSearch::TIME_LIMIT);
        Ok(search.read(&self.fetch("counting stranded rows", &query).await?))
    }
}
