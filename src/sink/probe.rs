//! The interface of a producer's health check.

use std::time::{Duration, Instant};

use async_trait::async_trait;

use crate::model::Problem;

/// A broker health check that runs alongside a producer (rule R10).
///
/// An implementation must guarantee the following:
///
/// - **It does not keep the producer alive,** except briefly during a check, and it stays safe to
///   call after the producer has been closed.
/// - **It sends no record,** and a check that times out does not disturb those in flight.
/// - **Success rests on a recent response from a broker.** Readiness is derived from it, so an open
///   connection alone is not enough.
/// - **Each check ends within its stated time,** even if the brokers are silent.
#[async_trait]
pub(crate) trait SinkProbe: Send + Sync {
    /// Checks that a broker is reachable. Takes at most `timeout`.
    ///
    /// # Errors
    /// Returns why no broker responded, or why none accepts events.
    async fn check_reachable(&self, timeout: Duration) -> Result<(), Problem>;

    /// Explains why the last check failed.
    fn explain_silence(&self) -> Silence;

    /// Diagnoses why a record enqueued for `topic` at `since` is unacknowledged although the
    /// brokers are reachable. Takes at most a small multiple of `timeout`.
    async fn diagnose_delay(
        &self,
        topic: &str,
        since: Instant,
        timeout: Duration,
    ) -> Option<Problem>;

    /// Returns `true` if the next check is expensive for the brokers.
    fn is_costly(&self) -> bool {
        false
    }

    /// Checks whether a new client can reach the brokers, which tells a throttled connection from an
    /// outage. May take slightly longer than `timeout`.
    async fn is_reachable_with_new_client(&self, _timeout: Duration) -> bool {
        false
    }

    /// Returns whether a broker throttles the producer, or has yet to answer a request that the
    /// producer will retry by itself. Such a producer is not replaced. Must answer from memory.
    fn is_broker_busy(&self) -> bool {
        matches!(self.explain_silence(), Silence::Throttled(_))
    }

    /// Checks that a new client logs in, and that nothing known would keep it from writing to `topic`.
    /// `true` can cause records to be sent again, so an outage or a doubt is `false`. Takes at most a
    /// small multiple of `timeout`.
    async fn could_new_producer_deliver(&self, _topic: Option<&str>, _timeout: Duration) -> bool {
        false
    }

    /// Reads the credentials again, and tests them with a new client if they are not the producer's.
    /// `topic` is that of the oldest record in flight.
    async fn check_credentials(&self, _topic: Option<&str>, _timeout: Duration) -> Credentials {
        Credentials::Unchanged
    }
}

/// The credentials that a new producer would use, compared with those of the current one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Credentials {
    Unchanged,
    /// They differ, and do not work for this reason.
    Unproved(String),
    /// They differ, and work.
    Proved {
        /// Whether a broker has refused the producer's, so that it may never finish its records.
        are_old_rejected: bool,
    },
}

/// What the producer knows about a check that no broker responded to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Silence {
    /// A broker has announced that it will not respond yet. Contains a description.
    Throttled(String),
    /// A broker throttled its last response, and the announced time has passed.
    ProbablyThrottled(String),
    /// Whether the last response was throttled will be known in a few seconds.
    Undetermined,
    /// Records are in flight on an open connection. If no response arrives, the client reconnects
    /// after `socket.timeout.ms` and retries them without duplicates.
    AwaitingResponse,
    Unexplained,
}
