//! A batch of bounded size, for queries whose results cannot be paused (rule R5).

use std::collections::BTreeMap;

/// The rows with the lowest positions, up to and including the position that reaches a byte limit.
///
/// Rows can arrive in any order. Those beyond the limit are discarded at once, and must be
/// requested again. Rows with equal positions are kept or discarded together.
pub(in crate::source) struct OrderedBatch<P, R> {
    /// The rows and their sizes, by position and order of arrival.
    rows: BTreeMap<(P, usize), (R, usize)>,
    arrivals: usize,
    bytes: usize,
    max_bytes: usize,
    first_discarded: Option<P>,
}

impl<P: Copy + Ord, R> OrderedBatch<P, R> {
    pub(in crate::source) fn new(max_bytes: usize) -> Self {
        Self {
            rows: BTreeMap::new(),
            arrivals: 0,
            bytes: 0,
            max_bytes: max_bytes.max(1),
            first_discarded: None,
        }
    }

    /// Adds a row of `size` bytes.
    pub(in crate::source) fn add(&mut self, position: P, row: R, size: usize) {
        if self.first_discarded.is_some_and(|first| position >= first) {
            return;
        }
        self.rows.insert((position, self.arrivals), (row, size));
        self.arrivals += 1;
        self.bytes += size;
        while self.bytes >= self.max_bytes
            && let Some((&(last, _), _)) = self.rows.last_key_value()
        {
            let last_rows = self.rows.range((last, 0)..);
            let last_bytes: usize = last_rows.map(|(_, (_, size))| size).sum();
            if self.bytes - last_bytes < self.max_bytes {
                break;
            }
            drop(self.rows.split_off(&(last, 0)));
            self.bytes -= last_bytes;
            self.first_discarded = Some(last);
        }
    }

    /// Returns the rows in order, and the lowest position that was discarded.
    pub(in crate::source) fn finish(self) -> (Vec<R>, Option<P>) {
        let rows = self.rows.into_values().map(|(row, _)| row);
        (rows.collect(), self.first_discarded)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn batch_is_the_shortest_prefix_that_reaches_the_limit(
            rows in prop::collection::vec((0..20_u8, 0..100_usize), 0..40),
            max_bytes in 1..500_usize,
        ) {
            let mut batch = OrderedBatch::new(max_bytes);
            for &(position, size) in &rows {
                batch.add(position, (position, size), size);
            }
            let bytes_before = |position| -> usize {
                let earlier = rows.iter().filter(|row| row.0 < position);
                earlier.map(|row| row.1).sum()
            };
            let mut sorted = rows.clone();
            sorted.sort_by_key(|row| row.0);
            let (kept, discarded): (Vec<_>, Vec<_>) =
                sorted.into_iter().partition(|row| bytes_before(row.0) < max_bytes);
            prop_assert_eq!(batch.finish(), (kept, discarded.first().map(|row| row.0)));
        }
    }
}
