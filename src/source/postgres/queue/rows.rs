//! Reads pending rows from a polled table. `ordered_rows` reads rows that are not numbered.

use tokio_postgres::SimpleQueryRow;

use super::byte_limit::{ByteLimit, LimitedQuery};
use super::dialect::array_literal;
use crate::source::poll::numbered::{QueryResult, RowCollector, RowQuery};
use crate::source::poll::{Batch, Cursor, HeldRows, ReadRequest, Share, TableMapping};
use crate::source::postgres::age::age_sql;
use crate::source::postgres::{Database, SourceError};
use crate::source::table::StoredRow;

pub(super) const READ_OPERATION: &str = "reading the outbox table's rows";

impl TableMapping {
    /// Reads the numbered rows that follow the cursor.
    pub(in crate::source::postgres) async fn read_numbered(
        &self,
        database: &Database,
        share: &Share,
        cursor: &mut Cursor,
        request: &ReadRequest<'_>,
    ) -> Result<Batch, SourceError> {
        let query = cursor.plan(request);
        let limit = ByteLimit::choose(cursor, request, || query.reread_rows(request.in_flight));
        let (result, is_cut) = self
            .read_batch(database, share, query, Some(request), limit)
            .await?;
        cursor.record_cut(is_cut);
        Ok(cursor.advance(result, request))
    }

    /// Runs a query, and also returns whether the byte limit ended it.
    async fn read_batch(
        &self,
        database: &Database,
        share: &Share,
        query: RowQuery<'_>,
        request: Option<&ReadRequest<'_>>,
        byte_limit: ByteLimit,
    ) -> Result<(QueryResult, bool), SourceError> {
        let order = &self.sql().order_column();
        let mut collector = RowCollector::new(&query, request, self.order_index);
        let mut conditions = self.read_conditions(share, &query.without_keys);
        conditions.extend(request.map_or(Vec::new(), |it| self.hold_conditions(&it.held)));
        let numbers: Vec<String> = query.without.iter().map(i64::to_string).collect();
        if !numbers.is_empty() {
            conditions.push(format!("{order} NOT IN ({})", numbers.join(", ")));
        }
        let (columns, table) = (
            self.sql().select_list(self.version().0),
            self.table.sql_target(),
        );
        let (conditions, limit, lock) = (conditions.join(" AND "), query.rows, share.lock_clause());
        let ranges = unknown_ranges(query.after, &query.known).map(|range| {
            let range = range.condition(order);
            format!("(SELECT {columns} FROM {table} WHERE {conditions}{range} ORDER BY {order} LIMIT {limit}{lock})")
        });
        let ranges: Vec<String> = ranges.collect();
        let outer_limit = match ranges.len() {
            // A single subquery already has its own limit.
            1 => String::new(),
            _ => format!(" LIMIT {limit}"),
        };
        let limited = LimitedQuery {
            sql: ranges.join(" UNION ALL ") + &outer_limit,
            extra_values: 0,
            limit: byte_limit,
        };
        let (snapshot, is_cut) = self
            .read_rows(database, share, &limited, |row, _| collector.add(row))
            .await?;
        let mut result = collector
            .finish()
            .ok_or_else(|| protocol_error("a row has no value in the order column".to_owned()))?;
        // UNION ALL returns the rows in order in practice, but SQL does not guarantee it.
        result.rows.sort_by_key(|row| row.number);
        let result = QueryResult {
            is_full: result.is_full || is_cut,
            ended_below: snapshot.ended_below,
            begun_below: snapshot.begun_below,
            ..result
        };
        Ok((result, is_cut))
    }

    /// Returns the conditions for the rows of a share that can be sent now.
    pub(super) fn read_conditions(&self, share: &Share, blocked_keys: &[&str]) -> Vec<String> {
        let key = self.sql().key_expression();
        let key = key.unwrap_or_else(|| "NULL::text".to_owned());
        let mut conditions = vec![self.sql().ready_condition(), self.is_current_condition()];
        conditions.extend(share.condition(&key, &self.identity_list()));
        if !blocked_keys.is_empty() {
            let keys = array_literal(blocked_keys);
            conditions.push(format!("NOT coalesce({key} = ANY ({keys}), false)"));
        }
        conditions
    }

    /// Returns the conditions that exclude held rows and the other rows with their keys.
    pub(super) fn hold_conditions(&self, held: &HeldRows<'_>) -> Vec<String> {
        let has_route = (!held.routes.is_empty()).then(|| {
            let (route, routes) = (self.sql().route_expression(), array_literal(&held.routes));
            format!("coalesce(pg_catalog.concat({route}) = ANY ({routes}), false)")
        });
        let is_last = held.up_to.map(std::slice::from_ref);
        let is_last = is_last.map(|row| self.is_one_of(row));
        self.sql().hold_conditions(held, has_route, is_last)
    }

    /// Returns the statement that makes the next query read the index on pending rows, if it can.
    /// Statistics usually show few of those rows, so the planner would sort the whole backlog.
    pub(super) fn prefer_index(&self) -> &'static str {
        if self.has_pending_index && self.keys.write_order_after != Some(0) {
            "SET LOCAL enable_sort = off;"
        } else {
            ""
        }
    }

    /// Runs a query for pending rows. Returns the state of the server's transactions just before
    /// it, which the callback also receives, and whether the result ended at the byte limit.
    pub(super) async fn read_rows(
        &self,
        database: &Database,
        share: &Share,
        query: &LimitedQuery,
        mut on_row: impl FnMut(StoredRow, &TransactionSnapshot),
    ) -> Result<(TransactionSnapshot, bool), SourceError> {
        // The row locks are held until `release_rows`.
        if share.locks_rows() {
            database.begin(READ_OPERATION, None).await?;
        }
        // The age adds the transactions that have started since the last one completed.
        let age = age_sql("x::xid");
        let sql = format!(
            "SELECT s, x::text::bigint + greatest({age}, 0), ({})::int
             FROM pg_catalog.pg_current_snapshot() s, pg_catalog.pg_snapshot_xmax(s) x;
             {} {}",
            self.numbering,
            self.prefer_index(),
            self.limit_bytes(query),
        );
        let (mut first_row, mut is_cut) = (None, false);
        let on_text_row = |row: SimpleQueryRow| match &first_row {
            None => first_row = Some((TransactionSnapshot::parse(&row), row.get(2) == Some("1"))),
            Some((Some(snapshot), _)) => {
                let mut row = StoredRow::new(row);
                is_cut |= row.pop() != Some('f');
                // A row that was withheld must not be overtaken.
                if !is_cut || matches!(query.limit, ByteLimit::Total { .. }) {
                    on_row(row, snapshot);
                }
            }
            Some((None, _)) => {}
        };
        database
            .for_each_text_row(READ_OPERATION, &sql, on_text_row)
            .await?;
        match first_row {
            Some((Some(snapshot), true)) => Ok((snapshot, is_cut)),
            Some((Some(_), false)) => Err(SourceError::NotYet(format!(
                "table {} was truncated, rewritten, replaced or renumbered",
                self.name()
            ))),
            _ => Err(protocol_error("the snapshot row is missing".to_owned())),
        }
    }
}

/// The state of the server's transactions at one point in time.
pub(super) struct TransactionSnapshot {
    /// The ID below which all transactions had ended.
    ended_below: u64,
    /// One past the highest ID of a transaction that had ended.
    pub(super) xmax: u64,
    /// The open transactions below `xmax`, without their subtransactions.
    pub(super) open: Vec<u64>,
    /// The next unassigned ID.
    begun_below: u64,
}

impl TransactionSnapshot {
    /// Parses a `pg_snapshot`, such as `10:20:10,14`, and the next unassigned ID.
    fn parse(row: &SimpleQueryRow) -> Option<Self> {
        let numbers = row.get(0)?.split_terminator([':', ',']);
        let mut numbers = numbers.map(|text| text.parse().ok());
        Some(Self {
            ended_below: numbers.next()??,
            xmax: numbers.next()??,
            open: numbers.collect::<Option<_>>()?,
            begun_below: row.get(1)?.parse().ok()?,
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

pub(super) fn protocol_error(detail: String) -> SourceError {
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
