//! The query and result types for reading numbered rows.

use super::NumberedRow;
use crate::source::poll::{PolledRow, ReadRequest, RowHandle, RowId, RowSet};
use crate::source::table::{FetchSize, StoredRow};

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
    pub(in crate::source::poll) const fn handle(&self) -> NumberedRow {
        NumberedRow {
            number: self.number,
            version: self.version,
        }
    }

    pub fn into_polled(self) -> PolledRow {
        let handle = RowHandle::new(RowId::from_number(self.number), self.version);
        PolledRow::new(handle, self.row)
    }

    /// Returns the row's values.
    #[cfg(feature = "internals")]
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

    /// Returns the numbers of the rows in flight that the query does not exclude.
    pub(in crate::source) fn reread_rows(&self, in_flight: &RowSet) -> Vec<i64> {
        let mut known = self.known.iter().peekable();
        let runs = in_flight.runs(1).flat_map(|(first, last)| {
            let excluded = known.next_if(|(start, _)| *start == first);
            excluded.map_or(first, |(_, end)| end.saturating_add(1))..=last
        });
        runs.collect()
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

/// A collector for rows that arrive in order. It stops at a byte limit (rule R5), and leaves the
/// remainder for the next poll.
pub(in crate::source) struct RowCollector<'r> {
    rows: Vec<QueuedRow>,
    order_index: usize,
    max_rows: usize,
    /// The rows whose values are not needed.
    in_flight: Option<&'r RowSet>,
    /// The number of rows that may be known to the caller without being listed in `in_flight`.
    max_unlisted: usize,
    bytes: usize,
    max_bytes: usize,
    has_unnumbered: bool,
}

impl<'r> RowCollector<'r> {
    /// Creates a collector. `request` is the one for which the query was planned, if any.
    /// `order_index` is the index of the column with the row number.
    pub(in crate::source) fn new(
        query: &RowQuery<'_>,
        request: Option<&ReadRequest<'r>>,
        order_index: usize,
    ) -> Self {
        Self {
            rows: Vec::new(),
            order_index,
            max_rows: query.rows,
            in_flight: request.map(|request| request.in_flight),
            max_unlisted: request.map_or(query.again, |_| 0),
            bytes: 0,
            max_bytes: request.map_or(FetchSize::MAX_BYTES, |request| request.max_bytes),
            has_unnumbered: false,
        }
    }

    /// Returns whether the size limit is reached and at least one row is new.
    fn has_enough(&self) -> bool {
        self.bytes >= self.max_bytes && self.rows.len() > self.max_unlisted
    }

    /// Adds a row whose last value is its version.
    pub(in crate::source) fn add(&mut self, mut row: StoredRow) {
        if self.has_enough() {
            return;
        }
        let version = row.pop();
        let number = row.get(self.order_index).ok().flatten();
        let Some((number, version)) = number.and_then(|text| text.parse().ok()).zip(version) else {
            self.has_unnumbered = true;
            return;
        };
        let id = RowId::from_number(number);
        let row = match self.in_flight.is_some_and(|rows| rows.contains(&id)) {
            true => StoredRow::from_texts(Vec::new()),
            false => row.detach(),
        };
        self.bytes += row.size();
        self.rows.push(QueuedRow::new(number, version, row));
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::source::poll::{Batch, Cursor};

    /// Reads rows of 1,000 bytes with these numbers, with a limit of 2,500 bytes. Returns the
    /// collected bytes, the numbers of the new rows, and whether more are available.
    fn read(
        numbers: std::ops::Range<i64>,
        in_flight: std::ops::Range<i64>,
    ) -> (usize, Vec<i64>, bool) {
        let mut rows = RowSet::default();
        in_flight.for_each(|number| rows.insert(&RowId::from_number(number)));
        let request = ReadRequest {
            max_bytes: 2500,
            ..ReadRequest::new(100, &rows)
        };
        let mut cursor = Cursor::default();
        let mut collector = RowCollector::new(&cursor.plan(&request), Some(&request), 0);
        for number in numbers {
            let values = [format!("{number:04}"), "x".repeat(996), "1".to_owned()];
            collector.add(StoredRow::from_texts(values.map(Some).into()));
        }
        let result = collector.finish().unwrap();
        let bytes = result.rows.iter().map(|row| row.row().size()).sum();
        let Batch::Rows { rows, has_more } = cursor.advance(result, &request) else {
            panic!("no row has changed");
        };
        let numbers = rows.iter().filter_map(|row| row.id().number());
        (bytes, numbers.collect(), has_more)
    }

    #[test]
    fn reread_rows_are_those_in_flight_that_are_not_excluded() {
        let mut in_flight = RowSet::default();
        for number in [1, 3, 4, 5, 8, 10, 11, 12] {
            in_flight.insert(&RowId::from_number(number));
        }
        let query = RowQuery {
            known: vec![(3, 5), (10, 11)],
            ..RowQuery::first(10)
        };
        assert_eq!(query.reread_rows(&in_flight), [1, 8, 12]);
    }

    #[test]
    fn rows_in_flight_neither_use_nor_raise_the_byte_limit() {
        let expected = (3000, vec![50, 51, 52], true);
        assert_eq!(read(0..90, 0..50), expected, "read again");
        assert_eq!(read(50..90, 0..50), expected, "marked during the read");
        assert_eq!(read(0..52, 0..50), (2000, vec![50, 51], false));
    }
}
