//! Runs the throttle against a model of a walsender and its TCP connection, in steps of 1 ms.

use std::collections::VecDeque;

use super::*;

const MESSAGE_BYTES: usize = 200;
const SEND_BUFFER_BYTES: usize = 4 << 20;

struct Link {
    throttle: BacklogThrottle,
    arrivals: Arrivals,
    now: Instant,
    /// The bytes in the server's socket and in the client's.
    queued: usize,
    buffered: usize,
    /// The sizes of the reads that the server has not heard of yet.
    unannounced: VecDeque<usize>,
}

/// Fractions of the bytes that the server could have written.
#[derive(Debug)]
struct Shares {
    written: f64,
    in_small_segments: f64,
}

impl Link {
    fn new(round_trip_ms: u8, segment_bytes: u32) -> Self {
        let arrivals = Arrivals {
            // Both counters soon wrap around.
            bytes: u32::MAX - 1000,
            segments: u32::MAX - 1000,
            segment_bytes,
            round_trip: Duration::from_millis(round_trip_ms.into()),
        };
        let now = Instant::now();
        Self {
            throttle: BacklogThrottle::new(arrivals, now),
            arrivals,
            now,
            queued: 0,
            buffered: 0,
            unannounced: vec![0; round_trip_ms.into()].into(),
        }
    }

    fn run(&mut self, millis: usize, bytes_per_ms: usize, is_reading: bool) -> Shares {
        let (mut written, mut small) = (0, 0);
        for _ in 0..millis {
            self.now += Duration::from_millis(1);
            let used = self.buffered + self.unannounced.iter().sum::<usize>();
            let window = self.throttle.buffer_bytes() - used;
            let new = bytes_per_ms.min(SEND_BUFFER_BYTES - self.queued);
            let from_queue = self.queued.min(window);
            let direct = new.min(window - from_queue);
            self.queued = self.queued + new - from_queue - direct;
            self.buffered += from_queue + direct;
            (written, small) = (written + new, small + direct);
            let full = from_queue.div_ceil(self.arrivals.segment_bytes as usize);
            let add = |counter: u32, count: usize| counter.wrapping_add(count.try_into().unwrap());
            self.arrivals.bytes = add(self.arrivals.bytes, from_queue + direct);
            self.arrivals.segments = add(self.arrivals.segments, full + direct / MESSAGE_BYTES);
            let read = if is_reading { self.read() } else { 0 };
            self.unannounced.push_back(read);
            self.unannounced.pop_front();
        }
        let share = |bytes: usize| bytes as f64 / (millis * bytes_per_ms) as f64;
        Shares {
            written: share(written),
            in_small_segments: share(small),
        }
    }

    fn read(&mut self) -> usize {
        if self.now >= self.throttle.next_sample() {
            self.throttle.sample(self.arrivals, self.now);
        }
        let bytes = self
            .throttle
            .allowance()
            .unwrap_or(usize::MAX)
            .min(self.buffered);
        self.throttle.on_read(bytes);
        self.buffered -= bytes;
        bytes
    }
}

#[test]
fn server_stays_busy_and_sends_mostly_full_segments_on_every_link() {
    for round_trip_ms in [0, 1, 5, 30] {
        for bytes_per_ms in [10_000, 20_000, 50_000] {
            for segment_bytes in [536, 1448, 65_483] {
                let mut link = Link::new(round_trip_ms, segment_bytes);
                link.run(2000, bytes_per_ms, true);
                let shares = link.run(5000, bytes_per_ms, true);
                let max_small = if round_trip_ms < 30 { 0.25 } else { 0.5 };
                assert!(
                    shares.written > 0.99 && shares.in_small_segments < max_small,
                    "{round_trip_ms} ms, {bytes_per_ms} B/ms, {segment_bytes} B: {shares:?}"
                );
            }
        }
    }
}

#[test]
fn full_rate_returns_after_a_broker_outage() {
    for round_trip_ms in [0, 30] {
        // The outage starts in each of the phases.
        for start in (1000..1400).step_by(10) {
            let mut link = Link::new(round_trip_ms, 1448);
            link.run(start, 20_000, true);
            link.run(10_000, 20_000, false);
            link.run(1000, 20_000, true);
            let shares = link.run(1000, 20_000, true);
            assert!(
                shares.written > 0.95,
                "{round_trip_ms} ms, {start}: {shares:?}"
            );
        }
    }
}

#[test]
fn end_of_a_backlog_is_read_promptly_whatever_follows_it() {
    for live_bytes_per_ms in [0, 200, 600] {
        for end in (1000..1400).step_by(10) {
            let mut link = Link::new(1, 1448);
            link.run(end, 20_000, true);
            let is_empty = (0..700).any(|_| {
                link.run(1, live_bytes_per_ms, true);
                link.queued + link.buffered == 0
            });
            assert!(is_empty, "{live_bytes_per_ms} B/ms after {end} ms");
        }
    }
}

#[test]
fn large_messages_are_never_throttled() {
    let Link {
        mut throttle,
        mut arrivals,
        ..
    } = Link::new(1, 1448);
    for _ in 0..100 {
        arrivals.bytes = arrivals.bytes.wrapping_add(130_000);
        arrivals.segments = arrivals.segments.wrapping_add(100);
        throttle.sample(arrivals, throttle.next_sample());
        assert_eq!(throttle.allowance(), None);
    }
}
