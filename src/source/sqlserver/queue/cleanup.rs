//! Deletion of delivered rows whose retention period has expired.

use super::Database;
use super::access_path::AccessPath;
use super::dialect::READ_HINTS;
use super::identity::Identity;
use super::parameters::Parameters;
use super::row_status::WITHOUT_WAITING;
use crate::source::poll::numbered::{page_start, purged_page};
use crate::source::poll::{Purge, PurgedPage, RowId, TableMapping};
use crate::source::sql::{QueueSql, SqlDatabase};
use crate::source::sqlserver::{SqlServerError, row_to_text};

/// Rows per cleanup batch, kept below the lock escalation threshold.
const CLEANUP_BATCH_SIZE: i64 = 500;
/// The number of rows that one statement examines in a table whose rows are not numbered.
const CLEANUP_SCAN_SIZE: u32 = 20_000;
const DELETING: &str = "deleting old rows from the outbox table";
const COUNTING: &str = "counting old rows in the outbox table";

impl Database {
    /// Deletes the expired rows in the next page of delivered rows, starting after row number
    /// `after`. Returns the row number to resume from (`None` if no more rows have expired) and the
    /// number of rows deleted.
    ///
    /// # Errors
    /// Fails if the server rejects the statement or the connection is lost.
    pub async fn clean_up(
        &self,
        mapping: &TableMapping,
        after: i64,
    ) -> Result<(Option<i64>, u64), SqlServerError> {
        let builder = Database::sql(mapping);
        let (table, order) = (builder.table(), builder.order_column());
        // The `DELETE` rechecks the condition, because a concurrent update can make a row pending
        // again.
        let (builder, table, order) = (&builder, &table, &order);
        let run = move |path: AccessPath| {
            self.process_expired_page(builder, DELETING, after, move |expired| {
                format!(
                    "{WITHOUT_WAITING}{} WHERE {order} IN (SELECT number FROM @next WHERE is_old = 1) AND {};
SELECT @@ROWCOUNT",
                    path.change(table, None),
                    path.filter(expired)
                )
            })
        };
        self.with_seek(mapping, DELETING, run).await
    }

    /// See [`PollSession::purge`](crate::source::poll::interface::PollSession::purge).
    pub(in crate::source::sqlserver) async fn purge(
        &self,
        mapping: &TableMapping,
        after: Option<&RowId>,
        purge: Purge,
    ) -> Result<PurgedPage, SqlServerError> {
        if !mapping.keys.is_numbered {
            return self.purge_by_identity(mapping, after, purge).await;
        }
        let count = |_: &str| "SELECT (SELECT COUNT(*) FROM @next WHERE is_old = 1)".to_owned();
        let after = page_start(after);
        Ok(purged_page(match purge {
            Purge::Delete => self.clean_up(mapping, after).await?,
            Purge::Count => {
                self.process_expired_page(&Database::sql(mapping), COUNTING, after, count)
                    .await?
            }
        }))
    }

    /// Purges a page of rows in the order of their identity. That order says nothing about their
    /// age, so a pass covers the whole table.
    async fn purge_by_identity(
        &self,
        mapping: &TableMapping,
        after: Option<&RowId>,
        purge: Purge,
    ) -> Result<PurgedPage, SqlServerError> {
        let (builder, identity) = (Database::sql(mapping), Identity::of(mapping));
        let Some(expired) = builder.expired_condition() else {
            return Ok(PurgedPage::default());
        };
        let (table, columns, max_rows) = (builder.table(), identity.list(), identity.max_rows());
        let mut parameters = Parameters::default();
        let start = after.map_or("1 = 1".to_owned(), |row| {
            identity.is_after(row, &mut parameters)
        });
        let page = format!(
            "(SELECT TOP ({CLEANUP_SCAN_SIZE}) {columns}, CASE WHEN {expired} THEN 1 ELSE 0 END AS outboxd_expired FROM {table} {READ_HINTS} WHERE {start} ORDER BY {columns}) AS page"
        );
        let values = identity.select_list();
        let query_ids = async |sql: String| {
            let results = self
                .session
                .query(COUNTING, &sql, &parameters.values())
                .await?;
            let rows = results.into_iter().flatten();
            Ok::<Vec<RowId>, SqlServerError>(
                rows.filter_map(|row| identity.read(&row_to_text(row)))
                    .collect(),
            )
        };
        let ids = query_ids(format!("SELECT TOP ({max_rows}) {values} FROM {page} WHERE outboxd_expired = 1 ORDER BY {columns}")).await?;
        let resume_after = match ids.len() < max_rows {
            true => query_ids(format!(
                "SELECT TOP (1) {values} FROM {page} ORDER BY {}",
                identity.descending_list()
            ))
            .await?
            .pop(),
            false => ids.last().cloned(),
        };
        let mut rows = ids.len() as u64;
        if purge == Purge::Delete && rows > 0 {
            // Recheck the condition, because a concurrent update can make a row pending again.
            let mut parameters = Parameters::default();
            let listed = identity.is_one_of(ids.iter(), &mut parameters);
            let sql = |path: AccessPath| {
                let (delete, expired) = (path.change(&table, None), path.filter(&expired));
                format!("{WITHOUT_WAITING}{delete} WHERE {listed} AND {expired}; SELECT @@ROWCOUNT")
            };
            rows = self
                .seek_number(mapping, DELETING, &parameters, sql)
                .await?
                .unwrap_or_default();
        }
        Ok(PurgedPage { resume_after, rows })
    }

    /// Runs `action` on `@next`, the next page of delivered rows. The action's SQL must end by
    /// selecting a row count.
    async fn process_expired_page(
        &self,
        builder: &QueueSql<'_>,
        operation: &'static str,
        after: i64,
        action: impl FnOnce(&str) -> String,
    ) -> Result<(Option<i64>, u64), SqlServerError> {
        let Some(expired_condition) = builder.expired_condition() else {
            return Ok((None, 0));
        };
        let (table, order, delivered) = (
            builder.table(),
            builder.order_column(),
            builder.delivered_condition(),
        );
        let mut parameters = Parameters::default();
        let (top, after) = (parameters.add(CLEANUP_BATCH_SIZE), parameters.add(after));
        let sql = format!(
            "DECLARE @next TABLE (number bigint PRIMARY KEY, is_old bit);
INSERT INTO @next SELECT TOP ({top}) {order}, CASE WHEN {expired_condition} THEN 1 ELSE 0 END FROM {table} {READ_HINTS} WHERE {order} > {after} AND {delivered} ORDER BY {order};
{}, (SELECT MAX(number) FROM @next WHERE EXISTS (SELECT * FROM @next WHERE is_old = 1))",
            action(&expired_condition)
        );
        let results = self
            .session
            .query(operation, &sql, &parameters.values())
            .await?;
        let row = results.into_iter().flatten().next_back().map(row_to_text);
        let mut row = row.unwrap_or_default().into_iter();
        let mut number = || row.next()??.parse::<i64>().ok();
        let row_count = number().unwrap_or_default();
        Ok((number(), row_count.unsigned_abs()))
    }
}
