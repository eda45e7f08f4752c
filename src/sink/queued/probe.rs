//! The health check of a queued producer.
//!
//! It never asks for the replacement of a stalled producer. The sender replaces its own link and
//! connection, which does not repeat the events of other keys as a rewind would.

use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use async_trait::async_trait;
use tokio::runtime::Handle;

use super::health::BrokerState;
use super::{ErrorKind, Transport, TransportError};
use crate::model::{Cause, Problem};
use crate::sink::{Credentials, Silence, SinkProbe};

/// A health check that runs alongside the sender tasks. It does not keep the connection open.
pub(super) struct QueuedProbe<T> {
    pub(super) transport: Weak<T>,
    pub(super) health: Arc<BrokerState>,
    pub(super) runtime: Handle,
}

impl<T: Transport> QueuedProbe<T> {
    fn pause_reason(&self) -> Option<String> {
        self.transport.upgrade()?.pause_reason()
    }
}

#[async_trait]
impl<T: Transport> SinkProbe for QueuedProbe<T> {
    /// Also fails if an error requires operator action. Can be polled outside a runtime.
    async fn check_reachable(&self, timeout: Duration) -> Result<(), Problem> {
        if let Some(problem) = self.health.persistent_error() {
            return Err(problem);
        }
        if self.health.has_recent_response() {
            return Ok(());
        }

        let Some(transport) = self.transport.upgrade() else {
            let detail = format!("the connection to {} was closed", T::NAME);
            return Err(Problem::new(Cause::BrokerUnavailable, detail));
        };

        // The request outlives the timeout, because cancelling it could disturb the connection.
        let health = Arc::clone(&self.health);
        let request = self.runtime.spawn(async move {
            let destination = health.any_healthy_destination();
            // A refusal must not count as a recent response, or the next check would pass.
            transport.ping(destination.as_deref()).await?;
            health.observe(Ok(()))
        });

        // The timer also runs on the producer's runtime, because the caller may have none.
        let response = async move { tokio::time::timeout(timeout, request).await };
        match self.runtime.spawn(response).await {
            Ok(Ok(Ok(outcome))) => outcome.map_err(|error| error.to_problem()),
            _ => {
                let detail = format!("{} did not respond within {timeout:?}", T::NAME);
                Err(Problem::new(Cause::BrokerUnavailable, detail))
            }
        }
    }

    fn explain_silence(&self) -> Silence {
        let reason = self.pause_reason();
        reason.map_or(Silence::Unexplained, Silence::Throttled)
    }

    async fn diagnose_delay(&self, topic: &str, _: Instant, _: Duration) -> Option<Problem> {
        let pause = self
            .pause_reason()
            .map(|reason| Problem::new(Cause::BrokerThrottling, reason));
        // A pause explains the timeouts that it causes.
        pause.or_else(|| self.health.error(topic))
    }

    async fn check_credentials(&self, topic: Option<&str>, timeout: Duration) -> Credentials {
        let transport = self.transport.upgrade();
        let Some(candidate) = transport.and_then(|it| it.with_new_credentials()) else {
            return Credentials::Unchanged;
        };

        let reachability = self.check_reachable(timeout).await;
        let record_error = topic.and_then(|topic| self.health.error(topic));
        let mut problems = reachability.as_ref().err().into_iter().chain(&record_error);
        let is_login_refused = problems.any(|it| it.cause == Cause::AuthenticationFailed);
        // Whatever the error of a record, the other keys must not wait until this producer has finished.
        let are_old_rejected = is_login_refused || record_error.is_some();

        // A broker may test a credential only for a destination.
        let destination = topic.map(str::to_owned);
        let destination = destination.or_else(|| self.health.any_healthy_destination());

        // A working login is not given up for one whose permissions cannot be tested.
        let can_test_permissions = T::HAS_AUTHORISED_LINKS && destination.is_some();
        if !can_test_permissions && !are_old_rejected {
            return Credentials::Unchanged;
        }

        let trial = self.runtime.spawn(async move {
            let request = Box::pin(async {
                match &destination {
                    Some(destination) => candidate.attach(destination).await.map(drop),
                    None => candidate.ping(None).await,
                }
            });
            let credentials = match tokio::time::timeout(timeout, request).await {
                Ok(Ok(())) => Credentials::Proved { are_old_rejected },
                // Any login is better than a refused one, and the destination may be gone.
                Ok(Err(error)) if is_login_refused && has_logged_in(&error) => {
                    Credentials::Proved { are_old_rejected }
                }
                Ok(Err(error)) => Credentials::Unproved(error.message),
                Err(_) => {
                    Credentials::Unproved(format!("{} did not respond within {timeout:?}", T::NAME))
                }
            };
            candidate.close().await;
            credentials
        });
        trial.await.unwrap_or(Credentials::Unchanged)
    }
}

fn has_logged_in(error: &TransportError) -> bool {
    let is_answer = error.kind.is_response() && error.kind != ErrorKind::Service;
    is_answer && error.to_problem().cause != Cause::AuthenticationFailed
}
