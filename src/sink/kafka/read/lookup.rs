//! Batched queries for the partitions of topics and for their offsets.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use rdkafka::config::{ClientConfig, FromClientConfigAndContext};
use rdkafka::consumer::{BaseConsumer, Consumer, ConsumerContext};
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::metadata::MetadataTopic;
use rdkafka::topic_partition_list::{Offset, TopicPartitionList};

use super::cursor::{Partition, PartitionCursor};
use super::error::ReadError;
use crate::model::ExponentialBackoff;
use crate::sink::kafka::access::{KafkaClientSettings, QuietContext};
use crate::sink::{ReadLimits, RecordRange, TimeWindow};

/// The timeouts of a request's attempts. They grow, so that a partition's new leader is tried soon
/// but a slow broker can still answer.
const FIRST_ATTEMPT_TIMEOUT: Duration = Duration::from_secs(3);
const MAX_ATTEMPT_TIMEOUT: Duration = Duration::from_secs(12);
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// The time after which a wait for an open transaction is logged.
const OPEN_TRANSACTION_NOTICE_DELAY: Duration = Duration::from_secs(3);

pub(super) type KafkaConsumer = BaseConsumer<QuietContext>;

impl ConsumerContext for QuietContext {}

/// One consumer for each isolation level, which librdkafka sets per client.
pub(super) struct Consumers {
    /// The consumer that fetches records.
    pub(super) committed: KafkaConsumer,
    /// The consumer whose end offsets include open transactions, unless the first one's do.
    uncommitted: Option<KafkaConsumer>,
}

impl Consumers {
    pub(super) fn open(settings: &KafkaClientSettings) -> Result<Self, KafkaError> {
        Self::open_with(settings, None)
    }

    pub(super) fn open_with(
        settings: &KafkaClientSettings,
        limits: Option<ReadLimits>,
    ) -> Result<Self, KafkaError> {
        let [uncommitted, committed] = consumer_configs(settings.config.clone(), limits);
        Ok(Self {
            uncommitted: Some(open_consumer(settings, &uncommitted)?),
            committed: open_consumer(settings, &committed)?,
        })
    }

    /// Opens a single consumer, which reads past open transactions.
    pub(super) fn open_uncommitted(settings: &KafkaClientSettings) -> Result<Self, KafkaError> {
        let [_, mut fetching] = consumer_configs(settings.config.clone(), None);
        fetching.set("isolation.level", "read_uncommitted");
        Ok(Self {
            committed: open_consumer(settings, &fetching)?,
            uncommitted: None,
        })
    }

    fn uncommitted(&self) -> &KafkaConsumer {
        self.uncommitted.as_ref().unwrap_or(&self.committed)
    }
}

fn open_consumer(
    settings: &KafkaClientSettings,
    config: &ClientConfig,
) -> Result<KafkaConsumer, KafkaError> {
    BaseConsumer::from_config_and_context(config, settings.quiet_context())
}

/// Returns the settings of the consumer that sees open transactions, and of the one that fetches.
fn consumer_configs(mut config: ClientConfig, limits: Option<ReadLimits>) -> [ClientConfig; 2] {
    config.set("isolation.level", "read_uncommitted");
    let uncommitted = config.clone();

    for (name, value) in [
        ("isolation.level", "read_committed"),
        // librdkafka assigns partitions only if it has a group id. The group is never joined.
        ("group.id", "outboxd"),
        ("enable.auto.commit", "false"),
        ("enable.partition.eof", "true"),
        // By default, the client silently skips to the end if its position has been deleted.
        ("auto.offset.reset", "error"),
        // The limit applies to all partitions together, because they share one queue.
        ("queued.max.messages.kbytes", "16384"),
        // By default, the client pauses for a second whenever the prefetch queue is full.
        ("fetch.queue.backoff.ms", "10"),
        ("fetch.wait.max.ms", "10"),
    ] {
        config.set(name, value);
    }
    if let Some(limits) = limits {
        // A response expands when it is decompressed and split into records. Brokers return a
        // larger batch regardless of the limit.
        let fetch_bytes = (limits.buffer_bytes / 16).clamp(16 << 10, 1 << 20);
        for (name, value) in [
            ("fetch.max.bytes", fetch_bytes),
            // The client requires this to be no larger.
            ("message.max.bytes", fetch_bytes),
            ("queued.max.messages.kbytes", fetch_bytes / 256),
            ("queued.min.messages", fetch_bytes / 64),
            ("fetch.queue.backoff.ms", 1),
        ] {
            config.set(name, value.to_string());
        }
    }
    [uncommitted, config]
}

/// The clients and limits of one blocking operation.
pub(super) struct Operation<'a> {
    pub(super) consumers: &'a Consumers,
    pub(super) timeout: Duration,
    pub(super) is_cancelled: &'a AtomicBool,
}

impl Operation<'_> {
    /// Returns a cursor for each partition of the topics that exist.
    pub(super) fn plan(
        &self,
        spans: &BTreeMap<String, RecordRange>,
    ) -> Result<Vec<PartitionCursor>, ReadError> {
        let committed = &self.consumers.committed;
        let uncommitted = self.consumers.uncommitted();
        let partitions = self.partitions(spans.keys())?;
        let all = |offset| partitions.iter().map(move |partition| (partition, offset));
        let ends = self.list_offsets(uncommitted, all(Offset::End))?;
        self.wait_until_visible(&ends)?;
        let by_time = |bound: fn(&TimeWindow) -> Option<i64>| {
            let queries = partitions.iter().filter_map(|partition| {
                let RecordRange::Time(window) = spans.get(&partition.0)? else {
                    return None;
                };
                Some((partition, Offset::Offset(bound(window)?.max(0))))
            });
            self.list_offsets(committed, queries)
        };
        let starts = by_time(|window| window.since)?;
        let stops = by_time(|window| window.until)?;
        // Queried last, so that a deletion during the other queries is noticed.
        let lows = self.list_offsets(committed, all(Offset::Beginning))?;
        let cursors = partitions.iter().filter_map(|partition| {
            let find = |offsets: &BTreeMap<Partition, i64>| offsets.get(partition).copied();
            let (low, end) = (find(&lows)?, find(&ends)?);
            let (wanted, last) = match spans.get(&partition.0)? {
                RecordRange::Time(window) => {
                    let start = find(&starts).unwrap_or(low).min(end);
                    (start..find(&stops).unwrap_or(end), window.last)
                }
                RecordRange::Offsets { from, to } => {
                    let [from, to] = [from, to].map(|at| at.get(&partition.1).copied());
                    (from.unwrap_or(0)..to.unwrap_or(0), None)
                }
            };
            Some(PartitionCursor::new(
                partition.clone(),
                low..end,
                wanted,
                last,
            ))
        });
        Ok(cursors.collect())
    }

    /// Returns a cursor that tests the permission to read a topic, even an empty one. It is at the
    /// start, because Event Hubs may never report the end to a fetch that is already there.
    pub(super) fn plan_probe(&self, topic: &String) -> Result<Vec<PartitionCursor>, ReadError> {
        let starts = self.start_offsets(topic)?;
        let probe = |(partition, start)| PartitionCursor::probe(partition, start);
        Ok(starts.into_iter().take(1).map(probe).collect())
    }

    pub(super) fn start_offsets(
        &self,
        topic: &String,
    ) -> Result<BTreeMap<Partition, i64>, ReadError> {
        let partitions = self.partitions([topic].into_iter())?;
        let queries = partitions
            .iter()
            .map(|partition| (partition, Offset::Beginning));
        self.list_offsets(&self.consumers.committed, queries)
    }

    /// Returns the offsets that a partition stores, once no open transaction hides any of them.
    pub(super) fn committed_range(&self, partition: &Partition) -> Result<Range<i64>, ReadError> {
        let query =
            |consumer, offset| self.list_offsets(consumer, [(partition, offset)].into_iter());
        let ends = query(self.consumers.uncommitted(), Offset::End)?;
        self.wait_until_visible(&ends)?;
        let starts = query(&self.consumers.committed, Offset::Beginning)?;
        let bounds = starts.get(partition).zip(ends.get(partition));
        let (start, end) = bounds.ok_or_else(|| ReadError::Timeout(partition.0.clone()))?;
        Ok(*start..*end)
    }

    /// Waits until the leaders of assigned partitions have answered the fetches that are under way. A
    /// broker answers the requests of one connection in order.
    pub(super) fn wait_for_fetches<'p>(
        &self,
        partitions: impl Iterator<Item = &'p Partition>,
    ) -> Result<(), KafkaError> {
        let mut list = TopicPartitionList::new();
        for (topic, number) in partitions {
            list.add_partition(topic, *number).set_offset(Offset::End)?;
        }

        let ends = self
            .consumers
            .committed
            .offsets_for_times(list, self.timeout)?;
        ends.elements().iter().try_for_each(|end| end.error())
    }

    pub(super) fn check_cancelled(&self) -> Result<(), ReadError> {
        match self.is_cancelled.load(Ordering::Relaxed) {
            true => Err(ReadError::Cancelled),
            false => Ok(()),
        }
    }

    /// Returns the current partitions of the topics that exist.
    pub(super) fn partitions<'t>(
        &self,
        topics: impl Iterator<Item = &'t String>,
    ) -> Result<Vec<Partition>, ReadError> {
        let consumer = &self.consumers.committed;
        let topics = Vec::from_iter(topics);
        // Listing all topics is slow on a large cluster, and saves requests only for several.
        let list = || self.retry(|timeout| Ok(consumer.fetch_metadata(None, timeout)?));
        let listing = (topics.len() > 1).then(list).transpose()?;
        let listed = listing.iter().flat_map(|listing| listing.topics());
        let listed: BTreeMap<_, _> = listed.map(|topic| (topic.name(), topic)).collect();
        let (mut partitions, mut denied) = (Vec::new(), Vec::new());
        for topic in topics {
            let numbers = match listed.get(topic.as_str()) {
                Some(entry) if entry.error().is_none() => partition_numbers(entry),
                // The listing omits the topics that the client may not describe.
                _ => self.retry(|_| {
                    // From now on, the client itself asks for a missing topic twice a second. On a
                    // slow broker, a second attempt would wait behind ever more of those requests.
                    let metadata = consumer.fetch_metadata(Some(topic), self.timeout)?;
                    let entry = metadata.topics().first();
                    partition_numbers(entry.ok_or_else(|| ReadError::Timeout(topic.clone()))?)
                }),
            };
            match numbers {
                Ok(numbers) => partitions.extend(numbers.iter().map(|id| (topic.clone(), *id))),
                Err(ReadError::Denied(topics)) => denied.extend(topics),
                Err(error) => return Err(error),
            }
        }
        match denied.is_empty() {
            true => Ok(partitions),
            false => Err(ReadError::Denied(denied)),
        }
    }

    /// Waits until no open transaction hides a record before these end offsets.
    fn wait_until_visible(&self, ends: &BTreeMap<Partition, i64>) -> Result<(), ReadError> {
        let mut notice_at = Some(Instant::now() + OPEN_TRANSACTION_NOTICE_DELAY);
        self.retry(|_| {
            let queries = ends.keys().map(|partition| (partition, Offset::End));
            let stable = self.list_offsets(&self.consumers.committed, queries)?;
            match ends.iter().find(|(at, end)| stable.get(*at) < Some(*end)) {
                None => Ok(()),
                Some(((topic, partition), _)) => {
                    if notice_at.take_if(|at| *at <= Instant::now()).is_some() {
                        tracing::info!("Waiting for an open transaction in topic {topic} to end.");
                    }
                    Err(ReadError::OpenTransaction {
                        topic: topic.clone(),
                        partition: *partition,
                    })
                }
            }
        })
    }

    /// Resolves timestamps and logical offsets, with one request per broker. A timestamp after the
    /// last record resolves to `i64::MAX`.
    fn list_offsets<'p>(
        &self,
        consumer: &KafkaConsumer,
        queries: impl Iterator<Item = (&'p Partition, Offset)>,
    ) -> Result<BTreeMap<Partition, i64>, ReadError> {
        let queries: Vec<_> = queries.collect();
        if queries.is_empty() {
            return Ok(BTreeMap::new());
        }
        let mut topics = queries.iter().map(|((topic, _), _)| topic.as_str());
        let only_topic = topics.next().filter(|first| topics.all(|it| it == *first));
        let mut is_retry = false;
        self.retry(|timeout| {
            if std::mem::replace(&mut is_retry, true) {
                // The cached partitions or leaders may be out of date.
                consumer.fetch_metadata(only_topic, timeout)?;
            }
            let mut list = TopicPartitionList::with_capacity(queries.len());
            for ((topic, number), offset) in &queries {
                list.add_partition(topic, *number).set_offset(*offset)?;
            }
            let list = consumer.offsets_for_times(list, timeout)?;
            let mut offsets = BTreeMap::new();
            for (element, (partition, query)) in list.elements().iter().zip(&queries) {
                // A partition without a leader keeps the value of the query.
                element.error()?;
                let offset = match (element.offset(), query) {
                    (Offset::Offset(offset), _) => offset,
                    (Offset::End, Offset::Offset(_)) => i64::MAX,
                    _ => return Err(ReadError::Timeout(partition.0.clone())),
                };
                offsets.insert((*partition).clone(), offset);
            }
            Ok(offsets)
        })
    }

    /// Repeats a request until it succeeds, is denied, or the operation's timeout expires.
    fn retry<T>(
        &self,
        mut request: impl FnMut(Duration) -> Result<T, ReadError>,
    ) -> Result<T, ReadError> {
        let started_at = Instant::now();
        let mut timeouts = ExponentialBackoff::new(FIRST_ATTEMPT_TIMEOUT, MAX_ATTEMPT_TIMEOUT);
        loop {
            self.check_cancelled()?;
            // Polling serves the token callback and discards old errors. Nothing is assigned.
            for consumer in [&self.consumers.committed, self.consumers.uncommitted()] {
                while consumer.poll(Duration::from_millis(1)).is_some() {}
            }
            match request(timeouts.next_delay().min(self.timeout)) {
                Err(error @ ReadError::Denied(_)) => return Err(error),
                Err(_) if started_at.elapsed() < self.timeout => std::thread::sleep(RETRY_DELAY),
                result => return result,
            }
        }
    }
}

/// Returns a topic's partition numbers, or none if the topic does not exist.
fn partition_numbers(topic: &MetadataTopic) -> Result<Vec<i32>, ReadError> {
    match topic.error().map(RDKafkaErrorCode::from) {
        None => Ok(topic.partitions().iter().map(|entry| entry.id()).collect()),
        Some(RDKafkaErrorCode::UnknownTopicOrPartition | RDKafkaErrorCode::InvalidTopic) => {
            Ok(Vec::new())
        }
        Some(RDKafkaErrorCode::TopicAuthorizationFailed) => {
            Err(ReadError::Denied(vec![topic.name().to_owned()]))
        }
        Some(code) => Err(KafkaError::MetadataFetch(code).into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reader_sees_open_transactions_and_fetches_every_committed_record() {
        let [uncommitted, committed] = consumer_configs(ClientConfig::new(), None);
        assert_eq!(uncommitted.get("isolation.level"), Some("read_uncommitted"));
        assert_eq!(committed.get("isolation.level"), Some("read_committed"));
        assert_eq!(committed.get("auto.offset.reset"), Some("error"));
        assert_eq!(committed.get("enable.auto.commit"), Some("false"));
    }
}
