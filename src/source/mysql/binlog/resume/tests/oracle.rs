//! Judges each resumption by the transactions' IDs alone, without positions or GTIDs.

use std::collections::BTreeSet;

use super::server::{Commit, Server, Write};
use crate::model::Timestamp;
use crate::source::changes::LogGap;

/// The time that the printed repair adds at each end of a gap's period, in seconds.
const REPAIR_MARGIN: i64 = 3600;

#[derive(Default)]
pub(super) struct Oracle {
    /// The events that were delivered, that the connector need not send, or that a gap has covered.
    settled: BTreeSet<u32>,
    /// The events that the binlog has no reason to supply again.
    passed: BTreeSet<u32>,
    /// Whether an incident since the position was stored can justify a gap or a duplicate.
    is_disturbed: bool,
}

impl Oracle {
    pub(super) fn disturb(&mut self) {
        self.is_disturbed = true;
        self.passed.clear();
    }

    pub(super) fn on_position_found(&mut self) {
        self.is_disturbed = false;
    }

    pub(super) fn settle(&mut self, events: impl IntoIterator<Item = u32>) {
        self.settled.extend(events);
    }

    pub(super) fn pass(&mut self, events: impl IntoIterator<Item = u32>) {
        self.passed.extend(events);
    }

    /// Checks what the snapshot and the binlog supply, and returns the silently lost events.
    pub(super) fn judge(
        &mut self,
        server: &Server,
        gap: Option<&LogGap>,
        snapshot: &[u32],
        read: &[u32],
    ) -> Vec<Commit> {
        assert!(gap.is_none() || self.is_disturbed, "false gap: {gap:?}");
        assert!(
            !read.iter().any(|id| self.passed.contains(id)),
            "repeated: {read:?}"
        );

        let logged = Vec::from_iter(server.logged().iter().map(|commit| commit.id));
        let in_order = logged.iter().filter(|id| read.contains(id));
        assert!(
            in_order.eq(read),
            "{read:?} is not in the order of {logged:?}"
        );

        let mut missing = server.history.clone();
        missing.retain(|commit| commit.write != Write::Other && !self.settled.contains(&commit.id));
        missing.retain(|commit| !snapshot.contains(&commit.id) && !read.contains(&commit.id));
        self.settle(missing.iter().map(|commit| commit.id));

        // A gap does not excuse an event that can still be read.
        missing.retain(|commit| {
            logged.contains(&commit.id) || !gap.is_some_and(|gap| covers(gap, commit))
        });
        missing
    }
}

/// Returns whether a gap accounts for an event. Without an operator, only deleted ones count.
fn covers(gap: &LogGap, commit: &Commit) -> bool {
    let seconds = |time: Timestamp| time.unix_micros() / 1_000_000;
    let is_in_period = gap.obstacle.period.is_none_or(|(since, until)| {
        let period = seconds(since) - REPAIR_MARGIN..=seconds(until) + REPAIR_MARGIN;
        period.contains(&commit.time.into())
    });

    is_in_period && (!gap.is_accepted || commit.write == Write::DeletedEvent)
}
