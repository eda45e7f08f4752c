//! A set of mostly consecutive numbers.

use rangemap::RangeInclusiveSet;

/// A set of row numbers. Most are consecutive, so only the first and last of each run are stored.
#[derive(Debug, Default)]
pub(super) struct NumberSet {
    runs: RangeInclusiveSet<i64>,
    count: usize,
}

impl NumberSet {
    pub(super) fn contains(&self, number: i64) -> bool {
        self.runs.contains(&number)
    }

    pub(super) fn len(&self) -> usize {
        self.count
    }

    /// Returns the first and last number of each run that has at least the given length.
    pub(super) fn runs_with_min_len(&self, min_len: u64) -> impl Iterator<Item = (i64, i64)> {
        let runs = self.runs.iter().map(|run| (*run.start(), *run.end()));
        runs.filter(move |(first, last)| first.abs_diff(*last) >= min_len - 1)
    }

    pub(super) fn insert(&mut self, number: i64) {
        if !self.contains(number) {
            self.runs.insert(number..=number);
            self.count += 1;
        }
    }

    pub(super) fn remove(&mut self, number: i64) {
        if self.contains(number) {
            self.runs.remove(number..=number);
            self.count -= 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn matches_btree_set_under_random_operations() {
        let (mut numbers, mut expected) = (NumberSet::default(), std::collections::BTreeSet::new());
        let mut random = fastrand::Rng::with_seed(1);
        for _ in 0..2000 {
            let number = random.i64(0..30);
            match random.bool() {
                true => {
                    numbers.insert(number);
                    expected.insert(number);
                }
                false => {
                    numbers.remove(number);
                    expected.remove(&number);
                }
            }
            let all: Vec<i64> = numbers
                .runs_with_min_len(1)
                .flat_map(|(first, last)| first..=last)
                .collect();
            assert_eq!(all, expected.iter().copied().collect::<Vec<_>>());
            assert_eq!(numbers.len(), expected.len());
            let runs: Vec<_> = numbers.runs_with_min_len(1).collect();
            assert!(runs.windows(2).all(|pair| pair[0].1 + 1 < pair[1].0));
        }
    }

    #[test]
    fn handles_minimum_and_maximum_values() {
        let mut numbers = NumberSet::default();
        for number in [i64::MIN, i64::MAX, i64::MAX - 1] {
            numbers.insert(number);
        }
        assert_eq!(
            numbers.runs_with_min_len(2).collect::<Vec<_>>(),
            [(i64::MAX - 1, i64::MAX)]
        );
        numbers.remove(i64::MAX);
        numbers.remove(i64::MIN);
        assert_eq!(
            numbers.runs_with_min_len(1).collect::<Vec<_>>(),
            [(i64::MAX - 1, i64::MAX - 1)]
        );
    }
}
