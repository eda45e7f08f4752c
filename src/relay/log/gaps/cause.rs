//! Decides whether a change to the slot or the publication can have hidden events.

use crate::source::postgres::{
    Fingerprint, Observation, ObservedPublication, ObservedSlot, SlotRecord,
};

/// How strongly a change suggests that events were missed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Suspicion {
    /// The change has an ordinary explanation that cannot be verified.
    Tentative,
    Definite,
}

/// Judges a slot that is about to be read against the last record of it.
pub(super) fn slot_change(
    known: &SlotRecord,
    slot: &ObservedSlot,
    now: &Observation,
) -> Option<Suspicion> {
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
        return Some(Suspicion::Tentative);
    } else {
        is_unread && !slot.is_synced
    };
    // A running process records its position rarely, so the slot is normally ahead after a crash.
    match has_advanced {
        _ if is_definite => Some(Suspicion::Definite),
        true if known.is_last => Some(Suspicion::Definite),
        true => Some(Suspicion::Tentative),
        false => None,
    }
}

/// Judges the publication against its last fingerprint, if any. Also returns the affected outboxes,
/// or an empty list if all are affected. `is_recent` says whether a transaction id may belong to
/// the period since then.
pub(super) fn publication_change(
    known: Option<&Fingerprint>,
    now: &ObservedPublication,
    is_recent: impl Fn(u32) -> bool,
) -> Option<(Suspicion, Vec<u32>)> {
    let current = &now.fingerprint;
    let entries = now.entries.iter().filter(|(_, xid)| is_recent(*xid));
    let mut tables: Vec<u32> = entries.map(|(table, _)| *table).collect();
    tables.sort_unstable();
    tables.dedup();
    let has_new_entries =
        !tables.is_empty() && known.is_none_or(|known| known.entries != current.entries);
    let (is_row_changed, may_be_new_owner) = match known {
        Some(known) => (
            known.publication != current.publication,
            known.publication.0 == current.publication.0 && known.owner != current.owner,
        ),
        None => (is_recent(now.changed_by), now.comment.is_some()),
    };
    match (is_row_changed, has_new_entries) {
        (false, false) => None,
        (false, true) => Some((Suspicion::Definite, tables)),
        (true, false) if may_be_new_owner => Some((Suspicion::Tentative, Vec::new())),
        (true, _) => Some((Suspicion::Definite, Vec::new())),
    }
}
