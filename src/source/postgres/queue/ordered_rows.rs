//! Reads pending rows from a table whose rows are not numbered.

use postgres_protocol::escape::escape_literal;

use super::byte_limit::{ByteLimit, LimitedQuery};
use super::dialect::array_literal;
use super::rows::{TransactionSnapshot, protocol_error};
use super::targets::parse_ctid;
use crate::source::poll::ordered::{Pass, PassCollector, RowVersion};
use crate::source::poll::{Batch, Cursor, Listing, PolledRow, ReadRequest, Share, TableMapping};
use crate::source::postgres::{Database, SourceError};
use crate::source::table::StoredRow;

impl TableMapping {
    /// Reads the oldest pending rows, or continues the cursor's pass.
    pub(in crate::source::postgres) async fn read_in_order(
        &self,
        database: &Database,
        share: &Share,
        cursor: &mut Cursor,
        request: &ReadRequest<'_>,
    ) -> Result<Batch, SourceError> {
        if let Some(listing) = cursor.listing.take() {
            return self
                .read_listed(database, share, cursor, request, listing)
                .await;
        }

        // Instances that lock rows keep no order, and the server would have to sort all ties in full.
        let is_locking = share.locks_rows();
        let write_order_after = self.keys.write_order_after.filter(|_| !is_locking);
        let order = match write_order_after {
            Some(_) => self.sql().sort_keys().join(", "),
            None => self.sql().order_list(),
        };

        let pass = cursor.take_pass();
        let mut conditions = self.selection_conditions(share, request, pass.is_none());
        conditions.extend(
            pass.as_ref()
                .map(|pass| self.follows(pass, write_order_after)),
        );
        let tied = pass.iter().flat_map(|pass| pass.tied.iter().cloned());
        conditions.extend(self.exclusion(tied));
        let sql = format!(
            "SELECT {}, ctid, {} AS outboxd_horizon FROM {} WHERE {} ORDER BY {order} LIMIT {}{}",
            self.sql().select_list(self.version().0),
            pass.as_ref().map_or("0".to_owned(), horizon_expression),
            self.table.sql_target(),
            conditions.join(" AND "),
            request.limit,
            share.lock_clause()
        );
        let (batch, mut next) = self
            .collect(database, share, cursor, request, sql, pass)
            .await?;

        if let (Some(next), Some(count), Batch::Rows { rows, .. }) =
            (&mut next, write_order_after, &batch)
        {
            next.tied = Vec::from_iter(self.last_ties(rows, count).map(|row| row.id().clone()));
        }
        if !is_locking && self.needs_listing(&batch, request, next.is_some()) {
            cursor.listing = Some(Listing::for_backlog(request.limit));
        } else {
            cursor.set_pass(next);
        }
        Ok(batch)
    }

    /// Returns the conditions for the rows that a request asks for. Few rows in flight lie after the
    /// position of a pass, and the collector skips those, so only a read from the start excludes them.
    pub(super) fn selection_conditions(
        &self,
        share: &Share,
        request: &ReadRequest<'_>,
        is_from_start: bool,
    ) -> Vec<String> {
        let mut conditions = self.read_conditions(share, &request.blocked_keys);
        conditions.extend(self.hold_conditions(&request.held));

        let in_flight = request.in_flight.encoded_ids();
        let in_flight = in_flight.take_while(|_| is_from_start);
        let blocked = request.blocked_rows.iter().copied().cloned();
        conditions.extend(self.exclusion(blocked.chain(in_flight)));
        conditions
    }

    /// Returns the condition for the rows after the position of a pass. No index has the order of
    /// writing, so this includes all rows that tie with the last one.
    fn follows(&self, pass: &Pass, write_order_after: Option<usize>) -> String {
        let mut columns = self.order_columns();
        let mut operator = ">";
        if let Some(count) = write_order_after {
            columns.truncate(count);
            operator = ">=";
        }

        let values = pass.after.iter().take(columns.len());
        let values = Vec::from_iter(values.map(|value| escape_literal(value)));
        let columns = self.sql().column_list(columns);
        format!("({columns}) {operator} ({})", values.join(", "))
    }

    /// Returns whether each further read of a backlog would sort many rows for the few that it returns.
    /// That happens without an index, and among the rows of a large transaction, which share their time.
    fn needs_listing(&self, batch: &Batch, request: &ReadRequest<'_>, can_continue: bool) -> bool {
        let Batch::Rows { rows, has_more } = batch else {
            return false;
        };
        let is_backlog = *has_more && (can_continue || rows.len() >= request.limit);
        if !is_backlog {
            return false;
        }
        if !self.has_pending_index && self.keys.order != self.keys.identity {
            return true;
        }

        let Some(count) = self.keys.write_order_after else {
            return false;
        };
        self.last_ties(rows, count).count() * 4 >= rows.len()
    }

    /// Returns the rows that have the last one's values in the first `count` order columns.
    fn last_ties<'r>(
        &'r self,
        rows: &'r [PolledRow],
        count: usize,
    ) -> impl Iterator<Item = &'r PolledRow> {
        let position = move |row: &'r PolledRow| {
            let columns = self.keys.order.iter().take(count);
            Vec::from_iter(columns.map(|index| row.values.get(*index).ok()))
        };
        let last = rows.last().map(position);
        let rows = rows.iter().rev();
        rows.take_while(move |row| Some(position(row)) == last)
    }

    /// Runs a query whose rows end with their `ctid` and a horizon. Returns them, and the pass that can
    /// follow.
    pub(super) async fn collect(
        &self,
        database: &Database,
        share: &Share,
        cursor: &mut Cursor,
        request: &ReadRequest<'_>,
        sql: String,
        pass: Option<Pass>,
    ) -> Result<(Batch, Option<Pass>), SourceError> {
        let query = LimitedQuery {
            sql,
            extra_values: 2,
            limit: ByteLimit::choose(cursor, request, Vec::new),
        };
        let mut collector = PassCollector::new(self, request, pass.as_ref());
        let mut is_malformed = false;
        let on_row = |mut row: StoredRow, snapshot: &TransactionSnapshot| {
            let horizon = row.pop().map(|horizon| {
                if pass.is_some() {
                    horizon
                } else {
                    snapshot.xmax
                }
            });
            let location = row.pop_with(parse_ctid);
            let Some(((version, location), horizon)) = row.pop().zip(location).zip(horizon) else {
                is_malformed = true;
                return;
            };
            let version = RowVersion {
                version,
                location,
                precedes_pass: precedes(version, horizon),
            };
            collector.add(row, version);
        };
        let (snapshot, is_cut) = self.read_rows(database, share, &query, on_row).await?;
        if is_malformed {
            return Err(protocol_error("a row has no version".to_owned()));
        }
        cursor.record_cut(is_cut);
        if is_cut {
            collector.on_truncated();
        }
        let (batch, mut next) = collector.finish(snapshot.xmax)?;
        if let Some(next) = &mut next {
            next.open = pass.map_or(snapshot.open, |pass| pass.open);
        }
        Ok((batch, next))
    }
}

/// Returns the expression for the ID below which every visible row had committed when the pass
/// started.
///
/// A transaction that was open then lowers it only once the query can see its rows, so that a long
/// one does not end every pass. Its subtransactions are not listed, but have higher IDs.
fn horizon_expression(Pass { horizon, open, .. }: &Pass) -> String {
    format!(
        "(SELECT coalesce(pg_catalog.min(x), {horizon}) FROM pg_catalog.unnest({}::bigint[]) x
          WHERE pg_catalog.pg_visible_in_snapshot(x::text::xid8, pg_catalog.pg_current_snapshot()))",
        array_literal(open.iter().map(u64::to_string))
    )
}

/// Returns whether the transaction that wrote a row version is older than the horizon. The version
/// has only the low 32 bits of the transaction ID, so a very old row can be taken for a new one.
#[expect(
    clippy::cast_possible_truncation,
    reason = "transaction IDs wrap around"
)]
const fn precedes(version: i64, horizon: u64) -> bool {
    (version as i32).wrapping_sub(horizon as i32) < 0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn transaction_ids_are_compared_across_wraparound() {
        let horizon = (1 << 32) + 5;
        let versions = [i64::from(u32::MAX), 4, 5, 6, (9 << 32) + 4];
        let expected = [true, true, false, false, true];
        assert_eq!(versions.map(|it| precedes(it, horizon)), expected);
    }
}
