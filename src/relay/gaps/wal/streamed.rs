//! The events that this process streamed most recently.

use std::collections::VecDeque;

use crate::model::Lsn;
use crate::relay::event::ids::{IdHash, IdSet};

const CAPACITY: usize = 128 * 1024;

/// The latest streamed events. They decide a row's fate when its topic cannot.
#[derive(Debug, Default)]
pub(super) struct Streamed {
    /// The commit position and hash of each event.
    events: VecDeque<(Lsn, IdHash)>,
    /// The position from which every delivered event is listed, whichever process delivered it.
    complete_from: Option<Lsn>,
}

impl Streamed {
    pub(super) fn push(&mut self, commit: Lsn, event: IdHash) {
        if self.events.len() == CAPACITY
            && let Some((commit, _)) = self.events.pop_front()
        {
            self.complete_from = self.complete_from.map(|from| from.max(commit.next()));
        }
        self.events.push_back((commit, event));
    }

    /// Forgets the events that were not acknowledged.
    pub(super) fn truncate(&mut self, confirmed: Lsn) {
        let count = self
            .events
            .partition_point(|(commit, _)| *commit < confirmed);
        self.events.truncate(count);
    }

    /// Records that another process may be delivering events.
    pub(super) fn interrupt(&mut self) {
        self.complete_from = None;
    }

    /// Records that only this process delivers events from this position onwards.
    pub(super) fn resume(&mut self, position: Lsn) {
        self.complete_from.get_or_insert(position);
    }

    /// Records that events before this position may have been delivered without being listed.
    pub(super) fn exclude_before(&mut self, position: Lsn) {
        self.complete_from = self.complete_from.map(|from| from.max(position));
    }

    pub(super) fn is_complete_from(&self, position: Lsn) -> bool {
        self.complete_from.is_some_and(|from| from <= position)
    }

    pub(super) fn has_events_from(&self, position: Lsn) -> bool {
        let last = self.events.back();
        last.is_some_and(|(commit, _)| *commit >= position)
    }

    pub(super) fn to_set(&self) -> IdSet {
        IdSet::new(self.events.iter().map(|(_, event)| *event).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn list_is_complete_only_as_far_as_it_reaches() {
        let mut streamed = Streamed::default();
        assert!(!streamed.is_complete_from(Lsn::new(5)));
        streamed.resume(Lsn::new(5));
        let event = |number: u64| IdHash::new(&number.to_be_bytes());
        for number in 1..=CAPACITY as u64 + 1 {
            assert!(streamed.is_complete_from(Lsn::new(5)));
            streamed.push(Lsn::new(number * 10), event(number));
        }
        assert!(!streamed.is_complete_from(Lsn::new(10)));
        assert!(streamed.is_complete_from(Lsn::new(11)));
        streamed.truncate(Lsn::new(30));
        let events = streamed.to_set();
        assert!(events.len() == 1 && events.contains(event(2)));
    }
}
