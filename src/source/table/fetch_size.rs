//! Adaptive fetch sizing based on the size of rows.

use super::StoredRow;

/// The target size of a fetch, in bytes.
const FETCH_BYTES: usize = 4 * 1024 * 1024;
const MAX_ROWS: usize = 2000;
const INITIAL_ROWS: usize = 50;
/// The number of rows sampled to estimate the average row size.
const SAMPLE_SIZE: usize = 100;

/// The number of rows per fetch, adapted to the row size.
#[derive(Debug)]
pub struct FetchSize(usize);

impl FetchSize {
    /// Returns the number of rows to fetch next.
    pub fn rows(&self) -> usize {
        self.0
    }

    /// Updates the estimate from the rows just fetched.
    pub fn learn<'r>(&mut self, rows: impl ExactSizeIterator<Item = &'r StoredRow>) {
        // A sample is sufficient.
        let step = rows.len().div_ceil(SAMPLE_SIZE).max(1);
        let rows = rows.step_by(step);
        let count = rows.len();
        let bytes: usize = rows.map(StoredRow::size).sum();
        if let Some(average) = bytes.checked_div(count) {
            self.0 = (FETCH_BYTES / average.max(1)).clamp(1, MAX_ROWS);
        }
    }
}

impl Default for FetchSize {
    fn default() -> Self {
        Self(INITIAL_ROWS)
    }
}
