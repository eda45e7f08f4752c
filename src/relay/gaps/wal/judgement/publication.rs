//! Judges a change to the publication: can it have hidden events?
//!
//! PostgreSQL keeps only the current state of a publication, with the transaction and the command
//! that wrote each part of it.

use std::collections::HashSet;

use super::SuspicionLevel;
use crate::model::Xid;
use crate::relay::gaps::ledger::GapBoundary;
use crate::source::postgres::{ObservedPublication, PublicationFingerprint};

/// What a change to the publication shows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum PublicationReason {
    /// A check found the outboxes unpublished.
    FoundUnpublished,
    /// The first command of a transaction created the publication or an outbox's entry, so an earlier
    /// transaction had removed it.
    RemovedEarlier,
    /// The transaction ran more writing commands than its changes to the publication need, and created
    /// or altered nothing else, as with `DROP TABLE outbox`, an `INSERT` and `ADD TABLE outbox`.
    RoomForInsert,
    /// It shows no bypass. It may still have hidden one, because the states in between leave no trace.
    Altered,
}

#[derive(Debug)]
pub(crate) struct PublicationChange {
    reason: PublicationReason,
    /// The OIDs of the affected outboxes, or an empty list if all are affected.
    pub(crate) tables: Vec<u32>,
}

impl PublicationChange {
    pub(crate) const fn suspicion(&self) -> SuspicionLevel {
        match self.reason {
            PublicationReason::FoundUnpublished
            | PublicationReason::RemovedEarlier
            | PublicationReason::RoomForInsert => SuspicionLevel::Definite,
            PublicationReason::Altered => SuspicionLevel::Tentative,
        }
    }
}

/// Judges the changes since a mark, at which the publication had the fingerprint `known`. `removed`
/// is the number of members that it has lost since.
pub(crate) fn judge_publication(
    known: Option<&PublicationFingerprint>,
    since: &GapBoundary,
    now: &ObservedPublication,
    removed: u32,
    next_xid: Xid,
) -> Option<PublicationChange> {
    let is_recent = |xmin| since.may_precede_row(xmin, next_xid);
    let has_other_entries = known.is_none_or(|known| known.entries != now.fingerprint.entries);
    let entries = now.entries.iter().copied();
    let new_entries = entries.filter(|(_, xid)| has_other_entries && is_recent(*xid));
    let (mut tables, entry_xids): (Vec<u32>, HashSet<u32>) = new_entries.unzip();

    let changes = Changes {
        now,
        is_row_changed: known.map_or(is_recent(now.changed_by), |known| {
            known.publication != now.fingerprint.publication
        }),
        is_created: is_created(known, now),
        entry_xids,
        removed,
    };
    if changes.is_row_changed {
        tables.clear();
    } else if tables.is_empty() {
        return None;
    }

    let reason = if known.is_some_and(|known| known.is_interrupted) {
        PublicationReason::FoundUnpublished
    } else if changes.follow_a_removal() {
        PublicationReason::RemovedEarlier
    } else if changes.leave_room_for_insert() {
        PublicationReason::RoomForInsert
    } else {
        PublicationReason::Altered
    };

    tables.sort_unstable();
    tables.dedup();
    Some(PublicationChange { reason, tables })
}

/// Returns whether this is a new publication with the name of the known one.
fn is_created(known: Option<&PublicationFingerprint>, now: &ObservedPublication) -> bool {
    if let Some(known) = known {
        return known.publication.0 != now.fingerprint.publication.0;
    }

    // Without entries, only the loss of the stored fingerprint shows a new publication.
    (now.may_alter || !now.entries.is_empty())
        && now.entries.iter().all(|(_, xid)| *xid == now.changed_by)
}

/// The catalog rows that were written since the mark.
struct Changes<'o> {
    now: &'o ObservedPublication,
    /// Whether the publication's own row is among them.
    is_row_changed: bool,
    is_created: bool,
    /// The transactions that wrote the outboxes' entries.
    entry_xids: HashSet<u32>,
    removed: u32,
}

impl Changes<'_> {
    /// Returns each transaction that wrote entries, with its first and last command that did.
    fn entry_commands(&self) -> impl Iterator<Item = (u32, u32, u32)> {
        let commands = self.now.commands.iter().copied();
        commands.filter(|(xid, ..)| self.entry_xids.contains(xid))
    }

    fn follow_a_removal(&self) -> bool {
        let is_row_first = self.is_row_changed && self.is_created && self.now.changed_after == 0;
        is_row_first || self.entry_commands().any(|(_, first, _)| first == 0)
    }

    fn leave_room_for_insert(&self) -> bool {
        let now = self.now;
        let mut entries = self.entry_commands();
        if entries.any(|(xid, _, last)| self.has_spare_command(xid, last)) {
            return true;
        }

        // A new publication's entries show when it was complete, even if it got an owner afterwards.
        let is_judged_by_entries = self.is_created && self.entry_xids.contains(&now.changed_by);
        self.is_row_changed
            && !is_judged_by_entries
            && self.has_spare_command(now.changed_by, now.changed_after)
    }

    /// Replacing a catalog row takes one command. Hiding an insert takes a second one, so a
    /// transaction with no more commands than rows has hidden none of its own.
    fn has_spare_command(&self, xid: u32, commands: u32) -> bool {
        let Some(writes) = self.now.writes.iter().find(|writes| writes.xid == xid) else {
            return false;
        };

        // Dropping the publication, or altering it twice, needs one more.
        let has_written_row = self.is_created || self.is_row_changed && xid == self.now.changed_by;
        let explained = writes.publication_rows + self.removed + u32::from(has_written_row);
        !writes.is_migration && commands > explained
    }
}

/// Returns the transactions whose catalog rows [`judge_publication`] needs.
pub(crate) fn long_changes(now: &ObservedPublication) -> impl Iterator<Item = u32> {
    let entries = now.commands.iter().map(|&(xid, _, last)| (xid, last));
    let changes = entries.chain([(now.changed_by, now.changed_after)]);
    changes.filter_map(|(xid, commands)| (commands > 1).then_some(xid))
}
