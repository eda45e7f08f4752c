//! The lists in which an expansion keeps its working state.

use std::ops::{Index, IndexMut};

/// The position that no item has.
pub(super) const NONE: u32 = u32::MAX;
/// Enough items for an ordinary event, so that it needs one allocation per table.
const INITIAL_CAPACITY: usize = 64;

/// A list with 32-bit positions. A payload has fewer items than bytes, and its length is limited.
pub(super) struct Table<T>(Vec<T>);

impl<T: Copy> Table<T> {
    pub(super) fn new() -> Self {
        Self(Vec::with_capacity(INITIAL_CAPACITY))
    }

    pub(super) fn len(&self) -> u32 {
        self.0.len() as u32
    }

    /// Appends an item and returns its position.
    pub(super) fn push(&mut self, item: T) -> u32 {
        self.0.push(item);
        self.len() - 1
    }

    pub(super) fn truncate(&mut self, length: u32) {
        self.0.truncate(length as usize);
    }

    pub(super) fn resize(&mut self, length: u32, filler: T) {
        self.0.resize(length as usize, filler);
    }
}

#[allow(clippy::indexing_slicing, reason = "positions come from `push`")]
impl<T> Index<u32> for Table<T> {
    type Output = T;

    fn index(&self, position: u32) -> &T {
        &self.0[position as usize]
    }
}

#[allow(clippy::indexing_slicing, reason = "positions come from `push`")]
impl<T> IndexMut<u32> for Table<T> {
    fn index_mut(&mut self, position: u32) -> &mut T {
        &mut self.0[position as usize]
    }
}

/// Shrinks a large table before it is freed. Once glibc has freed a large block, it keeps twice that
/// size in every thread's arena, whereas shrinking returns the pages and changes no threshold.
impl<T> Drop for Table<T> {
    fn drop(&mut self) {
        #[cfg(test)]
        super::tests::cost::count_bytes(self.0.capacity() * size_of::<T>());

        if self.0.capacity() * size_of::<T>() > 64 * 1024 {
            self.0.clear();
            self.0.shrink_to(1);
        }
    }
}

/// Counts one turn of a loop over tokens, names or fields, for the tests of the expansion's cost.
#[inline]
pub(super) fn count_step() {
    #[cfg(test)]
    super::tests::cost::count_step();
}
