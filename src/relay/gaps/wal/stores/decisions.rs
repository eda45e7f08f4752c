//! What commands have decided about a state. It still holds after the slot's reader has replaced that.

use serde::{Deserialize, Serialize};

use crate::model::PauseRequest;
use crate::relay::gaps::ledger::{Dismissal, Gap, Skipped};
use crate::relay::gaps::wal::stored::CommentGaps;

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Decisions {
    /// The id and the end of each closed gap, and the reason if it was closed without proof.
    closed: Vec<(u64, u32, Option<Dismissal>)>,
    skipped: Vec<Skipped>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pause: Option<PauseRequest>,
}

impl Decisions {
    pub(super) fn between(before: &CommentGaps, after: &CommentGaps) -> Self {
        let is_closed = |gap: &&Gap| after.all().all(|open| open.id != gap.id);
        let closed = before.all().filter(is_closed).map(|gap| {
            let dismissal = after
                .dismissed
                .iter()
                .find(|dismissal| dismissal.id == gap.id);
            (gap.id, gap.until_xid, dismissal.cloned())
        });

        let mut skipped = after.skipped.clone();
        skipped.retain(|skip| !before.skipped.contains(skip));
        Self {
            closed: closed.collect(),
            skipped,
            pause: after.pause,
        }
    }

    /// A gap that has been extended since, or is still growing, stays open.
    pub(super) fn apply(self, ledger: &mut CommentGaps) {
        ledger.pause = ledger.pause.max(self.pause);

        for (id, until_xid, dismissal) in self.closed {
            let is_unchanged =
                |gap: &Gap| gap.id == id && gap.until_xid == until_xid && gap.ongoing.is_none();
            if ledger.all().any(is_unchanged) {
                match dismissal {
                    Some(dismissal) => ledger.dismiss(dismissal),
                    None => ledger.close(id),
                };
            }
        }

        for skip in &self.skipped {
            if !ledger
                .skipped
                .iter()
                .any(|known| known.has_subject_of(skip))
            {
                ledger.add_skip(skip);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ledger(gaps: &[(u64, u32)]) -> CommentGaps {
        let mut ledger = CommentGaps::default();
        for &(id, until_xid) in gaps {
            ledger.put(&Gap {
                id,
                until_xid,
                ..Gap::default()
            });
        }
        ledger
    }

    #[test]
    fn later_state_gets_the_skips_and_the_pause_and_keeps_new_and_extended_gaps() {
        let mut amended = ledger(&[]);
        amended.add_skip(&Skipped::default());
        amended.pause = Some(PauseRequest::after(None, true));
        let mut later = ledger(&[(1, 10), (2, 21), (3, 30)]);

        Decisions::between(&ledger(&[(1, 10), (2, 20)]), &amended).apply(&mut later);

        assert_eq!(Vec::from_iter(later.all().map(|gap| gap.id)), [2, 3]);
        assert_eq!(later.skipped, amended.skipped);
        assert_eq!(later.pause, amended.pause);
    }
}
