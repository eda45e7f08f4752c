//! Tells a batch that exceeds its topic's limit from a record that does.
//!
//! The broker applies `max.message.bytes` and `segment.bytes` to a whole batch, and rejects all of its
//! records alike. librdkafka cannot split a batch, so the next producer uses batches of half that size.
//! An event is blamed only once it has been rejected alone.

use parking_lot::Mutex;
use rdkafka::message::{Headers, Message};

use crate::model::{Cause, ErrorClass};
use crate::sink::DeliveryFailure;

/// The least that a record adds to its key, value and headers. A higher estimate could count fewer
/// records into a batch than the client did.
const MIN_RECORD_OVERHEAD: usize = 7;

/// The first batch of a producer that a broker has rejected as too large.
#[derive(Default)]
pub(super) struct OversizedBatch {
    /// The producer's `batch.size`.
    pub(super) max_bytes: usize,
    rejected: Mutex<Option<RejectedRecords>>,
}

struct RejectedRecords {
    topic: String,
    partition: i32,
    count: usize,
    bytes: usize,
    /// Whether a record has been reported that cannot have been in this batch.
    is_complete: bool,
}

impl OversizedBatch {
    pub(super) fn new(max_bytes: usize) -> Self {
        Self {
            max_bytes,
            rejected: Mutex::default(),
        }
    }

    /// Records a rejection because of size. The client reports a batch's records in one poll, and
    /// in order.
    pub(super) fn on_rejected(&self, record: &impl Message) {
        let bytes = min_size(record);

        match &mut *self.rejected.lock() {
            Some(batch) => {
                batch.is_complete |= batch.topic != record.topic()
                    || batch.partition != record.partition()
                    || batch.bytes + bytes > self.max_bytes;
                if !batch.is_complete {
                    batch.count += 1;
                    batch.bytes += bytes;
                }
            }
            first => {
                *first = Some(RejectedRecords {
                    topic: record.topic().to_owned(),
                    partition: record.partition(),
                    count: 1,
                    bytes,
                    is_complete: false,
                });
            }
        }
    }

    /// Turns the rejection of a record that was not alone into a request for smaller batches. Each
    /// such request at least halves `batch.size`, so there can only be a few.
    pub(super) fn reinterpret(&self, failure: DeliveryFailure) -> DeliveryFailure {
        let rejected = self.rejected.lock();
        let (batch, limit) = match (&*rejected, failure.exceeded_batch_limit()) {
            (Some(batch), Some(limit)) if batch.count > 1 => (batch, limit),
            _ => return failure,
        };

        let half = batch.bytes / 2;
        let summary = format!(
            "a batch of {} records exceeds {limit} of topic {}",
            batch.count, batch.topic
        );
        let reason = format!("continuing with batches of at most {half} bytes");
        DeliveryFailure {
            destination: Some(batch.topic.clone()),
            next_batch_bytes: u32::try_from(half).ok(),
            // Nobody has to act, so this only says that the connector is connecting again.
            ..DeliveryFailure::unrelated_to_events(
                &summary,
                reason,
                ErrorClass::Rewind,
                Cause::Starting,
            )
        }
    }
}

fn min_size(record: &impl Message) -> usize {
    let length = |bytes: Option<&[u8]>| bytes.map_or(0, <[u8]>::len);
    let header_bytes = record.headers().map_or(0, |headers| {
        let headers = (0..headers.count()).filter_map(|index| headers.try_get(index));
        let sizes = headers.map(|header| header.key.len() + length(header.value));
        sizes.sum::<usize>()
    });
    MIN_RECORD_OVERHEAD + length(record.key()) + length(record.payload()) + header_bytes
}

#[cfg(test)]
mod tests {
    use rdkafka::error::{KafkaError, RDKafkaErrorCode};
    use rdkafka::message::{OwnedMessage, Timestamp};

    use super::*;

    /// Takes the partition and size of each rejected record.
    fn reinterpret(code: RDKafkaErrorCode, records: &[(i32, usize)]) -> (ErrorClass, Option<u32>) {
        let batch = OversizedBatch::new(1000);
        for &(partition, bytes) in records {
            let value = Some(vec![0; bytes - MIN_RECORD_OVERHEAD]);
            let time = Timestamp::NotAvailable;
            let record = OwnedMessage::new(value, None, "t".into(), time, partition, 0, None);
            batch.on_rejected(&record);
        }

        let error = KafkaError::MessageProduction(code);
        let failure = batch.reinterpret(DeliveryFailure::from_record_error(&error, "t"));
        (failure.class(), failure.next_batch_bytes)
    }

    #[test]
    fn batch_is_halved_and_only_a_lone_record_is_blamed() {
        const BLAMED: (ErrorClass, Option<u32>) = (ErrorClass::Poison, None);
        let halved = |bytes| (ErrorClass::Rewind, Some(bytes));

        for (records, expected) in [
            (&[(0, 100); 3][..], halved(150)),
            (&[(0, 100); 25], halved(500)),
            (&[(0, 100)], BLAMED),
            (&[(0, 100), (1, 100)], BLAMED),
            (&[(0, 600), (0, 600), (0, 100)], BLAMED),
        ] {
            let outcome = reinterpret(RDKafkaErrorCode::MessageSizeTooLarge, records);
            assert_eq!(outcome, expected, "{records:?}");
        }

        let other = reinterpret(RDKafkaErrorCode::InvalidRecord, &[(0, 100); 3]);
        assert_eq!(other, BLAMED);
    }

    #[test]
    fn batch_above_the_segment_size_is_halved_unless_it_is_one_record() {
        let code = RDKafkaErrorCode::MessageBatchTooLarge;
        let batch = reinterpret(code, &[(0, 100); 3]);
        assert_eq!(batch, (ErrorClass::Rewind, Some(150)));
        assert_eq!(reinterpret(code, &[(0, 100)]), (ErrorClass::Poison, None));
    }
}
