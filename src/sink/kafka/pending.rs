//! Per-topic queues for records that cannot be passed to the client yet, or are being gathered.

use std::collections::{BTreeMap, VecDeque};

use rdkafka::message::OwnedHeaders;
use rdkafka::producer::BaseRecord;

use super::client::KafkaRecord;
use super::partitions::{OrderedPartitioner, Route};
use crate::model::Record;
use crate::sink::SinkError;

/// Pending records, queued per topic so that each topic keeps its order without blocking others.
pub(super) struct PendingRecords {
    /// Sorted, so that a simulated run releases the topics in the same order each time.
    queues: BTreeMap<String, VecDeque<QueuedKafkaRecord>>,
    /// The maximum size of a value that is copied into a queue.
    pub(super) max_value_bytes: usize,
}

/// A copy of a record, without its topic.
pub(super) struct QueuedKafkaRecord {
    partition: Option<i32>,
    key: Option<Vec<u8>>,
    value: Option<Vec<u8>>,
    timestamp: Option<i64>,
    headers: Option<OwnedHeaders>,
    opaque: usize,
}

impl From<KafkaRecord<'_>> for QueuedKafkaRecord {
    fn from(record: KafkaRecord<'_>) -> Self {
        Self {
            partition: record.partition,
            key: record.key.map(<[u8]>::to_vec),
            value: record.payload.map(<[u8]>::to_vec),
            timestamp: record.timestamp,
            headers: record.headers,
            opaque: record.delivery_opaque,
        }
    }
}

impl QueuedKafkaRecord {
    /// Returns the size of the key and the value.
    pub(super) fn size(&self) -> usize {
        self.key.iter().chain(&self.value).map(Vec::len).sum()
    }

    /// Restores a record that was lent, and has not been sent.
    pub(super) fn take_back(&mut self, headers: Option<OwnedHeaders>) {
        self.headers = headers;
    }

    /// Returns the record, which takes the headers with it.
    pub(super) fn lend_record<'r>(&'r mut self, topic: &'r str) -> KafkaRecord<'r> {
        BaseRecord {
            topic,
            partition: self.partition,
            payload: self.value.as_deref(),
            key: self.key.as_deref(),
            timestamp: self.timestamp,
            headers: self.headers.take(),
            delivery_opaque: self.opaque,
        }
    }
}

impl PendingRecords {
    /// Creates the queues for a client with the given `message.max.bytes`.
    pub(super) fn new(max_message_bytes: usize) -> Self {
        Self {
            queues: BTreeMap::new(),
            max_value_bytes: max_message_bytes / 16,
        }
    }

    /// Returns whether a record may be gathered. A rejection of its size or partition must be
    /// returned synchronously.
    pub(super) fn can_gather(&self, record: &Record<'_>) -> bool {
        record.partition.is_none() && record.size() <= self.max_value_bytes
    }

    /// Returns the record and its route if it can be sent now and should not be gathered. Otherwise
    /// queues a copy.
    ///
    /// # Errors
    /// Returns [`SinkError::Full`] instead of queueing a large record. The caller retries later, so
    /// that any rejection by the client is returned synchronously.
    pub(super) fn admit_or_queue<'r>(
        &mut self,
        record: KafkaRecord<'r>,
        partitions: &OrderedPartitioner,
        should_gather: bool,
    ) -> Result<Option<(KafkaRecord<'r>, Route)>, SinkError> {
        let queue = self.queues.get_mut(record.topic);
        if queue.is_none()
            && !should_gather
            && let Some(route) = partitions.admit(record.topic, record.partition, record.key)
        {
            return Ok(Some((record, route)));
        }

        let value_bytes = record.payload.map_or(0, <[u8]>::len);
        if value_bytes > self.max_value_bytes {
            return Err(SinkError::Full);
        }

        let topic = record.topic;
        let pending = QueuedKafkaRecord::from(record);
        match queue {
            Some(queue) => queue.push_back(pending),
            None => {
                self.queues.insert(topic.to_owned(), [pending].into());
            }
        }
        Ok(None)
    }

    /// Passes each record that can now be sent to `send`, which returns the headers of a record that
    /// must stay queued.
    pub(super) fn release(
        &mut self,
        partitions: &OrderedPartitioner,
        mut send: impl FnMut(KafkaRecord<'_>, Route) -> Result<(), Option<OwnedHeaders>>,
    ) {
        self.queues.retain(|topic, queue| {
            while let Some(pending) = queue.front_mut()
                && let Some(route) =
                    partitions.admit(topic, pending.partition, pending.key.as_deref())
            {
                if let Err(headers) = send(pending.lend_record(topic), route) {
                    pending.take_back(headers);
                    break;
                }
                queue.pop_front();
            }
            !queue.is_empty()
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn topic_keeps_order_without_blocking_other_topics() {
        let partitions = OrderedPartitioner::default();
        let mut pending = PendingRecords::new(1600);
        let record = |topic, number| BaseRecord {
            topic,
            partition: Some(0),
            payload: None,
            key: Some(&b"k"[..]),
            timestamp: None,
            headers: None,
            delivery_opaque: number,
        };
        let is_admitted = |pending: &mut PendingRecords, topic, number| {
            let result = pending.admit_or_queue(record(topic, number), &partitions, false);
            result.unwrap().is_some()
        };
        assert!(is_admitted(&mut pending, "a", 1));
        for number in [2, 3] {
            assert!(!is_admitted(&mut pending, "a", number));
        }
        assert!(is_admitted(&mut pending, "b", 4));
        let large = BaseRecord {
            payload: Some(&[0; 101][..]),
            ..record("a", 0)
        };
        let rejected = pending.admit_or_queue(large, &partitions, false);
        assert!(matches!(rejected, Err(SinkError::Full)));

        let mut sent = Vec::new();
        let mut send = |record: KafkaRecord<'_>, _| {
            sent.push(record.delivery_opaque);
            Ok(())
        };
        pending.release(&partitions, &mut send);
        partitions.on_delivered("a", 0);
        // Queued records are sent first.
        assert!(!is_admitted(&mut pending, "a", 5));
        pending.release(&partitions, &mut send);
        assert_eq!(sent, [2, 3, 5]);
        assert!(is_admitted(&mut pending, "a", 6));
    }
}
