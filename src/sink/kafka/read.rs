//! Reading records back from a Kafka topic.

use std::collections::{BTreeMap, HashMap};
use std::ops::ControlFlow;
use std::time::{Duration, Instant, UNIX_EPOCH};

use rdkafka::config::FromClientConfigAndContext;
use rdkafka::consumer::{BaseConsumer, Consumer, ConsumerContext};
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::message::{BorrowedMessage, Headers, Message};
use rdkafka::topic_partition_list::{Offset, TopicPartitionList};

use super::access::{KafkaClientSettings, QuietContext};
use super::inspect::{fetch_topic_setting, metadata, wait_for_token};
use super::{BrokerError, BrokerErrorKind};
use crate::sink::KafkaOptions;

/// The timeout of a single consumer poll.
const POLL_TIMEOUT: Duration = Duration::from_millis(500);
/// The size of the consumer's prefetch queue, in KiB.
const PREFETCH_KIB: &str = "16384";

/// A record consumed from a topic.
pub struct ConsumedRecord<'r>(&'r BorrowedMessage<'r>);

impl ConsumedRecord<'_> {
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

    /// Returns the names and values of all headers.
    pub(crate) fn headers(&self) -> impl Iterator<Item = (&str, Option<&[u8]>)> {
        let headers = self.0.headers().into_iter().flat_map(Headers::iter);
        headers.map(|header| (header.key, header.value))
    }
}

/// The retention state of a topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicExtent {
    /// For each partition, the time up to which records may have been deleted, in milliseconds
    /// since the Unix epoch. `None` if no records in the requested range were deleted.
    pub removed_until: BTreeMap<i32, Option<i64>>,
    /// Whether the topic is compacted.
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

/// Reads a topic without joining a consumer group, passing `state` and each committed record to the
/// callback until it returns `Break`. The returned extent is `None` if the topic does not exist.
///
/// # Errors
/// Returns an error if the brokers cannot be queried or no records arrive within the timeout.
pub async fn read_topic<S: Send + 'static>(
    options: &KafkaOptions,
    topic: &str,
    window: TimeWindow,
    timeout: Duration,
    state: S,
    visit: fn(&mut S, &ConsumedRecord<'_>) -> ControlFlow<()>,
) -> Result<(S, Option<TopicExtent>), BrokerError> {
    let (state, result) =
        read_span(options, topic, Span::Time(window), timeout, state, visit).await?;
    Ok((state, result.map(|(extent, _)| extent)))
}

/// Reads a topic like [`read_topic`], and also returns the end offsets captured before the read.
pub(crate) async fn read_span<S: Send + 'static>(
    options: &KafkaOptions,
    topic: &str,
    span: Span,
    timeout: Duration,
    mut state: S,
    visit: fn(&mut S, &ConsumedRecord<'_>) -> ControlFlow<()>,
) -> Result<(S, Option<(TopicExtent, Offsets)>), BrokerError> {
    let mut settings = KafkaClientSettings::load(options);
    wait_for_token(&settings).await?;
    let admin_settings = settings.clone();
    let name = topic.to_owned();
    // librdkafka's calls are blocking.
    let task = tokio::task::spawn_blocking(move || {
        let (metadata, _) = metadata(&settings, timeout)?;
        let found = metadata.topics().iter().find(|entry| entry.name() == name);
        let partitions = found.map(|found| found.partitions().iter().map(|entry| entry.id()));
        let partitions: Vec<i32> = partitions.into_iter().flatten().collect();
        if partitions.is_empty() {
            return Ok((state, None));
        }
        let config = &mut settings.config;
        config.set("group.id", "outboxd");
        config.set("enable.auto.commit", "false");
        config.set("enable.partition.eof", "true");
        config.set("queued.max.messages.kbytes", PREFETCH_KIB);
        // By default, the client pauses for a second whenever the prefetch queue is full.
        config.set("fetch.queue.backoff.ms", "10");
        let topic = TopicReader {
            settings,
            name,
            timeout,
        };
        let mut on_record = |record: &ConsumedRecord<'_>| visit(&mut state, record);
        let end_offsets = topic.end_offsets(&partitions).map_err(to_broker_error)?;
        let deletion_cutoffs = topic.read(&end_offsets, span, &mut on_record);
        deletion_cutoffs
            .map(|deletion_cutoffs| (state, Some((deletion_cutoffs, end_offsets))))
            .map_err(to_broker_error)
    });
    let (state, found) = task.await.map_err(to_broker_error)??;
    let Some((mut removed_until, end_offsets)) = found else {
        return Ok((state, None));
    };
    if removed_until.values().any(Option::is_some)
        && let Some(cutoff) = retention_cutoff(&admin_settings, topic, timeout).await
    {
        // On an idle topic or after an outage, the oldest record can be far newer than the cutoff.
        for until in removed_until.values_mut().flatten() {
            *until = cutoff.min(*until);
        }
    }
    let policy: Option<String> =
        fetch_topic_setting(&admin_settings, topic, "cleanup.policy", timeout).await;
    let extent = TopicExtent {
        removed_until,
        is_compacted: policy.is_some_and(|policy| policy.contains("compact")),
    };
    Ok((state, Some((extent, end_offsets))))
}

/// Returns the retention cutoff; no newer record has been deleted. Returns `None` if size-based
/// retention is enabled or the settings are unavailable.
async fn retention_cutoff(
    settings: &KafkaClientSettings,
    topic: &str,
    timeout: Duration,
) -> Option<i64> {
    let bytes: i64 = fetch_topic_setting(settings, topic, "retention.bytes", timeout).await?;
    let millis: i64 = fetch_topic_setting(settings, topic, "retention.ms", timeout).await?;
    let now = i64::try_from(UNIX_EPOCH.elapsed().ok()?.as_millis()).ok()?;
    (bytes < 0).then_some(if millis < 0 { 0 } else { now - millis })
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
    let latest_values = HashMap::new();
    let full_range = TimeWindow::default();
    let task = read_topic(
        options,
        topic,
        full_range,
        timeout,
        latest_values,
        |latest_values, record| {
            let key = record.key().unwrap_or_default().to_vec();
            match record.value() {
                Some(value) => latest_values.insert(key, value.to_vec()),
                None => latest_values.remove(&key),
            };
            ControlFlow::Continue(())
        },
    );
    let (latest_values, extent) = task.await?;
    Ok(extent.map(|_| latest_values))
}

fn to_broker_error(error: impl std::fmt::Display) -> BrokerError {
    BrokerError {
        kind: BrokerErrorKind::Refused,
        reasons: error.to_string(),
    }
}

impl ConsumerContext for QuietContext {}

/// An error that prevents reading a topic to the end.
#[derive(Debug, thiserror::Error)]
enum ReadError {
    #[error(transparent)]
    Client(#[from] KafkaError),
    #[error("timed out reading topic {0}")]
    Timeout(String),
    #[error(
        "cannot read to the end of topic {topic}, partition {partition}: another producer has an open \
         transaction; try again after the transaction completes"
    )]
    OpenTransaction { topic: String, partition: i32 },
}

struct TopicReader {
    settings: KafkaClientSettings,
    name: String,
    timeout: Duration,
}

impl TopicReader {
    fn read(
        &self,
        end_offsets: &Offsets,
        span: Span,
        visit: &mut dyn FnMut(&ConsumedRecord<'_>) -> ControlFlow<()>,
    ) -> Result<BTreeMap<i32, Option<i64>>, ReadError> {
        let mut remaining = end_offsets.clone();
        let partitions: Vec<i32> = end_offsets.keys().copied().collect();
        let consumer = self.consumer("read_committed")?;
        let (start_offsets, stop_offsets, max_records) = match span {
            Span::Time(window) => (
                self.offsets_for_time(&consumer, &partitions, window.since)?,
                self.offsets_for_time(&consumer, &partitions, window.until)?,
                window.last,
            ),
            Span::Offsets { from, mut to } => {
                for partition in &partitions {
                    to.entry(*partition).or_default();
                }
                (from, to, None)
            }
        };
        let mut assignment = TopicPartitionList::new();
        let mut deletion_cutoffs = BTreeMap::new();
        for partition in &partitions {
            let end = remaining.get(partition).copied().unwrap_or_default();
            let low_watermark = self.wait_until_visible(&consumer, *partition, end)?;
            let start = start_offsets
                .get(partition)
                .copied()
                .unwrap_or(low_watermark)
                .max(low_watermark);
            let end = stop_offsets.get(partition).copied().unwrap_or(end).min(end);
            let start = max_records.map_or(start, |max_records| start.max(end - max_records));
            if start < end {
                assignment.add_partition_offset(&self.name, *partition, Offset::Offset(start))?;
                remaining.insert(*partition, end);
            } else {
                remaining.remove(partition);
            }
            // `i64::MAX` is a placeholder for the timestamp of the first remaining record.
            let is_truncated = low_watermark > 0 && start == low_watermark;
            deletion_cutoffs.insert(*partition, is_truncated.then_some(i64::MAX));
        }
        consumer.assign(&assignment)?;
        let mut last_activity = Instant::now();
        while !remaining.is_empty() {
            match consumer.poll(POLL_TIMEOUT) {
                Some(Ok(record)) => {
                    last_activity = Instant::now();
                    let record = ConsumedRecord(&record);
                    let partition = record.partition();
                    if let Some(Some(until)) = deletion_cutoffs.get_mut(&partition)
                        && *until == i64::MAX
                    {
                        *until = record.timestamp().unwrap_or(i64::MAX - 1);
                    }
                    // Stop at the recorded end offset: an active partition may never reach EOF.
                    let end = remaining.get(&partition).copied().unwrap_or_default();
                    if record.offset() < end && visit(&record).is_break() {
                        return Ok(deletion_cutoffs);
                    }
                    if end <= record.offset() + 1 {
                        remaining.remove(&partition);
                    }
                }
                Some(Err(KafkaError::PartitionEOF(eof_partition))) => {
                    last_activity = Instant::now();
                    remaining.remove(&eof_partition);
                }
                // The client reconnects automatically.
                Some(Err(KafkaError::MessageConsumption(
                    RDKafkaErrorCode::AllBrokersDown | RDKafkaErrorCode::BrokerTransportFailure,
                )))
                | None => {
                    if last_activity.elapsed() >= self.timeout {
                        return Err(ReadError::Timeout(self.name.clone()));
                    }
                }
                Some(Err(error)) => return Err(error.into()),
            }
        }
        Ok(deletion_cutoffs)
    }

    fn consumer(&self, isolation: &str) -> Result<BaseConsumer<QuietContext>, KafkaError> {
        let mut config = self.settings.config.clone();
        config.set("isolation.level", isolation);
        BaseConsumer::from_config_and_context(&config, self.settings.quiet_context())
    }

    /// Returns the end offsets of the partitions, including uncommitted records.
    fn end_offsets(&self, partitions: &[i32]) -> Result<BTreeMap<i32, i64>, ReadError> {
        let consumer = self.consumer("read_uncommitted")?;
        let mut end_offsets = BTreeMap::new();
        for partition in partitions {
            let (_, end) = self.watermarks(&consumer, *partition)?;
            end_offsets.insert(*partition, end);
        }
        Ok(end_offsets)
    }

    /// Waits until all records before `end` are visible to consumers. Returns the low watermark.
    fn wait_until_visible(
        &self,
        consumer: &BaseConsumer<QuietContext>,
        partition: i32,
        end: i64,
    ) -> Result<i64, ReadError> {
        let started_at = Instant::now();
        loop {
            let (low_watermark, last_stable_offset) = self.watermarks(consumer, partition)?;
            if last_stable_offset >= end {
                return Ok(low_watermark);
            }
            if started_at.elapsed() >= self.timeout {
                return Err(ReadError::OpenTransaction {
                    topic: self.name.clone(),
                    partition,
                });
            }
            std::thread::sleep(POLL_TIMEOUT);
        }
    }

    /// Fetches the watermarks, retrying while the partition's leader is unknown.
    fn watermarks(
        &self,
        consumer: &BaseConsumer<QuietContext>,
        partition: i32,
    ) -> Result<(i64, i64), KafkaError> {
        let started_at = Instant::now();
        loop {
            match consumer.fetch_watermarks(&self.name, partition, self.timeout) {
                Err(error) if started_at.elapsed() >= self.timeout => return Err(error),
                Err(_) => std::thread::sleep(POLL_TIMEOUT / 10),
                result => return result,
            }
        }
    }

    /// Returns each partition's first offset at or after `since`, or its end offset if there is no
    /// such record.
    fn offsets_for_time(
        &self,
        consumer: &BaseConsumer<QuietContext>,
        partitions: &[i32],
        since: Option<i64>,
    ) -> Result<BTreeMap<i32, i64>, ReadError> {
        let Some(since) = since else {
            return Ok(BTreeMap::new());
        };
        let mut query = TopicPartitionList::new();
        for partition in partitions {
            query.add_partition_offset(&self.name, *partition, Offset::Offset(since))?;
        }
        let offsets = consumer.offsets_for_times(query, self.timeout)?;
        let mut start_offsets = BTreeMap::new();
        for element in offsets.elements() {
            let start = match element.offset() {
                Offset::Offset(start) => start,
                _ => self.watermarks(consumer, element.partition())?.1,
            };
            start_offsets.insert(element.partition(), start);
        }
        Ok(start_offsets)
    }
}
