//! Enlarges the default window while it holds back a log whose broker keeps acknowledging.
//!
//! A distant or replicated broker needs more events in flight than a local one. A fixed larger
//! window would also fill whenever any broker pauses, and cost memory and duplicates for nothing.

use std::time::{Duration, Instant};

use super::ack::Limits;
use crate::config::DeliveryOptions;

/// The time over which the waits are added up. It outlasts a broker's warm-up or a garbage
/// collection.
const PERIOD: Duration = Duration::from_secs(1);
/// The longest time between two reports that a round trip explains. A longer one is a pause.
const MAX_SILENCE: Duration = Duration::from_millis(150);
/// The periods within which the broker must be able to acknowledge a grown window. Behind a slow
/// link, a longer queue would only fail the readiness probe and let a shutdown time out.
const MAX_QUEUED_PERIODS: usize = 2;
/// The bytes that the client library and the relay allocate for an event, besides its contents.
const EVENT_OVERHEAD: usize = 1024;

/// The size of a window that can grow, and the observations that decide it.
#[derive(Debug)]
pub(super) struct WindowGrowth {
    configured: Limits,
    /// The number of events that the window holds now.
    events: usize,
    last_report: Instant,
    /// The time since which an event has been waiting for room, unless a report has arrived since.
    waiting_since: Option<Instant>,
    period: Period,
}

/// The observations since the last decision.
#[derive(Debug)]
struct Period {
    start: Instant,
    /// The time spent waiting for room, apart from the broker's pauses.
    waited: Duration,
    /// The number of events for which the broker has answered.
    reports: usize,
    /// The highest average size of the events in a full window, in bytes.
    event_bytes: usize,
}

impl Period {
    const fn new(start: Instant) -> Self {
        Self {
            start,
            waited: Duration::ZERO,
            reports: 0,
            event_bytes: 0,
        }
    }
}

impl WindowGrowth {
    pub(super) const fn new(configured: Limits, now: Instant) -> Self {
        Self {
            configured,
            events: configured.events,
            last_report: now,
            waiting_since: None,
            period: Period::new(now),
        }
    }

    /// Returns the window's limits. A grown window pays for each event's overhead from its bytes,
    /// so that it never takes more memory than the configured one can (rule R5).
    pub(super) fn limits(&self) -> Limits {
        if self.events == self.configured.events {
            return self.configured;
        }
        Limits {
            events: self.events,
            bytes: self.configured.bytes - self.events * EVENT_OVERHEAD,
        }
    }

    /// Records that an event has found no room beside these events and bytes.
    pub(super) fn on_full(&mut self, events: usize, bytes: usize, now: Instant) {
        self.waiting_since.get_or_insert(now);
        self.period.event_bytes = self.period.event_bytes.max(bytes / events.max(1));
    }

    /// Records that the broker has answered for `count` events.
    pub(super) fn on_reports(&mut self, count: usize, now: Instant) {
        let silence = now.saturating_duration_since(self.last_report);
        self.last_report = now;
        self.period.reports += count;

        if let Some(since) = self.waiting_since.take()
            && silence <= MAX_SILENCE
        {
            self.period.waited += now.saturating_duration_since(since);
        }
    }

    /// Decides on the size if a period has ended, and returns whether one has. The window doubles
    /// if the loop has mostly waited for it, and shrinks as the rate falls.
    pub(super) fn review(&mut self, now: Instant) -> bool {
        let elapsed = now.saturating_duration_since(self.period.start);
        if elapsed < PERIOD {
            return false;
        }

        let period = std::mem::replace(&mut self.period, Period::new(now));
        let factor = if period.waited > elapsed / 2 { 2 } else { 1 };
        let wanted = self.events.saturating_mul(factor);

        self.events = wanted
            .min(
                self.configured
                    .events
                    .saturating_mul(DeliveryOptions::MAX_GROWTH),
            )
            .min(self.configured.bytes / (period.event_bytes + EVENT_OVERHEAD))
            .min(period.reports.saturating_mul(MAX_QUEUED_PERIODS))
            .max(self.configured.events);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1024 * 1024;
    const DEFAULT: Limits = Limits {
        events: 8192,
        bytes: 64 * MIB,
    };

    /// A window, and the time that its test has reached.
    struct Link {
        growth: WindowGrowth,
        now: Instant,
        event_bytes: usize,
        events_per_report: usize,
    }

    impl Link {
        fn new(configured: Limits, event_bytes: usize) -> Self {
            let now = Instant::now();
            Self {
                growth: WindowGrowth::new(configured, now),
                now,
                event_bytes,
                events_per_report: 4096,
            }
        }

        /// Repeats these steps for five seconds, and returns the limits. Each step is the
        /// milliseconds until the window is full, and from then until the next report.
        fn run(&mut self, steps: &[(u64, u64)]) -> Limits {
            let end = self.now + 5 * PERIOD;
            for &(reading, waiting) in steps.iter().cycle() {
                let limits = self.growth.limits();
                let events = limits.events.min(limits.bytes / self.event_bytes);

                self.now += Duration::from_millis(reading);
                self.growth
                    .on_full(events, events * self.event_bytes, self.now);
                self.now += Duration::from_millis(waiting);
                self.growth.on_reports(self.events_per_report, self.now);
                self.growth.review(self.now);
                if self.now >= end {
                    break;
                }
            }
            self.growth.limits()
        }
    }

    const DISTANT: &[(u64, u64)] = &[(5, 15)];

    #[test]
    fn window_grows_only_while_an_answering_broker_holds_it_back() {
        for (broker, steps, events) in [
            ("distant", DISTANT, 32_768),
            ("on another continent", &[(20, 120)], 32_768),
            ("faster than the source", &[(15, 5)], 8192),
            ("down", &[(50, 60_000)], 8192),
            ("often paused", &[(80, 120), (5, 20), (5, 20)], 8192),
        ] {
            let limits = Link::new(DEFAULT, 300).run(steps);
            assert_eq!(limits.events, events, "{broker}");
        }
    }

    #[test]
    fn grown_window_and_its_overhead_fit_the_share() {
        for (share, configured, event_bytes, events) in [
            (64 * MIB, 8192, 10, 32_768),
            (64 * MIB, 8192, 3072, 16_384),
            (8 * MIB, 4096, 256, 6553),
            (2 * MIB, 1024, 10, 2028),
        ] {
            let configured = Limits {
                events: configured,
                bytes: share,
            };
            let limits = Link::new(configured, event_bytes).run(DISTANT);
            assert_eq!(limits.events, events, "{share} {event_bytes}");
            assert_eq!(limits.bytes + events * EVENT_OVERHEAD, share);
            assert!(limits.bytes >= events * event_bytes);
        }
    }

    #[test]
    fn large_events_get_the_configured_bytes_back() {
        let mut link = Link::new(DEFAULT, 300);
        link.run(DISTANT);
        link.event_bytes = 10_000;
        assert_eq!(link.run(DISTANT), DEFAULT);
    }

    #[test]
    fn window_holds_no_more_than_two_seconds_of_events() {
        let mut link = Link::new(DEFAULT, 300);
        for (per_report, events) in [(40, 8192), (1000, 32_768), (100, 10_000), (0, 8192)] {
            link.events_per_report = per_report;
            assert_eq!(link.run(DISTANT).events, events, "{per_report}");
        }
    }
}
