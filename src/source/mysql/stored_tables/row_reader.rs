//! Read-only access to the stored rows of an outbox table.

use std::time::Duration;

use async_trait::async_trait;
use tokio::sync::Mutex;

use super::scan::{Scan, where_condition};
use crate::source::DatabaseError;
use crate::source::changes::{KeyPart, TieSearch};
use crate::source::mysql::connection::{Connection, literal, quote, quote_table};
use crate::source::mysql::error::MySqlError;
use crate::source::mysql::options::MySqlOptions;
use crate::source::mysql::queue::{MySql, texts};
use crate::source::sql::ties::{TieQueries, has_time_ordered_ids};
use crate::source::sql::{Dialect, TextRow};
use crate::source::table::{
    Extent, FetchSize, RowCondition, RowSelection, RowVisitor, StoredRow, Table, TableReader,
};

type Result<T> = std::result::Result<T, DatabaseError>;

/// What a snapshot needs for a table of any size.
#[async_trait]
pub(in crate::source::mysql) trait SnapshotReader: TableReader {
    /// Counts the selected rows. The server refuses to go on after `limit`.
    async fn count_within(
        &self,
        table: &Table,
        selection: &RowSelection,
        limit: Duration,
    ) -> Result<u64>;

    /// See [`SnapshotRows::has_ties`](crate::source::changes::SnapshotRows::has_ties).
    async fn has_ties(&self, search: &TieSearch<'_>) -> Result<bool>;

    /// Starts a scan by the table's key. Each page lists the rows within `limit`, selected or not,
    /// because the search for a page of rare ones could outlast the session's timeout.
    async fn open_pages(
        &self,
        table: &Table,
        selection: &RowSelection,
        limit: Option<RowCondition>,
    ) -> Result<()>;
}

/// A reader that holds no lock or transaction, and runs no statement, between its calls.
pub(crate) struct RowReader {
    connection: Connection,
    /// The options for a cursor's connection.
    options: MySqlOptions,
    scan: Mutex<Option<Scan>>,
}

impl RowReader {
    /// Creates a reader, which may change the session's time zone.
    pub(crate) fn new(connection: Connection, options: MySqlOptions) -> Self {
        Self {
            connection,
            options,
            scan: Mutex::default(),
        }
    }

    async fn query_within(&self, query: &str, limit: Duration) -> Result<Vec<TextRow>> {
        let sql = self.connection.with_time_limit(query, limit);
        let rows = self.connection.query(&sql).await?;
        Ok(rows.iter().map(|row| texts(row, 0)).collect())
    }

    async fn read_count(&self, sql: &str) -> Result<u64> {
        let rows = self.connection.query(sql).await?;
        let count = rows.first().and_then(|row| row.parse(0));
        Ok(count.ok_or_else(|| MySqlError::Protocol("a count is not a number".to_owned()))?)
    }
}

fn count_query(table: &Table, selection: &RowSelection) -> Result<String> {
    Ok(format!(
        "SELECT COUNT(*) FROM {} WHERE {}",
        quote_table(table.name()),
        where_condition(table, selection)?
    ))
}

fn key_part_sql(table: &Table, part: &KeyPart) -> String {
    let column = quote(&part.column);
    match &part.field {
        Some(path) => MySql.extract_field(&column, path),
        None => MySql.text(table, &column),
    }
}

#[async_trait]
impl SnapshotReader for RowReader {
    async fn count_within(
        &self,
        table: &Table,
        selection: &RowSelection,
        limit: Duration,
    ) -> Result<u64> {
        let sql = count_query(table, selection)?;
        self.read_count(&self.connection.with_time_limit(&sql, limit))
            .await
    }

    async fn has_ties(&self, search: &TieSearch<'_>) -> Result<bool> {
        let TieSearch {
            table, time_limit, ..
        } = *search;
        let condition = where_condition(table, search.selection)?;
        let queries = TieQueries {
            dialect: &MySql,
            table,
            order: search.order,
            condition: &condition,
        };

        let sample = self.query_within(&queries.sample_ids(), time_limit).await?;
        if has_time_ordered_ids(&sample) {
            return Ok(false);
        }

        let mut key = Vec::from_iter(search.key.iter().map(|part| key_part_sql(table, part)));
        if key.is_empty() {
            key.push(literal("constant"));
        }
        let source = quote_table(table.name());
        let all_rows = |values: &str| format!("SELECT {values} FROM {source} WHERE {condition}");

        // Sorting many groups is much faster than collecting them in a temporary table.
        let query = queries.find_tie(&key, all_rows);
        let query = query.replacen("SELECT", "SELECT SQL_BIG_RESULT", 1);
        Ok(!self.query_within(&query, time_limit).await?.is_empty())
    }

    async fn open_pages(
        &self,
        table: &Table,
        selection: &RowSelection,
        limit: Option<RowCondition>,
    ) -> Result<()> {
        let columns = Vec::from_iter(table.value_names());
        let mut scan = Scan::open(&self.connection, table, &columns, selection, true).await?;
        let listed = RowSelection {
            conditions: Vec::from_iter(limit),
            ..RowSelection::default()
        };
        scan.list_condition = where_condition(table, &listed)?;
        *self.scan.lock().await = Some(scan);
        Ok(())
    }
}

#[async_trait]
impl TableReader for RowReader {
    fn max_listed_ids(&self) -> usize {
        1000
    }

    fn can_page_unordered(&self) -> bool {
        true
    }

    async fn count(&self, table: &Table, selection: &RowSelection) -> Result<u64> {
        self.read_count(&count_query(table, selection)?).await
    }

    async fn has_rows(&self, table: &Table, selection: &RowSelection) -> Result<bool> {
        let sql = format!(
            "SELECT 1 FROM {} WHERE {} LIMIT 1",
            quote_table(table.name()),
            where_condition(table, selection)?
        );
        Ok(!self.connection.query(&sql).await?.is_empty())
    }

    async fn visit(
        &self,
        table: &Table,
        columns: &[&str],
        selection: &RowSelection,
        visitor: &mut RowVisitor<'_>,
    ) -> Result<()> {
        let mut scan = Scan::open(&self.connection, table, columns, selection, false).await?;
        let mut fetch_size = FetchSize::default();
        loop {
            let rows = scan.fetch(&self.connection, &mut fetch_size).await?;
            if rows.is_empty() {
                return Ok(());
            }
            rows.iter().try_for_each(&mut *visitor)?;
        }
    }

    async fn open(&self, table: &Table, selection: &RowSelection) -> Result<()> {
        self.open_for(table, selection, Extent::Unknown).await
    }

    async fn open_for(
        &self,
        table: &Table,
        selection: &RowSelection,
        extent: Extent,
    ) -> Result<()> {
        let Self {
            connection,
            options,
            ..
        } = self;
        let columns = Vec::from_iter(table.value_names());
        let mut scan = Scan::open(connection, table, &columns, selection, true).await?;
        match extent {
            _ if scan.is_in_key_order => {}
            Extent::Unknown => scan.open_cursor(connection, options, None).await?,
            Extent::First(count) => scan.open_cursor(connection, options, Some(count)).await?,
            Extent::All => scan.open_copy(connection, options).await?,
        }
        *self.scan.lock().await = Some(scan);
        Ok(())
    }

    async fn open_newest(
        &self,
        table: &Table,
        selection: &RowSelection,
        limit: usize,
    ) -> Result<bool> {
        let columns = Vec::from_iter(table.value_names());
        for is_ordered in [true, false] {
            let scan = Scan::open(&self.connection, table, &columns, selection, is_ordered);
            let mut scan = scan.await?;
            if scan.list_newest(&self.connection, limit).await? {
                *self.scan.lock().await = Some(scan);
                return Ok(true);
            }
        }
        Ok(false)
    }

    async fn fetch(&self, fetch_size: &mut FetchSize) -> Result<Vec<StoredRow>> {
        match &mut *self.scan.lock().await {
            Some(scan) => Ok(scan.fetch(&self.connection, fetch_size).await?),
            None => Ok(Vec::new()),
        }
    }

    async fn close(&self) -> Result<()> {
        *self.scan.lock().await = None;
        Ok(())
    }
}
