//! Reads pending rows from a polled table.

use postgres_protocol::escape::{escape_identifier, escape_literal};

use crate::source::poll::numbered::{QueryResult, RowCollector, RowQuery};
use crate::source::poll::{ReadRequest, Share, TableMapping};
use crate::source::postgres::{Database, SourceError};
use crate::source::table::StoredRow;

const READ_OPERATION: &str = "reading the outbox table's rows";

impl TableMapping {
    /// Reads the next batch of rows.
    ///
    /// # Errors
    /// Fails if the server reports an error or the connection is lost.
    pub async fn take(
        &self,
        database: &Database,
        share: &Share,
        request: RowQuery<'_>,
    ) -> Result<QueryResult, SourceError> {
        self.read_batch(database, share, request, None).await
    }

    /// Like [`Self::take`], within the byte limit of the request for which the query was planned.
    pub(in crate::source::postgres) async fn read_batch(
        &self,
        database: &Database,
        share: &Share,
        query: RowQuery<'_>,
        request: Option<&ReadRequest<'_>>,
    ) -> Result<QueryResult, SourceError> {
        let Self { order, key, .. } = self;
        let mut collector = RowCollector::new(&query, request, self.order_index);
        let mut conditions = vec![self.deliverable_condition()];
        conditions.extend(share.condition(key, order));
        conditions.extend(self.unleased_condition().filter(|_| share.locks_rows()));
        let keys: Vec<String> = query.without_keys.into_iter().map(escape_literal).collect();
        if !keys.is_empty() {
            conditions.push(format!(
                "({key} IS NULL OR {key}::text NOT IN ({}))",
                keys.join(", ")
            ));
        }
        let numbers: Vec<String> = query.without.iter().map(i64::to_string).collect();
        if !numbers.is_empty() {
            conditions.push(format!("{order} NOT IN ({})", numbers.join(", ")));
        }
        let columns = self.relation().columns.iter().enumerate();
        let columns = columns.map(
            |(index, column)| match self.unused_columns.contains(&index) {
                true => "NULL".to_owned(),
                false => escape_identifier(&column.name),
            },
        );
        let (limit, (version, _)) = (query.rows, self.version());
        // The row locks are held until `release_rows`.
        let (begin, lock) = match share.locks_rows() {
            true => ("BEGIN;", " FOR UPDATE SKIP LOCKED"),
            false => ("", ""),
        };
        let (columns, table) = (
            columns.collect::<Vec<_>>().join(", "),
            self.table.sql_target(),
        );
        let conditions = conditions.join(" AND ");
        let ranges = unknown_ranges(query.after, &query.known).map(|range| {
            let range = range.condition(order);
            format!("(SELECT {columns}, {version} FROM {table} WHERE {conditions}{range} ORDER BY {order} LIMIT {limit}{lock})")
        });
        let ranges: Vec<String> = ranges.collect();
        let outer_limit = match ranges.len() {
            // A single subquery already has its own limit.
            1 => String::new(),
            _ => format!(" LIMIT {limit}"),
        };
        // A snapshot's xmax is one past the last completed transaction; `age` adds the transactions
        // that have started since then.
        let sql = format!(
            "{begin} SELECT pg_catalog.pg_snapshot_xmin(s), x::text::bigint + greatest(pg_catalog.age(x::xid), 0), ({})::int
             FROM pg_catalog.pg_current_snapshot() s, pg_catalog.pg_snapshot_xmax(s) x;
             {}{outer_limit}",
            self.numbering,
            ranges.join(" UNION ALL "),
        );
        let mut snapshot = None;
        let on_row = |row| match snapshot {
            None => snapshot = Some(row),
            Some(_) => collector.add(StoredRow::new(row)),
        };
        database
            .for_each_text_row(READ_OPERATION, &sql, on_row)
            .await?;
        let number = |index: usize| {
            let text = snapshot.as_ref().and_then(|row| row.get(index));
            text.and_then(|text| text.parse().ok())
        };
        let (Some(ended_below), Some(begun_below)) = (number(0), number(1)) else {
            return Err(protocol_error("the snapshot row is missing".to_owned()));
        };
        if number(2) != Some(1) {
            let message = format!(
                "table {} was truncated, rewritten, replaced or renumbered",
                self.name()
            );
            return Err(SourceError::NotYet(message));
        }
        let mut result = collector
            .finish()
            .ok_or_else(|| protocol_error("a row has no value in the order column".to_owned()))?;
        // UNION ALL returns the rows in order in practice, but SQL does not guarantee it.
        result.rows.sort_by_key(|row| row.number);
        Ok(QueryResult {
            ended_below,
            begun_below,
            ..result
        })
    }
}

/// A range of row numbers with exclusive bounds.
#[derive(Debug, PartialEq, Eq)]
struct NumberRange {
    after: i64,
    before: Option<i64>,
}

impl NumberRange {
    fn condition(&self, order: &str) -> String {
        let after = match self.after {
            i64::MIN => String::new(),
            after => format!(" AND {order} > {after}"),
        };
        let before = self.before.map(|before| format!(" AND {order} < {before}"));
        after + &before.unwrap_or_default()
    }
}

/// Returns the ranges above `after` that `known` does not cover.
fn unknown_ranges(after: i64, known_ranges: &[(i64, i64)]) -> impl Iterator<Item = NumberRange> {
    let starts = std::iter::once(after).chain(known_ranges.iter().map(|(_, last)| *last));
    let ends = known_ranges
        .iter()
        .map(|(first, _)| Some(*first))
        .chain([None]);
    starts
        .zip(ends)
        .map(|(after, before)| NumberRange { after, before })
        .filter(|range| {
            let next = range.after.checked_add(1);
            range.before.is_none() || range.before != next
        })
}

fn protocol_error(detail: String) -> SourceError {
    SourceError::Protocol {
        doing: READ_OPERATION,
        what: detail,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn known_ranges_are_not_queried_again() {
        let conditions = |after, known_ranges: &[(i64, i64)]| {
            let ranges = unknown_ranges(after, known_ranges).map(|range| range.condition("id"));
            ranges.collect::<Vec<_>>()
        };
        assert_eq!(conditions(i64::MIN, &[]), [""]);
        assert_eq!(conditions(7, &[(8, 20)]), [" AND id > 20"]);
        assert_eq!(
            conditions(i64::MIN, &[(5, 20), (22, 30)]),
            [" AND id < 5", " AND id > 20 AND id < 22", " AND id > 30"]
        );
    }
}
