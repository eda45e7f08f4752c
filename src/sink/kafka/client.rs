//! The interface to librdkafka's producer, which the simulation replaces.

use std::sync::Arc;

use rdkafka::error::KafkaError;
use rdkafka::message::OwnedHeaders;
use rdkafka::producer::BaseRecord;

use super::context::DeliveryContext;
use crate::sink::{DeliveryFailure, SinkProbe};

/// A record in the form that the client accepts.
pub(crate) type KafkaRecord<'r> = BaseRecord<'r, [u8], [u8], usize>;

/// The reason that the client has not accepted a record, and the record's headers.
pub(crate) type Rejection = (KafkaError, Option<OwnedHeaders>);

/// An idempotent Kafka client.
///
/// Once a partition's first record is acknowledged, the client must store that partition's records
/// in the order in which it accepted them, and none after one that has failed. No method may block.
pub(crate) trait KafkaClient: Send + Sync + 'static {
    /// Whether dropping the client waits for its threads.
    const HAS_THREADS: bool;

    /// Returns the receiver of the client's callbacks.
    fn context(&self) -> &DeliveryContext;

    /// Returns the size above which [`Self::produce`] rejects a record.
    fn max_message_bytes(&self) -> usize;

    /// Looks up or creates a topic, if the options require that before its first record. Returns its
    /// partition count, 0 if that is unknown, or `None` while the record must wait.
    fn prepare_topic(&mut self, topic: &str) -> Option<i32>;

    /// Accepts a record, and later reports it to the context once. If it names no partition, the
    /// context's partitioner selects one as soon as the client knows the partition count.
    fn produce(&self, record: KafkaRecord<'_>) -> Result<(), Rejection>;

    /// Passes at most one event to the context: an error, or the reports of one batch.
    fn poll(&self);

    /// Asks the brokers to create the topics that records are waiting for, if that is allowed.
    fn request_missing_topics(&mut self);

    /// Gives up every record. One that is in flight may still be stored.
    fn purge(&self);

    /// Returns the error after which the client sends nothing, if it has had one.
    fn fatal_error(&self) -> Option<DeliveryFailure>;

    /// Returns whether the brokers reject the client's credentials, and new ones are available.
    fn has_new_credentials(&self) -> bool;

    /// See [`SinkProducer::size_limit`](crate::sink::SinkProducer::size_limit).
    fn size_limit(&self, topic: &str) -> impl Future<Output = Option<usize>> + Send;

    fn probe(&self) -> Arc<dyn SinkProbe>;
}
