//! The delays between retries.

use std::time::Duration;

use crate::model::{ExponentialBackoff, scale_interval};
use crate::sink::RetryDelay;

/// The delays between a relay's attempts.
#[derive(Debug)]
pub(in crate::relay) struct Backoff(ExponentialBackoff);

impl Backoff {
    /// Kept short because the server releases the slot within milliseconds of a client crash.
    pub(in crate::relay) const INITIAL_DELAY: Duration = Duration::from_millis(50);
    const MAX_DELAY: Duration = Duration::from_secs(30);
    /// The minimum delay for [`RetryDelay::Long`].
    const MIN_LONG_DELAY: Duration = Duration::from_secs(5);
    /// Short enough that delivery resumes within 5 s of the database, after an outage of any length.
    const MAX_RECONNECT_DELAY: Duration = Duration::from_secs(2);

    pub(in crate::relay) fn new() -> Self {
        Self::up_to(Self::MAX_DELAY)
    }

    /// Creates the delays for attempts that cost the database little more than a connection.
    pub(in crate::relay) fn for_reconnects() -> Self {
        Self::up_to(Self::MAX_RECONNECT_DELAY)
    }

    fn up_to(max_delay: Duration) -> Self {
        let delays = ExponentialBackoff::new(Self::INITIAL_DELAY, scale_interval(max_delay));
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

#[cfg(test)]
mod tests {
    use super::*;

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
