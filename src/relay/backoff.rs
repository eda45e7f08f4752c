//! Retry backoff and the progress tracking that resets it.

use std::time::Duration;

use crate::model::{ConfirmedLsn, ExponentialBackoff, Lsn, scale_interval};
use crate::sink::RetryDelay;

/// The delays between a relay's attempts.
#[derive(Debug)]
pub(in crate::relay) struct Backoff(ExponentialBackoff);

impl Backoff {
    /// Kept short because the server releases the slot within milliseconds of a client crash.
    const INITIAL_DELAY: Duration = Duration::from_millis(50);
    const MAX_DELAY: Duration = Duration::from_secs(30);
    /// The minimum delay for [`RetryDelay::Long`].
    const MIN_LONG_DELAY: Duration = Duration::from_secs(5);

    pub(in crate::relay) fn new() -> Self {
        let delays = ExponentialBackoff::new(Self::INITIAL_DELAY, scale_interval(Self::MAX_DELAY));
        Self(delays.with_jitter(fastrand::Rng::new()))
    }

    /// Returns the next delay.
    pub(in crate::relay) fn next(&mut self, delay_kind: RetryDelay) -> Duration {
        match delay_kind {
            RetryDelay::Short => {}
            RetryDelay::Long => self.0.raise_to(scale_interval(Self::MIN_LONG_DELAY)),
        }
        self.0.next_delay()
    }

    /// Resets the delay after a success.
    pub(in crate::relay) fn reset(&mut self) {
        self.0.reset();
    }
}

/// The progress of successive streams, used to decide whether retrying is effective. Resending
/// events does not count as progress.
#[derive(Debug, Default)]
pub(in crate::relay) struct StreamProgress {
    /// The highest position that any stream has confirmed.
    max_confirmed: Lsn,
    /// The start position of the current stream, if any.
    start_lsn: Option<Lsn>,
}

impl StreamProgress {
    /// Records the start position of a stream.
    pub(in crate::relay) fn on_stream_start(&mut self, start_lsn: Lsn) {
        self.start_lsn = Some(start_lsn);
    }

    /// Discards the highest position, which is meaningless in a different WAL history.
    pub(in crate::relay) fn reset(&mut self) {
        self.max_confirmed = Lsn::ZERO;
    }

    /// Records the position confirmed at the end of an attempt. Returns whether this attempt got
    /// further than all earlier attempts.
    pub(in crate::relay) fn on_attempt_end(&mut self, confirmed: ConfirmedLsn) -> bool {
        let baseline = self
            .start_lsn
            .take()
            .map(|start_lsn| start_lsn.max(self.max_confirmed));
        let has_advanced = baseline.is_some_and(|baseline| confirmed.lsn() > baseline);
        if has_advanced {
            self.max_confirmed = confirmed.lsn();
        }
        has_advanced
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_higher_confirmed_lsn_counts_as_progress() {
        let confirmed = |lsn| ConfirmedLsn::everything_before(Lsn::new(lsn));
        let mut progress = StreamProgress::default();
        assert!(
            !progress.on_attempt_end(confirmed(100)),
            "snapshot without a slot"
        );
        progress.on_stream_start(Lsn::new(200));
        assert!(
            !progress.on_attempt_end(confirmed(200)),
            "snapshot with a slot"
        );
        progress.on_stream_start(Lsn::new(200));
        assert!(progress.on_attempt_end(confirmed(300)));
        for _ in 0..2 {
            // The server did not receive the confirmation and resent the same events.
            progress.on_stream_start(Lsn::new(200));
            assert!(!progress.on_attempt_end(confirmed(300)));
        }
        progress.on_stream_start(Lsn::new(300));
        assert!(progress.on_attempt_end(confirmed(301)));
        progress.reset();
        progress.on_stream_start(Lsn::new(10));
        assert!(progress.on_attempt_end(confirmed(11)));
    }

    /// Returns whether the delay is the nominal value minus at most 25% jitter.
    fn is_about(delay: Duration, nominal_ms: u64) -> bool {
        let nominal = Duration::from_millis(nominal_ms);
        (nominal.mul_f64(0.75)..=nominal).contains(&delay)
    }

    #[test]
    fn delay_doubles_up_to_max_and_resets() {
        let mut backoff = Backoff::new();
        let doubling_delays = (0..10).map(|attempt| 50 << attempt);
        for nominal_ms in doubling_delays.chain([30_000; 10]) {
            let delay = backoff.next(RetryDelay::Short);
            assert!(is_about(delay, nominal_ms), "{delay:?} for {nominal_ms} ms");
        }
        backoff.reset();
        assert!(is_about(backoff.next(RetryDelay::Short), 50));
    }

    #[test]
    fn long_delay_applies_to_first_retry() {
        let mut backoff = Backoff::new();
        assert!(is_about(backoff.next(RetryDelay::Long), 5_000));
        assert!(is_about(backoff.next(RetryDelay::Short), 10_000));
    }
}
