//! Rate limiting for log messages.

use std::time::{Duration, Instant};

/// A rate limiter for a message that every event could trigger. The first occurrence is logged,
/// then at most one per minute, with a count that includes the suppressed occurrences.
#[derive(Debug, Default)]
pub(crate) struct RateLimit {
    last_logged_at: Option<Instant>,
    unlogged_count: u64,
}

impl RateLimit {
    const INTERVAL: Duration = Duration::from_secs(60);

    /// Records an occurrence at `now`. If it should be logged, returns the number of occurrences
    /// since the message was last logged, including this one.
    pub(crate) fn check(&mut self, now: Instant) -> Option<u64> {
        self.unlogged_count += 1;
        let is_suppressed = self
            .last_logged_at
            .is_some_and(|last| now.saturating_duration_since(last) < Self::INTERVAL);
        if is_suppressed {
            return None;
        }
        self.last_logged_at = Some(now);
        Some(std::mem::take(&mut self.unlogged_count))
    }
}

/// A rate limiter for varying messages: a new message is logged, and a repeated one is limited.
#[derive(Debug, Default)]
pub(crate) struct RepeatLimiter {
    last_message: Option<String>,
    limit: RateLimit,
}

impl RepeatLimiter {
    /// Returns whether `message` should be logged at `now`.
    pub(crate) fn is_due(&mut self, message: &str, now: Instant) -> bool {
        if self.last_message.as_deref() != Some(message) {
            *self = Self {
                last_message: Some(message.to_owned()),
                limit: RateLimit::default(),
            };
        }
        self.limit.check(now).is_some()
    }

    /// Resets the limiter, so that the next message is always logged.
    pub(crate) fn reset(&mut self) {
        *self = Self::default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_message_is_limited_and_new_message_is_not() {
        let start = Instant::now();
        let mut limiter = RepeatLimiter::default();
        assert!(limiter.is_due("refused", start));
        assert!(!limiter.is_due("refused", start + Duration::from_secs(59)));
        assert!(limiter.is_due("refused", start + Duration::from_secs(60)));
        assert!(limiter.is_due("reset", start + Duration::from_secs(61)));
        limiter.reset();
        assert!(limiter.is_due("reset", start + Duration::from_secs(62)));
    }

    #[test]
    fn logs_first_occurrence_then_once_per_minute_with_count() {
        let start = Instant::now();
        let mut limit = RateLimit::default();
        assert_eq!(limit.check(start), Some(1));
        assert_eq!(limit.check(start + Duration::from_secs(1)), None);
        assert_eq!(limit.check(start + Duration::from_secs(59)), None);
        assert_eq!(limit.check(start + Duration::from_secs(60)), Some(3));
    }
}
