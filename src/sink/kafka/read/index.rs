//! What a process has read in the partitions of offsets topics, so that it searches no record twice.
//!
//! Each use first reads from the last known record to the end. That record shows that the partition is
//! still the same, and fetching it shows that the caller may read it. Earlier records are read only
//! when a caller needs them, from the end backwards.

use std::collections::BTreeMap;
use std::ops::{ControlFlow, DerefMut, Range};
use std::time::{Duration, Instant};

use super::cursor::{Partition, PartitionCursor};
use super::error::ReadError;
use super::fetch::fetch;
use super::lookup::{Operation, Ranges};
use crate::sink::{ConsumedRecord, LatestRecords, is_relevant_key};

/// The number of offsets in the first range that is searched for a key. Each further range is this many
/// times as long as the one before, up to the maximum.
const RANGE_FACTOR: i64 = 16;
const MAX_RANGE: i64 = 1 << 20;
/// The time after which an unused index is discarded, because it could miss a deletion. By default,
/// compaction removes a tombstone after twice that time.
const MAX_IDLE_TIME: Duration = Duration::from_secs(12 * 3600);

/// Enough of a record to recognise it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Landmark {
    offset: i64,
    timestamp: Option<i64>,
    size: usize,
}

impl Landmark {
    fn of(record: &ConsumedRecord<'_>) -> Self {
        Self {
            offset: record.offset(),
            timestamp: record.timestamp(),
            size: record.size(),
        }
    }
}

#[derive(Debug, Clone, Default)]
pub(super) struct PartitionIndex {
    pub(super) records: LatestRecords,
    /// The record with the highest offset that has been read, and when.
    last: Option<(Landmark, Instant)>,
    /// The ranges that have not been read, in ascending order.
    unread: Vec<Range<i64>>,
    /// What the partition stores, according to the present caller.
    stored: Range<i64>,
    /// The record that has to come next, if the partition is still the same.
    expected: Option<Landmark>,
    /// The length of the last range that the present caller has searched.
    search_length: i64,
}

impl PartitionIndex {
    /// Begins a use. Returns the range that has to be read first, if anything is known. Another caller
    /// may have read beyond `stored` since that was queried.
    fn begin(&mut self, stored: Range<i64>) -> Option<Range<i64>> {
        self.stored = stored.clone();
        self.search_length = 1;
        let is_usable = |(last, read_at): &(Landmark, Instant)| {
            last.offset >= stored.start && read_at.elapsed() < MAX_IDLE_TIME
        };
        let Some((last, _)) = self.last.filter(is_usable) else {
            self.forget();
            return None;
        };

        self.expected = Some(last);
        self.records.remove_before(stored.start);
        self.keep_unread(stored.start..last.offset);
        Some(last.offset..stored.end.max(last.offset + 1))
    }

    fn forget(&mut self) {
        self.records = LatestRecords::default();
        (self.last, self.expected) = (None, None);
        self.unread = vec![self.stored.clone()];
        self.keep_unread(self.stored.clone());
    }

    fn keep_unread(&mut self, bounds: Range<i64>) {
        self.unread.retain_mut(|range| {
            *range = range.start.max(bounds.start)..range.end.min(bounds.end);
            !range.is_empty()
        });
    }

    fn add(&mut self, record: &ConsumedRecord<'_>, wanted: Option<&[u8]>) {
        let landmark = Landmark::of(record);
        if let Some(expected) = self.expected.take().filter(|it| *it != landmark) {
            // The topic has been recreated, or that record compacted. This read covers the rest.
            self.stored.end = self.stored.end.max(expected.offset);
            self.forget();
            self.keep_unread(0..expected.offset);
        }

        if self
            .last
            .is_none_or(|(last, _)| last.offset <= landmark.offset)
        {
            self.last = Some((landmark, Instant::now()));
        }
        if let Some(key) = record.key()
            && (wanted == Some(key) || is_relevant_key(key))
        {
            self.records.add(key, record);
        }
    }

    /// Returns the next range that can have a later record of the wanted key, or of any without one.
    fn next_range(&mut self, wanted: Option<&[u8]>) -> Option<Range<i64>> {
        let unread = self.unread.last_mut()?;
        let Some(key) = wanted else {
            return Some(unread.clone());
        };
        if self
            .records
            .get(key)
            .is_some_and(|it| it.offset >= unread.end)
        {
            return None;
        }

        self.search_length = (self.search_length * RANGE_FACTOR).min(MAX_RANGE);
        let next = unread.start.max(unread.end - self.search_length)..unread.end;
        if next != *unread {
            unread.end = next.start;
            self.unread.push(next.clone());
        }
        Some(next)
    }

    /// Records how far that range has been read.
    fn on_searched(&mut self, cursor: &PartitionCursor) {
        self.unread.pop();
        if !cursor.is_finished {
            self.unread.push(cursor.unread.clone());
        }
    }

    fn cursor(&self, partition: &Partition, wanted: Range<i64>) -> PartitionCursor {
        let stored = self.stored.start..self.stored.end.max(wanted.end);
        PartitionCursor::new(partition.clone(), stored, wanted, None)
    }
}

/// The indexes that one caller has for itself.
pub(super) struct Indexes<I>(pub(super) BTreeMap<Partition, I>);

impl<I: DerefMut<Target = PartitionIndex>> Indexes<I> {
    /// Reads until the latest record of the wanted key in these ranges is known, or else that of every
    /// key. What has been read before a failure stays known.
    pub(super) fn update(
        &mut self,
        operation: &Operation<'_>,
        ranges: &Ranges,
        wanted: Option<&[u8]>,
    ) -> Result<(), ReadError> {
        let mut cursors = self.cursors(|partition, index| {
            index.begin(ranges.get(partition).cloned().unwrap_or_default())
        });
        let is_truncated = match self.read(operation, &mut cursors, wanted) {
            Err(ReadError::Truncated) => true,
            outcome => outcome.map(|()| false)?,
        };
        for index in self.0.values_mut() {
            if is_truncated || index.expected.is_some() {
                index.forget();
            }
        }

        loop {
            let mut cursors = self.cursors(|_, index| index.next_range(wanted));
            if cursors.is_empty() {
                return Ok(());
            }

            let outcome = self.read(operation, &mut cursors, wanted);
            for cursor in &cursors {
                if let Some(index) = self.0.get_mut(&cursor.partition) {
                    index.on_searched(cursor);
                }
            }
            outcome?;
        }
    }

    fn cursors(
        &mut self,
        mut select: impl FnMut(&Partition, &mut PartitionIndex) -> Option<Range<i64>>,
    ) -> Vec<PartitionCursor> {
        let cursors = self.0.iter_mut().filter_map(|(partition, index)| {
            let range = select(partition, index)?;
            Some(index.cursor(partition, range))
        });
        cursors.collect()
    }

    fn read(
        &mut self,
        operation: &Operation<'_>,
        cursors: &mut [PartitionCursor],
        wanted: Option<&[u8]>,
    ) -> Result<(), ReadError> {
        fetch(operation, cursors, &mut |record| {
            let partition = (record.topic().to_owned(), record.partition());
            if let Some(index) = self.0.get_mut(&partition) {
                index.add(record, wanted);
            }
            ControlFlow::Continue(())
        })
    }

    pub(super) fn copy(&self) -> Indexes<Box<PartitionIndex>> {
        let copy = |index: &I| Box::new(PartitionIndex::clone(index));
        let copies = self.0.iter().map(|(at, index)| (at.clone(), copy(index)));
        Indexes(copies.collect())
    }
}

#[cfg(test)]
mod tests;
