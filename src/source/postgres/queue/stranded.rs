//! Counts stranded rows through an index on the mark, or in ranges of blocks from the end of the table.
//!
//! Following the key instead would read one block for each row if it is random.

use postgres_protocol::escape::escape_identifier;

use crate::source::poll::{RowId, StrandedPage, StrandedRows, TableMapping};
use crate::source::postgres::{Database, SourceError};
use crate::source::sql::SqlDatabase;
use crate::source::sql::stranded::UnmarkedSearch;

const OPERATION: &str = "counting stranded rows in the outbox table";
/// The number of blocks in the smallest page, which partitions share.
const PAGE_BLOCKS: i64 = 128;

/// Returns the blocks of the table or its largest partition, those of the newest partition, the
/// number of partitions, and their inserted rows. Empty partitions are left out.
const SIZE_QUERY: &str = "SELECT coalesce(max(size), 0) / pg_catalog.current_setting('block_size')::bigint,
        coalesce((array_agg(size ORDER BY id DESC))[1], 0) / pg_catalog.current_setting('block_size')::bigint, count(*),
        sum(pg_catalog.pg_stat_get_tuples_inserted(id))::bigint
    FROM (SELECT $1::oid UNION SELECT relid::oid FROM pg_catalog.pg_partition_tree($1::oid)) AS tree (id),
         pg_catalog.pg_relation_size(id) AS size
    WHERE size > 0";

impl TableMapping {
    /// See [`PollSession::seek_stranded_rows`](crate::source::poll::interface::PollSession::seek_stranded_rows).
    pub(in crate::source::postgres) async fn seek_stranded_rows(
        &self,
        database: &Database,
    ) -> Result<Option<StrandedRows>, SourceError> {
        let Some(search) = UnmarkedSearch::new(self.sql()) else {
            return Ok(None);
        };
        // A B-tree does not support `<>`.
        let is_unmarked =
            search.condition(|column, mark| format!("{column} < {mark} OR {column} > {mark}"));
        let query = search.query(&self.table.sql_target(), &is_unmarked);
        if !self.has_index_for(database, &query).await? {
            return Ok(None);
        }

        let sql = format!(
            "SET LOCAL enable_seqscan = off; SET LOCAL statement_timeout = {}; {query}",
            UnmarkedSearch::TIME_LIMIT.as_millis()
        );
        Ok(search.read(&database.fetch(OPERATION, &sql).await?))
    }

    /// Examines one page. The pages run from the end of the newest partition to the first block, and
    /// then cover the rest of any larger partitions.
    pub(in crate::source::postgres) async fn find_stranded_rows(
        &self,
        database: &Database,
        position: Option<&RowId>,
        scale: u32,
    ) -> Result<StrandedPage, SourceError> {
        let Some(is_stranded) = self.sql().stranded_condition() else {
            return Ok(StrandedPage::default());
        };
        let numbers: Vec<i64> = position.map_or(Vec::new(), |it| {
            it.values().flat_map(|it| it.parse()).collect()
        });
        let mut inserted = None;
        let [end, first_end, size, step] = match numbers[..] {
            [end, first_end, size, step] => [end, first_end, size, step],
            _ => {
                let row = database
                    .query_one(OPERATION, SIZE_QUERY, &[&self.relation().id.0])
                    .await?;
                let [size, newest, partitions] =
                    [0_usize, 1, 2].map(|index| row.get::<_, i64>(index));
                inserted = row.get::<_, Option<i64>>(3).map(i64::unsigned_abs);
                let step = (PAGE_BLOCKS / partitions.max(1)).max(1);
                let end = newest.max(step).min(size);
                [end, end, size, step]
            }
        };
        let floor = if end > first_end { first_end } else { 0 };
        let start = (end - step * i64::from(scale)).max(floor);

        let column = self.status_column();
        let sql = format!(
            "SELECT pg_catalog.left({}::text, {}), count(*), sum(count(*)) OVER () FROM {}
             WHERE ctid >= '({start},0)' AND ctid < '({end},0)' AND {is_stranded}
             GROUP BY 1 ORDER BY 2 DESC, 1 LIMIT {}",
            column.map_or("NULL".to_owned(), escape_identifier),
            StrandedRows::MAX_STATE_LENGTH + 1,
            self.table.sql_target(),
            StrandedRows::MAX_STATES
        );
        // With outdated statistics, the planner could read the whole table for each page.
        let sql = format!("SET LOCAL enable_seqscan = off; SET LOCAL enable_tidscan = on; {sql}");
        let mut rows = StrandedRows::by_column(column);
        for row in database.query_text_rows(OPERATION, &sql).await? {
            let number = |index: usize| row.get(index).and_then(|text| text.parse().ok());
            rows.add(row.get(0), number(1).unwrap_or(1));
            rows.count = number(2).unwrap_or(rows.count);
        }

        let next_end = if start > floor {
            Some(start)
        } else {
            (start == 0 && size > first_end).then_some(size)
        };
        let next = next_end.map(|end| {
            let values = [end, first_end, size, step].map(|number| number.to_string());
            RowId::from_values(values.iter().map(String::as_str))
        });
        Ok(StrandedPage {
            rows,
            next,
            inserted,
        })
    }
}
