//! Slows the reading of a backlog just enough for the server to send it in full packets.
//!
//! The walsender writes each message separately. While the TCP window is open, each becomes a
//! packet, which costs the server about half as much as decoding the row. While it is closed, the
//! messages accumulate in the server's socket, and later leave it together. The walsender keeps
//! working in both cases, as long as its socket has room.
//!
//! The throttle therefore alternates between two phases. When small segments arrive, it stops
//! reading until the receive buffer is full and the server has built a queue. It then reads slightly
//! faster than the server writes, until that queue is used up. With a round trip of up to 5 ms, an
//! event then takes 0.1 packets instead of 2.9.
//!
//! A small window is no substitute. A fixed one limits the rate on any link with a delay, and
//! resizing it during a drain makes the kernel drop packets, which leaves the walsender idle.

use std::time::{Duration, Instant};

use crate::source::postgres::Arrivals;

const SAMPLE_INTERVAL: Duration = Duration::from_millis(5);
/// The time over which the rate is averaged.
const RATE_PERIOD: Duration = Duration::from_millis(200);
/// The queue that the server builds. It must fit into the server's send buffer.
const QUEUE_BYTES: f64 = 600_000.0;
const MIN_QUEUE_TIME: Duration = Duration::from_millis(10);
const MAX_QUEUE_TIME: Duration = Duration::from_millis(30);
/// The rate in bytes per second below which a server is not limited by sending. A full buffer would
/// then only delay its events.
const MIN_RATE: f64 = 2e6;
/// If the buffer is not full after this time, the stream is read freely for as long.
const FILL_TIMEOUT: Duration = Duration::from_millis(300);
/// The initial ratio of the reading rate to the server's. It grows by 1 each second, so that the
/// throttle soon follows a server that has become faster.
const INITIAL_GAIN: f64 = 1.1;
const MIN_ALLOWANCE: usize = 16 * 1024;

/// The pacing of one backlog. Performs no I/O.
#[derive(Debug)]
pub(super) struct BacklogThrottle {
    phase: Phase,
    phase_start: Instant,
    /// The average rate of arrivals in bytes per second, from the first sample on.
    rate: Option<f64>,
    last: Arrivals,
    sampled_at: Instant,
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum Phase {
    /// Reading is unlimited, for at least this long.
    Free(Duration),
    /// Nothing is read.
    Filling { last_arrival: Instant },
    /// `allowance` bytes may be read until the next sample. `min_rate` empties the buffer once the
    /// server has nothing more to send.
    Metering { min_rate: f64, allowance: usize },
}

impl BacklogThrottle {
    pub(super) const fn new(arrivals: Arrivals, now: Instant) -> Self {
        Self {
            phase: Phase::Free(Duration::ZERO),
            phase_start: now,
            rate: None,
            last: arrivals,
            sampled_at: now,
        }
    }

    /// Returns the size of the receive buffer: enough for 64 MB/s on this link, and quick to fill.
    pub(super) fn buffer_bytes(&self) -> usize {
        512 * 1024 + (64e6 * self.last.round_trip.as_secs_f64()) as usize
    }

    /// Returns the number of bytes that may be read now, or `None` if there is no limit.
    pub(super) const fn allowance(&self) -> Option<usize> {
        match self.phase {
            Phase::Free(_) => None,
            Phase::Filling { .. } => Some(0),
            Phase::Metering { allowance, .. } => Some(allowance),
        }
    }

    pub(super) fn on_read(&mut self, bytes: usize) {
        if let Phase::Metering { allowance, .. } = &mut self.phase {
            *allowance = allowance.saturating_sub(bytes);
        }
    }

    pub(super) fn next_sample(&self) -> Instant {
        self.sampled_at + SAMPLE_INTERVAL
    }

    /// Updates the allowance. `now` must not be before [`Self::next_sample`].
    pub(super) fn sample(&mut self, arrivals: Arrivals, now: Instant) {
        let bytes = arrivals.bytes.wrapping_sub(self.last.bytes);
        let segments = arrivals.segments.wrapping_sub(self.last.segments);
        let elapsed = now - self.sampled_at;
        self.last = arrivals;
        self.sampled_at = now;

        let current_rate = f64::from(bytes) / elapsed.as_secs_f64();
        let rate = self.average(current_rate, elapsed);

        // A segment is measured against Ethernet's size at most, because larger segments save
        // little more and are rarely full.
        let full_bytes = arrivals.segment_bytes.min(1448);
        let are_small = bytes
            .checked_div(segments)
            .is_some_and(|average_bytes| average_bytes < full_bytes * 7 / 10);
        let should_fill = are_small && current_rate >= MIN_RATE;

        let in_phase = now - self.phase_start;
        let queue_time = Duration::try_from_secs_f64(QUEUE_BYTES / rate).unwrap_or(MAX_QUEUE_TIME);
        let queue_time = queue_time.clamp(MIN_QUEUE_TIME, MAX_QUEUE_TIME);

        let metering = |min_rate: f64, in_phase: Duration| {
            let rate = rate.max(min_rate) * (INITIAL_GAIN + in_phase.as_secs_f64());
            // Time that was spent waiting for the broker must not empty the buffer at once.
            let allowance = rate * elapsed.min(4 * SAMPLE_INTERVAL).as_secs_f64();
            Phase::Metering {
                min_rate,
                allowance: (allowance as usize).max(MIN_ALLOWANCE),
            }
        };
        let filling = Phase::Filling { last_arrival: now };

        let next = match self.phase {
            Phase::Free(time) if in_phase < time || !should_fill => self.phase,
            Phase::Metering { min_rate, .. } if !should_fill => metering(min_rate, in_phase),
            Phase::Free(_) | Phase::Metering { .. } => filling,
            Phase::Filling { .. } if in_phase >= FILL_TIMEOUT => Phase::Free(FILL_TIMEOUT),
            Phase::Filling { .. } if bytes > 0 => filling,
            Phase::Filling { last_arrival } if now - last_arrival < queue_time => self.phase,
            Phase::Filling { .. } => metering(rate, Duration::ZERO),
        };

        if std::mem::discriminant(&next) != std::mem::discriminant(&self.phase) {
            self.phase_start = now;
        }
        self.phase = next;
    }

    /// Adds the rate of the last `elapsed` time to the average, and returns that.
    fn average(&mut self, rate: f64, elapsed: Duration) -> f64 {
        let weight = (-elapsed.div_duration_f64(RATE_PERIOD)).exp();
        let average = self
            .rate
            .map_or(rate, |earlier| earlier * weight + rate * (1.0 - weight));
        *self.rate.insert(average)
    }
}

#[cfg(test)]
mod tests;
