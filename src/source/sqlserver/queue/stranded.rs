//! Counts stranded rows through an index on the mark, or in descending ranges of the unique key.

use super::Database;
use super::catalog::number;
use super::dialect::{READ_HINTS, bracketed};
use super::identity::Identity;
use super::parameters::Parameters;
use crate::model::scale_limit;
use crate::source::poll::{RowId, StrandedPage, StrandedRows, TableMapping};
use crate::source::sql::SqlDatabase;
use crate::source::sql::stranded::UnmarkedSearch;
use crate::source::sqlserver::{SqlServerError, row_to_text};

const OPERATION: &str = "counting stranded rows in the outbox table";
/// The number of rows in the smallest page.
const PAGE_ROWS: usize = 1000;

impl Database {
    /// See [`PollSession::seek_stranded_rows`](crate::source::poll::interface::PollSession::seek_stranded_rows).
    pub(in crate::source::sqlserver) async fn seek_stranded_rows(
        &self,
        mapping: &TableMapping,
    ) -> Result<Option<StrandedRows>, SqlServerError> {
        let builder = Database::sql(mapping);
        let Some(search) = UnmarkedSearch::new(builder) else {
            return Ok(None);
        };
        let is_unmarked = search.condition(|column, mark| format!("{column} <> {mark}"));

        let indexes = self.indexes(mapping.name()).await?;
        let hints = if indexes
            .iter()
            .any(|index| index.starts_with(&search.column))
        {
            READ_HINTS.replace(')', ", FORCESEEK)")
        } else if indexes
            .iter()
            .any(|index| index.is_filtered_by(&is_unmarked))
        {
            READ_HINTS.to_owned()
        } else {
            return Ok(None);
        };

        let query = search.query(&format!("{} {hints}", builder.table()), &is_unmarked);
        Ok(search.read(&self.fetch(OPERATION, &query).await?))
    }

    /// Examines the page of rows that sort before `position`.
    pub(in crate::source::sqlserver) async fn find_stranded_rows(
        &self,
        mapping: &TableMapping,
        position: Option<&RowId>,
        scale: u32,
    ) -> Result<StrandedPage, SqlServerError> {
        let (builder, identity) = (Database::sql(mapping), Identity::of(mapping));
        let Some(is_stranded) = builder.stranded_condition() else {
            return Ok(StrandedPage::default());
        };
        let (table, columns) = (builder.table(), identity.list());
        let size = scale_limit(PAGE_ROWS) * scale as usize;
        let mut parameters = Parameters::default();
        let mut range = position.map_or("1 = 1".to_owned(), |row| {
            identity.compare("<", row, &mut parameters)
        });
        let page = format!(
            "(SELECT TOP ({size}) {columns} FROM {table} {READ_HINTS} WHERE {range} ORDER BY {}) AS page",
            identity.descending_list()
        );
        let sql = format!(
            "SELECT TOP (1) {} FROM {page} ORDER BY {columns}; SELECT COUNT(*) FROM {page}",
            identity.select_list()
        );
        let results = self
            .session
            .query(OPERATION, &sql, &parameters.values())
            .await?;
        let results: Vec<_> = results.into_iter().flatten().map(row_to_text).collect();
        let next = match &results[..] {
            [last, count] if number::<usize>(count, 0) == size => identity.read(last),
            _ => None,
        };
        if let Some(last) = &next {
            range += &format!(" AND {}", identity.compare(">=", last, &mut parameters));
        }
        let column = mapping.status_column();
        let mut rows = StrandedRows::by_column(column);
        let source = format!("{table} {READ_HINTS} WHERE {range} AND {is_stranded}");
        let sql = match column.map(bracketed) {
            Some(column) => {
                let state = format!(
                    "CAST({column} AS nvarchar({}))",
                    StrandedRows::MAX_STATE_LENGTH + 1
                );
                format!(
                    "SELECT COUNT(*), {state} FROM {source} GROUP BY {state} ORDER BY COUNT(*) DESC"
                )
            }
            None => format!("SELECT COUNT(*) FROM {source}"),
        };
        let results = self
            .session
            .query(OPERATION, &sql, &parameters.values())
            .await?;
        for row in results.into_iter().flatten().map(row_to_text) {
            rows.add(row.get(1).and_then(Option::as_deref), number(&row, 0));
        }
        Ok(StrandedPage {
            rows,
            next,
            inserted: None,
        })
    }
}
