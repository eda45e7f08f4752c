//! Backlog statistics and cleanup for a polled table.

use super::Database;
use super::conditions::{READ_HINTS, SqlBuilder, bracketed};
use super::parameters::Parameters;
use crate::source::poll::{Backlog, TableMapping};
use crate::source::sqlserver::{SqlServerError, row_to_text};

/// Rows per cleanup batch, kept below the lock escalation threshold.
const CLEANUP_BATCH_SIZE: i64 = 500;

impl Database {
    /// Returns the table's backlog.
    ///
    /// # Errors
    /// Fails if the server rejects the statement or the connection is lost.
    pub async fn backlog(&self, mapping: &TableMapping) -> Result<Backlog, SqlServerError> {
        let builder = SqlBuilder(mapping);
        let (table, order, deliverable_condition) = (
            builder.table(),
            builder.order_column(),
            builder.deliverable_condition(),
        );
        let count_sql = |condition: &str| {
            format!(
                "(SELECT COUNT(*) FROM (SELECT TOP ({}) {order} AS n FROM {table} {READ_HINTS} WHERE {condition}) AS counted)",
                Backlog::MAX_COUNT
            )
        };
        let dead_sql = builder.dead_condition().map_or("0".to_owned(), |dead_sql| {
            count_sql(&format!("{} AND {dead_sql}", builder.pending_condition()))
        });
        let oldest_age_sql = builder.age_expression().map_or("0".to_owned(), |age| {
            format!("(SELECT TOP (1) {age} FROM {table} {READ_HINTS} WHERE {deliverable_condition} ORDER BY {order})")
        });
        let sql = format!(
            "SELECT {}, {dead_sql}, {oldest_age_sql}",
            count_sql(&deliverable_condition)
        );
        let operation = "counting pending rows in the outbox table";
        let results = self.session.query(operation, &sql, &[]).await?;
        let row = results.into_iter().flatten().next().map(row_to_text);
        let row = row.unwrap_or_default();
        let number = |index: usize| {
            let text = row.get(index).cloned().flatten();
            text.and_then(|text| text.parse::<i64>().ok())
                .unwrap_or_default()
                .max(0)
        };
        Ok(Backlog {
            pending: number(0).unsigned_abs(),
            dead: number(1).unsigned_abs(),
            oldest: std::time::Duration::from_millis(number(2).unsigned_abs()).as_secs_f64(),
        })
    }

    /// Returns up to `limit` keys that have dead rows.
    ///
    /// # Errors
    /// Fails if the server rejects the statement or the connection is lost.
    pub async fn dead_keys(
        &self,
        mapping: &TableMapping,
        limit: usize,
    ) -> Result<Vec<String>, SqlServerError> {
        let builder = SqlBuilder(mapping);
        let Some(condition) = builder.dead_condition() else {
            return Ok(Vec::new());
        };
        let condition = format!("{} AND {condition}", builder.pending_condition());
        self.distinct_values(&builder.key_column(), limit, &condition, &builder)
            .await
    }

    /// Returns a sample of the distinct values of a column among pending rows.
    ///
    /// # Errors
    /// Fails if the server rejects the statement or the connection is lost.
    pub async fn sample_values(
        &self,
        mapping: &TableMapping,
        column: &str,
    ) -> Result<Vec<String>, SqlServerError> {
        let builder = SqlBuilder(mapping);
        self.distinct_values(
            &bracketed(column),
            20,
            &builder.deliverable_condition(),
            &builder,
        )
        .await
    }

    async fn distinct_values(
        &self,
        column: &str,
        limit: usize,
        condition: &str,
        builder: &SqlBuilder<'_>,
    ) -> Result<Vec<String>, SqlServerError> {
        let sql = format!(
            "SELECT DISTINCT TOP ({limit}) {column} FROM {} {READ_HINTS} WHERE {condition} AND {column} IS NOT NULL",
            builder.table()
        );
        let operation = "sampling values from the outbox table";
        let results = self.session.query(operation, &sql, &[]).await?;
        let values = results.into_iter().flatten().map(row_to_text);
        Ok(values.filter_map(|row| row.into_iter().next()?).collect())
    }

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
        let builder = SqlBuilder(mapping);
        let (table, order) = (builder.table(), builder.order_column());
        // The `DELETE` rechecks the condition, because a concurrent update can make a row pending
        // again.
        let delete = |expired_condition: &str| {
            format!(
                "DELETE FROM {table} WITH (ROWLOCK) WHERE {order} IN (SELECT number FROM @next WHERE is_old = 1) AND {expired_condition};
SELECT @@ROWCOUNT"
            )
        };
        let operation = "deleting old rows from the outbox table";
        self.process_expired_page(&builder, operation, after, delete)
            .await
    }

    /// Returns the same result as [`clean_up`](Self::clean_up) without deleting any rows.
    pub(crate) async fn preview_clean_up(
        &self,
        mapping: &TableMapping,
        after: i64,
    ) -> Result<(Option<i64>, u64), SqlServerError> {
        let count = |_: &str| "SELECT (SELECT COUNT(*) FROM @next WHERE is_old = 1)".to_owned();
        let operation = "counting old rows in the outbox table";
        self.process_expired_page(&SqlBuilder(mapping), operation, after, count)
            .await
    }

    /// Runs `action` on `@next`, the next page of delivered rows. The action's SQL must end by
    /// selecting a row count.
    async fn process_expired_page(
        &self,
        builder: &SqlBuilder<'_>,
        operation: &'static str,
        after: i64,
        action: impl FnOnce(&str) -> String,
    ) -> Result<(Option<i64>, u64), SqlServerError> {
        let Some(expired_condition) = builder.expired_condition() else {
            return Ok((None, 0));
        };
        let (table, order, pending_condition) = (
            builder.table(),
            builder.order_column(),
            builder.pending_condition(),
        );
        let mut parameters = Parameters::default();
        let (top, after) = (parameters.add(CLEANUP_BATCH_SIZE), parameters.add(after));
        let sql = format!(
            "DECLARE @next TABLE (number bigint PRIMARY KEY, is_old bit);
INSERT INTO @next SELECT TOP ({top}) {order}, CASE WHEN {expired_condition} THEN 1 ELSE 0 END FROM {table} {READ_HINTS} WHERE {order} > {after} AND NOT ({pending_condition}) ORDER BY {order};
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
