//! The limits of one batch of rows (rule R5).
//!
//! A batch ends with the row that reaches its limit, so no position advances past an unread row. An
//! event that exceeds a limit is handled on its own.

use super::StoredRow;

const MAX_ROWS: usize = 2000;
const INITIAL_ROWS: usize = 50;

/// The number of rows to request, and the number of bytes at which a batch ends.
///
/// The row count follows the size of earlier rows, which says nothing certain about the next ones.
/// Memory is bounded by the byte limit alone: a reader takes rows from its connection one at a
/// time, and ends the batch with the row that reaches the limit.
#[derive(Debug)]
pub struct FetchSize {
    rows: usize,
    max_bytes: usize,
}

impl FetchSize {
    /// The highest byte limit. Larger batches are not faster.
    pub(crate) const MAX_BYTES: usize = 8 * 1024 * 1024;

    /// Creates the limits for batches that end at `max_bytes`.
    pub(crate) fn new(max_bytes: usize) -> Self {
        Self {
            rows: INITIAL_ROWS,
            max_bytes: max_bytes.clamp(1, Self::MAX_BYTES),
        }
    }

    /// Returns the number of rows to fetch next.
    pub fn rows(&self) -> usize {
        self.rows
    }

    /// Returns the size at which a batch ends.
    pub(crate) fn max_bytes(&self) -> usize {
        self.max_bytes
    }

    /// Changes that size. The number of rows follows after the next batch.
    pub(crate) fn set_max_bytes(&mut self, max_bytes: usize) {
        self.max_bytes = max_bytes.clamp(1, Self::MAX_BYTES);
    }

    /// Updates the estimate from the rows just fetched.
    pub fn learn<'r>(&mut self, rows: impl ExactSizeIterator<Item = &'r StoredRow>) {
        let count = rows.len();
        let bytes: usize = rows.map(StoredRow::size).sum();
        if let Some(average) = bytes.checked_div(count) {
            // Aim at half the limit, because some readers must request the excess rows again.
            self.rows = (self.max_bytes / 2 / average.max(1)).clamp(1, MAX_ROWS);
        }
    }
}

impl Default for FetchSize {
    fn default() -> Self {
        Self::new(Self::MAX_BYTES)
    }
}
