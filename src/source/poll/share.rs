//! The part of a table that an instance has claimed.

use std::collections::BTreeSet;

use crate::model::RelationId;

/// The way instances divide a table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Sharing {
    /// A single instance owns the whole table.
    One,
    /// Each instance owns a subset of the keys.
    Keys,
    /// Each instance locks the rows that it reads.
    Rows,
}

/// The part of a table's keys that this session has claimed. The source holds the claim with locks
/// or a lease.
#[derive(Debug)]
pub struct Share {
    table: RelationId,
    sharing: Sharing,
    claimed: BTreeSet<i32>,
    /// Whether the session holds the table-wide lock that its mode requires: exclusive for
    /// [`Sharing::One`] and shared for [`Sharing::Keys`]. This keeps the two modes from running
    /// concurrently while a deployment switches between them.
    pub(in crate::source) holds_table_lock: bool,
}

impl Share {
    /// The number of parts, which is enough for any reasonable number of instances.
    pub(in crate::source) const PARTS: i32 = 64;

    pub(in crate::source) fn new(table: RelationId, sharing: Sharing) -> Self {
        Self {
            table,
            sharing,
            holds_table_lock: sharing == Sharing::Rows,
            claimed: match sharing {
                Sharing::One | Sharing::Keys => BTreeSet::new(),
                // Every instance reads the whole table, without a table-wide lock.
                Sharing::Rows => BTreeSet::from([0]),
            },
        }
    }

    /// Creates a share for inspecting the whole table without claiming any of it.
    pub fn unclaimed(table: RelationId) -> Self {
        Self::new(table, Sharing::One)
    }

    pub(in crate::source) const fn table(&self) -> RelationId {
        self.table
    }

    pub(in crate::source) fn shares_keys(&self) -> bool {
        self.sharing == Sharing::Keys
    }

    /// Returns the total number of parts.
    pub(in crate::source) const fn parts(&self) -> i32 {
        match self.sharing {
            Sharing::Keys => Self::PARTS,
            Sharing::One | Sharing::Rows => 1,
        }
    }

    /// Returns the fair number of parts per instance.
    fn fair_share(&self, instances: usize) -> usize {
        (self.parts() as usize).div_ceil(instances)
    }

    /// Returns the number of parts that this session has beyond its fair share.
    pub(in crate::source) fn surplus(&self, instances: usize) -> usize {
        self.claimed
            .len()
            .saturating_sub(self.fair_share(instances))
    }

    /// Selects the free parts that this session should try to claim.
    pub(in crate::source) fn parts_to_claim(
        &self,
        instances: usize,
        free: impl IntoIterator<Item = i32>,
    ) -> Vec<i32> {
        let free = free.into_iter().filter(|part| !self.claimed.contains(part));
        let mut free: Vec<i32> = free.collect();
        // Shuffle so that concurrent instances do not all try to claim the same parts.
        fastrand::shuffle(&mut free);
        free.truncate(
            self.fair_share(instances)
                .saturating_sub(self.claimed.len()),
        );
        free
    }

    /// Adds newly claimed parts.
    pub(in crate::source) fn add_parts(&mut self, parts: impl IntoIterator<Item = i32>) {
        self.claimed.extend(parts);
    }

    /// Removes `count` parts from the share and returns them.
    pub(in crate::source) fn remove_parts(&mut self, count: usize) -> Vec<i32> {
        let removed: Vec<i32> = self.claimed.iter().copied().take(count).collect();
        self.claimed.retain(|part| !removed.contains(part));
        removed
    }

    /// Returns the claimed key parts, or `None` if the share covers all keys.
    pub(in crate::source) fn key_parts(&self) -> Option<impl Iterator<Item = i32>> {
        let is_partial = self.sharing == Sharing::Keys && self.claimed.len() < Self::PARTS as usize;
        is_partial.then(|| self.claimed.iter().copied())
    }

    /// Returns whether this session has claimed no part of the table.
    pub fn is_empty(&self) -> bool {
        self.claimed.is_empty()
    }

    /// Returns the number of claimed parts.
    pub fn size(&self) -> usize {
        self.claimed.len()
    }

    /// Returns whether rows are locked individually.
    pub fn locks_rows(&self) -> bool {
        self.sharing == Sharing::Rows
    }
}
