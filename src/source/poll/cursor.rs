//! The read position of a polled table.

use super::listing::Listing;
use super::numbered::{Frontier, NumberedRow, QueryResult, QueuedRow, RowQuery};
use super::ordered::Pass;
use super::{Batch, DoubtfulRow, ReadRequest, RowId};
use crate::clock;

/// The state that a source keeps between reads of a table. The loop only resets it.
#[derive(Debug, Default)]
pub struct Cursor {
    frontier: Frontier,
    /// The highest-numbered row read so far. Every read includes it while it is pending. If it has
    /// changed, numbers may have been reused, and later rows must not overtake earlier ones.
    newest: Option<NumberedRow>,
    /// Whether each read continues after the last row of the previous read.
    is_forward_only: bool,
    is_restarted: bool,
    /// The average size of the latest new rows.
    row_bytes: usize,
    /// The position in a table whose rows are not numbered.
    pass: Option<Pass>,
    /// The rows that a source has listed in advance.
    pub(in crate::source) listing: Option<Listing>,
    /// The number of reads since the source last ended one because of the rows' size.
    uncut_reads: u32,
    /// The first locked row that the last read could not see, and whose key it therefore left out.
    pub(crate) locked_row: Option<DoubtfulRow>,
}

impl Cursor {
    /// Creates a cursor for a single pass over the pending rows. A source may skip everything
    /// before the last row that it returned.
    pub fn forward_only() -> Self {
        Self {
            is_forward_only: true,
            ..Self::default()
        }
    }

    pub(in crate::source) const fn is_forward_only(&self) -> bool {
        self.is_forward_only
    }

    /// Makes the next read start at the beginning of the table.
    pub(crate) fn rewind(&mut self) {
        self.frontier = Frontier::default();
        self.pass = None;
        self.listing = None;
    }

    /// Takes the pass that the next read continues, or `None` if it starts at the beginning.
    pub(in crate::source) fn take_pass(&mut self) -> Option<Pass> {
        let pass = self.pass.take();
        pass.filter(|pass| !pass.has_ended(clock::now()))
    }

    pub(in crate::source) fn set_pass(&mut self, pass: Option<Pass>) {
        self.pass = pass;
    }

    /// Records whether the source ended a read because of the rows' size.
    pub(in crate::source) const fn record_cut(&mut self, is_cut: bool) {
        self.uncut_reads = if is_cut {
            0
        } else {
            self.uncut_reads.saturating_add(1)
        };
    }

    /// Returns whether it is worth trying a read that handles only small rows. If it fails, the
    /// next few reads do not try.
    pub(in crate::source) const fn expects_small_rows(&self) -> bool {
        const MIN_UNCUT_READS: u32 = 8;
        self.uncut_reads >= MIN_UNCUT_READS
    }

    /// Makes skipped rows eligible again, ahead of later rows.
    pub fn restart(&mut self) {
        self.rewind();
        self.is_restarted = true;
    }

    /// Discards all state, because rows changed while they were in flight.
    pub fn reset(&mut self) {
        self.restart();
        self.newest = None;
    }

    /// Records that outboxd is about to change this row, so the change does not indicate reuse of
    /// its number.
    pub fn expect_change(&mut self, row: &RowId) {
        self.newest
            .take_if(|newest| Some(newest.number) == row.number());
    }

    /// Returns whether the cursor was restarted since the last call, for sources that keep their
    /// own position.
    pub(in crate::source) fn take_restart(&mut self) -> bool {
        std::mem::take(&mut self.is_restarted)
    }

    /// Returns the query for a request for numbered rows. It may return some in-flight rows again.
    pub(in crate::source) fn plan<'r>(&self, request: &ReadRequest<'r>) -> RowQuery<'r> {
        let newest = self.newest.map(|row| row.number);
        let blocked_rows = request.blocked_rows.iter();
        let query = RowQuery {
            without_keys: request.blocked_keys.clone(),
            without: blocked_rows.filter_map(|row| row.number()).collect(),
            ..RowQuery::first(request.limit)
        };
        if let Some(after) = newest.filter(|_| self.is_forward_only) {
            return RowQuery { after, ..query };
        }
        let before_newest = newest.map_or(i64::MAX, |number| number.saturating_sub(1));
        let runs = request
            .in_flight
            .runs(self.min_excluded_run(request.in_flight.len()));
        let runs = runs.map(|(first, last)| (first, last.min(before_newest)));
        let excluded: Vec<_> = runs.filter(|(first, last)| first <= last).collect();
        let excluded_count: i64 = excluded.iter().map(|(first, last)| last - first + 1).sum();
        let excluded_count = usize::try_from(excluded_count).unwrap_or_default();
        let reread_count = request.in_flight.len().saturating_sub(excluded_count);
        RowQuery {
            after: self.frontier.after().min(before_newest),
            known: excluded,
            rows: request.limit + reread_count,
            again: reread_count,
            ..query
        }
    }

    /// Returns the minimum length of a run of rows in flight that a query excludes. Rereading a
    /// shorter run is faster than excluding it.
    fn min_excluded_run(&self, in_flight: usize) -> u64 {
        const MAX_REREAD_ROWS: usize = 200;
        const MAX_REREAD_BYTES: usize = 400 * 1024;
        /// Each excluded run lengthens the statement.
        const MAX_RUNS: usize = 40;
        let by_size = MAX_REREAD_BYTES / self.row_bytes.max(1);
        by_size
            .max(in_flight.div_ceil(MAX_RUNS))
            .clamp(1, MAX_REREAD_ROWS) as u64
    }

    /// Advances past the rows that were read, and returns those that are not in flight.
    pub(in crate::source) fn advance(
        &mut self,
        result: QueryResult,
        request: &ReadRequest<'_>,
    ) -> Batch {
        let rows = result.rows.iter().map(QueuedRow::handle);
        if let Some(newest) = self.newest
            && rows
                .clone()
                .any(|row| row.number == newest.number && row != newest)
        {
            return Batch::Stale;
        }
        self.newest = rows.chain(self.newest).max();
        self.frontier.advance(&result);
        let rows = result.rows.into_iter().map(QueuedRow::into_polled);
        let rows: Vec<_> = rows
            .filter(|row| !request.in_flight.contains(row.id()))
            .collect();
        let bytes: usize = rows.iter().map(|row| row.values.size()).sum();
        self.row_bytes = bytes.checked_div(rows.len()).unwrap_or(self.row_bytes);
        Batch::Rows {
            rows,
            has_more: result.is_full,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::source::poll::RowSet;
    use crate::source::table::StoredRow;

    #[test]
    fn large_rows_in_flight_are_not_read_again_except_the_newest() {
        for (size, expected) in [(100, (Vec::new(), 10)), (900_000, (vec![(1, 9)], 1))] {
            let (mut cursor, mut in_flight) = (Cursor::default(), RowSet::default());
            let values = || StoredRow::from_texts(vec![Some("x".repeat(size))]);
            let result = QueryResult {
                rows: (1..=10)
                    .map(|number| QueuedRow::new(number, 0, values()))
                    .collect(),
                is_full: true,
                ended_below: 0,
                begun_below: 0,
            };
            cursor.advance(result, &ReadRequest::new(10, &in_flight));
            (1..=10).for_each(|number| in_flight.insert(&RowId::from_number(number)));
            let query = cursor.plan(&ReadRequest::new(4, &in_flight));
            assert_eq!((query.known, query.again), expected);
        }
    }
}
