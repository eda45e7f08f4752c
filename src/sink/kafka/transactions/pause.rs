//! The pause between a commit and the next transaction.
//!
//! The coordinator confirms a commit before it has written the markers, and refuses the next
//! transaction until it has. librdkafka then waits a fixed 20 ms, so a short pause is faster than
//! none. The client does not report the refusal, and the markers take longer with replication, so
//! the pause is the one after which the first record has recently been delivered soonest.

use std::time::Duration;

const CANDIDATES: [Duration; 6] = [
    Duration::from_millis(2),
    Duration::from_millis(1),
    Duration::from_millis(4),
    Duration::from_millis(8),
    Duration::from_millis(16),
    Duration::ZERO,
];
/// The number of commits from one trial of a candidate to that of the next.
const TRIAL_INTERVAL: usize = 16;
/// The number of measurements that an average covers. Trials are rare, so each counts for more.
const USUAL_WINDOW: u32 = 16;
const TRIAL_WINDOW: u32 = 2;

#[derive(Debug, Default)]
pub(super) struct CommitPause {
    /// For each candidate, the average time from a commit to the next delivery.
    delays: [Option<Duration>; CANDIDATES.len()],
    commits: usize,
    /// The index of the candidate that was chosen last.
    chosen: usize,
    is_trial: bool,
}

impl CommitPause {
    /// Returns the pause for the next commit.
    pub(super) fn choose(&mut self) -> Duration {
        self.commits = self.commits.wrapping_add(1);
        let delays = self.delays.iter().enumerate();
        let delays = delays.filter_map(|(index, delay)| Some(((*delay)?, index)));
        let (shortest, best) = delays.min().unwrap_or((Duration::MAX, 0));
        let trial = self.commits / TRIAL_INTERVAL % CANDIDATES.len();
        // A pause that alone lasts longer than the best delay cannot improve on it.
        let is_due = self.commits.is_multiple_of(TRIAL_INTERVAL);
        self.is_trial = is_due && CANDIDATES.get(trial) < Some(&shortest);
        self.chosen = if self.is_trial { trial } else { best };
        CANDIDATES.get(self.chosen).copied().unwrap_or_default()
    }

    /// Records how long the first delivery took for a transaction that began when the pause ended.
    pub(super) fn record(&mut self, first_delivery: Duration) {
        let window = match self.is_trial {
            true => TRIAL_WINDOW,
            false => USUAL_WINDOW,
        };
        let chosen = CANDIDATES.iter().zip(&mut self.delays).nth(self.chosen);
        if let Some((pause, average)) = chosen {
            let delay = *pause + first_delivery;
            *average = Some((average.unwrap_or(delay) * (window - 1) + delay) / window);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs consecutive transactions, and returns the median of the later pauses in milliseconds.
    fn settle(pause: &mut CommitPause, marker_millis: u128, round_trip_millis: u64) -> u128 {
        let transact = |_| {
            let millis = pause.choose().as_millis();
            let backoff = if millis < marker_millis { 20 } else { 0 };
            pause.record(Duration::from_millis(backoff + round_trip_millis));
            millis
        };
        let mut pauses = (0..1200).map(transact).collect::<Vec<_>>().split_off(1100);
        pauses.sort_unstable();
        pauses[50]
    }

    #[test]
    fn pause_is_the_shortest_that_outlasts_the_markers() {
        for (marker_millis, expected) in [(1, 1), (2, 2), (3, 4), (7, 8), (12, 16)] {
            let chosen = settle(&mut CommitPause::default(), marker_millis, 3);
            assert_eq!(chosen, expected);
        }
    }

    #[test]
    fn there_is_no_pause_if_none_helps() {
        assert_eq!(settle(&mut CommitPause::default(), 0, 60), 0);
        assert_eq!(settle(&mut CommitPause::default(), 19, 3), 0);
    }

    #[test]
    fn pause_that_cannot_be_the_best_is_not_tried() {
        let mut pause = CommitPause::default();
        for _ in 0..600 {
            assert!(pause.choose() <= Duration::from_millis(4));
            pause.record(Duration::from_millis(3));
        }
    }

    #[test]
    fn pause_follows_a_change_of_the_brokers() {
        let mut pause = CommitPause::default();
        assert_eq!(settle(&mut pause, 7, 30), 8);
        assert_eq!(settle(&mut pause, 1, 3), 1);
        assert_eq!(settle(&mut pause, 12, 3), 16);
    }
}
