//! Deletion of delivered rows whose retention period has expired.

use postgres_protocol::escape::escape_literal;

use super::targets::limit_lock_waits;
use crate::source::poll::numbered::{page_start, purged_page};
use crate::source::poll::{Purge, PurgedPage, RowId, TableMapping};
use crate::source::postgres::{Database, SourceError};

/// Maximum rows per cleanup statement, kept small to avoid blocking other sessions noticeably.
const CLEANUP_BATCH_ROWS: usize = 1000;
const DELETE_OPERATION: &str = "deleting old rows in the outbox table";
const COUNT_OPERATION: &str = "counting old rows in the outbox table";

impl TableMapping {
    /// Deletes the expired rows in the next page of delivered rows, starting after row `after`.
    /// Returns the row number to resume from (`None` if the page had no expired rows) and the
    /// number of deleted rows.
    ///
    /// # Errors
    /// Fails if the server reports an error or the connection is lost.
    pub async fn clean_up(
        &self,
        database: &Database,
        after: i64,
    ) -> Result<(Option<i64>, u64), SourceError> {
        let (table, order, sequence_guard) = (
            self.table.sql_target(),
            self.sql().order_column(),
            &self.numbering,
        );
        // Recheck the condition on the target row: a concurrent update can make it pending again.
        let delete = |expired_condition: &str| {
            format!(
                "DELETE FROM {table} USING next
                 WHERE {order} = outboxd_number AND outboxd_expired AND {expired_condition} AND (SELECT {sequence_guard})
                 AND {} RETURNING 1",
                limit_lock_waits(CLEANUP_BATCH_ROWS)
            )
        };
        self.process_expired_page(database, DELETE_OPERATION, after, delete)
            .await
    }

    /// Deletes or counts the expired rows in the next page.
    pub(in crate::source::postgres) async fn purge(
        &self,
        database: &Database,
        after: Option<&RowId>,
        purge: Purge,
    ) -> Result<PurgedPage, SourceError> {
        if !self.keys.is_numbered {
            return self.purge_by_identity(database, after, purge).await;
        }
        let select = |_: &str| "SELECT FROM next WHERE outboxd_expired".to_owned();
        let after = page_start(after);
        Ok(purged_page(match purge {
            Purge::Delete => self.clean_up(database, after).await?,
            Purge::Count => {
                self.process_expired_page(database, COUNT_OPERATION, after, select)
                    .await?
            }
        }))
    }

    /// Purges a page of rows in the order of their identity. That order says nothing about their
    /// age, so a pass covers the whole table.
    async fn purge_by_identity(
        &self,
        database: &Database,
        after: Option<&RowId>,
        purge: Purge,
    ) -> Result<PurgedPage, SourceError> {
        let Some(expired) = self.sql().expired_condition() else {
            return Ok(PurgedPage::default());
        };
        let (table, identity) = (self.table.sql_target(), self.identity_list());
        let aliases = (0..self.keys.identity.len()).map(|index| format!("outboxd_{index}"));
        let aliases: Vec<String> = aliases.collect();
        let (descending, aliases) = (aliases.join(" DESC, "), aliases.join(", "));
        let start = after.map_or("true".to_owned(), |row| {
            let values: Vec<String> = row.values().map(|it| escape_literal(&it)).collect();
            format!("({identity}) > ({})", values.join(", "))
        });
        let (operation, action) = match purge {
            Purge::Count => (COUNT_OPERATION, "SELECT FROM next WHERE outboxd_expired".to_owned()),
            Purge::Delete => (
                DELETE_OPERATION,
                format!(
                    "DELETE FROM {table} USING next WHERE ({identity}) = ({aliases}) AND outboxd_expired
                     AND coalesce({expired}, false) AND (SELECT {}) AND {} RETURNING 1",
                    self.numbering,
                    limit_lock_waits(CLEANUP_BATCH_ROWS)
                ),
            ),
        };
        let sql = format!(
            "WITH next ({aliases}, outboxd_expired) AS MATERIALIZED (
                 SELECT {identity}, coalesce({expired}, false) FROM {table}
                 WHERE {start} AND ({identity}) IS NOT NULL ORDER BY {identity} LIMIT {CLEANUP_BATCH_ROWS}),
             affected AS ({action})
             SELECT (SELECT count(*) FROM affected), {aliases} FROM next ORDER BY {descending} DESC LIMIT 1"
        );
        let rows = database.query_text_rows(operation, &sql).await?;
        Ok(rows
            .first()
            .map_or_else(PurgedPage::default, |row| PurgedPage {
                resume_after: Some(RowId::from_values(
                    (1..row.len()).filter_map(|it| row.get(it)),
                )),
                rows: row
                    .get(0)
                    .and_then(|it| it.parse().ok())
                    .unwrap_or_default(),
            }))
    }

    /// Counts all expired rows. Works without an order column, which `setup` may not have added
    /// yet.
    pub(crate) async fn count_expired(&self, database: &Database) -> Result<u64, SourceError> {
        let Some(expired_condition) = self.sql().expired_condition() else {
            return Ok(0);
        };
        let sql = format!(
            "SELECT count(*) FROM {} WHERE {expired_condition}",
            self.table.sql_target()
        );
        let count: i64 = database.query_one(COUNT_OPERATION, &sql, &[]).await?.get(0);
        Ok(count.unsigned_abs())
    }

    /// Runs the statement from `action` on the next page of delivered rows (the `next` CTE), and
    /// counts the rows that the statement returns.
    async fn process_expired_page(
        &self,
        database: &Database,
        operation: &'static str,
        after: i64,
        action: impl FnOnce(&str) -> String,
    ) -> Result<(Option<i64>, u64), SourceError> {
        let Some(expired_condition) = self.sql().expired_condition() else {
            return Ok((None, 0));
        };
        let (table, order) = (self.table.sql_target(), self.sql().order_column());
        let delivered_condition = self.sql().delivered_condition();
        let sql = format!(
            "WITH next AS MATERIALIZED (
                 SELECT {order} AS outboxd_number, coalesce({expired_condition}, false) AS outboxd_expired FROM {table}
                 WHERE {order} > {after} AND {delivered_condition} ORDER BY {order} LIMIT {CLEANUP_BATCH_ROWS}),
             affected AS ({})
             SELECT (SELECT max(outboxd_number) FROM next WHERE (SELECT bool_or(outboxd_expired) FROM next)),
                    (SELECT count(*) FROM affected)",
            action(&expired_condition)
        );
        let rows = database.query_text_rows(operation, &sql).await?;
        let text = |index: usize| rows.first().and_then(|row| row.get(index));
        let (last_number, affected_rows) = (text(0), text(1));
        Ok((
            last_number.and_then(|text| text.parse().ok()),
            affected_rows
                .and_then(|text| text.parse().ok())
                .unwrap_or_default(),
        ))
    }
}
