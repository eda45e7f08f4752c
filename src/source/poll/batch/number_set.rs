//! A set of mostly consecutive numbers.

use std::collections::BTreeMap;

/// A set of row numbers. Most are consecutive, so only the first and last of each run are stored.
#[derive(Debug, Default)]
pub(super) struct NumberSet {
    runs: BTreeMap<i64, i64>,
    count: usize,
}

impl NumberSet {
    /// Returns the run that contains this number.
    fn run(&self, number: i64) -> Option<(i64, i64)> {
        let run = self.runs.range(..=number).next_back();
        run.map(|(first, last)| (*first, *last))
            .filter(|(_, last)| number <= *last)
    }

    pub(super) fn contains(&self, number: i64) -> bool {
        self.run(number).is_some()
    }

    pub(super) fn len(&self) -> usize {
        self.count
    }

    /// Returns the first and last number of each run that has at least the given length.
    pub(super) fn runs_with_min_len(&self, min_len: u64) -> impl Iterator<Item = (i64, i64)> {
        let runs = self.runs.iter().map(|(first, last)| (*first, *last));
        runs.filter(move |(first, last)| first.abs_diff(*last) >= min_len - 1)
    }

    pub(super) fn insert(&mut self, number: i64) {
        // Fast path: the number almost always extends the last run.
        if let Some(mut last) = self.runs.last_entry()
            && last.get().checked_add(1) == Some(number)
        {
            last.insert(number);
            self.count += 1;
            return;
        }
        if self.contains(number) {
            return;
        }
        self.count += 1;
        let before = number.checked_sub(1).and_then(|before| self.run(before));
        let after = number.checked_add(1);
        let last = after.and_then(|after| self.runs.remove(&after));
        let first = before.map_or(number, |(first, _)| first);
        self.runs.insert(first, last.unwrap_or(number));
    }

    pub(super) fn remove(&mut self, number: i64) {
        let Some((first, last)) = self.run(number) else {
            return;
        };
        self.count -= 1;
        self.runs.remove(&first);
        if first < number {
            self.runs.insert(first, number - 1);
        }
        if number < last {
            self.runs.insert(number + 1, last);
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
