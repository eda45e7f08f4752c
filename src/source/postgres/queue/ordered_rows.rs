//! Reads pending rows from a table whose rows are not numbered.

use postgres_protocol::escape::escape_literal;

use super::byte_limit::{ByteLimit, LimitedQuery};
use super::dialect::array_literal;
use super::rows::{TransactionSnapshot, protocol_error};
use super::targets::parse_ctid;
use crate::source::poll::ordered::{Pass, PassCollector, RowVersion};
use crate::source::poll::{Batch, Cursor, ReadRequest, Share, TableMapping};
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
        let (pass, order) = (cursor.take_pass(), self.sql().order_list());
        let mut conditions = self.read_conditions(share, &request.blocked_keys);
        conditions.extend(self.hold_conditions(&request.held));
        // Few rows in flight lie after the position of a pass, and the collector skips those.
        let in_flight = request
            .in_flight
            .encoded_ids()
            .take_while(|_| pass.is_none());
        let blocked = request.blocked_rows.iter().copied().cloned();
        conditions.extend(self.exclusion(blocked.chain(in_flight)));
        conditions.extend(pass.as_ref().map(|pass| {
            let values: Vec<String> = pass.after.iter().map(|it| escape_literal(it)).collect();
            format!("({order}) > ({})", values.join(", "))
        }));
        let sql = format!(
            "SELECT {}, ctid, {} AS outboxd_horizon FROM {} WHERE {} ORDER BY {order} LIMIT {}{}",
            self.sql().select_list(self.version().0),
            pass.as_ref().map_or("0".to_owned(), horizon_expression),
            self.table.sql_target(),
            conditions.join(" AND "),
            request.limit,
            share.lock_clause()
        );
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
        cursor.set_pass(next);
        Ok(batch)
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
