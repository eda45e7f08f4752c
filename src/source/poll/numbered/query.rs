//! The query and result types for reading numbered rows.

use super::NumberedRow;
use crate::source::poll::{PolledRow, RowHandle, RowId};
use crate::source::table::StoredRow;

/// A row with its number in the table's order.
pub struct QueuedRow {
    pub number: i64,
    version: i64,
    row: StoredRow,
}

impl QueuedRow {
    pub(in crate::source) const fn new(number: i64, version: i64, row: StoredRow) -> Self {
        Self {
            number,
            version,
            row,
        }
    }

    /// Identifies this version of the row.
    pub(super) const fn handle(&self) -> NumberedRow {
        NumberedRow {
            number: self.number,
            version: Some(self.version),
        }
    }

    pub(super) fn into_polled(self) -> PolledRow {
        let handle = RowHandle::new(RowId::from_number(self.number), self.version);
        PolledRow::new(handle, self.row)
    }

    /// Returns the row's values.
    pub fn row(&self) -> &StoredRow {
        &self.row
    }
}

/// A query for numbered rows.
pub struct RowQuery<'w> {
    /// The number after which to read.
    pub after: i64,
    /// Keys to exclude.
    pub without_keys: Vec<&'w str>,
    /// Row numbers to exclude.
    pub without: Vec<i64>,
    /// Inclusive ranges of already known rows to exclude, in ascending order.
    pub known: Vec<(i64, i64)>,
    /// The maximum number of rows.
    pub rows: usize,
    /// The number of returned rows that may already be known.
    pub again: usize,
}

impl RowQuery<'_> {
    /// Creates a query for the first `rows` rows of the table.
    pub fn first(rows: usize) -> Self {
        Self {
            after: i64::MIN,
            without_keys: Vec::new(),
            without: Vec::new(),
            known: Vec::new(),
            rows,
            again: 0,
        }
    }
}

/// The result of a query for numbered rows.
pub struct QueryResult {
    /// The rows, in order.
    pub rows: Vec<QueuedRow>,
    /// Whether more rows may be available.
    pub is_full: bool,
    /// The transaction ID below which every transaction had ended before the read.
    pub ended_below: u64,
    /// An exclusive upper bound on the IDs of the transactions that started before the read.
    pub begun_below: u64,
}

/// A collector for rows as they arrive. The row limit is estimated from the size of earlier rows,
/// so if the result is far larger than expected, the remainder is left for the next poll.
pub(in crate::source) struct RowCollector {
    rows: Vec<QueuedRow>,
    order_index: usize,
    max_rows: usize,
    max_known: usize,
    bytes: usize,
    has_unnumbered: bool,
}

impl RowCollector {
    const MAX_BYTES: usize = 8 * 1024 * 1024;

    /// Creates a collector. `order_index` is the index of the column with the row number.
    pub(in crate::source) fn new(query: &RowQuery<'_>, order_index: usize) -> Self {
        Self {
            rows: Vec::new(),
            order_index,
            max_rows: query.rows,
            max_known: query.again,
            bytes: 0,
            has_unnumbered: false,
        }
    }

    /// Returns whether the size limit is reached and at least one row is new.
    fn has_enough(&self) -> bool {
        self.bytes >= Self::MAX_BYTES && self.rows.len() > self.max_known
    }

    /// Adds a row whose last value is its version.
    pub(in crate::source) fn add(&mut self, mut row: StoredRow) {
        if self.has_enough() {
            return;
        }
        let version = row.pop();
        self.bytes += row.size();
        let number = row.get(self.order_index).ok().flatten();
        match number.and_then(|text| text.parse().ok()).zip(version) {
            Some((number, version)) => self.rows.push(QueuedRow::new(number, version, row)),
            None => self.has_unnumbered = true,
        }
    }

    /// Returns the result, for a table that is read from the beginning each time. Returns `None` if
    /// a row had no number.
    pub(in crate::source) fn finish(self) -> Option<QueryResult> {
        (!self.has_unnumbered).then_some(QueryResult {
            is_full: self.has_enough() || self.rows.len() >= self.max_rows,
            rows: self.rows,
            ended_below: 0,
            begun_below: u64::MAX,
        })
    }
}
