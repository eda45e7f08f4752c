//! The rule that bounds the load on the database: without a backlog, work that is repeated waits
//! for a multiple of what it has cost.
//!
//! The cost is the time that the server has spent. Neither the network's round trip counts, nor a
//! single slow run, which has probably waited for a lock.

use std::time::{Duration, Instant};

use crate::model::scale_interval;

/// The time that needs no pause. A query that uses an index takes less.
const FREE_TIME: Duration = Duration::from_millis(4);

/// The cost of one kind of work, and the pause that follows from it.
#[derive(Debug, Clone, Copy)]
pub(super) struct Pace {
    /// The pause as a multiple of the cost.
    factor: u32,
    max_pause: Duration,
    /// The cost and the end of the last run.
    last_run: Option<(Duration, Instant)>,
    pause: Duration,
}

impl Pace {
    /// Polls get 4% of a server's core. Their pause alone never makes an event late.
    pub(super) const POLLS: Self = Self::new(24, Duration::from_secs(30));
    /// Counts and searches get 1% each.
    pub(super) const UPKEEP: Self = Self::new(100, Duration::from_secs(300));

    const fn new(factor: u32, max_pause: Duration) -> Self {
        Self {
            factor,
            max_pause,
            last_run: None,
            pause: Duration::ZERO,
        }
    }

    /// Records a run, of which `network_time` was not spent in the server.
    pub(super) fn record(&mut self, started: Instant, ended: Instant, network_time: Duration) {
        let duration = ended.saturating_duration_since(started);
        let cost = duration.saturating_sub(network_time.saturating_add(FREE_TIME));

        let previous = self.last_run.replace((cost, ended));
        let lasting_cost = previous.map_or(Duration::ZERO, |(previous, _)| previous.min(cost));
        self.pause = scale_interval(self.max_pause.min(lasting_cost * self.factor));
    }

    pub(super) const fn pause(&self) -> Duration {
        self.pause
    }

    /// Returns whether the last run was slow, but not the one before it.
    pub(super) fn is_unconfirmed(&self) -> bool {
        self.pause.is_zero() && self.last_run.is_some_and(|(cost, _)| !cost.is_zero())
    }

    pub(super) fn is_due(&self, now: Instant) -> bool {
        self.last_run
            .is_none_or(|(_, ended)| now >= ended + self.pause)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::is_late;

    fn pause_after(runs: &[u64], round_trip: u64) -> Duration {
        let mut pace = Pace::POLLS;
        let start = Instant::now();
        for millis in runs {
            let end = start + Duration::from_millis(*millis);
            pace.record(start, end, Duration::from_millis(round_trip));
        }
        pace.pause()
    }

    #[test]
    fn only_lasting_work_in_the_server_causes_a_pause() {
        for (case, runs, round_trip, expected) in [
            ("an index", [2, 2], 0, 0),
            ("a distant server", [82, 82], 80, 0),
            ("a wait for a lock", [2, 9000], 0, 0),
            ("a new index", [9000, 2], 0, 0),
            ("a scan", [104, 104], 0, 2400),
            ("a scan on a distant server", [184, 9000], 80, 2400),
        ] {
            let pause = pause_after(&runs, round_trip);
            assert_eq!(pause.as_millis(), expected, "{case}");
        }
    }

    #[test]
    fn pause_between_slow_polls_makes_no_event_late() {
        let both_polls = Duration::from_secs(18);
        assert!(!is_late(pause_after(&[9000, 9000], 0) + both_polls));
    }
}
