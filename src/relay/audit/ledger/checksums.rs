//! Tells apart the rows that share an id.

use std::ops::Range;

use crate::relay::audit::proof::Digest;

/// The rows that their id does not identify, each with its
/// [checksum](crate::translate::EventTranslator::origin_checksum), sorted.
#[derive(Default)]
pub(super) struct Checksums(Vec<(Digest, u32)>);

impl Checksums {
    pub(super) fn new(mut entries: Vec<(Digest, u32)>) -> Self {
        entries.sort_unstable();
        Self(entries)
    }

    /// Returns the indexes of the entries for such a row with this checksum.
    pub(super) fn find(&self, row: Digest, checksum: Option<u32>) -> Range<usize> {
        let Some(entry) = checksum.map(|checksum| (row, checksum)) else {
            return 0..0;
        };
        let start = self.0.partition_point(|other| *other < entry);
        start..self.0.partition_point(|other| *other <= entry)
    }

    pub(super) fn contains(&self, row: Digest, checksum: Option<u32>) -> bool {
        !self.find(row, checksum).is_empty()
    }

    /// Returns whether the row has this checksum, or needs none.
    pub(super) fn accepts(&self, row: Digest, checksum: Option<u32>) -> bool {
        let is_listed = self.0.binary_search_by_key(&row, |(row, _)| *row).is_ok();
        !is_listed || self.contains(row, checksum)
    }
}
