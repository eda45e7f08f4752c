//! The released functions that read one Kafka topic.

use std::collections::{BTreeMap, HashMap};
use std::ops::ControlFlow;
use std::time::Duration;

use crate::sink::{
    BrokerError, ConsumedRecord, KafkaOptions, RecordRange, RecordStore, TimeWindow,
};

/// The retention state of a topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicExtent {
    /// For each partition, the time up to which records may have been deleted, in milliseconds
    /// since the Unix epoch. `None` if no records in the requested range were deleted.
    pub removed_until: BTreeMap<i32, Option<i64>>,
    /// Whether the topic may be compacted: `true` unless its settings show that it is not.
    pub is_compacted: bool,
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
    let reader = options.open_reader(timeout, None).await?;
    let spans = vec![(topic.to_owned(), RecordRange::Time(window))];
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
    let whole = TimeWindow::default();
    let read = read_topic(
        options,
        topic,
        whole,
        timeout,
        HashMap::new(),
        |values, record| {
            let key = record.key().unwrap_or_default().to_vec();
            match record.value() {
                Some(value) => values.insert(key, value.to_vec()),
                None => values.remove(&key),
            };
            ControlFlow::Continue(())
        },
    );
    let (values, extent) = read.await?;
    Ok(extent.map(|_| values))
}
