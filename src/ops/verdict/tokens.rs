//! Decides whether the renewal of an access token is overdue.
//!
//! The remaining time alone cannot tell, because a short-lived token is always about to expire.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use crate::clock;
use crate::model::{Cause, Problem};

/// The share of its lifetime that a token has left when its renewal is overdue. outboxd renews a
/// token with at least a quarter left, and Kubernetes replaces a token's file with a fifth left.
const OVERDUE_SHARE: f64 = 0.15;
/// The remaining time below which an overdue renewal is urgent: the default of `outboxd alerts`.
const MIN_REMAINING: Duration = Duration::from_secs(120);

/// The current token for each purpose.
#[derive(Debug, Default)]
pub(in crate::ops) struct TokenWatch(BTreeMap<&'static str, ObservedToken>);

#[derive(Debug)]
struct ObservedToken {
    expiry: SystemTime,
    /// The time that it had left when it was first observed.
    lifetime: Duration,
    /// The time that it had left when it was last observed. It may have been renewed since.
    remaining: Duration,
}

impl ObservedToken {
    fn is_overdue(&self) -> bool {
        self.remaining <= self.lifetime.mul_f64(OVERDUE_SHARE)
    }
}

impl TokenWatch {
    /// Records the expiry of the token in use, and returns whether its renewal is overdue.
    pub(in crate::ops) fn observe(&mut self, purpose: &'static str, expiry: SystemTime) -> bool {
        let remaining = expiry.duration_since(clock::wall_time());
        let remaining = remaining.unwrap_or_default();
        let known = self.0.get(purpose).filter(|token| token.expiry == expiry);
        let token = ObservedToken {
            expiry,
            lifetime: known.map_or(remaining, |token| token.lifetime),
            remaining,
        };

        let is_overdue = token.is_overdue();
        self.0.insert(purpose, token);
        is_overdue
    }

    pub(super) fn problems(&self) -> impl Iterator<Item = Problem> {
        let tokens = self.0.iter();
        let urgent =
            tokens.filter(|(_, token)| token.is_overdue() && token.remaining < MIN_REMAINING);
        urgent.map(|(purpose, _)| {
            let detail = format!(
                "The {purpose} token is about to expire, or has expired, and has not been renewed; look for token errors in the log."
            );
            Problem::new(Cause::TokenExpiring, detail)
        })
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn token_that_is_renewed_in_time_is_never_reported() {
        for lifetime in [30, 60, 300, 3600, 86_400].map(Duration::from_secs) {
            let mut watch = TokenWatch::default();
            for _renewal in 0..3 {
                let expiry = clock::wall_time() + lifetime;
                for _percent in 0..=80 {
                    assert!(!watch.observe("kafka", expiry), "{lifetime:?}");
                    advance(lifetime / 100).await;
                    assert_eq!(watch.problems().count(), 0, "{lifetime:?}");
                }
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn missed_renewal_is_reported_from_before_the_expiry_until_it_succeeds() {
        for (lifetime, notice) in [(60, 9), (300, 45), (3600, 120)] {
            let mut watch = TokenWatch::default();
            let new_expiry = || clock::wall_time() + Duration::from_secs(lifetime);
            let expiry = new_expiry();

            for (seconds, expected) in [(0, 0), (lifetime - notice - 2, 0), (4, 1), (lifetime, 1)] {
                advance(Duration::from_secs(seconds)).await;
                watch.observe("database", expiry);
                watch.observe("kafka", new_expiry());
                assert_eq!(watch.problems().count(), expected, "{lifetime} {seconds}");
            }

            watch.observe("database", new_expiry());
            assert_eq!(watch.problems().count(), 0);
        }
    }
}
