//! Graceful shutdown requests.
//!
//! A clean shutdown waits until everything is acknowledged and reported, so it causes no duplicates
//! (rule R4).

use std::sync::OnceLock;
use std::time::Duration;

use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// A graceful shutdown request and its timeout.
#[derive(Debug, Clone)]
pub struct Stop {
    requested: CancellationToken,
    timeout: Duration,
    deadline: OnceLock<Instant>,
}

impl Stop {
    /// Creates a stop signal that is triggered by cancelling `requested`. Remaining work is
    /// abandoned `timeout` after the request.
    pub fn new(requested: CancellationToken, timeout: Duration) -> Self {
        Self {
            requested,
            timeout,
            deadline: OnceLock::new(),
        }
    }

    /// Returns a child signal that has its own deadline and is also triggered by this signal.
    pub(super) fn child(&self) -> Self {
        Self::new(self.requested.child_token(), self.timeout)
    }

    /// Requests the stop.
    pub(super) fn request(&self) {
        self.requested.cancel();
    }

    /// Returns whether the stop was requested.
    pub(crate) fn is_requested(&self) -> bool {
        self.requested.is_cancelled()
    }

    /// Waits for the request. Cancel-safe.
    pub(crate) async fn requested(&self) {
        self.requested.cancelled().await;
    }

    /// Waits for the request and then for the timeout. Cancel-safe: the timeout starts when the
    /// request is first observed.
    pub(super) async fn overdue(&self) {
        self.requested.cancelled().await;
        let deadline = self.deadline.get_or_init(|| Instant::now() + self.timeout);
        tokio::time::sleep_until(*deadline).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::pin::pin;
    use std::task::{Context, Poll, Waker};

    fn poll_once(stop: &Stop) -> Poll<()> {
        pin!(stop.overdue()).poll(&mut Context::from_waker(Waker::noop()))
    }

    #[tokio::test]
    async fn timeout_starts_at_request_and_does_not_restart() {
        let token = CancellationToken::new();
        let stop = Stop::new(token.clone(), Duration::from_secs(3600));
        assert_eq!(poll_once(&stop), Poll::Pending);
        assert!(stop.deadline.get().is_none());
        token.cancel();
        // Dropping and recreating the future, as select! does, must not restart the timeout.
        assert_eq!(poll_once(&stop), Poll::Pending);
        let deadline = *stop.deadline.get().expect("the deadline is set");
        assert_eq!(poll_once(&stop), Poll::Pending);
        assert_eq!(stop.deadline.get(), Some(&deadline));
    }

    #[tokio::test]
    async fn child_stops_independently_or_with_parent() {
        let token = CancellationToken::new();
        let parent = Stop::new(token.clone(), Duration::ZERO);
        let child = parent.child();
        child.request();
        assert!(child.is_requested() && !parent.is_requested());
        let child = parent.child();
        token.cancel();
        assert!(child.is_requested());
    }

    #[tokio::test]
    async fn zero_timeout_is_overdue_immediately() {
        let token = CancellationToken::new();
        let stop = Stop::new(token.clone(), Duration::ZERO);
        token.cancel();
        stop.overdue().await;
    }
}
