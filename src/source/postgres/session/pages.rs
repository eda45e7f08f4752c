//! Measures tables by page, so that a scan can be limited without an index.

use std::collections::HashMap;

use postgres_protocol::escape::escape_identifier;
use tokio_postgres::SimpleQueryRow;

use super::gap::{PARTITIONS, oids};
use crate::model::{RelationId, Xid};
use crate::source::postgres::age::age_sql;
use crate::source::postgres::{Database, SourceError};
use crate::source::table::{DeliveredRows, RowCondition, Table};

const OPERATION: &str = "measuring the outbox tables";
const PAGE_NUMBER: &str = "(ctid::text::point)[0]::int8";

/// The size of a table, without indexes and values that are stored out of line.
#[derive(Debug, Default)]
pub(crate) struct TableSize {
    /// The number of pages in each partition.
    pub(crate) pages: Vec<u64>,
    pub(crate) page_bytes: u64,
    /// The column by whose ranges the table is partitioned.
    pub(crate) range_column: Option<String>,
}

/// The selected rows in one page, or in the pages with that number in all partitions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct PageSummary {
    pub(crate) number: u32,
    /// The lowest number of transactions between a row and a given end. Rows from the end onwards
    /// count as the oldest.
    pub(crate) age: u32,
    pub(crate) rows: u32,
    /// The number of further rows, which are not wanted.
    pub(crate) other_rows: u32,
    /// The stored size of the rows.
    pub(crate) bytes: u64,
}

impl PageSummary {
    pub(super) fn query(table: &Table, where_clause: &str, wanted: &str, end: Xid) -> String {
        let columns = table
            .relation
            .columns
            .iter()
            .map(|it| escape_identifier(&it.name));
        let size: String = columns
            .map(|name| format!(" + coalesce(pg_catalog.pg_column_size({name}), 0)"))
            .collect();

        let row_age = age_sql("xmin");
        let end_age = end.age_sql();
        format!(
            "SELECT {PAGE_NUMBER},
                    min(({row_age} - {end_age} - 1) & 4294967295),
                    count(*) FILTER (WHERE {wanted}), count(*) FILTER (WHERE ({wanted}) IS NOT TRUE),
                    coalesce(sum(0::int8{size}) FILTER (WHERE {wanted}), 0)
             FROM {}{where_clause} GROUP BY 1",
            table.sql_target()
        )
    }

    pub(super) fn parse(row: &SimpleQueryRow) -> Result<Self, SourceError> {
        let text = |index: usize| row.try_get(index).ok().flatten();
        let parse = || {
            Some(Self {
                number: text(0)?.parse().ok()?,
                age: text(1)?.parse().ok()?,
                rows: text(2)?.parse().ok()?,
                other_rows: text(3)?.parse().ok()?,
                bytes: text(4)?.parse().ok()?,
            })
        };
        parse().ok_or_else(|| SourceError::Protocol {
            doing: OPERATION,
            what: "expected five numbers".to_owned(),
        })
    }
}

impl TableSize {
    /// Measures these tables without reading their rows.
    pub(crate) async fn measure(
        database: &Database,
        tables: &[RelationId],
    ) -> Result<HashMap<RelationId, Self>, SourceError> {
        let sql = format!(
            "{PARTITIONS} SELECT outbox, array_agg(coalesce(pg_catalog.pg_relation_size(rel), 0) / page), page,
                    (SELECT attname::text FROM pg_catalog.pg_partitioned_table
                     JOIN pg_catalog.pg_attribute ON attrelid = partrelid AND attnum = partattrs[0]
                     WHERE partrelid = outbox AND partstrat = 'r')
             FROM partitions, CAST(pg_catalog.current_setting('block_size') AS int8) page
             GROUP BY outbox, page"
        );
        let rows = database.query(OPERATION, &sql, &[&oids(tables)]).await?;
        let sizes = rows.iter().map(|row| {
            let pages: Vec<i64> = row.get(1);
            let size = Self {
                pages: pages.into_iter().map(i64::unsigned_abs).collect(),
                page_bytes: row.get::<_, i64>(2).unsigned_abs(),
                range_column: row.get(3),
            };
            (RelationId(row.get(0)), size)
        });
        Ok(sizes.collect())
    }
}

/// Returns the condition for rows in this page or a later one. The server skips the earlier pages.
pub(crate) fn from_page(number: u64) -> RowCondition {
    RowCondition::Delivered(DeliveredRows(format!("ctid >= '({number},0)'")))
}

/// Returns the condition for rows in these pages.
pub(crate) fn in_pages(numbers: &[u32]) -> RowCondition {
    let list: String = numbers.iter().map(|number| format!("{number},")).collect();
    let list = list.trim_end_matches(',');
    RowCondition::Delivered(DeliveredRows(format!(
        "{PAGE_NUMBER} = ANY ('{{{list}}}'::int8[])"
    )))
}

/// Returns the condition that a timestamp column is at least this time, in Unix milliseconds.
pub(crate) fn dated_since(column: &str, time: i64) -> RowCondition {
    let (column, seconds) = (escape_identifier(column), time / 1000);
    RowCondition::Delivered(DeliveredRows(format!(
        "{column} >= pg_catalog.to_timestamp({seconds})"
    )))
}
