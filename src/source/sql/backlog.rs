//! Counts and samples the undelivered rows of a polled table.

use std::str::FromStr;

use super::database::TextRow;
use super::{QueueSql, SqlDatabase};
use crate::source::poll::{Backlog, TableMapping};

/// Returns a query that counts rows up to [`Backlog::MAX_COUNT`].
fn count_query(sql: &QueueSql<'_>, condition: &str) -> String {
    let (column, table) = ("1 AS n", sql.scan());
    let rows = format!("SELECT {column} FROM {table} WHERE {condition}");
    let rows = sql.dialect.limit(&rows, Backlog::MAX_COUNT as usize);
    format!("SELECT COUNT(*) FROM ({rows}) AS counted")
}

/// Returns a query for the longest wait among the next rows, if the table has a creation time.
fn delay_query(sql: &QueueSql<'_>, ready: &str) -> Option<String> {
    const MAX_ROWS: usize = 1000;

    let delay = sql.delay_expression()?;
    if sql.mapping.due_time_columns().next().is_none() {
        return Some(sql.first_rows(&delay, ready, 1));
    }

    // A scheduled row that has just become due sorts before rows that have waited longer.
    let rows = sql.first_rows(&format!("{delay} AS waited_ms"), ready, MAX_ROWS);
    Some(format!("SELECT MAX(waited_ms) FROM ({rows}) AS waiting"))
}

/// Returns the pending and dead row counts and the age of the oldest pending row.
pub(in crate::source) async fn count<D: SqlDatabase>(
    database: &D,
    table: &TableMapping,
) -> Result<Backlog, D::Error> {
    let sql = D::sql(table);
    // Rows that are not yet due are not late.
    let ready = sql.ready_condition();
    let dead = sql.dead_condition().map(|dead| count_query(&sql, &dead));
    let oldest = delay_query(&sql, &ready);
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
    let (backlog, offset) = parse_backlog(&rows).map_err(|it| unreadable::<D>(table, it))?;
    table.set_created_offset(offset);
    Ok(backlog)
}

/// Returns the backlog and the time zone's offset, or the name of a value that is not a number.
fn parse_backlog(rows: &[TextRow]) -> Result<(Backlog, i64), &'static str> {
    let age = match rows.first().and_then(|row| row.get(2)) {
        // No row is pending, or the oldest has no creation time.
        Some(None) => Some(0.0),
        _ => first_value::<f64>(rows, 2).filter(|age| !age.is_nan()),
    };
    let backlog = Backlog {
        pending: first_value(rows, 0).ok_or("number of pending rows")?,
        dead: first_value(rows, 1).ok_or("number of dead rows")?,
        oldest: age.ok_or("age of the oldest row")?.max(0.0) / 1000.0,
    };
    Ok((backlog, first_value(rows, 3).ok_or("time zone offset")?))
}

/// Parses a value of the first row.
fn first_value<T: FromStr>(rows: &[TextRow], index: usize) -> Option<T> {
    rows.first()?.get(index)?.as_ref()?.parse().ok()
}

fn unreadable<D: SqlDatabase>(table: &TableMapping, value: &str) -> D::Error {
    D::unusable(format!(
        "the backlog of {} is unknown, because the database did not return a number for the \
         {value}; check that no proxy alters query results",
        table.name()
    ))
}

/// See [`PollSession::rejected_rows`](crate::source::poll::interface::PollSession::rejected_rows).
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
    first_value(&rows, 0).ok_or_else(|| unreadable::<D>(table, "number of rejected rows"))
}

/// Returns whether the table has at least [`Backlog::MAX_COUNT`] rows of any state.
pub(super) async fn has_many_rows<D: SqlDatabase>(
    database: &D,
    table: &TableMapping,
) -> Result<bool, D::Error> {
    let query = count_query(&D::sql(table), "1 = 1");
    let rows = database.fetch("counting the table's rows", &query).await?;
    Ok(first_value(&rows, 0).is_none_or(|count: u64| count >= Backlog::MAX_COUNT))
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn value_that_is_not_a_number_is_not_taken_for_zero() {
        let parse = |row: &str| {
            let values = row
                .split(' ')
                .map(|it| (it != "NULL").then(|| it.to_owned()));
            parse_backlog(&[values.collect()])
                .map(|(it, offset)| (it.pending, it.dead, it.oldest, offset))
        };
        assert_eq!(parse("3 1 1500 -60"), Ok((3, 1, 1.5, -60)));
        assert_eq!(parse("0 0 NULL 0"), Ok((0, 0, 0.0, 0)));
        assert_eq!(parse("1 0 -20 0"), Ok((1, 0, 0.0, 0)));
        for row in [
            "x 0 0 0",
            "NULL 0 0 0",
            "1 x 0 0",
            "1 0 1,5 0",
            "1 0 NaN 0",
            "1 0 0 x",
            "1 0",
        ] {
            assert!(parse(row).is_err(), "{row}");
        }
        assert!(parse_backlog(&[]).is_err());
    }
}
