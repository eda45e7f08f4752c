//! Finds the rows that make a statement fail, by repeating it on ever smaller parts of its rows.

use std::ops::Range;

/// The size of the largest range after a failure, which bounds the work that the next one rolls back.
const MAX_SIZE_AFTER_FAILURE: usize = 256;

/// Hands out ranges of rows in order. A range has succeeded unless its failure is recorded.
pub(crate) struct Narrowing {
    /// The rows that remain to be tried.
    remaining: Range<usize>,
    /// The end of the last range that has failed, until its failing row is found.
    suspects_end: usize,
    /// The index after the last failing row.
    clean_start: usize,
    /// The size of the next range without suspects. It doubles up to `max_size`.
    size: usize,
    max_size: usize,
}

impl Narrowing {
    /// Starts with ranges of up to `size` out of `count` rows.
    pub(crate) const fn new(count: usize, size: usize) -> Self {
        Self {
            remaining: 0..count,
            suspects_end: 0,
            clean_start: 0,
            size,
            max_size: size,
        }
    }

    /// Makes all further ranges small.
    pub(crate) fn expect_failures(&mut self) {
        self.max_size = self.max_size.min(MAX_SIZE_AFTER_FAILURE);
    }

    pub(crate) fn next_range(&mut self) -> Option<Range<usize>> {
        let Range { start, end } = self.remaining;
        let size = if start < self.suspects_end {
            (self.suspects_end - start).div_ceil(2)
        } else {
            let size = self.size;
            self.size = size.saturating_mul(2).min(self.max_size);
            size
        };

        self.remaining.start = end.min(start + size.clamp(1, self.max_size.max(1)));
        (start < end).then_some(start..self.remaining.start)
    }

    /// Records that the statement has failed for the last range. Returns the row that is at fault if
    /// the range has only one, and otherwise has its parts tried next.
    pub(crate) fn on_failure(&mut self, range: Range<usize>) -> Option<usize> {
        self.expect_failures();
        if range.len() > 1 {
            self.remaining.start = range.start;
            self.suspects_end = range.end;
            return None;
        }

        // The next failing row is expected at the same distance.
        self.size = (range.start - self.clean_start).max(1);
        self.clean_start = range.end;
        self.suspects_end = 0;
        Some(range.start)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks that each row succeeds once or is singled out, in order. Returns the number of statements.
    fn count_statements(is_failing: fn(usize) -> bool) -> usize {
        let mut narrowing = Narrowing::new(2000, 2000);
        let mut settled = Vec::new();
        let mut statements = 0;

        while let Some(range) = narrowing.next_range() {
            statements += 1;
            if range.clone().any(is_failing) {
                settled.extend(narrowing.on_failure(range));
            } else {
                settled.extend(range);
            }
        }

        assert!(settled.into_iter().eq(0..2000));
        statements
    }

    #[test]
    fn few_statements_single_out_rare_and_frequent_failures() {
        assert_eq!(count_statements(|_| false), 1);
        assert!(count_statements(|row| row % 991 == 500) <= 32);
        assert!(count_statements(|row| [0, 777, 778, 1999].contains(&row)) <= 64);
        assert!(count_statements(|_| true) <= 2010);
    }
}
