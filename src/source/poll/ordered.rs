//! The read strategy for tables with any unique key and any order.
//!
//! A *pass* starts with the oldest pending rows that are not in flight. During a backlog, the
//! following reads continue after the last row instead, because the start of the index fills up
//! with the entries of marked rows.
//!
//! A row can commit behind that position, and a later row of its key must not overtake it. A
//! continued read therefore returns only rows that had committed before the pass started. The
//! first other row ends the pass, as do the end of the backlog and a time limit.

use std::time::{Duration, Instant};

use super::{Batch, PolledRow, ReadRequest, RowHandle, RowId, TableMapping};
use crate::clock;
use crate::source::table::{InvalidRow, StoredRow};

/// The time after which a pass ends, which bounds the delay of a row behind its position.
const PASS_DURATION: Duration = Duration::from_secs(1);
/// A pass lasts at least this many times as long as its first read.
const FIRST_READ_FACTOR: u32 = 10;
/// The average row size from which each read starts a new pass. Such rows leave few index entries
/// to skip, whereas the read that ends a pass discards its rows.
const LARGE_ROW_BYTES: usize = 64 * 1024;

/// The position of a pass.
#[derive(Debug)]
pub(in crate::source) struct Pass {
    /// The values of the order columns in the last row read.
    pub(in crate::source) after: Vec<String>,
    /// A source-defined bound on the versions that had committed when the pass started.
    pub(in crate::source) horizon: u64,
    /// The transactions below the horizon that were still open. The source fills it in.
    pub(in crate::source) open: Vec<u64>,
    /// The rows that have been read, but that the position does not exclude. The source fills it in.
    pub(in crate::source) tied: Vec<RowId>,
    ends: Instant,
}

impl Pass {
    pub(super) fn has_ended(&self, now: Instant) -> bool {
        now >= self.ends
    }
}

/// The metadata that a source reads with each row.
#[derive(Debug, Clone, Copy)]
pub(in crate::source) struct RowVersion {
    pub(in crate::source) version: i64,
    /// See [`RowHandle::location`].
    pub(in crate::source) location: u64,
    /// Whether this version is known to have committed before the pass started. A source that
    /// cannot tell always reads from the start.
    pub(in crate::source) precedes_pass: bool,
}

/// A collector for the rows of one read, which arrive in order. It stops at a byte limit (rule R5).
pub(in crate::source) struct PassCollector<'r> {
    table: &'r TableMapping,
    request: &'r ReadRequest<'r>,
    /// The pass that this read continues.
    pass: Option<&'r Pass>,
    started: Instant,
    rows: Vec<PolledRow>,
    bytes: usize,
    received: usize,
    /// The last row accepted, if it is not in `rows` because it is in flight.
    last_skipped: Option<StoredRow>,
    /// Whether the pass can continue after the last row accepted.
    can_continue: bool,
    is_truncated: bool,
    error: Option<InvalidRow>,
}

impl<'r> PassCollector<'r> {
    pub(in crate::source) fn new(
        table: &'r TableMapping,
        request: &'r ReadRequest<'r>,
        pass: Option<&'r Pass>,
    ) -> Self {
        Self {
            table,
            request,
            pass,
            started: clock::now(),
            rows: Vec::new(),
            bytes: 0,
            received: 0,
            last_skipped: None,
            can_continue: false,
            is_truncated: false,
            error: None,
        }
    }

    pub(in crate::source) fn add(&mut self, row: StoredRow, version: RowVersion) {
        self.received += 1;
        if self.is_truncated || self.bytes >= self.request.max_bytes {
            self.is_truncated = true;
            return;
        }
        self.can_continue = version.precedes_pass;
        if self.pass.is_some() && !version.precedes_pass {
            self.is_truncated = true;
            return;
        }
        let row = row.detach();
        match self.table.row_id(&row) {
            Ok(id) if self.request.in_flight.contains(&id) => self.last_skipped = Some(row),
            Ok(id) => {
                let handle = RowHandle::new(id, version.version).at(version.location);
                self.bytes += row.size();
                self.rows.push(PolledRow::new(handle, row));
                self.last_skipped = None;
            }
            Err(error) => (self.error, self.is_truncated) = (Some(error), true),
        }
    }

    /// Records that the source ended the result early, at the byte limit.
    pub(in crate::source) const fn on_truncated(&mut self) {
        self.is_truncated = true;
    }

    /// Returns the batch, and the pass if the next read can continue it. `horizon` is that of a
    /// pass that starts with this read.
    pub(in crate::source) fn finish(
        self,
        horizon: u64,
    ) -> Result<(Batch, Option<Pass>), InvalidRow> {
        if let Some(error) = self.error {
            return Err(error);
        }
        let is_full = self.is_truncated || self.received >= self.request.limit;
        let has_large_rows = self.bytes > self.rows.len() * LARGE_ROW_BYTES;
        let last = self.last_skipped.as_ref();
        let last = last.or_else(|| Some(&self.rows.last()?.values));
        let after = last
            .filter(|_| is_full && self.can_continue && !has_large_rows)
            .and_then(|row| self.table.position_of(row));
        let duration = PASS_DURATION.max(clock::elapsed(self.started) * FIRST_READ_FACTOR);
        let pass = after.map(|after| Pass {
            after,
            horizon: self.pass.map_or(horizon, |pass| pass.horizon),
            open: Vec::new(),
            tied: Vec::new(),
            ends: self.pass.map_or(clock::now() + duration, |pass| pass.ends),
        });
        let batch = Batch::Rows {
            rows: self.rows,
            // Only a read from the start shows that nothing is left.
            has_more: is_full || self.pass.is_some(),
        };
        Ok((batch, pass))
    }
}

impl TableMapping {
    /// Returns the identity that a result row starts with, or `None` if it contains NULL.
    pub(in crate::source) fn parse_row_id(&self, row: &[Option<String>]) -> Option<RowId> {
        if self.keys.is_numbered {
            return Some(RowId::from_number(row.first()?.as_ref()?.parse().ok()?));
        }
        let values = row.get(..self.keys.identity.len())?.iter();
        let values = values.map(Option::as_deref).collect::<Option<Vec<_>>>()?;
        Some(RowId::from_values(values))
    }

    fn row_id(&self, row: &StoredRow) -> Result<RowId, InvalidRow> {
        let values = self.keys.identity.iter().map(|index| {
            row.get(*index)?.ok_or_else(|| {
                InvalidRow::new(format!(
                    "a pending row of table {} has NULL in identity column {}; fill it in, or set \
                     outboxd.poll.identity to columns that are NOT NULL",
                    self.name(),
                    self.column_name(*index)
                ))
            })
        });
        RowId::try_from_values(values)
    }

    /// Returns the values of the order columns, or `None` if a comparison with them could skip
    /// rows. NULL in the first column is harmless, because such rows are sorted last.
    fn position_of(&self, row: &StoredRow) -> Option<Vec<String>> {
        let mut tie_breakers = self.table.columns_at(&self.keys.order).into_iter().skip(1);
        if tie_breakers.any(|column| self.table.is_nullable(column)) {
            return None;
        }
        let values = self.keys.order.iter();
        values
            .map(|index| Some(row.get(*index).ok()??.to_owned()))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::source::poll::RowSet;
    use crate::source::poll::mapping::tests::map_table;

    /// Reads rows, given as ID and whether it precedes the pass, with a limit of three. Returns the
    /// new IDs, whether there are more, and the pass.
    fn read(rows: &[(&str, bool)], pass: Option<&Pass>) -> (Vec<String>, bool, Option<Pass>) {
        let table = map_table("id uuid key", &["pending=true", "keep.days=0"]).unwrap();
        let mut in_flight = RowSet::default();
        in_flight.insert(&RowId::from_values(["in flight"]));
        let request = ReadRequest::new(3, &in_flight);
        let mut collector = PassCollector::new(&table, &request, pass);
        for &(id, precedes_pass) in rows {
            let version = RowVersion {
                version: 1,
                location: 0,
                precedes_pass,
            };
            collector.add(StoredRow::from_texts(vec![Some(id.to_owned())]), version);
        }
        let (Batch::Rows { rows, has_more }, pass) = collector.finish(7).unwrap() else {
            panic!("no row has changed");
        };
        let ids = rows.iter().flat_map(|row| row.id().values());
        (ids.map(String::from).collect(), has_more, pass)
    }

    #[test]
    fn pass_continues_only_after_a_full_read_of_earlier_rows() {
        let (_, has_more, pass) = read(&[("a", true), ("b", true)], None);
        assert!(!has_more && pass.is_none());
        let (ids, has_more, pass) = read(&[("a", true), ("b", true), ("c", false)], None);
        assert!(ids.len() == 3 && has_more && pass.is_none());
        let (ids, _, pass) = read(&[("a", false), ("b", true), ("in flight", true)], None);
        assert_eq!(ids, ["a", "b"]);
        assert_eq!(pass.unwrap().after, ["in flight"]);
    }

    #[test]
    fn row_committed_during_a_pass_ends_it_without_being_sent() {
        let (_, _, pass) = read(&[("a", true), ("b", true), ("c", true)], None);
        let (ids, has_more, next) = read(&[("d", true), ("e", false), ("f", true)], pass.as_ref());
        assert_eq!(ids, ["d"]);
        assert!(has_more && next.is_none());
        let (_, has_more, next) = read(&[], pass.as_ref());
        assert!(
            has_more && next.is_none(),
            "rows may lie behind the position"
        );
    }
}
