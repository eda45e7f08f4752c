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
    /// A larger value is never held, because the client might reject it.
    max_value_bytes: usize,
}

impl PacedClient {
    pub(super) fn new(client: Box<dyn RecordClient>, max_value_bytes: usize) -> Self {
        Self {
            client,
            held: BTreeMap::new(),
            max_value_bytes,
        }
    }

    /// Accepts a record that has been admitted, and names its partition.
    pub(super) fn produce(
        &mut self,
        record: KafkaRecord<'_>,
        context: &DeliveryContext,
    ) -> Result<(), Rejection> {
        let (topic, partition) = (record.topic, record.partition.unwrap_or_default());
        let is_large = record.payload.map_or(0, <[u8]>::len) > self.max_value_bytes;

        let queues = self.held.get_mut(topic);
        match queues.and_then(|queues| queues.get_mut(&partition)) {
            Some(_) if is_large => {
                let full = KafkaError::MessageProduction(RDKafkaErrorCode::QueueFull);
                return Err((full, record.headers));
            }
            Some(queue) => queue.push_back(record.into()),
            None if is_large || in_flight(context, topic, partition) <= blocking_records() => {
                return self.client.produce(record);
            }
            None => {
                let queues = self.held.entry(topic.to_owned()).or_default();
                queues.insert(partition, [record.into()].into());
            }
        }
        Ok(())
    }

    /// Hands over the next batch of each partition that can send one.
    pub(super) fn release(&mut self, context: &DeliveryContext) {
        self.held.retain(|topic, queues| {
            queues.retain(|&partition, queue| {
                hand_over(&*self.client, context, (topic, partition), queue);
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
) {
    if in_flight(context, topic, partition) >= queue.len() + blocking_records() {
        return;
    }

    // The other half of a batch is left for the headers.
    let max_bytes = context.oversized_batch.max_bytes / 2;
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
    use crate::sink::kafka::oversized_batch::OversizedBatch;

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

    #[test]
    fn records_wait_for_the_acknowledgement_and_none_follows_a_rejected_one() {
        for (rejected, expected) in [(9, &[0, 1, 2, 3][..]), (2, &[0, 1])] {
            let mut context = DeliveryContext::without_login(Arc::default(), false);
            context.oversized_batch = OversizedBatch::new(1000);
            context.partitions.admit("t", Some(0), None).unwrap();
            context.partitions.on_delivered("t", 0);

            let accepted = Arc::default();
            let recorder = Recorder {
                accepted: Arc::clone(&accepted),
                rejected,
            };
            let mut client = PacedClient::new(Box::new(recorder), 100);
            let mut produce = |number, value: &[u8]| {
                let route = context.partitions.admit("t", Some(0), None).unwrap();
                let record = KafkaRecord::with_opaque_to("t", number).partition(0);
                let outcome = client.produce(record.payload(value), &context);
                outcome
                    .inspect_err(|_| context.partitions.withdraw("t", route))
                    .is_ok()
            };
            assert!((0..4).all(|number| produce(number, b"small")));
            assert!(!produce(4, &[0; 101]));

            client.release(&context);
            assert_eq!(*accepted.lock(), [0]);
            context.partitions.on_delivered("t", 0);
            client.release(&context);
            assert_eq!(*accepted.lock(), expected);
            assert_eq!(context.has_failed(), rejected == 2);
        }
    }
}
