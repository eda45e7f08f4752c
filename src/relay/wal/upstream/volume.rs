//! Measures how busy a stream is.

use std::time::{Duration, Instant};

/// An exponentially decaying sum of the bytes read.
#[derive(Debug)]
pub(super) struct RecentVolume {
    /// The time over which the sum decays by a factor of e.
    decay_time: Duration,
    bytes: f64,
    last_read_at: Instant,
}

impl RecentVolume {
    pub(super) const fn new(decay_time: Duration, now: Instant) -> Self {
        Self {
            decay_time,
            bytes: 0.0,
            last_read_at: now,
        }
    }

    pub(super) fn add(&mut self, bytes: usize, now: Instant) {
        let age = now.saturating_duration_since(self.last_read_at);
        self.bytes = self.bytes * (-age.div_duration_f64(self.decay_time)).exp() + bytes as f64;
        self.last_read_at = now;
    }

    /// Returns the sum at the time of the last read.
    pub(super) fn bytes(&self) -> f64 {
        self.bytes
    }
}
