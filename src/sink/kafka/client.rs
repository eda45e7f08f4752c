//! The interface to librdkafka's producer, which the simulation replaces.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::message::OwnedHeaders;
use rdkafka::producer::BaseRecord;

use super::context::DeliveryContext;
use super::spread::{Demand, OpenedClients};
use crate::sink::{DeliveryFailure, SinkProbe};

/// A record in the form that the client accepts.
pub(crate) type KafkaRecord<'r> = BaseRecord<'r, [u8], [u8], usize>;

/// The reason that the client has not accepted a record, and the record's headers.
pub(crate) type Rejection = (KafkaError, Option<OwnedHeaders>);

/// Returns whether a rejected record is to be offered again. After a fatal error, the error callback
/// reports the cause.
pub(super) fn is_temporary(error: &KafkaError) -> bool {
    use RDKafkaErrorCode::{Fatal, QueueFull};
    matches!(error.rdkafka_error_code(), Some(QueueFull | Fatal))
}

/// An idempotent Kafka client.
///
/// The [producer](super::OrderedProducer) decides when a record is passed on, and sends the first
/// record of each partition alone. For the rest, an implementation must guarantee the following:
///
/// - **Order survives retries.** Once a partition's first record is acknowledged, that partition's
///   records are stored in the order in which the client accepted them, without duplicates, and
///   none is stored after one that has failed (rule R3).
/// - **Each accepted record is reported once,** to [`DeliveryContext::on_report`]. A success carries
///   the offset that the broker returned, by which the context tells an acknowledgement from a
///   delivery that the client has merely inferred.
/// - **A rejected record is neither sent nor reported.** Its headers are handed back, so that the
///   producer can offer it again.
/// - **Transient errors are retried** for as long as the client exists.
/// - **Only [`Self::wait_until_unused`] blocks,** because the other methods run on the thread that
///   also reads from the database.
pub(crate) trait RecordClient: Send + Sync + 'static {
    /// Accepts a record, and later reports it to the producer's context once. A client that knows
    /// the topic but not the partition rejects the record.
    fn produce(&self, record: KafkaRecord<'_>) -> Result<(), Rejection>;

    /// Passes at most one event to the context: an error, or the reports of one batch.
    fn poll(&self);

    /// Gives up every record. One that is in flight may still be stored.
    fn purge(&self);

    /// Blocks until no other thread uses the client, so that dropping it closes its connections.
    fn wait_until_unused(&mut self) {}

    /// Returns the error after which the client sends nothing, if it has had one.
    fn fatal_error(&self) -> Option<DeliveryFailure>;
}

/// A producer's first client, which also deals with topics and with the brokers' health.
///
/// Only this client gets records that name no partition. It must call the context's partitioner as
/// soon as it knows the number of partitions, and report a later change of that number to the context.
pub(crate) trait KafkaClient: RecordClient {
    /// Whether dropping the client waits for its threads.
    const HAS_THREADS: bool;

    /// Returns the receiver of the client's callbacks.
    fn context(&self) -> &DeliveryContext;

    /// Returns the size above which [`RecordClient::produce`] rejects a record.
    fn max_message_bytes(&self) -> usize;

    /// Looks up a topic, if the options require that before its first record. Returns its
    /// partition count, 0 if that is unknown, or `None` while the record must wait.
    fn prepare_topic(&mut self, topic: &str) -> Option<i32>;

    /// Asks the brokers to create the topics that records are waiting for, if that is allowed.
    fn request_missing_topics(&mut self);

    /// Opens further clients, which report to this one's context.
    fn open_extra_clients(&self, demand: Demand) -> BoxFuture<'static, OpenedClients>;

    /// See [`SinkProducer::size_limit`](crate::sink::SinkProducer::size_limit).
    fn size_limit(&self, topic: &str) -> impl Future<Output = Option<usize>> + Send;

    /// Returns a health check for the client's brokers.
    fn probe(&self) -> Arc<dyn SinkProbe>;
}
