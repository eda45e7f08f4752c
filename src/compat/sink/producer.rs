//! The released types of an open sink and its health check.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_executor::block_on;

use super::options::SinkOptions;
use crate::model::{OutgoingRecord, Sequence};
use crate::sink::kafka::{KafkaProbe, Librdkafka, OrderedProducer};
use crate::sink::stdout::StdoutSink;
use crate::sink::{
    DeliveryFailure, DeliveryReport, Reports, SinkDriver, SinkError, SinkProbe, SinkProducer,
};

/// An open sink.
#[allow(clippy::large_enum_variant, reason = "the variants are released")]
pub enum Sink {
    /// Kafka or a Kafka-compatible broker.
    Kafka(KafkaSink),
    /// Azure Service Bus.
    ServiceBus(ServiceBusSink),
    /// Human-readable lines on standard output.
    Stdout(StdoutSink),
    /// A sink that discards records and acknowledges them immediately.
    Null(Arc<Reports>),
}

/// A sink that sends to Kafka.
pub struct KafkaSink {
    producer: OrderedProducer<Librdkafka>,
    next_login_check: Instant,
}

impl KafkaSink {
    const LOGIN_CHECK_INTERVAL: Duration = Duration::from_secs(5);

    fn poll(&mut self) {
        self.producer.poll();

        let now = Instant::now();
        if now >= self.next_login_check {
            self.next_login_check = now + Self::LOGIN_CHECK_INTERVAL;
            self.producer.blocking_probe().abandon_rejected_login();
        }
    }
}

/// A sink that sends to a Service Bus namespace.
pub struct ServiceBusSink(Box<dyn SinkProducer>);

impl Sink {
    /// Opens the sink. Delivery reports are added to `reports`.
    ///
    /// # Errors
    /// Returns an error if the settings are invalid. An unavailable broker is not an error, because
    /// the sink keeps trying to connect.
    pub fn open(options: &SinkOptions, reports: Arc<Reports>) -> Result<Self, SinkError> {
        Ok(match options {
            SinkOptions::Kafka(kafka) => Self::Kafka(KafkaSink {
                producer: OrderedProducer::open(kafka, None, reports)?,
                next_login_check: Instant::now(),
            }),
            SinkOptions::ServiceBus(bus) => Self::ServiceBus(ServiceBusSink(bus.open(reports)?)),
            SinkOptions::Stdout => Self::Stdout(StdoutSink::new(reports)),
            SinkOptions::Null => Self::Null(reports),
        })
    }

    /// Enqueues a record, preserving order. Never blocks.
    ///
    /// # Errors
    /// Returns [`SinkError::Full`] if the record must be retried later. After any other error, no
    /// further records may be enqueued on this sink (rule R3).
    pub fn enqueue(
        &mut self,
        sequence: Sequence,
        record: &OutgoingRecord<'_>,
    ) -> Result<(), SinkError> {
        match self {
            Self::Kafka(sink) => sink.producer.enqueue(sequence, &record.to_record()),
            Self::ServiceBus(sink) => {
                record.with_message_id(|record| sink.0.enqueue(sequence, record))
            }
            Self::Stdout(sink) => sink.enqueue(sequence, &record.to_record()),
            Self::Null(reports) => {
                reports.put(DeliveryReport::delivered(sequence));
                Ok(())
            }
        }
    }

    /// Polls the client for delivery reports and errors. Never blocks. Must be called regularly,
    /// because the Kafka client reports nothing unless it is polled.
    pub fn poll(&mut self) {
        if let Self::Kafka(sink) = self {
            sink.poll();
        }
    }

    /// Returns the failure that terminated this sink, once it is known (rule R3).
    pub fn terminal_failure(&self) -> Option<DeliveryFailure> {
        match self {
            Self::Kafka(sink) => sink.producer.terminal_failure(),
            Self::ServiceBus(sink) => sink.0.terminal_failure(),
            Self::Stdout(_) | Self::Null(_) => None,
        }
    }

    /// Returns a broker health check, or `None` if the sink has no brokers.
    pub fn probe(&self) -> Option<Probe> {
        match self {
            Self::Kafka(sink) => Some(Probe::Kafka(sink.producer.blocking_probe())),
            Self::ServiceBus(sink) => sink.0.probe().map(ServiceBusProbe).map(Probe::ServiceBus),
            Self::Stdout(_) | Self::Null(_) => None,
        }
    }

    /// Closes the sink and discards undelivered records. May block.
    pub fn close(self) {
        drop(self);
    }
}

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
        matches!(self, Self::Kafka(probe) if probe.is_costly())
    }

    /// Checks whether a new client can reach the brokers, because an existing client can lose track
    /// of them permanently. May block for slightly longer than `timeout`.
    pub fn is_reachable_with_new_client(&self, timeout: Duration) -> bool {
        matches!(self, Self::Kafka(probe) if probe.is_reachable_with_new_client(timeout))
    }

    /// Fails the sink so that it is replaced. Used when only a new client can reach the brokers.
    pub fn abandon_producer(&self) {
        if let Self::Kafka(probe) = self {
            probe.abandon_producer();
        }
    }
}

/// A health check for Service Bus. It does not keep the connection open.
#[derive(Clone)]
pub struct ServiceBusProbe(Arc<dyn SinkProbe>);

impl ServiceBusProbe {
    /// Checks that the service responds and that no error requires operator action. Blocks for at
    /// most `timeout`.
    ///
    /// # Errors
    /// Returns a message that describes the problem.
    pub fn check_reachable(&self, timeout: Duration) -> Result<(), String> {
        // A caller on a tokio task may have used up its budget, which would suspend this for ever.
        let outcome = block_on(tokio::task::unconstrained(self.0.check_reachable(timeout)));
        outcome.map_err(|problem| problem.detail)
    }

    /// Returns the error that blocks events for this queue or topic, if known.
    pub fn diagnose_delay(&self, entity: &str) -> Option<String> {
        let diagnosis = self
            .0
            .diagnose_delay(entity, Instant::now(), Duration::ZERO);
        Some(futures_util::FutureExt::now_or_never(diagnosis)??.detail)
    }
}
