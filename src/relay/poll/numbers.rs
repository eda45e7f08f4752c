use std::collections::BTreeMap;

/// A set of rows' numbers. As most of them follow one another, it keeps the first and the last of each run.
#[derive(Debug, Default)]
pub(super) struct Numbers {
    runs: BTreeMap<i64, i64>,
    count: usize,
}

impl Numbers {
    /// The run that has this number.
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

    /// The runs of at least so many numbers: the first and the last of each.
    pub(super) fn runs_of(&self, least: u64) -> impl Iterator<Item = (i64, i64)> {
        let runs = self.runs.iter().map(|(first, last)| (*first, *last));
        runs.filter(move |(first, last)| first.abs_diff(*last) >= least - 1)
    }

    pub(super) fn insert(&mut self, number: i64) {
        // Nearly always the next one.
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
    fn it_has_what_was_put_in_and_not_taken_out() {
        let (mut numbers, mut expected) = (Numbers::default(), std::collections::BTreeSet::new());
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
                .runs_of(1)
                .flat_map(|(first, last)| first..=last)
                .collect();
            assert_eq!(all, expected.iter().copied().collect::<Vec<_>>());
            assert_eq!(numbers.len(), expected.len());
            let runs: Vec<_> = numbers.runs_of(1).collect();
            assert!(runs.windows(2).all(|pair| pair[0].1 + 1 < pair[1].0));
        }
    }

    #[test]
    fn the_ends_of_all_numbers_are_numbers_too() {
        let mut numbers = Numbers::default();
        for number in [i64::MIN, i64::MAX, i64::MAX - 1] {
            numbers.insert(number);
        }
        assert_eq!(
            numbers.runs_of(2).collect::<Vec<_>>(),
            [(i64::MAX - 1, i64::MAX)]
        );
        numbers.remove(i64::MAX);
        numbers.remove(i64::MIN);
        assert_eq!(
            numbers.runs_of(1).collect::<Vec<_>>(),
            [(i64::MAX - 1, i64::MAX - 1)]
        );
    }
}
