//! Backoff between polls of an idle table.

use std::time::{Duration, Instant};

use crate::source::poll::Polling;

/// The poll schedule of an outbox table. The interval grows with the time since the last new row.
#[derive(Debug)]
pub(super) struct PollBackoff {
    /// The minimum interval. Under load, it lets enough rows accumulate to make each poll cheap.
    min_interval: Duration,
    max_interval: Duration,
    last_row_at: Instant,
    /// Whether the table's trigger sends notifications of new rows, which makes polling
    /// unnecessary.
    is_notified: bool,
    next: Instant,
    /// The end of the pause for the last poll's cost, which a notification does not shorten.
    paused_until: Instant,
}

impl PollBackoff {
    /// The interval after a poll that found rows, if the table sends notifications.
    const NOTIFIED_INTERVAL: Duration = Duration::from_millis(3);

    pub(super) fn new(min_interval: Duration, max_interval: Duration, now: Instant) -> Self {
        Self {
            min_interval,
            max_interval,
            last_row_at: now,
            is_notified: false,
            next: now,
            paused_until: now,
        }
    }

    /// Returns the time of the next poll.
    pub(super) fn next(&self) -> Instant {
        self.next
    }

    /// Returns the time at which a poll last found rows, or the table was inspected.
    pub(super) const fn last_row_at(&self) -> Instant {
        self.last_row_at
    }

    /// Schedules the earliest possible poll after a notification of new rows.
    pub(super) fn on_notified(&mut self, now: Instant) {
        self.is_notified = true;
        self.on_released(now.max(self.paused_until));
    }

    /// Postpones the next poll for new rows until this time at least.
    pub(super) fn pause_until(&mut self, end: Instant) {
        self.paused_until = end;
        self.next = self.next.max(end);
    }

    /// Schedules an immediate poll for rows that were excluded until now.
    pub(super) fn on_released(&mut self, now: Instant) {
        self.next = self.next.min(now);
    }

    /// Schedules the next poll based on the result of the last one.
    pub(super) fn on_polled(&mut self, had_rows: bool, has_more: bool, now: Instant) {
        if had_rows {
            self.last_row_at = now;
        }
        self.next = now
            + match (has_more, had_rows && self.is_notified) {
                (true, _) => Duration::ZERO,
                (false, true) => Self::NOTIFIED_INTERVAL,
                (false, false) => self.idle_interval(now),
            };
    }

    /// Returns a quarter of the idle time, reduced by random jitter so that instances do not poll
    /// in lockstep.
    fn idle_interval(&self, now: Instant) -> Duration {
        let interval = now.saturating_duration_since(self.last_row_at) / 4;
        let clamped_interval = interval.max(self.min_interval).min(self.max_interval);
        clamped_interval.mul_f64(1.0 - Polling::JITTER * fastrand::f64())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::relay::poll::pace::Pace;

    #[test]
    fn poll_interval_grows_with_idle_time() {
        const MIN_INTERVAL: Duration = Duration::from_millis(25);
        let start = Instant::now();
        let after = |seconds| start + Duration::from_secs(seconds);
        let mut backoff = PollBackoff::new(MIN_INTERVAL, Duration::from_secs(5), start);
        backoff.on_polled(true, true, start);
        assert_eq!(backoff.next(), start);
        backoff.on_polled(true, false, start);
        assert!(backoff.next() <= start + MIN_INTERVAL);
        backoff.on_polled(false, false, after(4));
        assert!(
            backoff.next() > after(4) + Duration::from_millis(700) && backoff.next() <= after(5)
        );
        backoff.on_polled(false, false, after(1000));
        assert!(backoff.next() <= after(1005));
        backoff.on_notified(after(1001));
        assert_eq!(backoff.next(), after(1001));
    }

    #[test]
    fn polls_take_a_bounded_share_of_the_time_at_one_event_a_second() {
        const PERIOD: Duration = Duration::from_secs(600);
        for millis in [1, 4, 5, 6, 8, 12, 30, 400, 2000] {
            for is_notified in [false, true] {
                let cost = Duration::from_millis(millis);
                let start = Instant::now();
                let mut backoff =
                    PollBackoff::new(Duration::from_millis(25), Duration::from_secs(5), start);
                let mut pace = Pace::POLLS;
                let mut next_event = start;
                let mut work = Duration::ZERO;

                while backoff.next() < start + PERIOD {
                    let started = backoff.next();
                    let ended = started + cost;
                    pace.record(started, ended, Duration::ZERO);
                    backoff.on_polled(next_event <= started, false, ended);
                    backoff.pause_until(ended + pace.pause());
                    work += cost;

                    next_event = start + Duration::from_secs((started - start).as_secs() + 1);
                    if is_notified {
                        backoff.on_notified(next_event);
                    }
                }
                assert!(work < PERIOD * 9 / 100, "{millis} ms: {work:?}");
            }
        }
    }

    /// Compares the figure reported by `check` and the manual with a simulated idle hour.
    #[test]
    fn idle_polls_per_hour_match_documentation() {
        const MAX_INTERVAL: Duration = Duration::from_secs(5);
        let start = Instant::now();
        let mut backoff = PollBackoff::new(Duration::from_secs(1), MAX_INTERVAL, start);
        let hour = start + Duration::from_secs(3600)..start + Duration::from_secs(7200);
        let mut polls = 0.0;
        while backoff.next() < hour.end {
            let now = backoff.next();
            polls += f64::from(u8::from(hour.contains(&now)));
            backoff.on_polled(false, false, now);
        }
        let documented_polls = Polling::idle_polls_per_hour(MAX_INTERVAL);
        assert!(
            (polls / documented_polls - 1.0).abs() < 0.03,
            "simulated {polls} polls, documented {documented_polls}"
        );
        let page = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/sources/cosmos.md");
        let page = std::fs::read_to_string(page).expect("the page should be readable");
        assert!(
            page.contains(&format!("| {documented_polls:.0} ")),
            "{documented_polls}"
        );
    }
}
