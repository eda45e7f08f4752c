//! Holds a partition's records back while its client could not send them.
//!
//! librdkafka's idempotent producer starts no request for a partition that has five records in flight.
//! If more are waiting, its thread spins until the response arrives, which with many clients takes
//! several cores. Such records therefore wait here, and are then handed over together.

use std::collections::{BTreeMap, VecDeque};

use rdkafka::error::{KafkaError, RDKafkaErrorCode};

use crate::model::scale_limit;
use crate::sink::kafka::client::{KafkaRecord, RecordClient, Rejection, is_temporary};
use crate::sink::kafka::context::DeliveryContext;
use crate::sink::kafka::pending::QueuedKafkaRecord;

/// The number of a partition's records in flight at which librdkafka sends no further ones.
const BLOCKING_RECORDS: usize = 5;

/// An extra client, with the records that it will get next. These count as in flight.
pub(super) struct PacedClient {
    pub(super) client: Box<dyn RecordClient>,
    /// The queues that are not empty, by topic and partition.
    held: BTreeMap<String, BTreeMap<i32, VecDeque<QueuedKafkaRecord>>>,
    limits: PacingLimits,
}

/// The sizes that apply to a record's key and value together.
#[derive(Debug, Clone, Copy)]
pub(in crate::sink::kafka) struct PacingLimits {
    /// A larger record is never held, because the client might reject it.
    pub(in crate::sink::kafka) record_bytes: usize,
    /// The most that certainly fits into one request.
    pub(in crate::sink::kafka) batch_bytes: usize,
}

/// How many of the held records are handed over.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::sink::kafka) enum Release {
    /// The next batch of each partition that can send one.
    Sendable,
    All,
}

impl PacedClient {
    pub(super) fn new(client: Box<dyn RecordClient>, limits: PacingLimits) -> Self {
        Self {
            client,
            held: BTreeMap::new(),
            limits,
        }
    }

    pub(super) fn holds_records(&self) -> bool {
        !self.held.is_empty()
    }

    /// Accepts a record that has been admitted, and names its partition. One of a series is held in
    /// any case, so that the [release](Self::release) after the last one gives each partition one batch.
    pub(super) fn produce(
        &mut self,
        record: KafkaRecord<'_>,
        is_series: bool,
        context: &DeliveryContext,
    ) -> Result<(), Rejection> {
        let (topic, partition) = (record.topic, record.partition.unwrap_or_default());
        let size: usize = record
            .key
            .iter()
            .chain(&record.payload)
            .map(|it| it.len())
            .sum();
        let is_large = size > self.limits.record_bytes;
        let can_go_now =
            || !is_series && in_flight(context, topic, partition) <= blocking_records();

        let queues = self.held.get_mut(topic);
        match queues.and_then(|queues| queues.get_mut(&partition)) {
            Some(_) if is_large => {
                let full = KafkaError::MessageProduction(RDKafkaErrorCode::QueueFull);
                return Err((full, record.headers));
            }
            Some(queue) => queue.push_back(record.into()),
            None if is_large || can_go_now() => return self.client.produce(record),
            None => {
                let queues = self.held.entry(topic.to_owned()).or_default();
                queues.insert(partition, [record.into()].into());
            }
        }
        Ok(())
    }

    pub(super) fn release(&mut self, extent: Release, context: &DeliveryContext) {
        self.held.retain(|topic, queues| {
            queues.retain(|&partition, queue| {
                let in_client = in_flight(context, topic, partition).saturating_sub(queue.len());
                let max_bytes = match extent {
                    Release::All => usize::MAX,
                    Release::Sendable if in_client < blocking_records() => self.limits.batch_bytes,
                    Release::Sendable => return true,
                };
                hand_over(&*self.client, context, (topic, partition), queue, max_bytes);
                !queue.is_empty()
            });
            !queues.is_empty()
        });
    }
}

fn blocking_records() -> usize {
    scale_limit(BLOCKING_RECORDS)
}

fn in_flight(context: &DeliveryContext, topic: &str, partition: i32) -> usize {
    let records = context.partitions.in_flight(topic, partition);
    records.unwrap_or_default()
}

fn hand_over(
    client: &dyn RecordClient,
    context: &DeliveryContext,
    (topic, partition): (&str, i32),
    queue: &mut VecDeque<QueuedKafkaRecord>,
    max_bytes: usize,
) {
    let mut bytes = 0;
    // Nothing may follow a record that has failed (rule R3).
    while let Some(held) = queue.front_mut()
        && bytes <= max_bytes
        && !context.has_failed()
    {
        bytes += held.size();
        let record = held.lend_record(topic);
        let opaque = record.delivery_opaque;
        match client.produce(record) {
            Ok(()) => {}
            Err((error, headers)) if is_temporary(&error) => return held.take_back(headers),
            // The record was accepted earlier, so its rejection can only be a report.
            Err((error, _)) => context.on_report(opaque, topic, partition, Err(&error)),
        }
        queue.pop_front();
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use parking_lot::Mutex;

    use super::*;
    use crate::sink::DeliveryFailure;

    /// A client that lists the numbers of its records, and rejects one of them.
    struct Recorder {
        accepted: Arc<Mutex<Vec<usize>>>,
        rejected: usize,
    }

    impl RecordClient for Recorder {
        fn produce(&self, record: KafkaRecord<'_>) -> Result<(), Rejection> {
            if record.delivery_opaque == self.rejected {
                let error = KafkaError::MessageProduction(RDKafkaErrorCode::UnknownPartition);
                return Err((error, record.headers));
            }
            self.accepted.lock().push(record.delivery_opaque);
            Ok(())
        }

        fn poll(&self) {}

        fn purge(&self) {}

        fn fatal_error(&self) -> Option<DeliveryFailure> {
            None
        }
    }

    struct Fixture {
        context: DeliveryContext,
        client: PacedClient,
        accepted: Arc<Mutex<Vec<usize>>>,
    }

    impl Fixture {
        /// Returns a client that has been offered four records. In unit tests, one blocks its partition.
        fn new(is_series: bool, rejected: usize) -> Self {
            let context = DeliveryContext::without_login(Arc::default(), false);
            context.partitions.admit("t", Some(0), None).unwrap();
            context.partitions.on_delivered("t", 0);

            let accepted = Arc::default();
            let recorder = Recorder {
                accepted: Arc::clone(&accepted),
                rejected,
            };
            let limits = PacingLimits {
                record_bytes: 100,
                batch_bytes: 1000,
            };
            let mut fixture = Self {
                context,
                client: PacedClient::new(Box::new(recorder), limits),
                accepted,
            };
            for number in 0..4 {
                assert!(fixture.produce(number, b"small", is_series));
            }
            fixture
        }

        fn produce(&mut self, number: usize, value: &[u8], is_series: bool) -> bool {
            self.context.partitions.admit("t", Some(0), None).unwrap();
            let record = KafkaRecord::with_opaque_to("t", number).partition(0);
            let outcome = self
                .client
                .produce(record.payload(value), is_series, &self.context);
            outcome.is_ok()
        }

        /// Returns all records that the client has after a release.
        fn release(&mut self, extent: Release) -> Vec<usize> {
            self.client.release(extent, &self.context);
            self.accepted.lock().clone()
        }
    }

    const NONE: usize = usize::MAX;

    #[test]
    fn records_wait_for_the_acknowledgement_and_none_follows_a_rejected_one() {
        for (rejected, expected) in [(NONE, &[0, 1, 2, 3][..]), (2, &[0, 1])] {
            let mut fixture = Fixture::new(false, rejected);
            assert_eq!(fixture.release(Release::Sendable), [0]);

            fixture.context.partitions.on_delivered("t", 0);
            assert_eq!(fixture.release(Release::Sendable), expected);
            assert_eq!(fixture.context.has_failed(), rejected != NONE);
        }
    }

    #[test]
    fn series_or_a_release_of_all_needs_no_acknowledgement() {
        for (is_series, extent) in [(true, Release::Sendable), (false, Release::All)] {
            assert_eq!(Fixture::new(is_series, NONE).release(extent), [0, 1, 2, 3]);
        }
    }

    #[test]
    fn large_record_does_not_overtake_held_ones() {
        assert!(!Fixture::new(false, NONE).produce(4, &[0; 101], false));
    }
}
