//! Partition selection and admission control for the first record of each partition.
//!
//! A producer sends its first record to each partition on its own, because until then the broker
//! would accept records that follow a gap (rule R3).

use std::sync::atomic::{AtomicBool, Ordering};

use foldhash::HashMap;
use parking_lot::{Mutex, MutexGuard};
use rdkafka::producer::Partitioner;

use crate::model;

/// Returns the partition that the Java client selects for `key`: the murmur2 hash
/// (`org.apache.kafka.common.utils.Utils`) without its sign bit, modulo `partitions`.
///
/// Returns `None` if `partitions` is 0. A record without a key can be sent to any partition.
pub fn partition_of(key: &[u8], partitions: u32) -> Option<u32> {
    model::Partitioner::Java.partition_of(key, partitions)
}

/// A partitioner that sends a producer's first record to each partition on its own (rule R3).
///
/// A broker validates a producer's sequence numbers only after it has accepted one batch
/// (`ProducerAppendInfo.checkSequence`; KAFKA-15591). If two batches were in flight to a partition
/// that is new to the producer and the first was rejected, the broker would accept the second out
/// of order. The client would then also count the first as delivered (`rd_kafka_dr_implicit_ack`).
/// Even a transient rejection, such as from a newly elected leader, can cause this.
#[derive(Debug, Default)]
pub(super) struct OrderedPartitioner {
    algorithm: model::Partitioner,
    topics: Mutex<HashMap<String, TopicState>>,
    /// Whether any topic may be unresolved. Atomic because it is checked on every poll.
    may_have_unresolved: AtomicBool,
}

#[derive(Debug, Default)]
struct TopicState {
    /// The number of partitions, once the client has the topic's metadata.
    partition_count: Option<u32>,
    /// Whether an in-flight record is waiting for the partition count.
    is_awaiting_metadata: bool,
    /// For each partition that was written to, whether its first record has been acknowledged.
    first_record_acked: HashMap<i32, bool>,
    /// Whether any record has been acknowledged.
    has_delivered: bool,
}

impl OrderedPartitioner {
    pub(super) fn new(algorithm: model::Partitioner) -> Self {
        Self {
            algorithm,
            ..Self::default()
        }
    }

    /// Returns `true` if the record may be sent now. An admitted record must be either sent or
    /// [withdrawn](Self::withdraw). If `partition` is `None`, the key determines the partition.
    pub(super) fn admit(&self, topic: &str, partition: Option<i32>, key: Option<&[u8]>) -> bool {
        let mut topics = self.topics();
        let state = match topics.get_mut(topic) {
            Some(state) => state,
            None => topics.entry(topic.to_owned()).or_default(),
        };

        let partition = partition.or_else(|| state.partition_of(key?, self.algorithm));
        let is_admitted = state.admit(partition);
        if state.is_unresolved() {
            self.may_have_unresolved.store(true, Ordering::Relaxed);
        }
        is_admitted
    }

    /// Returns whether a record waits for this topic, which the client has not found yet.
    pub(super) fn is_unresolved(&self, topic: &str) -> bool {
        let topics = self.topics();
        topics.get(topic).is_some_and(TopicState::is_unresolved)
    }

    /// Returns all [unresolved](Self::is_unresolved) topics.
    pub(super) fn unresolved_topics(&self) -> Vec<String> {
        let topics = self.topics();
        let unresolved = topics.iter().filter(|(_, state)| state.is_unresolved());
        let names: Vec<String> = unresolved.map(|(name, _)| name.clone()).collect();
        self.may_have_unresolved
            .store(!names.is_empty(), Ordering::Relaxed);
        names
    }

    pub(super) fn has_unresolved_topics(&self) -> bool {
        self.may_have_unresolved.load(Ordering::Relaxed) && !self.unresolved_topics().is_empty()
    }

    /// Returns whether the topic, and the partition if one is given, are known to have existed.
    pub(super) fn has_existed(&self, topic: &str, partition: Option<i32>) -> bool {
        self.topics().get(topic).is_some_and(|state| {
            let count = i64::from(state.partition_count.unwrap_or_default());
            let is_known = |partition: i32| {
                i64::from(partition) < count
                    || state.first_record_acked.get(&partition) == Some(&true)
            };
            state.has_delivered && partition.is_none_or(is_known)
        })
    }

    /// Returns the topics for which a record has been acknowledged.
    pub(super) fn written_topics(&self) -> Vec<String> {
        let topics = self.topics();
        let written = topics.iter().filter(|(_, state)| state.has_delivered);
        written.map(|(name, _)| name.clone()).collect()
    }

    /// Cancels the admission of a record that was not sent.
    pub(super) fn withdraw(&self, topic: &str, partition: Option<i32>, key: Option<&[u8]>) {
        if let Some(state) = self.topics().get_mut(topic) {
            state.is_awaiting_metadata = false;
            let partition = partition.or_else(|| state.partition_of(key?, self.algorithm));
            if let Some(partition) = partition {
                state.release(partition);
            }
        }
    }

    /// Records that the broker acknowledged a record for this partition.
    pub(super) fn on_delivered(&self, topic: &str, partition: i32) {
        if let Some(state) = self.topics().get_mut(topic) {
            state.is_awaiting_metadata = false;
            state.has_delivered = true;
            state.first_record_acked.insert(partition, true);
        }
    }

    fn topics(&self) -> MutexGuard<'_, HashMap<String, TopicState>> {
        self.topics.lock()
    }
}

impl TopicState {
    /// Returns whether a record has been admitted, but nothing shows yet that the topic exists.
    fn is_unresolved(&self) -> bool {
        !self.has_delivered
            && self.partition_count.is_none()
            && (self.is_awaiting_metadata || !self.first_record_acked.is_empty())
    }

    /// Returns whether a record may be sent now. If it is its partition's first, this reserves the
    /// partition until it is acknowledged.
    fn admit(&mut self, partition: Option<i32>) -> bool {
        // The record in flight could be assigned to any partition.
        if self.is_awaiting_metadata {
            return false;
        }

        if let Some(partition) = partition {
            if let Some(is_acknowledged) = self.first_record_acked.get(&partition) {
                return *is_acknowledged;
            }
            self.first_record_acked.insert(partition, false);
            return true;
        }

        // The client chooses the partition, and could choose one whose first record is in flight.
        let mut first_records = self.first_record_acked.values();
        if first_records.any(|is_acknowledged| !is_acknowledged) {
            return false;
        }

        self.is_awaiting_metadata = self.partition_count.is_none();
        true
    }

    /// Cancels the reservation of `partition` for a first record.
    fn release(&mut self, partition: i32) {
        if self.first_record_acked.get(&partition) == Some(&false) {
            self.first_record_acked.remove(&partition);
        }
    }

    fn partition_of(&self, key: &[u8], algorithm: model::Partitioner) -> Option<i32> {
        i32::try_from(algorithm.partition_of(key, self.partition_count?)?).ok()
    }
}

impl Partitioner for OrderedPartitioner {
    /// Selects the partition for a record that does not specify one. The client may defer this call
    /// until it has the topic's metadata.
    fn partition(
        &self,
        topic: &str,
        key: Option<&[u8]>,
        count: i32,
        _: impl Fn(i32) -> bool,
    ) -> i32 {
        let count = u32::try_from(count).unwrap_or_default().max(1);
        let selected = key
            .and_then(|key| self.algorithm.partition_of(key, count))
            .unwrap_or_else(|| fastrand::u32(..count));
        let selected = i32::try_from(selected).unwrap_or_default();

        if let Some(state) = self.topics().get_mut(topic) {
            // If partitions were added, `admit` reserved a partition that this record will not use.
            if let Some(expected) = key.and_then(|key| state.partition_of(key, self.algorithm))
                && expected != selected
            {
                state.release(expected);
            }

            state.partition_count = Some(count);
            state.is_awaiting_metadata = false;
            state.first_record_acked.entry(selected).or_insert(false);
        }
        selected
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEY: Option<&[u8]> = Some(b"k");

    #[test]
    fn first_record_to_a_partition_is_sent_alone() {
        let partitions = OrderedPartitioner::default();
        assert!(partitions.admit("t", None, KEY));
        assert!(
            !partitions.admit("t", None, KEY),
            "the partition is not known yet"
        );
        let selected_partition = partitions.partition("t", KEY, 3, |_| true);
        assert!(
            !partitions.admit("t", None, KEY),
            "the first record is in flight"
        );
        let other = (selected_partition + 1) % 3;
        assert!(partitions.admit("t", Some(other), None));
        assert!(!partitions.admit("t", Some(other), None));
        partitions.withdraw("t", Some(other), None);
        assert!(partitions.admit("t", Some(other), None));
        partitions.on_delivered("t", selected_partition);
        for _ in 0..2 {
            assert!(partitions.admit("t", None, KEY));
        }
        partitions.withdraw("t", None, KEY);
        assert!(
            partitions.admit("t", None, KEY),
            "the first record was acknowledged"
        );
    }

    #[test]
    fn keyless_records_wait_while_any_first_record_is_in_flight() {
        let partitions = OrderedPartitioner::default();
        assert!(partitions.admit("t", None, None));
        assert!(!partitions.admit("t", None, None));
        let selected_partition = partitions.partition("t", None, 3, |_| true);
        assert!((0..3).contains(&selected_partition));
        assert!(!partitions.admit("t", None, None));
        partitions.on_delivered("t", selected_partition);
        assert!(partitions.admit("t", None, None));
        let other = (selected_partition + 1) % 3;
        assert!(partitions.admit("t", Some(other), None));
        assert!(!partitions.admit("t", None, None));
        partitions.on_delivered("t", other);
        assert!(partitions.admit("t", None, None));
        // The client may select a partition without calling the partitioner.
        assert!(partitions.admit("u", None, None));
        partitions.on_delivered("u", 1);
        assert!(partitions.admit("u", None, KEY));
    }

    #[test]
    fn adding_partitions_leaves_no_partition_reserved() {
        let partition = |key: u8, count| partition_of(&[key], count);
        let key_for = |old, new| {
            let matches = |key: &u8| (partition(*key, 2), partition(*key, 4)) == (old, new);
            [(0..=u8::MAX).find(matches).unwrap()]
        };
        let (stable_key, moved_key) = (key_for(Some(0), Some(0)), key_for(Some(1), Some(3)));
        let partitions = OrderedPartitioner::default();
        for (key, count) in [(stable_key, 2), (moved_key, 4)] {
            assert!(partitions.admit("t", None, Some(&key)));
            let selected_partition = partitions.partition("t", Some(&key), count, |_| true);
            partitions.on_delivered("t", selected_partition);
        }
        assert!(partitions.admit("t", None, None));
        assert!(partitions.admit("t", Some(1), None));
    }

    #[test]
    fn explicit_partition_waits_for_a_record_without_a_partition() {
        let partitions = OrderedPartitioner::default();
        assert!(partitions.admit("t", None, KEY));
        assert!(!partitions.admit("t", Some(0), None));
        assert_eq!(partitions.partition("t", KEY, 1, |_| true), 0);
        assert!(!partitions.admit("t", Some(0), None));
        partitions.on_delivered("t", 0);
        assert!(partitions.admit("t", Some(0), None));
    }

    #[test]
    fn topic_is_unresolved_only_while_a_record_waits_for_it() {
        for partition in [None, Some(1)] {
            let partitions = OrderedPartitioner::default();
            assert!(partitions.admit("t", partition, KEY));
            partitions.withdraw("t", partition, KEY);
            assert!(!partitions.has_unresolved_topics());
            assert!(partitions.admit("t", partition, KEY));
            assert!(partitions.has_unresolved_topics() && !partitions.has_existed("t", None));
            partitions.on_delivered("t", 1);
            assert!(!partitions.has_unresolved_topics());
            assert!(partitions.has_existed("t", Some(1)) && !partitions.has_existed("t", Some(2)));
        }
    }
}
