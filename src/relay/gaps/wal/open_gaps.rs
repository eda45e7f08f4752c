//! The open gaps of a connector, of which the publication's comment holds as many as it can.

use super::store::Stored;
use crate::relay::gaps::ledger::Gap;

/// What this process can do with the publication's comment.
#[derive(Debug, Default)]
enum Comment {
    /// The publication has not been seen yet.
    #[default]
    Unread,
    /// The role cannot write it, so the process keeps all gaps itself.
    ReadOnly,
    /// The role can write it. This is its content as last read or written.
    Writable(Box<Stored>),
}

#[derive(Debug, Default)]
pub(super) struct OpenGaps {
    comment: Comment,
    /// Gaps that are not in the comment, or are newer than their versions there.
    pub(super) unstored: Vec<Gap>,
    /// The unverified period that the role could not store.
    pub(super) unverified: Option<Gap>,
    /// The reason why the comment cannot be written.
    pub(super) write_failure: Option<String>,
    /// The highest id that this process has given to a gap.
    last_id: u64,
}

impl OpenGaps {
    /// Returns the comment's content if the role can write it.
    pub(super) fn stored(&self) -> Option<&Stored> {
        match &self.comment {
            Comment::Writable(stored) => Some(stored),
            Comment::Unread | Comment::ReadOnly => None,
        }
    }

    pub(super) fn can_store(&self) -> bool {
        self.stored().is_some()
    }

    pub(super) fn is_read_only(&self) -> bool {
        matches!(self.comment, Comment::ReadOnly)
    }

    pub(super) fn gaps(&self) -> impl Iterator<Item = &Gap> {
        let is_current = |gap: &&Gap| self.unstored.iter().all(|newer| newer.id != gap.id);
        let stored = self.stored().into_iter().flat_map(|it| &it.gaps.open);
        stored.filter(is_current).chain(&self.unstored)
    }

    /// Takes over the comment as it is now, and returns its previous content.
    pub(super) fn load(&mut self, stored: Stored, may_alter: bool) -> Stored {
        if !may_alter {
            let reason = "the role does not own the publication; make it the owner, or a member of the owner";
            self.write_failure = Some(reason.to_owned());
        } else if self.is_read_only() {
            self.write_failure = None;
        }

        let is_erased =
            self.stored().is_some_and(Stored::has_checkpoint) && !stored.has_checkpoint();
        if !may_alter || is_erased {
            self.unstored = self.gaps().cloned().collect();
        }
        let next = match self.comment {
            _ if may_alter => Comment::Writable(Box::new(stored)),
            Comment::Unread => {
                // Only once, or they would open again after this process has closed them.
                self.unstored.extend(stored.gaps.ledger.open);
                Comment::ReadOnly
            }
            Comment::ReadOnly | Comment::Writable(_) => Comment::ReadOnly,
        };
        match std::mem::replace(&mut self.comment, next) {
            Comment::Writable(previous) => *previous,
            Comment::Unread | Comment::ReadOnly => Stored::default(),
        }
    }

    /// Records a change that this process has made to the comment.
    pub(super) fn on_written(&mut self, change: impl FnOnce(&mut Stored)) {
        if let Comment::Writable(stored) = &mut self.comment {
            change(stored);
        }
    }

    /// Records that a checkpoint was written together with these gaps.
    pub(super) fn on_saved(&mut self, written: Stored, gaps: &[Gap]) {
        if let Comment::Writable(stored) = &mut self.comment {
            self.unstored.retain(|gap| !gaps.contains(gap));
            **stored = written;
            self.write_failure = None;
        }
    }

    /// Records that the server refuses to change the comment. A process that read the slot before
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
