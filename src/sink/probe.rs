//! Broker health checks for all sink types.

use std::time::{Duration, Instant};

use super::kafka::KafkaProbe;
use super::servicebus::ServiceBusProbe;

/// A broker health check that runs alongside a sink. It does not keep the sink alive.
#[derive(Clone)]
pub enum Probe {
    /// A Kafka health check.
    Kafka(KafkaProbe),
    /// A Service Bus health check.
    ServiceBus(ServiceBusProbe),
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

impl Probe {
    /// Checks that a broker is reachable. Blocks for at most `timeout`.
    ///
    /// # Errors
    /// Returns a message that explains why no broker responded.
    pub fn check_reachable(&self, timeout: Duration) -> Result<(), String> {
        match self {
            Self::Kafka(probe) => probe.check_reachable(timeout),
            Self::ServiceBus(probe) => probe.check_reachable(timeout),
        }
    }

    /// Explains why the last check failed.
    pub(crate) fn explain_silence(&self) -> Silence {
        match self {
            Self::Kafka(probe) => probe.explain_silence(),
            Self::ServiceBus(_) => Silence::Unexplained,
        }
    }

    /// Diagnoses why a record enqueued for `topic` at `since` is unacknowledged although the
    /// brokers are reachable. Takes at most a small multiple of `timeout`.
    pub async fn diagnose_delay(
        &self,
        topic: &str,
        since: Instant,
        timeout: Duration,
    ) -> Option<String> {
        match self {
            Self::Kafka(probe) => probe.diagnose_delay(topic, since, timeout).await,
            Self::ServiceBus(probe) => probe.diagnose_delay(topic),
        }
    }

    /// Returns `true` if the next check is expensive for the brokers.
    pub fn is_costly(&self) -> bool {
        match self {
            Self::Kafka(probe) => probe.is_costly(),
            Self::ServiceBus(_) => false,
        }
    }

    /// Checks whether a new client can reach the brokers, because an existing client can lose track
    /// of them permanently. May block for slightly longer than `timeout`.
    pub fn is_reachable_with_new_client(&self, timeout: Duration) -> bool {
        match self {
            Self::Kafka(probe) => probe.is_reachable_with_new_client(timeout),
            Self::ServiceBus(_) => false,
        }
    }

    /// Fails the sink so that it is replaced. Used when only a new client can reach the brokers.
    pub fn abandon_producer(&self) {
        match self {
            Self::Kafka(probe) => probe.abandon_producer(),
            Self::ServiceBus(_) => {}
        }
    }
}
