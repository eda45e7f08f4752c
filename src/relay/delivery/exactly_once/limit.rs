//! The size of a Kafka transaction that can be committed well within its timeout.
//!
//! A position covers every record accepted so far, so a transaction cannot be cut short once it has
//! its records. It is therefore limited in advance, by how long earlier ones took. The limit at most
//! doubles, because a broker lets about ten seconds' worth of a quota pass without any delay.

use std::time::Duration;

/// The rate in bytes per second at which the first transaction would last for the whole timeout.
const INITIAL_RATE: f64 = 1024.0;
/// The same for the smallest limit. A larger record gets a transaction of its own.
const MIN_RATE: f64 = 128.0;
/// The time for sending a transaction's records, as a fraction of the timeout.
const SENDING_DIVISOR: u32 = 12;
/// The most that is allowed for round trips in addition, likewise.
const LATENCY_DIVISOR: u32 = 4;
/// The ratio of the records' size to the position's at which the position's cost is acceptable.
const RECORDS_PER_POSITION: usize = 8;

/// What a transaction has written, and how long it was open.
#[derive(Debug, Clone, Copy)]
pub(super) struct Usage {
    pub(super) record_bytes: usize,
    pub(super) position_bytes: usize,
    pub(super) duration: Duration,
}

impl Usage {
    fn rate(&self, bytes: usize) -> f64 {
        bytes as f64 / self.duration.as_secs_f64().max(f64::EPSILON)
    }
}

/// The most bytes of records that the next transaction may have.
#[derive(Debug, Clone, Copy)]
pub(super) struct SizeLimit {
    bytes: usize,
    timeout: Duration,
    /// The duration of the fastest transaction, which a smaller size would not shorten.
    latency: Duration,
}

impl SizeLimit {
    pub(super) fn new(timeout: Duration) -> Self {
        Self {
            bytes: bytes_within(timeout, INITIAL_RATE),
            timeout,
            latency: timeout / LATENCY_DIVISOR,
        }
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn on_committed(&mut self, usage: Usage) {
        self.latency = self.latency.min(usage.duration);

        let fitting = self.fitting_bytes(usage);
        let bytes = if usage.duration > self.target() {
            self.bytes.min(fitting)
        } else {
            self.bytes
                .max(fitting.min(usage.record_bytes.saturating_mul(2)))
        };
        self.set(bytes.max(self.bytes_per_position(usage)));
    }

    /// Returns the size that makes such a position worth writing. That of a polled table can be large,
    /// and would use up most of a quota if the transactions were small.
    fn bytes_per_position(&self, usage: Usage) -> usize {
        let position = usage.position_bytes;
        let longest = self.timeout / SENDING_DIVISOR + self.timeout / LATENCY_DIVISOR;
        let affordable = bytes_within(longest, usage.rate(usage.record_bytes + position));
        affordable
            .saturating_sub(position)
            .clamp(position, position * RECORDS_PER_POSITION)
    }

    /// Starts over if a transaction that was not committed was slow. It is unknown how much longer it
    /// would have taken.
    pub(super) fn on_abandoned(&mut self, usage: Usage) {
        if usage.duration > self.target() {
            let initial = bytes_within(self.timeout, INITIAL_RATE);
            self.set(self.fitting_bytes(usage).min(self.bytes).min(initial));
        }
    }

    fn set(&mut self, bytes: usize) {
        self.bytes = bytes.max(bytes_within(self.timeout, MIN_RATE));
    }

    /// Returns the time that a transaction should take.
    fn target(&self) -> Duration {
        self.timeout / SENDING_DIVISOR + self.latency
    }

    /// Returns the size that would take the target time at this transaction's rate.
    fn fitting_bytes(&self, usage: Usage) -> usize {
        bytes_within(self.target(), usage.rate(usage.record_bytes))
    }
}

fn bytes_within(time: Duration, rate: f64) -> usize {
    (time.as_secs_f64() * rate) as usize
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(60);
    const WINDOW: usize = 32 << 20;

    fn usage(record_bytes: usize, seconds: f64) -> Usage {
        Usage {
            record_bytes,
            position_bytes: 0,
            duration: Duration::from_secs_f64(seconds),
        }
    }

    /// Commits a backlog under a quota whose first ten seconds are free, and returns the longest
    /// duration. Each transaction is filled before the result of the previous one is known.
    fn drain(limit: &mut SizeLimit, rate: f64, latency: f64) -> f64 {
        let (mut free, mut next, mut longest) = (10.0, limit.bytes(), 0.0_f64);
        for _ in 0..50 {
            let bytes = std::mem::replace(&mut next, limit.bytes()).min(WINDOW);
            let cost = bytes as f64 / rate;
            let seconds = latency + (cost - free).max(0.0);
            free = (free - cost).max(0.0);
            limit.on_committed(usage(bytes, seconds));
            longest = longest.max(seconds);
        }
        longest
    }

    #[test]
    fn no_transaction_under_a_quota_takes_half_of_the_timeout() {
        for rate in [2e3, 7e3, 2e4, 1e5, 262_144.0, 1e6] {
            let mut limit = SizeLimit::new(TIMEOUT);
            // The quota recovers between the backlogs.
            for _ in 0..3 {
                let longest = drain(&mut limit, rate, 0.02);
                assert!(longest < 31.0, "{longest} s at {rate} bytes/s");
                assert!(limit.bytes() as f64 > rate, "{limit:?} at {rate} bytes/s");
            }
        }
    }

    #[test]
    fn latency_alone_does_not_limit_the_size() {
        for latency in [0.0, 0.02, 1.0, 8.0] {
            let mut limit = SizeLimit::new(TIMEOUT);
            drain(&mut limit, 1e9, latency);
            limit.on_committed(usage(100, latency));
            assert!(limit.bytes() >= WINDOW, "{limit:?}");
        }
    }

    #[test]
    fn only_a_slow_failure_shrinks_the_limit() {
        let mut limit = SizeLimit::new(TIMEOUT);
        drain(&mut limit, 1e9, 0.02);
        limit.on_abandoned(usage(WINDOW, 1.0));
        assert!(limit.bytes() >= WINDOW);
        for expected in [61_440, 7680, 7680] {
            limit.on_abandoned(usage(limit.bytes().min(WINDOW), 65.0));
            assert_eq!(limit.bytes(), expected);
        }
    }

    #[test]
    fn large_position_raises_the_limit_as_far_as_the_time_allows() {
        for (seconds, expected) in [(1.0, 800_000), (8.0, 400_000), (40.0, 100_000)] {
            let mut limit = SizeLimit::new(TIMEOUT);
            limit.on_committed(Usage {
                position_bytes: 100_000,
                ..usage(100_000, seconds)
            });
            assert_eq!(limit.bytes(), expected);
        }
    }
}
