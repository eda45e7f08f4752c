//! Maps each connector to a partition, whose owner is the connector's preferred replica.
//!
//! Hashing the names alone could put most connectors on one replica. Instead, there are as many
//! *seats* as connectors, dealt to the partitions in turn, and a hash only decides who gets which
//! seat. Unlike a rank among the names, that keeps most seats when a connector comes or goes.

use std::collections::{BTreeMap, BTreeSet};

use crate::sink::partition_of;

/// Returns the partition of each connector. Replicas of different releases must agree on it.
pub(super) fn map_to_partitions<'n>(
    names: &BTreeSet<&'n str>,
    partitions: usize,
) -> BTreeMap<&'n str, usize> {
    let mut pairs = Vec::new();
    for name in names {
        let seats = 0..names.len();
        pairs.extend(seats.map(|seat| (hash(&format!("{seat} {name}")), *name, seat)));
    }
    pairs.sort_unstable();

    let mut taken = BTreeSet::new();
    let mut mapping = BTreeMap::new();
    for (_, name, seat) in pairs {
        if !mapping.contains_key(name) && taken.insert(seat) {
            mapping.insert(name, seat % partitions.max(1));
        }
    }
    mapping
}

/// Returns Kafka's hash of a key, which never changes.
pub(super) fn hash(text: &str) -> u32 {
    partition_of(text.as_bytes(), 1 << 31).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the replica of each connector, if three are dealt the partitions in turn.
    fn place(names: &[String], partitions: usize) -> BTreeMap<&str, usize> {
        let names = names.iter().map(String::as_str).collect();
        let mapping = map_to_partitions(&names, partitions).into_iter();
        BTreeMap::from_iter(mapping.map(|(name, partition)| (name, partition % 3)))
    }

    fn random_names(seed: u64, count: usize) -> Vec<String> {
        let mut random = fastrand::Rng::with_seed(seed);
        Vec::from_iter((0..count).map(|_| format!("outbox-{}", random.u64(..))))
    }

    #[test]
    fn no_replica_of_three_gets_more_than_half() {
        for partitions in 2..=64 {
            let names = random_names(partitions as u64, 30);
            let placement = place(&names, partitions);
            assert_eq!(placement.len(), 30);
            for replica in 0..3 {
                let count = placement.values().filter(|owner| **owner == replica);
                assert!(count.count() <= 15, "{partitions} partitions");
            }
        }
    }

    #[test]
    fn new_connector_moves_few_others() {
        let mut moves = 0;
        for seed in 0..50 {
            let names = random_names(seed, 31);
            let after = place(&names, 25);
            let before = place(&names[..30], 25).into_iter();
            moves += before.filter(|(name, owner)| after[name] != *owner).count();
        }
        assert!(moves <= 50 * 3, "{moves}");
    }
}
