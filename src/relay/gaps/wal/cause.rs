//! Decides whether a change to the slot or the publication can have hidden events.
//!
//! PostgreSQL keeps only the current state of a publication, with the transaction and the command
//! that wrote each part of it. A change shows a bypass in three cases:
//!
//! - A check found the outbox unpublished.
//! - The first command of a transaction created the publication or the outbox's entry, so an earlier
//!   transaction had removed it.
//! - The transaction ran more writing commands than its changes to the publication need, and created
//!   or altered nothing else, as with `DROP TABLE outbox`, an `INSERT` and `ADD TABLE outbox`.

use std::collections::HashSet;

use crate::source::postgres::{
    Observation, ObservedPublication, ObservedSlot, PublicationFingerprint, SlotRecord,
};

/// How strongly a change suggests that events were missed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SuspicionLevel {
    /// The change has an ordinary explanation that cannot be verified.
    Tentative,
    Definite,
}

/// Judges a slot that is about to be read against the last record of it.
pub(super) fn slot_change(
    known: &SlotRecord,
    slot: &ObservedSlot,
    now: &Observation,
) -> Option<SuspicionLevel> {
    let has_advanced = slot.confirmed > known.confirmed;
    let is_unread = now.reads.transactions == 0;
    let is_definite = if known.reads.system != now.reads.system {
        true
    } else if slot.confirmed == known.confirmed {
        return None;
    } else if known.reads.since == now.reads.since {
        // A new slot has new statistics.
        has_advanced && (is_unread || now.reads.transactions < known.reads.transactions)
    } else if let Some(recovery_end) = now.recovery_end {
        // A slot that survived a crash or a failover is at or before the end of recovery.
        slot.confirmed > recovery_end
    } else if is_unread && !slot.is_synced && !has_advanced {
        // After a failover, a new slot can be behind the old one.
        return Some(SuspicionLevel::Tentative);
    } else {
        is_unread && !slot.is_synced
    };
    // A running process records its position rarely, so the slot is normally ahead after a crash.
    match has_advanced {
        _ if is_definite => Some(SuspicionLevel::Definite),
        true if known.is_last => Some(SuspicionLevel::Definite),
        true => Some(SuspicionLevel::Tentative),
        false => None,
    }
}

/// Judges the publication against its last fingerprint, if any. Also returns the affected outboxes,
/// or an empty list if all are affected. `is_recent` says whether a transaction id may belong to
/// the period since then, and `removed` is the number of members that it has lost in that period.
///
/// A change is definite only if it shows a bypass. Any other may still have hidden one, because
/// PostgreSQL keeps no trace of the states in between.
pub(super) fn publication_change(
    known: Option<&PublicationFingerprint>,
    now: &ObservedPublication,
    removed: u32,
    is_recent: impl Fn(u32) -> bool,
) -> Option<(SuspicionLevel, Vec<u32>)> {
    let current = &now.fingerprint;
    let has_other_entries = known.is_none_or(|known| known.entries != current.entries);
    let entries = now.entries.iter();
    let entries = entries.filter(|(_, xid)| has_other_entries && is_recent(*xid));
    let (mut tables, xids): (Vec<u32>, HashSet<u32>) = entries.copied().unzip();
    let (is_row_changed, is_created) = match known {
        Some(known) => (
            known.publication != current.publication,
            known.publication.0 != current.publication.0,
        ),
        None => (
            is_recent(now.changed_by),
            // Without entries, only the loss of the stored fingerprint shows a new publication.
            (now.may_alter || !now.entries.is_empty())
                && now.entries.iter().all(|(_, xid)| *xid == now.changed_by),
        ),
    };
    if !is_row_changed && tables.is_empty() {
        return None;
    }
    // Replacing a catalog row takes one command. Hiding an insert takes a second one, so a
    // transaction with no more commands than rows has hidden none of its own.
    let has_room_for_insert = |xid: u32, commands: u32| {
        let writes = now.writes.iter().find(|it| it.xid == xid);
        // A transaction that alters the publication twice also needs a command in between.
        let is_altered = is_row_changed && !is_created && xid == now.changed_by;
        let explained = |rows| rows + removed + u32::from(is_created || is_altered);
        writes.is_some_and(|it| !it.is_migration && commands > explained(it.publication_rows))
    };
    // If a row was created by a transaction's first command, an earlier one committed its removal.
    // A new publication's entries show when it was complete, even if it was given an owner afterwards.
    let is_judged_by_entries = is_created && xids.contains(&now.changed_by);
    let is_row_bypassed = is_row_changed
        && (is_created && now.changed_after == 0
            || !is_judged_by_entries && has_room_for_insert(now.changed_by, now.changed_after));
    let is_entry_bypassed = now.commands.iter().any(|&(xid, first, last)| {
        xids.contains(&xid) && (first == 0 || has_room_for_insert(xid, last))
    });
    let is_interrupted = known.is_some_and(|known| known.is_interrupted);
    let suspicion = match is_interrupted || is_row_bypassed || is_entry_bypassed {
        true => SuspicionLevel::Definite,
        false => SuspicionLevel::Tentative,
    };

    if is_row_changed {
        tables.clear();
    }
    tables.sort_unstable();
    tables.dedup();
    Some((suspicion, tables))
}

/// Returns the transactions whose catalog rows [`publication_change`] needs.
pub(super) fn long_changes(now: &ObservedPublication) -> impl Iterator<Item = u32> {
    let entries = now.commands.iter().map(|&(xid, _, last)| (xid, last));
    let changes = entries.chain([(now.changed_by, now.changed_after)]);
    changes.filter_map(|(xid, commands)| (commands > 1).then_some(xid))
}
