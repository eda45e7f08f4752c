//! A row of the ledger, and what has been found for it.

use super::proof::Digest;
use crate::relay::event::ids::IdHash;

/// A row. The fields of its digest are inlined, so that the others fit into the padding.
#[derive(Debug, Clone, Copy)]
pub(super) struct RowEntry {
    pub(super) id: IdHash,
    pub(super) content: u32,
    pub(super) records: u8,
    flags: u8,
    /// Whether an unrouted row's key is not enough, so that a proof must have its values too.
    needs_values: bool,
    /// Whether the id is a primary key, which other tables and later rows can have too.
    pub(super) is_unrouted: bool,
}

/// A fact about a row. All but the first three concern unrouted tables.
#[derive(Clone, Copy)]
pub(super) enum Flag {
    Pending,
    DeadLetter,
    /// A record has its id, but matches no row.
    Stray,
    /// An insert has its key, but not its values.
    OtherValues,
    Updated,
    Deleted,
    /// A delete has followed the record that proved it.
    Withdrawn,
    /// Newer records than those being read have decided it.
    Settled,
}

impl RowEntry {
    pub(super) fn routed(Digest { id, content }: Digest) -> Self {
        Self {
            id,
            content,
            records: 0,
            flags: 0,
            needs_values: false,
            is_unrouted: false,
        }
    }

    pub(super) fn unrouted(digest: Digest, needs_values: bool) -> Self {
        Self {
            needs_values,
            is_unrouted: true,
            ..Self::routed(digest)
        }
    }

    pub(super) fn digest(&self) -> Digest {
        Digest {
            id: self.id,
            content: self.content,
        }
    }

    pub(super) fn has(&self, flag: Flag) -> bool {
        self.flags & (1 << flag as u8) != 0
    }

    pub(super) fn set(&mut self, flag: Flag, is_set: bool) {
        self.flags &= !(1 << flag as u8);
        self.flags |= u8::from(is_set) << flag as u8;
    }

    pub(super) fn is_absent(&self) -> bool {
        self.records == 0 && !self.has(Flag::Pending)
    }

    /// Returns whether a record with the row's key has the values that are required.
    pub(super) fn accepts(&self, has_values: bool) -> bool {
        has_values || !self.needs_values
    }

    /// Notes an insert with the row's key, and returns whether it can prove the row.
    pub(super) fn on_insert(&mut self, has_values: bool) -> bool {
        let is_accepted = self.accepts(has_values);
        if !is_accepted {
            self.set(Flag::OtherValues, true);
        }
        is_accepted
    }

    /// An update proves no insert, but it can explain why one has other values.
    pub(super) fn on_update(&mut self, has_values: bool) {
        self.set(Flag::Updated, true);
        if self.has(Flag::OtherValues) && self.accepts(has_values) {
            self.records = self.records.max(1);
        }
    }

    /// Forgets the earlier records, which were those of another row with this key.
    pub(super) fn on_delete(&mut self) {
        if std::mem::take(&mut self.records) > 0 {
            self.set(Flag::Withdrawn, true);
        }
        self.set(Flag::Deleted, true);
        self.set(Flag::OtherValues, false);
        self.set(Flag::Updated, false);
    }
}
