//! Adaptive pauses between reads of a busy replication stream.

use std::time::{Duration, Instant};

use super::volume::RecentVolume;

/// The delay before the next read of a busy stream that is not throttled.
///
/// PostgreSQL's walsender sends nearly every message of a transaction separately. If the client
/// keeps up, each message wakes it. The relay therefore drains the socket and then pauses in
/// proportion to recent throughput. Events that are read together are also enqueued and sent
/// together. At low throughput there is no gain, and the next read waits on the socket as usual.
#[derive(Debug)]
pub(crate) struct ReadPause {
    volume: RecentVolume,
    /// Whether the last read approximately drained the socket.
    is_drained: bool,
}

impl ReadPause {
    const DECAY_TIME: Duration = Duration::from_millis(10);
    /// The bytes per [`Self::DECAY_TIME`] that result in the longest pause, equivalent to 5,000
    /// events of 480 bytes per second.
    const BYTES_FOR_MAX_PAUSE: f64 = 24_000.0;
    /// Shorter pauses would cost more than they save.
    const MIN_PAUSE: Duration = Duration::from_micros(500);
    const MAX_PAUSE: Duration = Duration::from_millis(1);
    /// A smaller read is assumed to have drained the socket. This is half the initial receive window.
    const SMALL_READ_BYTES: usize = 32 * 1024;

    pub(crate) const fn new(now: Instant) -> Self {
        Self {
            volume: RecentVolume::new(Self::DECAY_TIME, now),
            is_drained: false,
        }
    }

    /// Records the size of a read.
    pub(crate) fn record_read(&mut self, bytes: usize, now: Instant) {
        self.volume.add(bytes, now);
        self.is_drained = bytes < Self::SMALL_READ_BYTES;
    }

    /// Returns the time to pause before the next read. Returns a pause at most once per read.
    pub(crate) fn pause(&mut self) -> Option<Duration> {
        if !std::mem::take(&mut self.is_drained) {
            return None;
        }

        let share = self.volume.bytes() / Self::BYTES_FOR_MAX_PAUSE;
        let pause = Self::MAX_PAUSE.mul_f64(share.min(1.0));
        (pause >= Self::MIN_PAUSE).then_some(pause)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MILLISECOND: Duration = Duration::from_millis(1);

    #[test]
    fn low_throughput_causes_no_pause() {
        let start = Instant::now();
        let mut read_pause = ReadPause::new(start);
        for step in 0..100 {
            read_pause.record_read(500, start + step * MILLISECOND);
            assert_eq!(read_pause.pause(), None);
        }
    }

    #[test]
    fn burst_of_small_reads_causes_pause() {
        let start = Instant::now();
        let mut read_pause = ReadPause::new(start);
        for _ in 0..36 {
            read_pause.record_read(500, start);
        }
        let pause = read_pause.pause().unwrap();
        assert!(
            pause > MILLISECOND * 7 / 10 && pause < MILLISECOND * 8 / 10,
            "{pause:?}"
        );
        assert_eq!(read_pause.pause(), None, "only one pause per read");
        read_pause.record_read(500, start + 100 * MILLISECOND);
        assert_eq!(read_pause.pause(), None, "the earlier reads have decayed");
    }

    #[test]
    fn socket_is_drained_before_pausing() {
        let start = Instant::now();
        let mut read_pause = ReadPause::new(start);
        for _ in 0..10 {
            read_pause.record_read(64 * 1024, start);
            assert_eq!(read_pause.pause(), None);
        }
        read_pause.record_read(1, start);
        assert_eq!(read_pause.pause(), Some(ReadPause::MAX_PAUSE));
    }
}
