//! The calls with which one client reads topics, without a consumer group.
//!
//! rdkafka assigns partitions only to a consumer with a group. That consumer connects to the group's
//! coordinator, or asks for it every second if the login may not use the group.

use std::collections::BTreeMap;
use std::ptr::null_mut;

use rdkafka::bindings as c;
use rdkafka::client::NativeClient;
use rdkafka::consumer::{BaseConsumer, Consumer, ConsumerContext};
use rdkafka::error::RDKafkaErrorCode;
use rdkafka::{Offset, TopicPartitionList};

use super::{Owned, Request, Result, check, from_c, list, to_c};

/// A partition whose records and errors the consumer's `poll` returns. Dropping it discards those that
/// have not been returned. A consumer must have only one for each partition.
pub(in crate::sink::kafka) struct AssignedPartition<'c> {
    client: &'c NativeClient,
    handle: Owned<c::rd_kafka_topic_t>,
    topic: String,
    partition: i32,
}

impl<'c> AssignedPartition<'c> {
    pub(in crate::sink::kafka) fn start<C: ConsumerContext>(
        consumer: &'c BaseConsumer<C>,
        topic: &str,
        partition: i32,
        offset: i64,
    ) -> Result<Self> {
        let client = consumer.client().native_client();
        let name = to_c(topic)?;

        // SAFETY: the client outlives both new references, and the partition takes its own to the queue.
        unsafe {
            let handle = c::rd_kafka_topic_new(client.ptr(), name.as_ptr(), null_mut());
            let handle = Owned::new(handle, c::rd_kafka_topic_destroy)?;
            let queue = c::rd_kafka_queue_get_main(client.ptr());
            let queue = Owned::new(queue, c::rd_kafka_queue_destroy)?;

            c::rd_kafka_consume_start_queue(handle.0, partition, offset, queue.0);
            check(c::rd_kafka_last_error(), None)?;
            Ok(Self {
                client,
                handle,
                topic: topic.to_owned(),
                partition,
            })
        }
    }

    /// Returns the offset after the last record or transaction marker that `poll` has passed.
    pub(in crate::sink::kafka) fn position(&self) -> Option<i64> {
        let mut partitions = TopicPartitionList::new();
        partitions.add_partition(&self.topic, self.partition);

        // SAFETY: both are alive, and nothing else refers to the list.
        unsafe { c::rd_kafka_position(self.client.ptr(), partitions.ptr()) };
        match partitions.elements().first()?.offset() {
            Offset::Offset(offset) => Some(offset),
            _ => None,
        }
    }
}

impl Drop for AssignedPartition<'_> {
    fn drop(&mut self) {
        // SAFETY: the handle is alive, and the partition has been started. No broker is waited for.
        unsafe { c::rd_kafka_consume_stop(self.handle.0, self.partition) };
    }
}

/// Returns whether `poll` has anything to do. Its result does not tell, after a callback.
pub(in crate::sink::kafka) fn has_events(client: &NativeClient) -> bool {
    // SAFETY: the client is alive.
    unsafe { c::rd_kafka_outq_len(client.ptr()) > 0 }
}

impl Request<'_> {
    /// Resolves offsets past any open transaction, whatever the client's isolation level is. Leaves out
    /// a partition whose leader has not responded.
    pub(in crate::sink::kafka) fn list_uncommitted_offsets(
        self,
        queries: &TopicPartitionList,
    ) -> Result<BTreeMap<(String, i32), i64>> {
        // SAFETY: each argument outlives the call, which only copies the list. The setter's error, if any,
        // is ours to free.
        unsafe {
            let level = c::rd_kafka_IsolationLevel_t::RD_KAFKA_ISOLATION_LEVEL_READ_UNCOMMITTED;
            let error = c::rd_kafka_AdminOptions_set_isolation_level(self.options.0, level);
            drop(Owned::new(error, c::rd_kafka_error_destroy));
            c::rd_kafka_ListOffsets(
                self.client.ptr(),
                queries.ptr(),
                self.options.0,
                self.queue.0,
            );
        }

        let event = self.wait()?;
        let mut offsets = BTreeMap::new();
        // SAFETY: the event is a ListOffsets result, and outlives this block. Each item has a partition.
        unsafe {
            for item in list(event.0, c::rd_kafka_ListOffsets_result_infos) {
                let found = &*c::rd_kafka_ListOffsetsResultInfo_topic_partition(item);
                check(found.err, None)?;
                if found.offset >= 0 {
                    let topic = from_c(found.topic).unwrap_or_default();
                    offsets.insert((topic, found.partition), found.offset);
                }
            }
        }
        Ok(offsets)
    }

    /// Asks one broker to describe a group, and returns only the outcome.
    ///
    /// The broker is named, because librdkafka 2.16's own search for the coordinator can release a request
    /// twice, or never. A query for the group's offsets can even crash a client that has no group.
    pub(in crate::sink::kafka) fn describe_group(
        self,
        group: &str,
        broker: i32,
    ) -> Result<RDKafkaErrorCode> {
        let group = to_c(group)?;
        let mut groups = [group.as_ptr()];

        // SAFETY: each argument outlives its call, and the array has the one element stated.
        unsafe {
            let options = self.options.0;
            check(
                c::rd_kafka_AdminOptions_set_broker(options, broker, null_mut(), 0),
                None,
            )?;
            c::rd_kafka_DescribeConsumerGroups(
                self.client.ptr(),
                groups.as_mut_ptr(),
                1,
                options,
                self.queue.0,
            );
        }

        let event = self.wait()?;
        // SAFETY: the event is a DescribeConsumerGroups result, and outlives this block. The code of a null
        // error is `NoError`.
        unsafe {
            let described = list(event.0, c::rd_kafka_DescribeConsumerGroups_result_groups).pop();
            let described = described.ok_or(RDKafkaErrorCode::BadMessage)?;
            Ok(
                c::rd_kafka_error_code(c::rd_kafka_ConsumerGroupDescription_error(described))
                    .into(),
            )
        }
    }
}
