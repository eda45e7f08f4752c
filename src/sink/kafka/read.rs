//! Reading records back from Kafka topics, without a consumer group.
//!
//! - `reader` owns the clients and runs their blocking calls.
//! - `lookup` queries partitions and offsets.
//! - `cursor` tracks the range to read in one partition.
//! - `fetch` consumes the ranges of all partitions together.
//! - `latest` finds the latest value of one key.
//! - `error` describes failures and their remedies.

mod cursor;
mod error;
mod fetch;
mod latest;
mod lookup;
mod reader;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, HashMap};
use std::ops::ControlFlow;
use std::time::Duration;

use rdkafka::message::{BorrowedMessage, Headers, Message};

pub(super) use error::ReadError;
pub(super) use latest::latest_value;
pub(crate) use reader::{Compaction, TopicReader};

use super::BrokerError;
use crate::sink::KafkaOptions;

/// A record consumed from a topic.
pub struct ConsumedRecord<'r>(&'r BorrowedMessage<'r>);

impl ConsumedRecord<'_> {
    pub(crate) fn topic(&self) -> &str {
        self.0.topic()
    }

    pub fn partition(&self) -> i32 {
        self.0.partition()
    }

    pub fn offset(&self) -> i64 {
        self.0.offset()
    }

    /// Returns the timestamp in milliseconds since the Unix epoch, if the record has one.
    pub fn timestamp(&self) -> Option<i64> {
        self.0.timestamp().to_millis()
    }

    pub fn key(&self) -> Option<&[u8]> {
        self.0.key()
    }

    pub fn value(&self) -> Option<&[u8]> {
        self.0.payload()
    }

    /// Returns the value of the first header with the given name.
    pub fn header(&self, name: &str) -> Option<&[u8]> {
        let mut headers = self.0.headers()?.iter();
        headers.find(|header| header.key == name)?.value
    }

    /// Returns the approximate size before compression.
    fn size(&self) -> usize {
        const FRAMING_BYTES: usize = 8;
        let headers = self
            .headers()
            .map(|(name, value)| name.len() + value.map_or(0, <[u8]>::len));
        FRAMING_BYTES + self.0.key_len() + self.0.payload_len() + headers.sum::<usize>()
    }

    /// Returns the names and values of all headers.
    pub(crate) fn headers(&self) -> impl Iterator<Item = (&str, Option<&[u8]>)> {
        let headers = self.0.headers().into_iter().flat_map(Headers::iter);
        headers.map(|header| (header.key, header.value))
    }
}

/// The limits of a reader that runs beside delivery.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ReadLimits {
    /// The memory for prefetched records.
    pub(crate) buffer_bytes: usize,
    /// The total size of the records in all reads.
    pub(crate) max_bytes: u64,
}

/// The retention state of a topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicExtent {
    /// For each partition, the time up to which records may have been deleted, in milliseconds
    /// since the Unix epoch. `None` if no records in the requested range were deleted.
    pub removed_until: BTreeMap<i32, Option<i64>>,
    /// Whether the topic may be compacted: `true` unless its settings show that it is not.
    pub is_compacted: bool,
}

/// The time range of the records to read, in milliseconds since the Unix epoch.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct TimeWindow {
    /// The inclusive start. `None` reads from the beginning of the topic.
    pub since: Option<i64>,
    /// The exclusive end. `None` reads to the current end of the topic.
    pub until: Option<i64>,
    /// The maximum number of records per partition, counted from the end.
    pub last: Option<i64>,
}

/// An offset for each partition. A missing partition is treated as offset 0.
pub(crate) type Offsets = BTreeMap<i32, i64>;

/// The range of records to read from a topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Span {
    /// A range of timestamps.
    Time(TimeWindow),
    /// A range of offsets that includes `from` and excludes `to`.
    Offsets { from: Offsets, to: Offsets },
}

/// The state of a topic at the time of a read.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct TopicState {
    pub(crate) partitions: BTreeMap<i32, PartitionState>,
    /// Whether the topic is compacted, or `None` if the setting cannot be read.
    pub(crate) is_compacted: Option<bool>,
}

/// The state of a partition at the time of a read.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct PartitionState {
    /// The end offset, captured before the read.
    pub(crate) end_offset: i64,
    /// Set if records at the start of the span may have been deleted: the timestamp of the first
    /// remaining record, or `i64::MAX` if there is none. It is never derived from the retention
    /// settings, which may have changed since the deletion.
    pub(crate) removed_until: Option<i64>,
    /// Whether an offset in the range that was read had no record, because of compaction or
    /// transaction markers.
    pub(crate) has_holes: bool,
}

/// Reads a topic without joining a consumer group, passing `state` and each committed record to the
/// callback until it returns `Break`. The returned extent is `None` if the topic does not exist.
///
/// # Errors
/// Returns an error if the brokers cannot be queried, the client may not read the topic, or no
/// records arrive within the timeout.
pub async fn read_topic<S: Send + 'static>(
    options: &KafkaOptions,
    topic: &str,
    window: TimeWindow,
    timeout: Duration,
    state: S,
    visit: fn(&mut S, &ConsumedRecord<'_>) -> ControlFlow<()>,
) -> Result<(S, Option<TopicExtent>), BrokerError> {
    let reader = TopicReader::open(options, timeout).await?;
    let spans = vec![(topic.to_owned(), Span::Time(window))];
    let (state, mut topics) = reader.read(spans, state, visit).await?;
    let extent = topics.remove(topic).map(|topic| TopicExtent {
        removed_until: topic
            .partitions
            .iter()
            .map(|(number, partition)| (*number, partition.removed_until))
            .collect(),
        is_compacted: topic.is_compacted != Some(false),
    });
    Ok((state, extent))
}

/// Returns the latest value of each key, as compaction would retain it, or `None` if the topic does
/// not exist.
///
/// # Errors
/// Returns the same errors as [`read_topic`].
pub async fn last_values(
    options: &KafkaOptions,
    topic: &str,
    timeout: Duration,
) -> Result<Option<HashMap<Vec<u8>, Vec<u8>>>, BrokerError> {
    last_values_except(options, topic, timeout, None, |_| false).await
}

/// Like [`last_values`], as if the records whose values are `is_ignored` had not been written.
pub(crate) async fn last_values_except(
    options: &KafkaOptions,
    topic: &str,
    timeout: Duration,
    limits: Option<ReadLimits>,
    is_ignored: fn(&[u8]) -> bool,
) -> Result<Option<HashMap<Vec<u8>, Vec<u8>>>, BrokerError> {
    let reader = TopicReader::open_with(options, timeout, limits).await?;
    let task = reader.read(
        vec![(topic.to_owned(), Span::Time(TimeWindow::default()))],
        (HashMap::new(), is_ignored),
        |(latest_values, is_ignored), record| {
            let key = record.key().unwrap_or_default().to_vec();
            match record.value() {
                Some(value) if is_ignored(value) => None,
                Some(value) => latest_values.insert(key, value.to_vec()),
                None => latest_values.remove(&key),
            };
            ControlFlow::Continue(())
        },
    );
    let ((latest_values, _), topics) = task.await?;
    if reader.is_exhausted() {
        return Err(error::refusal(ReadError::TooLarge(topic.to_owned())));
    }
    Ok(topics.contains_key(topic).then_some(latest_values))
}
