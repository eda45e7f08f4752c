//! librdkafka's errors, records and callbacks, for a simulated client that cannot name its types.

use std::sync::Arc;

use rdkafka::ClientContext;
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::message::Headers;
use rdkafka::producer::Partitioner;

use super::access::KafkaAuth;
pub(crate) use super::client::{KafkaClient, KafkaRecord, RecordClient, Rejection};
pub(crate) use super::context::DeliveryContext;
pub(crate) use super::partitions::FIRST_CLIENT;
pub(crate) use super::spread::{Demand, OpenedClients};
use crate::model::{Header, Record};
use crate::sink::{DeliveryFailure, Reports};

/// An error of the simulated client or broker, which is classified like a real one's.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SampleError {
    TooLarge,
    UnknownTopic,
    UnknownPartition,
    NotEnoughReplicas,
    Fenced,
    InvalidTransactionState,
    AllBrokersDown,
    QueueFull,
    Fatal,
    Purged,
}

impl SampleError {
    const fn code(self) -> RDKafkaErrorCode {
        match self {
            Self::TooLarge => RDKafkaErrorCode::MessageSizeTooLarge,
            Self::UnknownTopic => RDKafkaErrorCode::UnknownTopicOrPartition,
            Self::UnknownPartition => RDKafkaErrorCode::UnknownPartition,
            Self::NotEnoughReplicas => RDKafkaErrorCode::NotEnoughReplicas,
            Self::Fenced => RDKafkaErrorCode::ProducerFenced,
            Self::InvalidTransactionState => RDKafkaErrorCode::InvalidTransactionalState,
            Self::AllBrokersDown => RDKafkaErrorCode::AllBrokersDown,
            Self::QueueFull => RDKafkaErrorCode::QueueFull,
            Self::Fatal => RDKafkaErrorCode::Fatal,
            Self::Purged => RDKafkaErrorCode::PurgeQueue,
        }
    }

    pub(crate) const fn to_record_error(self) -> KafkaError {
        KafkaError::MessageProduction(self.code())
    }

    pub(crate) fn to_producer_failure(self) -> DeliveryFailure {
        DeliveryFailure::from_producer_error(self.code(), &self.code().to_string())
    }

    pub(crate) fn to_transaction_failure(self) -> DeliveryFailure {
        DeliveryFailure::from_transaction_error(&self.to_record_error())
    }
}

impl DeliveryContext {
    pub(crate) fn without_login(reports: Arc<Reports>, can_create_topics: bool) -> Self {
        let mut context = Self::new(reports, KafkaAuth::default());
        context.can_create_topics = can_create_topics;
        context
    }

    pub(crate) fn select_partition(&self, topic: &str, key: Option<&[u8]>, count: i32) -> i32 {
        self.partitions.partition(topic, key, count, |_| true)
    }

    pub(crate) fn on_partition_count(&self, topic: &str, count: i32) {
        self.partitions.compare_count(topic, count.unsigned_abs());
    }

    pub(crate) fn on_error(&self, error: SampleError) {
        self.error(KafkaError::Global(error.code()), "a simulated error");
    }
}

/// Calls `read` with what the client has been given.
pub(crate) fn read_record<T>(record: &KafkaRecord<'_>, read: impl FnOnce(&Record<'_>) -> T) -> T {
    let headers = record.headers.iter().flat_map(Headers::iter);
    let headers = headers.map(|header| Header {
        name: header.key,
        value: header.value,
    });

    read(&Record {
        topic: record.topic,
        partition: record.partition,
        timestamp: record.timestamp,
        key: record.key,
        value: record.payload,
        headers: &Vec::from_iter(headers),
        ..Record::EMPTY
    })
}
