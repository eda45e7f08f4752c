//! The interface for reading delivered records back, which audits, lookups and cleanup need.

mod consumed;
mod latest;
mod reader;

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use parking_lot::Mutex;
use tokio::sync::MutexGuard;

pub use consumed::ConsumedRecord;
pub(crate) use consumed::StoredRecord;
pub(crate) use latest::{LatestRecords, is_relevant_key};
pub(crate) use reader::TopicReader;

use super::{BrokerError, FixedPartition};
use crate::model::Partitioner;

/// A sink that keeps its records in partitioned topics.
///
/// An implementation must read from the brokers that its producers write to, and must describe the
/// partitioning that they use, because callers look for a key's records in its partition.
#[async_trait]
pub(crate) trait RecordStore: Send + Sync {
    /// Connects to the brokers. `timeout` limits each later wait for them, not a whole read.
    ///
    /// With limits, a read is complete only if the reader is not
    /// [exhausted](TopicReader::is_exhausted) afterwards.
    async fn open_reader(
        &self,
        timeout: Duration,
        limits: Option<ReadLimits>,
    ) -> Result<TopicReader, BrokerError>;

    /// Like [`open_reader`](Self::open_reader), for records that no transaction writes. The reader does
    /// not wait for open transactions, and may visit their records.
    async fn open_uncommitted_reader(
        &self,
        timeout: Duration,
        limits: Option<ReadLimits>,
    ) -> Result<TopicReader, BrokerError> {
        self.open_reader(timeout, limits).await
    }

    /// Like [`open_reader`](Self::open_reader), with a large buffer, for a search that a person has asked for.
    async fn open_search_reader(&self, timeout: Duration) -> Result<TopicReader, BrokerError> {
        self.open_reader(timeout, None).await
    }

    /// Waits until no other connector's cleanup is reading, so that a process has the client and the
    /// buffers of only one. The turn lasts until the guard is dropped.
    async fn take_cleanup_turn(&self) -> Option<MutexGuard<'static, ()>> {
        None
    }

    /// Returns the number of partitions of each topic.
    async fn partition_counts(
        &self,
        timeout: Duration,
    ) -> Result<BTreeMap<String, usize>, BrokerError>;

    /// Returns those of the topics that, as the brokers say in advance, the client may not read.
    async fn denied_topics(&self, _topics: &[String], _timeout: Duration) -> Vec<String> {
        Vec::new()
    }

    /// Returns the algorithm that maps keys to partitions.
    fn partitioner(&self) -> Partitioner {
        Partitioner::default()
    }

    /// Returns the partition that replaces partitioning by key, if any.
    fn fixed_partition(&self) -> Option<&FixedPartition> {
        None
    }
}

/// A function that receives records until it returns `Break`.
pub(crate) type Visitor = Box<dyn FnMut(&ConsumedRecord<'_>) -> ControlFlow<()> + Send>;

/// The connection behind a [`TopicReader`].
///
/// An audit reports an event as missing if it is not read, and cleanup deletes a row if it is. An
/// implementation must therefore guarantee the following:
///
/// - **It visits only committed records,** and those of each partition in order.
/// - **It visits every record in the spans, or fails,** unless the visitor ends the read.
/// - **It leaves a topic out of the result only if the topic does not exist.** One that the client
///   may not describe or read is an error.
/// - **It says where records may have been deleted,** in each [`PartitionState`].
/// - **Dropping the future stops the read.**
#[async_trait]
pub(crate) trait RecordSource: Send + Sync {
    /// See [`TopicReader::read`].
    async fn read(
        &self,
        spans: Vec<(String, RecordRange)>,
        visit: Visitor,
    ) -> Result<BTreeMap<String, TopicState>, BrokerError>;

    /// See [`TopicReader::latest_records`]. This reads the topics whole each time.
    async fn latest_records(
        &self,
        topics: &[String],
    ) -> Result<BTreeMap<String, LatestRecords>, BrokerError> {
        let partitions = Arc::new(Mutex::new(BTreeMap::<_, LatestRecords>::new()));
        let shared = Arc::clone(&partitions);
        let visit: Visitor = Box::new(move |record| {
            if let Some(key) = record.key().filter(|key| is_relevant_key(key)) {
                let partition = (record.topic().to_owned(), record.partition());
                shared.lock().entry(partition).or_default().add(key, record);
            }
            ControlFlow::Continue(())
        });
        let whole = |topic: &String| (topic.clone(), RecordRange::Time(TimeWindow::default()));
        let existing = self.read(topics.iter().map(whole).collect(), visit).await?;

        let existing = existing.into_keys();
        let mut latest = BTreeMap::from_iter(existing.map(|it| (it, LatestRecords::default())));
        for ((topic, _), records) in std::mem::take(&mut *partitions.lock()) {
            latest.entry(topic).or_default().merge(records);
        }
        Ok(latest)
    }
}

/// The limits of a reader that runs beside delivery.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ReadLimits {
    /// The total size of the records in all reads.
    pub(crate) max_bytes: u64,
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
pub(crate) enum RecordRange {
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
    /// The age up to which the current settings keep every record. `None` if they cannot be read, or
    /// if they also limit the topic's size.
    pub(crate) retention: Option<Duration>,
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
