//! Capped exponential backoff.

use std::time::Duration;

/// A delay that doubles after each use, up to a maximum.
#[derive(Debug, Clone)]
pub(crate) struct ExponentialBackoff {
    initial: Duration,
    max: Duration,
    current: Duration,
    jitter: Option<fastrand::Rng>,
}

impl ExponentialBackoff {
    pub(crate) const fn new(initial: Duration, max: Duration) -> Self {
        Self {
            initial,
            max,
            current: initial,
            jitter: None,
        }
    }

    /// Shortens each delay by up to a quarter, so that many clients do not retry in lockstep.
    pub(crate) fn with_jitter(mut self, random: fastrand::Rng) -> Self {
        self.jitter = Some(random);
        self
    }

    /// Skips this many delays, for callers that count their retries themselves.
    pub(crate) fn after(mut self, retries: u32) -> Self {
        self.double(retries);
        self
    }

    /// Returns the next delay without jitter, and does not double it.
    pub(crate) fn peek(&self) -> Duration {
        self.current
    }

    pub(crate) fn next_delay(&mut self) -> Duration {
        let delay = self.current;
        self.double(1);
        match &mut self.jitter {
            Some(random) => delay.mul_f64(0.75 + random.f64() / 4.0),
            None => delay,
        }
    }

    /// Continues from `minimum` if the next delay is shorter.
    pub(crate) fn raise_to(&mut self, minimum: Duration) {
        self.current = self.current.max(minimum);
    }

    pub(crate) fn reset(&mut self) {
        self.current = self.initial;
    }

    fn double(&mut self, times: u32) {
        let factor = 2_u32.saturating_pow(times);
        self.current = self.current.saturating_mul(factor).min(self.max);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BACKOFF: ExponentialBackoff =
        ExponentialBackoff::new(Duration::from_secs(1), Duration::from_secs(10));

    fn take(backoff: &mut ExponentialBackoff) -> [Duration; 6] {
        std::array::from_fn(|_| backoff.next_delay())
    }

    #[test]
    fn delay_doubles_up_to_the_maximum() {
        let expected = [1, 2, 4, 8, 10, 10].map(Duration::from_secs);
        let mut backoff = BACKOFF;
        assert_eq!(take(&mut backoff), expected);
        backoff.reset();
        assert_eq!(take(&mut backoff), expected);
        let skipped = [0, 1, 2, 3, 4, u32::MAX].map(|retries| BACKOFF.after(retries).peek());
        assert_eq!(skipped, expected);
    }

    #[test]
    fn jitter_is_bounded_and_follows_its_seed() {
        let delays = |seed| take(&mut BACKOFF.with_jitter(fastrand::Rng::with_seed(seed)));
        assert_eq!(delays(1), delays(1));
        assert_ne!(delays(1), delays(2));
        for (delay, nominal) in delays(1).into_iter().zip(take(&mut BACKOFF.clone())) {
            assert!((nominal * 3 / 4..=nominal).contains(&delay), "{delay:?}");
        }
    }
}
