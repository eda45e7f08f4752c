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
    /// The configured way to divide the table.
    configured: Sharing,
    /// The current one. It is [`Sharing::One`] while instances that would divide keys assign whole
    /// tables instead.
    sharing: Sharing,
    claimed: BTreeSet<i32>,
    /// Whether the session holds the table-wide lock that its mode requires: exclusive for
    /// [`Sharing::One`] and shared for [`Sharing::Keys`]. This keeps the two modes from running
    /// concurrently while a deployment switches between them.
    pub(in crate::source) holds_table_lock: bool,
}

/// What the other instances have claimed of a table.
#[derive(Debug, Default)]
pub(in crate::source) struct OtherClaims {
    /// The IDs of those that poll the table.
    pub(in crate::source) instances: Vec<u64>,
    /// The number of those that divide its keys.
    pub(in crate::source) key_sharers: usize,
    /// Their parts, as bits. All are set if one of them owns the whole table.
    pub(in crate::source) parts: u64,
}

/// The change that would make a share fair.
#[derive(Debug, Default, PartialEq, Eq)]
pub(in crate::source) struct Adjustment {
    /// The free parts to claim.
    pub(in crate::source) claims: Vec<i32>,
    /// The number of parts to release.
    pub(in crate::source) surplus: usize,
}

impl Share {
    /// The number of parts, which is enough for any reasonable number of instances.
    pub(in crate::source) const PARTS: i32 = 64;

    pub(in crate::source) fn new(table: RelationId, sharing: Sharing) -> Self {
        Self {
            table,
            configured: sharing,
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

    pub(crate) const fn table(&self) -> RelationId {
        self.table
    }

    pub(in crate::source) fn shares_keys(&self) -> bool {
        self.sharing == Sharing::Keys
    }

    /// Returns whether this session and others each have some of the table's keys.
    pub(crate) fn is_partial(&self) -> bool {
        (1..self.parts() as usize).contains(&self.size())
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

    /// Returns the way to divide the table. With `by_table`, tables are not divided by key.
    fn intended_sharing(&self, by_table: bool) -> Sharing {
        match self.configured {
            Sharing::Keys if by_table => Sharing::One,
            configured => configured,
        }
    }

    /// Returns whether the share should [switch](Self::switch) and has released its parts for that.
    pub(in crate::source) fn can_switch(&self, by_table: bool) -> bool {
        self.is_empty() && self.sharing != self.intended_sharing(by_table)
    }

    /// Changes between dividing the table by key and assigning it as a whole.
    pub(in crate::source) fn switch(&mut self, by_table: bool) {
        self.sharing = self.intended_sharing(by_table);
    }

    /// Returns whether the share stays as it is, whatever other instances do.
    pub(in crate::source) fn is_settled(&self) -> bool {
        self.configured != Sharing::Keys && !self.is_empty()
    }

    /// Compares the share with the fair one for the instance with this ID.
    pub(in crate::source) fn plan(
        &self,
        by_table: bool,
        own_id: u64,
        others: Option<&OtherClaims>,
    ) -> Adjustment {
        let nobody = OtherClaims::default();
        let others = others.unwrap_or(&nobody);
        let outranks = |id: &u64| self.rank(*id) > self.rank(own_id);
        let is_for_other = by_table && others.instances.iter().any(outranks);
        if self.sharing != self.intended_sharing(by_table)
            || self.configured == Sharing::Keys && is_for_other
        {
            return Adjustment {
                claims: Vec::new(),
                surplus: self.size(),
            };
        }
        let instances = others.key_sharers + 1;
        let free = (0..self.parts()).filter(|part| others.parts & self.to_bits(&[*part]) == 0);
        Adjustment {
            claims: self.parts_to_claim(instances, free),
            surplus: self.surplus(instances),
        }
    }

    /// Returns an instance's priority for the whole table. An instance that joins or leaves thus
    /// moves only its own tables (rendezvous hashing). All versions must compute the same value.
    fn rank(&self, instance: u64) -> u64 {
        let mix = |value: u64| {
            let product = u128::from(value) * 0x9e37_79b9_7f4a_7c15;
            u64::try_from((product >> 64) ^ (product & u128::from(u64::MAX))).unwrap_or_default()
        };
        mix(mix(instance) ^ mix(u64::from(self.table.0)))
    }

    /// Returns the bits for these parts. A whole table has all bits, so it overlaps every key part.
    pub(in crate::source) fn to_bits<'p>(&self, parts: impl IntoIterator<Item = &'p i32>) -> u64 {
        let bits = |part: &i32| match self.shares_keys() {
            true => 1 << part,
            false => u64::MAX,
        };
        parts.into_iter().fold(0, |all, part| all | bits(part))
    }

    /// Returns the bits for the claimed parts.
    pub(in crate::source) fn part_bits(&self) -> u64 {
        self.to_bits(&self.claimed)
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

#[cfg(test)]
mod tests {
    use super::*;

    fn others(instances: &[u64], key_sharers: usize, parts: u64) -> OtherClaims {
        OtherClaims {
            instances: instances.to_vec(),
            key_sharers,
            parts,
        }
    }

    #[test]
    fn keys_are_divided_without_overlap() {
        let mut share = Share::new(RelationId(1), Sharing::Keys);
        let plan = share.plan(false, 1, Some(&others(&[2], 1, 0xffff)));
        assert_eq!((plan.claims.len(), plan.surplus), (32, 0));
        assert_eq!(share.to_bits(&plan.claims) & 0xffff, 0);
        share.add_parts(plan.claims);
        let plan = share.plan(false, 1, Some(&others(&[2, 3, 4], 3, 0xffff)));
        assert_eq!((plan.claims.len(), plan.surplus), (0, 16));
    }

    #[test]
    fn whole_table_is_not_claimed_while_any_key_is() {
        let share = Share::new(RelationId(1), Sharing::One);
        let claims = |parts| share.plan(false, 1, Some(&others(&[2], 1, parts))).claims;
        assert_eq!((claims(1 << 40), claims(0)), (vec![], vec![0]));
    }

    #[test]
    fn many_tables_are_spread_evenly_and_each_has_one_owner() {
        let instances = [4711, 4712, 4713];
        let mut counts = [0; 3];
        for table in (16_384..).step_by(12).take(900) {
            let mut share = Share::new(RelationId(table), Sharing::Keys);
            share.switch(true);
            let owners = (0..3).filter(|index| {
                let rest: Vec<u64> = instances
                    .into_iter()
                    .filter(|id| *id != instances[*index])
                    .collect();
                let plan = share.plan(true, instances[*index], Some(&others(&rest, 0, 0)));
                !plan.claims.is_empty()
            });
            let [owner] = owners.collect::<Vec<_>>().try_into().unwrap();
            counts[owner] += 1;
        }
        assert!(
            counts.iter().all(|count| (250..350).contains(count)),
            "{counts:?}"
        );
    }

    #[test]
    fn parts_are_released_before_the_division_changes() {
        let mut share = Share::new(RelationId(1), Sharing::Keys);
        share.add_parts(0..64);
        assert!(!share.can_switch(true));
        assert_eq!(share.plan(true, 1, None).surplus, 64);
        share.remove_parts(64);
        assert!(share.can_switch(true));
    }
}
