//! Decides when to close a healthy stream so that it does not block the server (rule R11).
//!
//! A regular SQL session detects a shutdown, or that commits would wait for the stream.

use std::time::{Duration, Instant};

use tokio::sync::watch;
use tokio::time::sleep_until;

use crate::relay::error::{Failure, PreflightError};

/// The reason a healthy stream must be closed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum DisconnectReason {
    /// The server is shutting down. It has terminated its regular sessions and is waiting for every
    /// stream to confirm all data sent, which cannot happen until the broker acknowledges it.
    ShuttingDown(Instant),
    /// The server rejects new connections and will shut down once its clients disconnect
    /// (`pg_ctl stop -m smart`). Until then, clients can still write events, and a stream that is
    /// closed cannot reconnect.
    SmartShutdown(Instant),
    /// Commits are waiting for this stream's confirmations.
    BlockingCommits(PreflightError),
}

/// An observation tagged with the stream that was active at the time. It may not apply to the next
/// stream, for example after a server restart.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct StreamObservation<T> {
    /// The stream's sequence number within this connector.
    pub(crate) stream: u64,
    pub(crate) value: T,
}

/// The monitor's end of the [`DisconnectSignal`] of every stream.
pub(super) struct DisconnectSender(
    pub(super) watch::Sender<Option<StreamObservation<DisconnectReason>>>,
);

impl DisconnectSender {
    /// Requests that the given stream be disconnected.
    pub(super) fn request(&self, stream: u64, value: DisconnectReason) {
        self.0
            .send_replace(Some(StreamObservation { stream, value }));
    }

    /// Requests that the given stream be disconnected, unless a reason is already recorded.
    pub(super) fn request_if_unset(&self, stream: u64, value: DisconnectReason) {
        self.0.send_if_modified(|observation| {
            let has_reason = observation
                .as_ref()
                .is_some_and(|observation| observation.stream == stream);
            if !has_reason {
                *observation = Some(StreamObservation { stream, value });
            }
            !has_reason
        });
    }
}

/// A signal to disconnect a healthy stream in order to protect the server (rule R11).
#[derive(Debug)]
pub(crate) struct DisconnectSignal {
    observations: watch::Receiver<Option<StreamObservation<DisconnectReason>>>,
    stream: u64,
    grace_period: Duration,
}

impl DisconnectSignal {
    /// Creates the signal for `stream`. In-flight events may delay a shutdown by `grace_period`.
    pub(crate) fn new(
        observations: watch::Receiver<Option<StreamObservation<DisconnectReason>>>,
        stream: u64,
        grace_period: Duration,
    ) -> Self {
        Self {
            observations,
            stream,
            grace_period,
        }
    }

    /// Waits until the stream must be closed, and returns the reason. `oldest` is the time at which
    /// the oldest in-flight event became pending. Cancel-safe.
    pub(crate) async fn wait(&self, oldest: Option<Instant>) -> Failure {
        let mut observations = self.observations.clone();
        loop {
            let deadline = match observations.borrow_and_update().as_ref() {
                Some(StreamObservation { stream, value }) if *stream == self.stream => {
                    match value {
                        DisconnectReason::ShuttingDown(since) => Some(*since + self.grace_period),
                        // The stream stays for as long as the broker acknowledges its events.
                        DisconnectReason::SmartShutdown(since) => {
                            oldest.map(|oldest| oldest.max(*since) + self.grace_period)
                        }
                        DisconnectReason::BlockingCommits(error) => return error.clone().into(),
                    }
                }
                _ => None,
            };

            let expiry = async {
                match deadline {
                    Some(deadline) => sleep_until(deadline.into()).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                biased;
                () = expiry => return Failure::ServerGoing,
                Ok(()) = observations.changed() => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::pin::pin;
    use std::task::{Context, Poll, Waker};

    const HOUR: Duration = Duration::from_secs(3600);

    fn a_second_ago() -> Instant {
        Instant::now() - Duration::from_secs(1)
    }

    /// Polls the signal once.
    fn poll_once(
        value: Option<DisconnectReason>,
        oldest: Option<Instant>,
        grace_period: Duration,
    ) -> Poll<Failure> {
        let (_sender, observations) =
            watch::channel(value.map(|value| StreamObservation { stream: 2, value }));
        let disconnect = DisconnectSignal::new(observations, 2, grace_period);
        pin!(disconnect.wait(oldest)).poll(&mut Context::from_waker(Waker::noop()))
    }

    #[tokio::test]
    async fn server_shutdown_disconnects_after_grace_period() {
        let started_at = a_second_ago();
        assert!(poll_once(None, Some(started_at), Duration::ZERO).is_pending());
        assert!(
            poll_once(Some(DisconnectReason::ShuttingDown(started_at)), None, HOUR).is_pending()
        );
        assert!(
            poll_once(
                Some(DisconnectReason::ShuttingDown(started_at)),
                None,
                Duration::ZERO
            )
            .is_ready()
        );
    }

    #[tokio::test]
    async fn smart_shutdown_keeps_streaming_while_events_are_acknowledged() {
        let started_at = a_second_ago();
        let smart_shutdown = || Some(DisconnectReason::SmartShutdown(started_at));
        assert!(poll_once(smart_shutdown(), None, Duration::ZERO).is_pending());
        assert!(poll_once(smart_shutdown(), Some(started_at), HOUR).is_pending());
        assert!(poll_once(smart_shutdown(), Some(started_at), Duration::ZERO).is_ready());
    }

    #[tokio::test]
    async fn observation_from_earlier_stream_is_ignored() {
        let value = DisconnectReason::ShuttingDown(a_second_ago());
        let (_sender, observations) = watch::channel(Some(StreamObservation { stream: 1, value }));
        let disconnect = DisconnectSignal::new(observations, 2, Duration::ZERO);
        let mut wait = pin!(disconnect.wait(None));
        assert!(
            wait.as_mut()
                .poll(&mut Context::from_waker(Waker::noop()))
                .is_pending()
        );
    }
}
