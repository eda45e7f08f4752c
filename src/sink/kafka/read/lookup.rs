//! Batched queries for the partitions of topics and for their offsets.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use rdkafka::consumer::Consumer;
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::metadata::{Metadata, MetadataTopic};
use rdkafka::topic_partition_list::{Offset, TopicPartitionList};

use super::cursor::{Partition, PartitionCursor};
use super::error::ReadError;
use crate::model::ExponentialBackoff;
use crate::sink::kafka::admin::AdminConnection;
use crate::sink::{RecordRange, TimeWindow};

/// The timeouts of a request's attempts. They grow, so that a partition's new leader is tried soon
/// but a slow broker can still answer.
const FIRST_ATTEMPT_TIMEOUT: Duration = Duration::from_secs(3);
const MAX_ATTEMPT_TIMEOUT: Duration = Duration::from_secs(12);
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// The time after which a wait for an open transaction is logged.
const OPEN_TRANSACTION_NOTICE_DELAY: Duration = Duration::from_secs(3);

/// The offsets that each partition stores.
pub(super) type Ranges = BTreeMap<Partition, Range<i64>>;

/// The client and limits of one blocking operation.
pub(super) struct Operation<'a> {
    pub(super) connection: &'a AdminConnection,
    /// The limit of each wait for the brokers.
    pub(super) timeout: Duration,
    /// The limit of a wait for an open transaction.
    pub(super) transaction_timeout: Duration,
    pub(super) is_cancelled: &'a AtomicBool,
}

impl Operation<'_> {
    /// Returns a cursor for each partition of the topics that exist.
    pub(super) fn plan(
        &self,
        spans: &BTreeMap<String, RecordRange>,
    ) -> Result<Vec<PartitionCursor>, ReadError> {
        let partitions = self.partitions(spans.keys())?;
        let all = |offset| partitions.iter().map(move |partition| (partition, offset));
        let ends = self.visible_ends(&partitions)?;
        let by_time = |bound: fn(&TimeWindow) -> Option<i64>| {
            let queries = partitions.iter().filter_map(|partition| {
                let RecordRange::Time(window) = spans.get(&partition.0)? else {
                    return None;
                };
                Some((partition, Offset::Offset(bound(window)?.max(0))))
            });
            self.list_offsets(queries)
        };
        let starts = by_time(|window| window.since)?;
        let stops = by_time(|window| window.until)?;
        // Queried last, so that a deletion during the other queries is noticed.
        let lows = self.list_offsets(all(Offset::Beginning))?;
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
        self.list_offsets(queries)
    }

    /// Returns the offsets that a partition stores, once no open transaction hides any of them.
    pub(super) fn committed_range(&self, partition: &Partition) -> Result<Range<i64>, ReadError> {
        let mut ranges = self.committed_ranges(std::slice::from_ref(partition))?;
        let range = ranges.remove(partition);
        range.ok_or_else(|| ReadError::Timeout(partition.0.clone()))
    }

    /// Like [`Self::committed_range`], for several partitions.
    pub(super) fn committed_ranges(&self, partitions: &[Partition]) -> Result<Ranges, ReadError> {
        self.ranges_until(self.visible_ends(partitions)?)
    }

    /// Returns the offsets that each partition stores before its first open transaction.
    pub(super) fn stable_ranges(&self, partitions: &[Partition]) -> Result<Ranges, ReadError> {
        let queries = partitions.iter().map(|partition| (partition, Offset::End));
        self.ranges_until(self.list_offsets(queries)?)
    }

    fn ranges_until(&self, ends: BTreeMap<Partition, i64>) -> Result<Ranges, ReadError> {
        let starts = self.list_offsets(ends.keys().map(|it| (it, Offset::Beginning)))?;
        let bounds = starts.into_values().zip(ends);
        let ranges = bounds.map(|(start, (partition, end))| (partition, start..end));
        Ok(ranges.collect())
    }

    /// Waits until the leaders of assigned partitions have answered the fetches that are under way. A
    /// broker answers the requests of one connection in order.
    pub(super) fn wait_for_fetches<'p>(
        &self,
        partitions: impl Iterator<Item = &'p Partition>,
    ) -> Result<(), KafkaError> {
        let list = query_list(partitions.map(|partition| (partition, Offset::End)))?;
        let ends = self
            .connection
            .consumer()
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
        let topics = Vec::from_iter(topics);
        // Listing all topics is slow on a large cluster, and saves requests only for several.
        let list = || self.retry(|timeout| self.metadata(None, timeout));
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
                    // slow broker, a later attempt would wait behind ever more of those requests.
                    let metadata = self.metadata(Some(topic), self.timeout)?;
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

    pub(super) fn metadata(
        &self,
        topic: Option<&str>,
        timeout: Duration,
    ) -> Result<Metadata, ReadError> {
        let (metadata, _) = self
            .connection
            .metadata(topic, timeout, self.is_cancelled)?;
        Ok(metadata)
    }

    /// Returns the partitions' end offsets, once no open transaction hides a record before them.
    fn visible_ends(
        &self,
        partitions: &[Partition],
    ) -> Result<BTreeMap<Partition, i64>, ReadError> {
        let queries = Vec::from_iter(partitions.iter().map(|partition| (partition, Offset::End)));
        let ends = self.ask_leaders(&queries, |list, timeout| {
            Ok(self.connection.list_uncommitted_offsets(&list, timeout)?)
        })?;

        let started_at = Instant::now();
        let mut notice_at = Some(started_at + OPEN_TRANSACTION_NOTICE_DELAY);
        loop {
            let stable = self.list_offsets(queries.iter().copied())?;
            let hidden = ends.iter().find(|(at, end)| stable.get(*at) < Some(*end));
            let Some(((topic, partition), _)) = hidden else {
                return Ok(ends);
            };

            if started_at.elapsed() >= self.transaction_timeout {
                return Err(ReadError::OpenTransaction {
                    topic: topic.clone(),
                    partition: *partition,
                });
            }
            if notice_at.take_if(|at| *at <= Instant::now()).is_some() {
                tracing::info!("Waiting for an open transaction in topic {topic} to end.");
            }
            std::thread::sleep(RETRY_DELAY);
        }
    }

    /// Resolves timestamps and logical offsets, with one request per broker. A timestamp after the
    /// last record resolves to `i64::MAX`.
    fn list_offsets<'p>(
        &self,
        queries: impl Iterator<Item = (&'p Partition, Offset)>,
    ) -> Result<BTreeMap<Partition, i64>, ReadError> {
        let queries: Vec<_> = queries.collect();
        self.ask_leaders(&queries, |list, timeout| {
            let list = self
                .connection
                .consumer()
                .offsets_for_times(list, timeout)?;
            let mut offsets = BTreeMap::new();
            for (element, (partition, query)) in list.elements().iter().zip(&queries) {
                // A partition without a leader keeps the value of the query.
                element.error()?;
                let offset = match (element.offset(), query) {
                    (Offset::Offset(offset), _) => offset,
                    (Offset::End, Offset::Offset(_)) => i64::MAX,
                    _ => continue,
                };
                offsets.insert((*partition).clone(), offset);
            }
            Ok(offsets)
        })
    }

    /// Repeats a request until it returns an offset for each query.
    fn ask_leaders(
        &self,
        queries: &[(&Partition, Offset)],
        request: impl Fn(TopicPartitionList, Duration) -> Result<BTreeMap<Partition, i64>, ReadError>,
    ) -> Result<BTreeMap<Partition, i64>, ReadError> {
        if queries.is_empty() {
            return Ok(BTreeMap::new());
        }

        let mut topics = queries.iter().map(|((topic, _), _)| topic.as_str());
        let only_topic = topics
            .next()
            .filter(|first| topics.all(|topic| topic == *first));
        let mut is_retry = false;
        self.retry(|timeout| {
            if std::mem::replace(&mut is_retry, true) {
                // The cached partitions or leaders may be out of date.
                self.metadata(only_topic, timeout)?;
            }

            let offsets = request(query_list(queries.iter().copied())?, timeout)?;
            match queries
                .iter()
                .find(|(partition, _)| !offsets.contains_key(*partition))
            {
                Some(((topic, _), _)) => Err(ReadError::Timeout(topic.clone())),
                None => Ok(offsets),
            }
        })
    }

    /// Repeats a request until it succeeds, is denied, or the operation's timeout expires.
    pub(super) fn retry<T>(
        &self,
        mut request: impl FnMut(Duration) -> Result<T, ReadError>,
    ) -> Result<T, ReadError> {
        let started_at = Instant::now();
        let mut timeouts = ExponentialBackoff::new(FIRST_ATTEMPT_TIMEOUT, MAX_ATTEMPT_TIMEOUT);
        loop {
            self.check_cancelled()?;
            self.connection.serve_events();
            match request(timeouts.next_delay().min(self.timeout)) {
                Err(error @ ReadError::Denied(_)) => return Err(error),
                Err(error @ ReadError::Connection(_)) if self.connection.is_login_rejected() => {
                    return Err(error);
                }
                Err(_) if started_at.elapsed() < self.timeout => std::thread::sleep(RETRY_DELAY),
                result => return result,
            }
        }
    }
}

fn query_list<'p>(
    queries: impl Iterator<Item = (&'p Partition, Offset)>,
) -> Result<TopicPartitionList, KafkaError> {
    let mut list = TopicPartitionList::new();
    for ((topic, number), offset) in queries {
        list.add_partition(topic, *number).set_offset(offset)?;
    }
    Ok(list)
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
