//! Read-only access to the stored rows of an outbox table.

use std::time::Duration;

use async_trait::async_trait;
use tokio::sync::Mutex;

use super::scan::{Scan, is_search_timeout, where_condition};
use crate::source::DatabaseError;
use crate::source::mysql::connection::{Connection, quote_table};
use crate::source::mysql::error::MySqlError;
use crate::source::mysql::options::MySqlOptions;
use crate::source::table::{
    FetchSize, RowCondition, RowSelection, RowVisitor, StoredRow, Table, TableReader,
};

type Result<T> = std::result::Result<T, DatabaseError>;

/// The time for finding out whether a table is small.
const SIZE_SEARCH_TIME: Duration = Duration::from_secs(20);

/// What a snapshot needs for a table of any size. MariaDB is not supported.
#[async_trait]
pub(in crate::source::mysql) trait SnapshotReader: TableReader {
    /// Counts the selected rows. The server refuses to go on after `limit`.
    async fn count_within(
        &self,
        table: &Table,
        selection: &RowSelection,
        limit: Duration,
    ) -> Result<u64>;

    /// Returns `false` if a short search shows that at most `limit` rows are selected.
    async fn may_exceed(
        &self,
        table: &Table,
        selection: &RowSelection,
        limit: usize,
    ) -> Result<bool>;

    /// Starts an ordered scan in short statements. Each page lists the rows within `limit`, selected or
    /// not, because the search for a page of rare ones could outlast the session's timeout.
    async fn open_pages(
        &self,
        table: &Table,
        selection: &RowSelection,
        limit: Option<RowCondition>,
    ) -> Result<()>;

    /// Starts an ordered scan of the rows that are selected now. It takes one pass over the table and
    /// temporary space for the rows' keys, and returns a row even if its sort key changes.
    async fn open_cursor(
        &self,
        table: &Table,
        selection: &RowSelection,
        options: &MySqlOptions,
    ) -> std::result::Result<(), MySqlError>;
}

/// A reader that holds no lock or transaction, and runs no statement, between its calls.
pub(crate) struct RowReader {
    connection: Connection,
    scan: Mutex<Option<Scan>>,
}

impl RowReader {
    /// Creates a reader, which may change the session's time zone.
    pub(crate) fn new(connection: Connection) -> Self {
        let scan = Mutex::default();
        Self { connection, scan }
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

    async fn may_exceed(
        &self,
        table: &Table,
        selection: &RowSelection,
        limit: usize,
    ) -> Result<bool> {
        let sql = format!(
            "SELECT 1 FROM {} WHERE {} LIMIT {limit}, 1",
            quote_table(table.name()),
            where_condition(table, selection)?
        );
        let sql = self.connection.with_time_limit(&sql, SIZE_SEARCH_TIME);
        match self.connection.query(&sql).await {
            Err(error) if is_search_timeout(&error) => Ok(true),
            rows => Ok(!rows?.is_empty()),
        }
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

    async fn open_cursor(
        &self,
        table: &Table,
        selection: &RowSelection,
        options: &MySqlOptions,
    ) -> std::result::Result<(), MySqlError> {
        let columns = Vec::from_iter(table.value_names());
        let mut scan = Scan::open(&self.connection, table, &columns, selection, true).await?;
        scan.open_cursor(&self.connection, options).await?;
        *self.scan.lock().await = Some(scan);
        Ok(())
    }
}

#[async_trait]
impl TableReader for RowReader {
    fn max_listed_ids(&self) -> usize {
        1000
    }

    async fn count(&self, table: &Table, selection: &RowSelection) -> Result<u64> {
        self.read_count(&count_query(table, selection)?).await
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
        let columns = Vec::from_iter(table.value_names());
        let scan = Scan::open(&self.connection, table, &columns, selection, true).await?;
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
