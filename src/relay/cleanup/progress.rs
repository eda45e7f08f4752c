//! Tracks the cleanup read position in each topic and selects the records to read next.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};

use super::survey::CleanupSurvey;
use crate::model::RelationId;
use crate::sink::{Offsets, RecordRange, TimeWindow};

/// The cleanup progress of all topics and tables, preserved across reconnects.
#[derive(Clone, Default)]
pub(in crate::relay) struct CleanupProgress {
    topics: Arc<Mutex<BTreeMap<String, TopicProgress>>>,
    surveys: Arc<Mutex<HashMap<RelationId, CleanupSurvey>>>,
}

/// The cleanup progress of one topic. Times are milliseconds since the Unix epoch.
#[derive(Debug, Default)]
pub(super) struct TopicProgress {
    /// The timestamp up to which records have been read (exclusive).
    pub(super) until: Option<i64>,
    /// The offsets up to which records have been read (exclusive).
    offsets: Offsets,
    /// Past observations of the topic's end offsets, oldest first.
    end_offset_history: VecDeque<(i64, Offsets)>,
    /// Whether the topic could not be read while no table was known to have rows for it.
    pub(super) is_ignored: bool,
    pub(super) has_reported_compaction: bool,
    pub(super) has_reported_removal: bool,
}

impl CleanupProgress {
    pub(super) fn with<T>(&self, topic: &str, f: impl FnOnce(&mut TopicProgress) -> T) -> T {
        let mut topics = self.topics.lock();
        f(topics.entry(topic.to_owned()).or_default())
    }

    pub(super) fn surveys(&self) -> MutexGuard<'_, HashMap<RelationId, CleanupSurvey>> {
        self.surveys.lock()
    }
}

impl TopicProgress {
    /// Returns the span of unread records with timestamps between `oldest` and `until`.
    pub(super) fn by_timestamp(&self, oldest: Option<i64>, until: i64) -> RecordRange {
        RecordRange::Time(TimeWindow {
            since: self.until.or(oldest),
            until: Some(until),
            last: None,
        })
    }

    /// Returns the span of unread records that had been observed in the topic by `until`. Used when
    /// record timestamps are not delivery times.
    pub(super) fn span_by_observed_offsets(&self, until: i64) -> RecordRange {
        let observation = self
            .end_offset_history
            .iter()
            .rfind(|(observed_at, _)| *observed_at <= until);
        RecordRange::Offsets {
            from: self.offsets.clone(),
            to: observation.map_or(&self.offsets, |(_, ends)| ends).clone(),
        }
    }

    /// Advances past the span for `until`, and records `ends` as the end offsets observed at `now`.
    pub(super) fn advance(&mut self, span: RecordRange, until: i64, (now, ends): (i64, Offsets)) {
        let RecordRange::Offsets { to, .. } = span else {
            self.until = Some(until);
            return;
        };
        let previous_ends = self.end_offset_history.back().map_or(&to, |(_, ends)| ends);
        let was_recreated = previous_ends
            .iter()
            .any(|(partition, end)| ends.get(partition) < Some(end));
        self.end_offset_history
            .retain(|(observed_at, _)| *observed_at > until && !was_recreated);
        self.offsets = if was_recreated { Offsets::new() } else { to };
        self.end_offset_history.push_back((now, ends));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn record_is_read_only_after_observation_delay() {
        const DELAY: i64 = 20;
        let mut progress = TopicProgress::default();
        // (time, end offset at that time, span read). The topic is recreated before time 50.
        for (now, end, expected) in [
            (0, 5, (0, 0)),
            (10, 7, (0, 0)),
            (20, 9, (0, 5)),
            (40, 9, (5, 9)),
            (50, 2, (9, 9)),
            (60, 3, (0, 0)),
            (70, 3, (0, 2)),
        ] {
            let span = progress.span_by_observed_offsets(now - DELAY);
            let RecordRange::Offsets { from, to } = &span else {
                panic!("{span:?}")
            };
            let offset = |offsets: &Offsets| offsets.get(&0).copied().unwrap_or_default();
            assert_eq!((offset(from), offset(to)), expected, "at {now}");
            progress.advance(span, now - DELAY, (now, Offsets::from([(0, end)])));
        }
    }
}
