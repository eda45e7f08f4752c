//! Judges each resumption by the transactions' IDs alone, without positions or GTIDs.

use std::collections::BTreeSet;

use super::server::{Commit, Server, Write};
use crate::model::Timestamp;
use crate::source::changes::{LogGap, Suspicion};

/// The time that an audit adds before a period, in seconds. Only a suspicion may rely on it.
const AUDIT_MARGIN: u32 = 14 * 3600;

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

    /// Checks what the snapshot and the binlog supply, and returns the events that they miss.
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
        missing
    }
}

/// Returns whether the audit for a gap or a suspicion looks for an event. A gap that the settings
/// accept counts only for deleted rows, because a snapshot must send the others.
pub(super) fn is_covered(
    commit: &Commit,
    gap: Option<&LogGap>,
    suspicion: Option<&Suspicion>,
) -> bool {
    let covers = |since: Option<Timestamp>, margin: u32| {
        since.is_none_or(|since| since.unix_micros() / 1_000_000 <= (commit.time + margin).into())
    };

    let gap = gap.filter(|gap| !gap.is_accepted || commit.write == Write::DeletedEvent);
    gap.is_some_and(|gap| covers(gap.obstacle.since, 0))
        || suspicion.is_some_and(|suspicion| covers(suspicion.since, AUDIT_MARGIN))
}
