//! Detects that the server is sending a backlog, in which throughput matters more than latency.

use std::time::{Duration, Instant};

use super::volume::RecentVolume;
use crate::model::scale_limit;

/// A backlog is a busy stream whose transactions are already old when the server sends them.
#[derive(Debug)]
pub(super) struct BacklogDetector {
    is_behind: bool,
    volume: RecentVolume,
}

impl BacklogDetector {
    /// Batching adds little to a lag of this length.
    const MIN_LAG: Duration = Duration::from_millis(500);
    /// The volume that makes a stream busy, equivalent to 500 KB/s. A quiet stream can seem to lag
    /// permanently if it is read from a standby whose clock is ahead.
    const BUSY_BYTES: usize = 125_000;
    const DECAY_TIME: Duration = Duration::from_millis(250);

    pub(super) const fn new(now: Instant) -> Self {
        Self {
            is_behind: false,
            volume: RecentVolume::new(Self::DECAY_TIME, now),
        }
    }

    /// Records the time from a transaction's commit until the server sent one of its messages.
    pub(super) fn on_message(&mut self, lag: Duration) {
        self.is_behind = lag > Self::MIN_LAG;
    }

    pub(super) fn on_read(&mut self, bytes: usize, now: Instant) {
        self.volume.add(bytes, now);
    }

    pub(super) fn is_backlog(&self) -> bool {
        self.is_behind && self.volume.bytes() >= scale_limit(Self::BUSY_BYTES) as f64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backlog_needs_both_lag_and_volume() {
        let millis = Duration::from_millis;
        let mut now = Instant::now();
        let mut detector = BacklogDetector::new(now);
        let mut stream = |lag, bytes_per_ms| {
            for _ in 0..2000 {
                now += millis(1);
                detector.on_read(scale_limit(bytes_per_ms), now);
                detector.on_message(lag);
            }
            detector.is_backlog()
        };
        assert!(!stream(millis(5), 20_000), "a busy stream that keeps up");
        assert!(stream(millis(5000), 20_000));
        assert!(
            !stream(millis(5000), 100),
            "a quiet standby with a fast clock"
        );
        assert!(stream(millis(5000), 20_000));
        assert!(!stream(millis(5), 20_000), "the stream has caught up");
    }
}
