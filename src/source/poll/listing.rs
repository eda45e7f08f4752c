//! The read strategy for a database that has snapshots, but cannot tell when a row was committed, and
//! for rows whose order no index has.
//!
//! One statement lists the identities of the oldest pending rows, and several reads fetch them. All
//! of these rows were committed when they were listed, so none can overtake an earlier row of its
//! key. During a backlog the lists grow, which spreads the cost of starting at the oldest row.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use super::{ReadRequest, RowId};
use crate::clock;

/// The time for which a list is used, which bounds the delay of a row that commits late.
const LIFETIME: Duration = Duration::from_secs(1);

/// A list is used for at least this many times as long as it took to make.
const LIFETIME_FACTOR: u32 = 10;

const GROWTH_FACTOR: usize = 4;

/// The part of a batch's byte limit that allows one listed row, which is smaller (rule R5).
const BYTES_PER_ROW: usize = 128;

/// Pending rows that have been listed, in delivery order.
#[derive(Debug)]
pub(in crate::source) struct Listing {
    /// The rows that have not been fetched.
    rows: VecDeque<RowId>,
    /// The number of rows that were asked for.
    size: usize,
    /// Whether as many were found.
    is_full: bool,
    ends: Instant,
}

impl Listing {
    /// Creates a list from the result of a statement that asked for `size` rows.
    pub(in crate::source) fn new(mut rows: Vec<RowId>, size: usize, started: Instant) -> Self {
        let lifetime = LIFETIME.max(clock::elapsed(started) * LIFETIME_FACTOR);
        rows.truncate(size);
        Self {
            is_full: rows.len() == size,
            rows: rows.into(),
            size,
            ends: clock::now() + lifetime,
        }
    }

    /// Creates an empty list for a backlog that a read of `limit` rows has found. Its successor is long,
    /// because each list costs a sort of the backlog.
    pub(in crate::source) fn for_backlog(limit: usize) -> Self {
        Self {
            rows: VecDeque::new(),
            size: limit * GROWTH_FACTOR,
            is_full: true,
            ends: clock::now(),
        }
    }

    /// Returns whether the next read can take its rows from this list.
    pub(in crate::source) fn is_usable(&self) -> bool {
        !self.rows.is_empty() && clock::now() < self.ends
    }

    /// Returns the size of the list that replaces `previous`.
    pub(in crate::source) fn next_size(previous: Option<Self>, request: &ReadRequest<'_>) -> usize {
        let size = match previous {
            Some(it) if !it.rows.is_empty() => it.size - it.rows.len(),
            Some(it) if it.is_full => it.size * GROWTH_FACTOR,
            _ => 0,
        };
        let max = request.max_bytes / BYTES_PER_ROW;
        size.min(max).max(request.limit)
    }

    /// Returns up to `limit` of the next rows.
    pub(in crate::source) fn peek(&self, limit: usize) -> Vec<RowId> {
        self.rows.iter().take(limit).cloned().collect()
    }

    /// Removes the next rows.
    pub(in crate::source) fn advance(&mut self, count: usize) {
        self.rows.drain(..count.min(self.rows.len()));
        if self.rows.is_empty() {
            self.rows = VecDeque::new();
        }
    }

    /// Returns whether more rows may have been pending when the list was made.
    pub(in crate::source) fn has_more(&self) -> bool {
        self.is_full || !self.rows.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::source::poll::RowSet;

    fn list(found: i64, size: usize) -> Listing {
        let rows = (0..found).map(RowId::from_number).collect();
        Listing::new(rows, size, clock::now())
    }

    #[tokio::test(start_paused = true)]
    async fn lists_grow_during_a_backlog_and_shrink_to_what_is_used() {
        let in_flight = RowSet::default();
        let request = ReadRequest {
            max_bytes: 1000 * BYTES_PER_ROW,
            ..ReadRequest::new(10, &in_flight)
        };
        assert_eq!(Listing::next_size(None, &request), 10);
        for (found, size, used, next) in [
            (100, 100, 100, 400),
            (400, 400, 400, 1000),
            (99, 100, 99, 10),
            (400, 400, 50, 50),
        ] {
            let mut listing = list(found, size);
            listing.advance(used);
            assert_eq!(Listing::next_size(Some(listing), &request), next);
        }

        let listing = list(5, 5);
        assert!(listing.is_usable());
        tokio::time::advance(LIFETIME).await;
        assert!(!listing.is_usable());
    }
}
