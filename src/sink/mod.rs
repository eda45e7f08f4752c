//! Sinks that deliver records to Kafka, Service Bus or standard output.
//!
//! A sink accepts records in order and reports each delivery by the record's sequence number.

mod failure;
mod kafka;
mod options;
mod probe;
mod reports;
mod servicebus;
mod size_limits;
mod stdout;

use std::sync::Arc;

pub use failure::{DeliveryFailure, RetryDelay};
#[cfg(test)]
pub(crate) use kafka::PartitionState;
pub use kafka::{
    BrokerError, BrokerErrorKind, ClusterInfo, ConsumedRecord, SettingValidity, TimeWindow,
    TopicCreation, TopicExtent, TopicGroup, TopicSettings, client_library_version,
    inspect as inspect_kafka, last_values, partition_of, read_topic, validate_setting,
};
pub(crate) use kafka::{
    Compaction, Offsets, ReadLimits, Span, TopicReader, TopicState, last_values_except,
};
pub(crate) use kafka::{
    KafkaTransactions, PositionTopic, StoredValue, TransactionSetupError, probe_transactions,
};
pub(crate) use options::TransactionOptions;
pub use options::{FixedPartition, KafkaOptions, SinkOptions};
pub use probe::Probe;
pub(crate) use probe::Silence;
pub use reports::{DeliveryReport, Reports};
pub use servicebus::{
    EntitySettings, EntityState, ServiceBusCredential, ServiceBusOptions,
    inspect as inspect_service_bus,
};
pub(crate) use size_limits::SizeLimits;

use crate::model::{ErrorClass, OutgoingRecord, Sequence};
use crate::token::TokenError;

// Aliases for names from earlier releases.
#[doc(hidden)]
pub use self::{
    BrokerError as BrokerTrouble, BrokerErrorKind as BrokerTroubleKind, ClusterInfo as BrokerFacts,
    ConsumedRecord as SeenRecord, DeliveryReport as Report, FixedPartition as Placement,
    RetryDelay as Pause, SettingValidity as Fit, TimeWindow as Window, validate_setting as fit,
};

/// An open sink.
pub enum Sink {
    /// Kafka or a Kafka-compatible broker.
    Kafka(kafka::KafkaSink),
    /// Azure Service Bus.
    ServiceBus(servicebus::ServiceBusSink),
    /// Human-readable lines on standard output.
    Stdout(stdout::StdoutSink),
    /// A sink that discards records and acknowledges them immediately.
    Null(Arc<Reports>),
}

/// An error opening a sink or enqueueing a record.
#[derive(Debug, thiserror::Error)]
pub enum SinkError {
    /// The record was not accepted because the queue is full or an earlier record failed. The
    /// record is not lost, and the next delivery reports determine how to proceed.
    #[error("the producer's queue is full")]
    Full,
    /// The sink cannot be opened with these settings.
    #[error("cannot create the Kafka client: {0}; check the producer.* settings")]
    Settings(String),
    /// The sender thread could not be spawned.
    #[error("cannot start the sender thread: {0}")]
    Thread(std::io::Error),
    /// No access token is available for the brokers.
    #[error("outboxd.kafka.login: {0}")]
    Token(TokenError),
    /// The broker or the client rejected the record.
    #[error(transparent)]
    Refused(#[from] DeliveryFailure),
    /// The record was not acknowledged within the timeout.
    #[error("the record was not acknowledged within {0:?}")]
    Unanswered(std::time::Duration),
    /// Writing to standard output failed.
    #[error("cannot write to standard output: {0}")]
    Output(std::io::Error),
}

// These conversions do not use `#[from]`: the message already includes the inner error, so
// reporting it as the source would print it twice.

impl From<TokenError> for SinkError {
    fn from(error: TokenError) -> Self {
        Self::Token(error)
    }
}

impl From<std::io::Error> for SinkError {
    fn from(error: std::io::Error) -> Self {
        Self::Output(error)
    }
}

impl SinkError {
    /// Returns the error class, which determines how the relay handles the error (rule R9).
    pub fn class(&self) -> ErrorClass {
        match self {
            Self::Full | Self::Thread(_) | Self::Unanswered(_) => ErrorClass::Retry,
            Self::Settings(_) | Self::Output(_) => ErrorClass::Fatal,
            Self::Token(error) => error.class(),
            Self::Refused(failure) => failure.class(),
        }
    }

    /// Returns the backoff to apply before retrying.
    pub fn pause(&self) -> RetryDelay {
        match self {
            Self::Refused(failure) => failure.pause(),
            _ => RetryDelay::Short,
        }
    }
}

impl Sink {
    /// Opens the sink. Delivery reports are added to `reports`.
    ///
    /// # Errors
    /// Returns an error if the settings are invalid. An unavailable broker is not an error, because
    /// the sink keeps trying to connect.
    pub fn open(options: &SinkOptions, reports: Arc<Reports>) -> Result<Self, SinkError> {
        Ok(match options {
            SinkOptions::Kafka(options) => Self::Kafka(kafka::KafkaSink::open(options, reports)?),
            SinkOptions::ServiceBus(options) => {
                Self::ServiceBus(servicebus::ServiceBusSink::open(options, reports)?)
            }
            SinkOptions::Stdout => Self::Stdout(stdout::StdoutSink::new(reports)),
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
            Self::Kafka(sink) => sink.enqueue(sequence, record),
            Self::ServiceBus(sink) => sink.enqueue(sequence, record),
            Self::Stdout(sink) => sink.enqueue(sequence, record),
            Self::Null(reports) => {
                reports.put(DeliveryReport::delivered(sequence));
                Ok(())
            }
        }
    }

    /// Polls the client for delivery reports and errors. Never blocks. Must be called regularly,
    /// because the Kafka client reports nothing unless it is polled.
    pub fn poll(&mut self) {
        match self {
            Self::Kafka(sink) => sink.poll(),
            Self::ServiceBus(_) | Self::Stdout(_) | Self::Null(_) => {}
        }
    }

    /// Returns the failure that terminated this sink, once it is known (rule R3).
    pub fn terminal_failure(&self) -> Option<DeliveryFailure> {
        match self {
            Self::Kafka(sink) => sink.terminal_failure(),
            Self::ServiceBus(sink) => sink.terminal_failure(),
            Self::Stdout(_) | Self::Null(_) => None,
        }
    }

    /// Returns whether the brokers respond, but this producer cannot write to the topic or queue
    /// because it is missing, full or forbidden. Its pending records can then be withdrawn without
    /// causing duplicates.
    pub(crate) fn is_topic_unavailable(&self, topic: &str) -> bool {
        match self {
            Self::Kafka(sink) => sink.is_topic_unavailable(topic),
            Self::ServiceBus(sink) => sink.is_entity_unavailable(topic),
            Self::Stdout(_) | Self::Null(_) => false,
        }
    }

    /// Returns a broker health check, or `None` if the sink has no brokers.
    pub fn probe(&self) -> Option<Probe> {
        match self {
            Self::Kafka(sink) => Some(Probe::Kafka(sink.probe())),
            Self::ServiceBus(sink) => Some(Probe::ServiceBus(sink.probe())),
            Self::Stdout(_) | Self::Null(_) => None,
        }
    }

    /// Closes the sink and discards undelivered records. May block.
    pub fn close(self) {
        drop(self);
    }
}
