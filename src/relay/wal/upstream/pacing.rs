//! Decides when the stream is read, and how much of it.

use std::thread::sleep;
use std::time::Instant;

use super::backlog::BacklogDetector;
use super::read_pause::ReadPause;
use super::throttle::BacklogThrottle;
use crate::clock;
use crate::source::postgres::ReceiveBuffer;

/// The pacing of one stream: a throttle during a backlog, and otherwise short pauses.
pub(super) struct Pacing {
    pub(super) backlog: BacklogDetector,
    throttle: Option<BacklogThrottle>,
    read_pause: ReadPause,
}

impl Pacing {
    pub(super) const fn new(now: Instant) -> Self {
        Self {
            backlog: BacklogDetector::new(now),
            throttle: None,
            read_pause: ReadPause::new(now),
        }
    }

    pub(super) fn on_read(&mut self, bytes: usize, now: Instant) {
        self.backlog.on_read(bytes, now);
        self.read_pause.record_read(bytes, now);
        if let Some(throttle) = &mut self.throttle {
            throttle.on_read(bytes);
        }
    }

    /// Returns the number of bytes that may be read now, or `None` if there is no limit.
    pub(super) fn allowance(&self) -> Option<usize> {
        self.throttle.as_ref()?.allowance()
    }

    /// Pauses for at most a few milliseconds. The whole thread sleeps, because a runtime that polls
    /// its sockets wakes up even if no task is reading them.
    pub(super) fn pause(&mut self, buffer: Option<&ReceiveBuffer>) {
        match buffer.filter(|_| self.backlog.is_backlog()) {
            Some(buffer) => self.update_throttle(buffer),
            None => self.throttle = None,
        }

        if let Some(pause) = self.read_pause.pause()
            && self.allowance().is_none()
        {
            sleep(pause);
        }
    }

    /// Takes the throttle's next sample if it is due, and waits for it if nothing may be read.
    fn update_throttle(&mut self, buffer: &ReceiveBuffer) {
        let Some(throttle) = &mut self.throttle else {
            return self.start_throttle(buffer);
        };

        let remaining = throttle
            .next_sample()
            .saturating_duration_since(clock::now());
        match throttle.allowance() {
            _ if remaining.is_zero() => {}
            Some(0) => buffer.with_fixed_size(|| sleep(remaining)),
            _ => return,
        }

        match buffer.arrivals() {
            Some(arrivals) => throttle.sample(arrivals, clock::now()),
            None => self.throttle = None,
        }
    }

    /// Starts the throttle, if the kernel reports the statistics that it needs.
    fn start_throttle(&mut self, buffer: &ReceiveBuffer) {
        if let Some(arrivals) = buffer.arrivals() {
            let throttle = BacklogThrottle::new(arrivals, clock::now());
            buffer.reserve(throttle.buffer_bytes());
            self.throttle = Some(throttle);
        }
    }
}
