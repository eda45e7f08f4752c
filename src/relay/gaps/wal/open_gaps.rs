//! The open gaps of a connector, of which its store holds as many as it can.

use super::stored::Stored;
use crate::relay::gaps::ledger::Gap;

/// What this process can do with its store.
#[derive(Debug, Default)]
enum Store {
    /// The publication has not been seen yet.
    #[default]
    Unread,
    /// There is none that it can write, so the process keeps all gaps itself.
    ReadOnly,
    /// The role can write it. This is its content as last read or written.
    Writable(Box<Stored>),
}

#[derive(Debug, Default)]
pub(super) struct OpenGaps {
    store: Store,
    /// Gaps that are not in the store, or are newer than their versions there.
    pub(super) unstored: Vec<Gap>,
    /// The unverified period that is not in the store.
    pub(super) unverified: Option<Gap>,
    /// The reason why the store cannot be written.
    pub(super) write_failure: Option<String>,
    /// The highest id that this process has given to a gap.
    last_id: u64,
}

impl OpenGaps {
    /// Returns the store's content if the role can write it.
    pub(super) fn stored(&self) -> Option<&Stored> {
        match &self.store {
            Store::Writable(stored) => Some(stored),
            Store::Unread | Store::ReadOnly => None,
        }
    }

    pub(super) fn can_store(&self) -> bool {
        self.stored().is_some()
    }

    pub(super) fn is_read_only(&self) -> bool {
        matches!(self.store, Store::ReadOnly)
    }

    pub(super) fn gaps(&self) -> impl Iterator<Item = &Gap> {
        let is_current = |gap: &&Gap| self.unstored.iter().all(|newer| newer.id != gap.id);
        let stored = self.stored().into_iter().flat_map(|it| &it.gaps.open);
        stored.filter(is_current).chain(&self.unstored)
    }

    /// Takes over the store as it is now, and returns its previous content.
    pub(super) fn load(&mut self, stored: Stored, can_store: bool) -> Stored {
        if self.is_read_only() {
            self.write_failure = None;
        }

        let is_erased =
            self.stored().is_some_and(Stored::has_checkpoint) && !stored.has_checkpoint();
        if !can_store || is_erased {
            self.unstored = self.gaps().cloned().collect();
        }
        if is_erased {
            let mut erased = self.stored().cloned().unwrap_or_default().gaps.ledger;
            self.unverified.iter().for_each(|own| erased.include(own));
            self.unverified = erased.unverified;
        }

        let next = match self.store {
            _ if can_store => Store::Writable(Box::new(stored)),
            Store::Unread => {
                // Only once, or they would open again after this process has closed them.
                self.unstored.extend(stored.gaps.ledger.open);
                Store::ReadOnly
            }
            Store::ReadOnly | Store::Writable(_) => Store::ReadOnly,
        };
        match std::mem::replace(&mut self.store, next) {
            Store::Writable(previous) => *previous,
            Store::Unread | Store::ReadOnly => Stored::default(),
        }
    }

    /// Records a change that this process has made to the store.
    pub(super) fn on_written(&mut self, change: impl FnOnce(&mut Stored)) {
        if let Store::Writable(stored) = &mut self.store {
            change(stored);
        }
    }

    /// Records that a checkpoint was written together with these gaps.
    pub(super) fn on_saved(&mut self, written: Stored, gaps: &[Gap]) {
        if let Store::Writable(stored) = &mut self.store {
            self.unstored.retain(|gap| !gaps.contains(gap));
            **stored = written;
            self.write_failure = None;
        }
    }

    /// Records that the store refuses a change. A process that read the slot before
    /// this one may then have failed to record that, which explains a slot that was read beyond its record.
    pub(super) fn on_refused(&mut self, reason: String) {
        self.write_failure = Some(reason);
        for gap in &mut self.unstored {
            gap.is_tentative |= gap.was_read && gap.moved_from.is_some() && gap.result.is_none();
        }
    }

    /// Returns an unused id for a gap that is detected at this time, in Unix milliseconds.
    pub(super) fn allocate_id(&mut self, time: i64) -> u64 {
        let unverified = self.stored().and_then(|it| it.gaps.unverified.as_ref());
        let ids = self.gaps().chain(unverified).map(|gap| gap.id);
        self.last_id = (ids.fold(self.last_id, u64::max) + 1).max(time.unsigned_abs() / 1000);
        self.last_id
    }

    /// Adds a gap, or replaces the one with the same id.
    pub(super) fn put(&mut self, gap: Gap) {
        self.unstored.retain(|open| open.id != gap.id);
        self.unstored.push(gap);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn comment(ids: &[u64]) -> Stored {
        let mut stored = Stored::default();
        stored.gaps.open = ids
            .iter()
            .map(|&id| Gap {
                id,
                ..Gap::default()
            })
            .collect();
        stored
    }

    fn ids(ledger: &OpenGaps) -> Vec<u64> {
        ledger.gaps().map(|gap| gap.id).collect()
    }

    #[test]
    fn read_only_comment_is_taken_over_once() {
        let mut ledger = OpenGaps::default();
        ledger.load(comment(&[1]), false);
        assert_eq!(ids(&ledger), [1]);
        ledger.unstored.clear();
        ledger.on_written(|stored| *stored = comment(&[1]));
        ledger.load(comment(&[1]), false);
        assert_eq!(ledger.gaps().count(), 0);
    }

    #[test]
    fn gaps_survive_the_loss_of_write_access_during_a_save() {
        let mut ledger = OpenGaps::default();
        ledger.load(comment(&[1]), true);
        let saved = comment(&[2]).gaps.ledger.open;
        ledger.put(saved[0].clone());
        ledger.load(comment(&[1]), false);
        ledger.on_saved(comment(&[1, 2]), &saved);
        assert!(ledger.is_read_only());
        assert_eq!(ids(&ledger), [1, 2]);
    }
}
