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
