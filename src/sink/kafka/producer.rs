//! The Kafka producer, which decides when each record is passed to the client.
//!
//! Most records go straight to the client. One waits in `pending` instead if it is being gathered
//! into a larger batch, if `partitions` does not admit it yet, or if an earlier record of its topic
//! is waiting. `partitions` also says which client that is, if `spread` has added any. The acknowledgements
//! of all clients arrive in `context`, during a poll.

use std::sync::Arc;

use async_trait::async_trait;
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::message::{Header, OwnedHeaders};

use super::client::{KafkaClient, KafkaRecord, RecordClient, is_temporary};
use super::context::{from_opaque, to_opaque};
use super::partitions::{FIRST_CLIENT, Route};
use super::pending::PendingRecords;
use super::spread::{PacingLimits, Release, Spread, SpreadOptions};
use super::{FixedPartition, partition_of};
use crate::model::{Record, Sequence};
use crate::sink::{DeliveryFailure, DeliveryReport, Reports, SinkError, SinkProbe, SinkProducer};

/// One generation of the Kafka producer. When a record fails permanently, the producer is dropped
/// and replaced with all its clients, because records queued after the failed one must not overtake it (rule R3).
pub(crate) struct OrderedProducer<C: KafkaClient> {
    client: C,
    spread: Spread,
    reports: Arc<Reports>,
    /// The partition that replaces partitioning by key, if any.
    placement: Option<FixedPartition>,
    pending: PendingRecords,
    /// Whether records are queued even if they could be sent. The client starts a request as soon as
    /// it has a record, so its batches grow only if it gets a topic's records together.
    is_gathering: bool,
}

impl<C: KafkaClient> OrderedProducer<C> {
    pub(crate) fn new(client: C, placement: Option<FixedPartition>, spread: SpreadOptions) -> Self {
        let pending = PendingRecords::new(client.max_message_bytes());
        let batch_bytes = client.context().oversized_batch.max_bytes;
        let pacing = PacingLimits {
            record_bytes: pending.max_value_bytes,
            // The other half is left for the headers.
            batch_bytes: batch_bytes.min(client.max_message_bytes()) / 2,
        };
        Self {
            spread: Spread::new(spread, pacing),
            reports: Arc::clone(&client.context().reports),
            placement,
            pending,
            is_gathering: false,
            client,
        }
    }

    pub(crate) const fn client(&self) -> &C {
        &self.client
    }

    fn all_clients(&self) -> impl Iterator<Item = &dyn RecordClient> {
        std::iter::once(&self.client as &dyn RecordClient).chain(self.spread.extra_clients())
    }

    fn purge(&self) {
        self.all_clients().for_each(RecordClient::purge);
    }

    /// Returns the partition for all records of a topic, if the options select one.
    fn fixed_partition(&self, partition_count: i32) -> Option<i32> {
        match self.placement.as_ref()? {
            FixedPartition::Partition(partition) => Some(*partition),
            FixedPartition::Key(key) => {
                let count = u32::try_from(partition_count).unwrap_or_default();
                i32::try_from(partition_of(key.as_bytes(), count)?).ok()
            }
        }
    }

    /// Passes the queued records to the client, as far as their order allows.
    fn release_pending(&mut self) {
        let context = self.client.context();
        let mut has_sent = false;
        self.pending
            .release(&context.partitions, |outgoing, route| {
                // Nothing may follow a record that has failed (rule R3).
                if self.reports.is_finished() {
                    return Err(outgoing.headers);
                }

                let sequence = from_opaque(outgoing.delivery_opaque);
                has_sent = true;
                // A client must be able to reject a partition that it does not know at once.
                let is_series = !route.is_first;
                match send(&self.client, &mut self.spread, outgoing, route, is_series) {
                    Ok(()) => Ok(()),
                    // The record was accepted earlier, so its rejection can only be a report.
                    Err((SinkError::Refused(failure), _)) => {
                        let outcome = Err(failure);
                        self.reports.put(DeliveryReport { sequence, outcome });
                        Ok(())
                    }
                    Err((_, headers)) => Err(headers),
                }
            });

        if has_sent {
            self.spread.release(Release::Sendable, context);
        }
    }
}

#[async_trait]
impl<C: KafkaClient> SinkProducer for OrderedProducer<C> {
    fn enqueue(&mut self, sequence: Sequence, record: &Record<'_>) -> Result<(), SinkError> {
        let should_gather = self.is_gathering && self.pending.can_gather(record);
        if self.is_gathering && !should_gather {
            // This record can go straight to the client only after those gathered before it.
            self.release_pending();
        }

        if self.reports.is_finished() {
            return Err(SinkError::Full);
        }
        let Some(partition_count) = self.client.prepare_topic(record.topic) else {
            return Err(SinkError::Full);
        };

        let partition = record
            .partition
            .or_else(|| self.fixed_partition(partition_count));
        let outgoing = to_kafka_record(sequence, record, partition);

        let partitions = &self.client.context().partitions;
        let admitted = self
            .pending
            .admit_or_queue(outgoing, partitions, should_gather)?;
        let Some((outgoing, route)) = admitted else {
            return Ok(());
        };
        send(&self.client, &mut self.spread, outgoing, route, false).map_err(|(error, _)| error)
    }

    fn share_memory(&mut self, bytes: usize) -> usize {
        self.spread.share_memory(bytes, self.client.context())
    }

    fn holds_records(&self) -> bool {
        self.spread.holds_records()
    }

    fn release_records(&mut self) {
        self.spread.release(Release::All, self.client.context());
    }

    fn gather(&mut self) {
        self.is_gathering = true;
    }

    fn send_gathered(&mut self) {
        self.is_gathering = false;
        self.release_pending();
    }

    fn poll(&mut self) {
        let earlier_count = self.reports.pending_count();
        let mut count = earlier_count;
        for client in self.all_clients() {
            // Each poll handles one event, which contains the reports of an entire batch.
            loop {
                client.poll();
                let previous_count = std::mem::replace(&mut count, self.reports.pending_count());
                if count == previous_count {
                    break;
                }
            }
        }

        if self.reports.is_finished() {
            return;
        }
        self.spread.after_poll(&self.client, count > earlier_count);
        if !self.is_gathering {
            self.release_pending();
        }
        self.client.request_missing_topics();
    }

    fn terminal_failure(&self) -> Option<DeliveryFailure> {
        if self.reports.take_fatal_error_check()
            && let Some(failure) = self.all_clients().find_map(RecordClient::fatal_error)
        {
            self.reports.fail_producer(failure);
        }

        let failure = self.reports.terminal_failure()?;
        Some(self.client.context().oversized_batch.reinterpret(failure))
    }

    fn is_topic_unavailable(&self, topic: &str) -> bool {
        // The cluster ID shows that a broker has responded, so the topic itself is the problem.
        self.reports.has_cluster_id()
            && self.reports.connection_error().is_none()
            && self.client.context().partitions.is_unresolved(topic)
    }

    async fn size_limit(&self, topic: &str) -> Option<usize> {
        self.client.size_limit(topic).await
    }

    fn probe(&self) -> Option<Arc<dyn SinkProbe>> {
        Some(self.client.probe())
    }

    /// Returns once the connections are closed. Until then, the client would complete a request that
    /// it has begun to send, even after a purge.
    async fn close(mut self: Box<Self>) {
        if !C::HAS_THREADS {
            return;
        }

        let task = tokio::task::spawn_blocking(move || {
            self.purge();
            self.spread.close();
            self.client.wait_until_unused();
            drop(self);
        });
        if task.await.is_err_and(|error| error.is_panic()) {
            tracing::error!("Could not close the Kafka producer.");
        }
    }
}

impl<C: KafkaClient> Drop for OrderedProducer<C> {
    /// Purges queued records. A running probe can briefly keep the client alive, and the client
    /// must not send records that the next producer will resend (rule R3).
    fn drop(&mut self) {
        self.purge();
    }
}

fn to_kafka_record<'r>(
    sequence: Sequence,
    record: &Record<'r>,
    partition: Option<i32>,
) -> KafkaRecord<'r> {
    let mut headers = OwnedHeaders::new_with_capacity(record.headers.len());
    for header in record.headers {
        headers = headers.insert(Header {
            key: header.name,
            value: header.value,
        });
    }

    KafkaRecord {
        topic: record.topic,
        partition,
        payload: record.value,
        key: record.key,
        // Without a timestamp, the client uses the enqueue time, like Debezium's `ts_ms`.
        // librdkafka treats 0 as unset.
        timestamp: record.timestamp.map(|time| time.max(1)),
        headers: Some(headers),
        delivery_opaque: to_opaque(sequence),
    }
}

/// Passes an admitted record to its client. An error returns the record's headers.
fn send(
    first: &impl KafkaClient,
    spread: &mut Spread,
    mut record: KafkaRecord<'_>,
    route: Route,
    is_series: bool,
) -> Result<(), (SinkError, Option<OwnedHeaders>)> {
    let topic = record.topic;
    record.partition = route.partition;
    let outcome = spread.produce(first, route.client, record, is_series);

    outcome.map_err(|(error, headers)| {
        let context = first.context();
        context.partitions.withdraw(topic, route);

        // Only the first client's refusal is final, and not if it rests on an outdated partition count.
        let is_unknown = error.rdkafka_error_code() == Some(RDKafkaErrorCode::UnknownPartition);
        let is_doubtful = is_unknown || route.client != FIRST_CLIENT;

        let error = match error {
            _ if is_temporary(&error) => SinkError::Full,
            _ if is_doubtful && context.partitions.doubt(topic, route) => SinkError::Full,
            // The client remembers that the topic was missing, which a new one does not.
            KafkaError::MessageProduction(RDKafkaErrorCode::UnknownTopic)
                if context.can_create_topics =>
            {
                SinkError::Refused(DeliveryFailure::from_deleted_topic(topic))
            }
            other => SinkError::Refused(DeliveryFailure::from_record_error(&other, topic)),
        };
        (error, headers)
    })
}

#[cfg(test)]
mod tests {
    use futures_util::future::BoxFuture;
    use parking_lot::Mutex;

    use super::*;
    use crate::sink::kafka::client::Rejection;
    use crate::sink::kafka::context::DeliveryContext;
    use crate::sink::kafka::simulated::SampleError;
    use crate::sink::kafka::spread::{Demand, OpenedClients};

    /// A client that lists the records that it is given.
    struct Recorder {
        context: DeliveryContext,
        accepted: Mutex<Vec<u64>>,
    }

    impl RecordClient for Recorder {
        fn produce(&self, record: KafkaRecord<'_>) -> Result<(), Rejection> {
            self.context.select_partition(record.topic, record.key, 1);
            self.accepted
                .lock()
                .push(from_opaque(record.delivery_opaque).0);
            Ok(())
        }

        fn poll(&self) {}

        fn purge(&self) {}

        fn fatal_error(&self) -> Option<DeliveryFailure> {
            None
        }
    }

    impl KafkaClient for Recorder {
        const HAS_THREADS: bool = false;

        fn context(&self) -> &DeliveryContext {
            &self.context
        }

        fn max_message_bytes(&self) -> usize {
            1_000_000
        }

        fn prepare_topic(&mut self, _: &str) -> Option<i32> {
            Some(1)
        }

        fn request_missing_topics(&mut self) {}

        fn open_extra_clients(&self, _: Demand) -> BoxFuture<'static, OpenedClients> {
            unimplemented!("one client is the limit")
        }

        async fn size_limit(&self, _: &str) -> Option<usize> {
            None
        }

        fn probe(&self) -> Arc<dyn SinkProbe> {
            unimplemented!("there are no brokers")
        }
    }

    #[test]
    fn gathered_records_do_not_follow_one_that_has_failed() {
        let record = Record {
            topic: "t",
            key: Some(b"k"),
            ..Record::EMPTY
        };

        for (has_failed, expected) in [(false, &[0, 1, 2][..]), (true, &[0, 1])] {
            let reports = Arc::new(Reports::default());
            let client = Recorder {
                context: DeliveryContext::without_login(Arc::clone(&reports), false),
                accepted: Mutex::default(),
            };
            let mut producer = OrderedProducer::new(client, None, SpreadOptions::ONE_CLIENT);
            producer.enqueue(Sequence(0), &record).unwrap();
            producer.client.context.partitions.on_delivered("t", 0);
            producer.enqueue(Sequence(1), &record).unwrap();

            producer.gather();
            producer.enqueue(Sequence(2), &record).unwrap();
            if has_failed {
                reports.fail_producer(SampleError::Fatal.to_producer_failure());
            }
            producer.send_gathered();

            assert_eq!(*producer.client.accepted.lock(), expected);
        }
    }
}
