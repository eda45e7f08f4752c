//! Counts and samples the undelivered rows of a polled table.

use super::database::first_value;
use super::{QueueSql, SqlDatabase};
use crate::source::poll::{Backlog, TableMapping};

/// Returns a query that counts rows up to [`Backlog::MAX_COUNT`].
fn count_query(sql: &QueueSql<'_>, condition: &str) -> String {
    let (column, table) = ("1 AS n", sql.scan());
    let rows = format!("SELECT {column} FROM {table} WHERE {condition}");
    let rows = sql.dialect.limit(&rows, Backlog::MAX_COUNT as usize);
    format!("SELECT COUNT(*) FROM ({rows}) AS counted")
}

/// Returns the pending and dead row counts and the age of the oldest pending row.
pub(in crate::source) async fn count<D: SqlDatabase>(
    database: &D,
    table: &TableMapping,
) -> Result<Backlog, D::Error> {
    let sql = D::sql(table);
    // Rows that are not yet due are not late.
    let (ready, order) = (sql.ready_condition(), sql.order_list());
    let dead = sql.dead_condition().map(|dead| count_query(&sql, &dead));
    let oldest = sql.age_expression().map(|age| {
        let query = format!(
            "SELECT {age} FROM {} WHERE {ready} ORDER BY {order}",
            sql.scan()
        );
        sql.dialect.limit(&query, 1)
    });
    let offset = table
        .created_zone()
        .map(|it| sql.dialect.utc_offset(&it.zone));
    let [dead, oldest, offset] =
        [dead, oldest, offset].map(|it| it.unwrap_or_else(|| "0".to_owned()));
    let query = format!(
        "SELECT ({}), ({dead}), ({oldest}), {offset}",
        count_query(&sql, &ready)
    );
    let rows = database
        .fetch("counting pending rows in the outbox table", &query)
        .await?;
    table.set_created_offset(first_value(&rows, 3).unwrap_or_default());
    Ok(Backlog {
        pending: first_value(&rows, 0).unwrap_or_default(),
        dead: first_value(&rows, 1).unwrap_or_default(),
        oldest: first_value::<f64>(&rows, 2).unwrap_or_default().max(0.0) / 1000.0,
    })
}

/// See [`PollSession::rejected_rows`](crate::source::poll::PollSession::rejected_rows).
pub(in crate::source) async fn count_rejected<D: SqlDatabase>(
    database: &D,
    table: &TableMapping,
) -> Result<u64, D::Error> {
    let (sql, Some(is_rejected)) = (D::sql(table), table.rejected_condition()) else {
        return Ok(0);
    };
    let condition = format!("{} AND {}", sql.ready_condition(), sql.render(&is_rejected));
    let query = count_query(&sql, &condition);
    let rows = database
        .fetch("counting rejected rows in the outbox table", &query)
        .await?;
    Ok(first_value(&rows, 0).unwrap_or_default())
}

/// Returns up to `limit` keys that have dead rows.
pub(in crate::source) async fn dead_keys<D: SqlDatabase>(
    database: &D,
    table: &TableMapping,
    limit: usize,
) -> Result<Vec<String>, D::Error> {
    let sql = D::sql(table);
    match sql.key_expression().zip(sql.dead_condition()) {
        Some((key, dead)) => distinct_values(database, table, &key, &dead, limit).await,
        None => Ok(Vec::new()),
    }
}

/// Returns up to `limit` values that an expression has in the matching rows.
pub(in crate::source) async fn distinct_values<D: SqlDatabase>(
    database: &D,
    table: &TableMapping,
    expression: &str,
    condition: &str,
    limit: usize,
) -> Result<Vec<String>, D::Error> {
    let query = format!(
        "SELECT DISTINCT {} FROM {} WHERE {condition} AND {expression} IS NOT NULL",
        D::DIALECT.output(&table.table, expression.to_owned()),
        D::sql(table).scan()
    );
    let query = D::DIALECT.limit(&query, limit);
    let rows = database
        .fetch("sampling values from the outbox table", &query)
        .await?;
    Ok(rows.into_iter().flatten().flatten().collect())
}
