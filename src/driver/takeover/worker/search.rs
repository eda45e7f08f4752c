//! Reads the ends of topics until the sampled rows have their records.
//!
//! A few records of each topic show whether it is relevant, and how large its records are. Only the
//! relevant topics are read further back.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use super::pairing::{Pairing, size};
use super::sample::{SCANNED_ROWS, TableSample};
use super::topics::{is_internal, rank};
use crate::config::Settings;
use crate::model::{Partitioner, format_size, list_names, quantity};
use crate::relay::OwnedRecord;
use crate::sink::{
    BrokerError, ConsumedRecord, ReadLimits, RecordRange, RecordStore, TimeWindow, TopicReader,
};

/// The limit for the whole search, and for each wait for the brokers.
const TIME_LIMIT: Duration = Duration::from_secs(20);
const BROKER_TIMEOUT: Duration = Duration::from_secs(5);
const LIMITS: ReadLimits = ReadLimits {
    max_bytes: 256 * 1024 * 1024,
};
/// The number of topics that are probed together.
const BATCH_TOPICS: usize = 32;
/// The number of unconfigured topics that are read further back because of their names alone.
const LIKELY_TOPICS: usize = 3;
/// The number of records that a probe takes from a topic, and at least from each partition.
const PROBE_RECORDS: usize = 40;
const MIN_PARTITION_RECORDS: usize = 4;
/// The limits for reading a relevant topic. Other producers and transaction markers take a share.
const DEEP_RECORDS: usize = 3 * SCANNED_ROWS;
const DEEP_BYTES: usize = 32 * 1024 * 1024;
/// The number of batches of unconfigured topics that are probed even if all records were found.
const MIN_BATCHES: usize = 4;
/// The milliseconds within which an older row is expected to have been sent, and the number of such
/// times at which the topics are read.
const SENDING_DELAY: i64 = 60_000;
const MAX_OLDER_ANCHORS: usize = 8;
const MAX_HEADER_NAMES: usize = 32;
const MAX_KEY_BYTES: usize = 1024;

/// A summary of the newest records of a topic.
pub(crate) struct TopicTail {
    pub(crate) topic: String,
    pub(crate) records: usize,
    /// The number of those that have a key.
    pub(crate) keyed: usize,
    pub(crate) header_names: Vec<String>,
    /// The form of one of the values.
    pub(crate) outline: Option<String>,
    /// The partitioners that would have put every key where it is.
    pub(crate) partitioners: Vec<Partitioner>,
    /// Whether the connector sends to the topic.
    pub(crate) is_configured: bool,
}

#[derive(Default)]
pub(super) struct SearchResult {
    pub(super) pairing: Pairing,
    pub(super) topics: Option<BTreeMap<String, usize>>,
    pub(super) tails: Vec<TopicTail>,
    /// The number of topics that were not read.
    pub(super) skipped_topics: usize,
    /// What could not be read, as sentences.
    pub(super) problems: Vec<String>,
}

/// What one read has shown of a topic.
#[derive(Default)]
struct Seen {
    records: usize,
    bytes: usize,
    keyed: usize,
    header_names: BTreeSet<String>,
    outline: Option<String>,
    /// The first few keys, each with its partition.
    keys: Vec<(Vec<u8>, i32)>,
    newest: Option<i64>,
    /// Whether a record belongs to an indexed row.
    is_relevant: bool,
}

/// The state of one read. The pairing is shared, so that it survives a read that fails.
type Visit = (Arc<Mutex<Pairing>>, HashMap<String, Seen>);

struct Search<'s> {
    reader: TopicReader,
    partitions: &'s BTreeMap<String, usize>,
    pairing: Arc<Mutex<Pairing>>,
    /// The times before which the records are expected if they are not at the end of their topic.
    anchors: Vec<i64>,
    tails: Vec<TopicTail>,
    failures: BTreeMap<String, BrokerError>,
    finished_topics: usize,
}

/// Searches the configured topics, and then the others.
pub(super) async fn run(
    config: &Settings,
    samples: &[TableSample],
    configured: &BTreeSet<String>,
    pairing: Pairing,
) -> SearchResult {
    let connection = match config.sink.records() {
        Ok(store) => connect(store).await.map_err(|it| format!(": {it}")),
        Err(reason) => Err(format!(", because {reason}")),
    };
    let (reader, mut partitions) = match connection {
        Ok(connection) => connection,
        Err(reason) => {
            return SearchResult {
                pairing,
                problems: vec![format!(
                    "Records cannot be read back from {}{reason}.",
                    config.sink
                )],
                ..SearchResult::default()
            };
        }
    };
    partitions.retain(|topic, _| configured.contains(topic) || !is_internal(topic));
    let mut hints: BTreeSet<&str> = samples.iter().flat_map(TableSample::kind_values).collect();
    hints.extend(samples.iter().map(|it| it.relation.table.name.as_str()));
    hints.extend(configured.iter().map(String::as_str));
    let mut order = rank(partitions.keys(), &hints);
    order.sort_by_key(|topic| !configured.contains(topic));
    let (first, others) = order.split_at(order.partition_point(|it| configured.contains(it)));

    // A busy topic moves on after the sample, and the sample can be older than the newest rows.
    let taken_at = samples.iter().map(|it| it.taken_at).max();
    let newest = samples.iter().filter_map(|it| it.newest).max();
    let mut older = Vec::from_iter(samples.iter().flat_map(TableSample::older_times));
    older.dedup_by(|next, kept| (*kept - *next).abs() < SENDING_DELAY);
    let older = older
        .into_iter()
        .take(MAX_OLDER_ANCHORS)
        .map(|time| time + SENDING_DELAY);

    let mut search = Search {
        reader,
        partitions: &partitions,
        pairing: Arc::new(Mutex::new(pairing)),
        anchors: taken_at.into_iter().chain(newest).chain(older).collect(),
        tails: Vec::new(),
        failures: BTreeMap::new(),
        finished_topics: 0,
    };
    let result = tokio::time::timeout(TIME_LIMIT, Box::pin(search.read_all(first, others))).await;
    let limit = match result {
        Err(_) => Some(format!("{} s", TIME_LIMIT.as_secs())),
        Ok(()) => (search.reader.is_exhausted()).then(|| format_size(LIMITS.max_bytes)),
    };
    let mut problems = Vec::from_iter(search.describe_failures());
    problems.extend(limit.map(|limit| {
        let (finished, all) = (search.finished_topics, order.len());
        let topics = quantity(all, "topic", "topics");
        format!("The search stopped at its limit of {limit}, after {finished} of {topics}.")
    }));
    let pairing = std::mem::take(&mut *search.pairing.lock());
    let skipped_topics = partitions.len().saturating_sub(search.finished_topics);
    let mut tails = search.tails;
    (tails.iter_mut()).for_each(|it| it.is_configured = configured.contains(&it.topic));
    SearchResult {
        pairing,
        tails,
        problems,
        skipped_topics,
        topics: Some(partitions),
    }
}

async fn connect(
    store: &dyn RecordStore,
) -> Result<(TopicReader, BTreeMap<String, usize>), BrokerError> {
    let reader = store.open_reader(BROKER_TIMEOUT, Some(LIMITS)).await?;
    Ok((reader, store.partition_counts(BROKER_TIMEOUT).await?))
}

impl Search<'_> {
    /// Always reads some of the other topics, because the worker may send each row to several.
    async fn read_all(&mut self, configured: &[String], others: &[String]) {
        for batch in configured.chunks(BATCH_TOPICS) {
            self.read_batch(batch, batch.len()).await;
        }
        let mut likely = LIKELY_TOPICS;
        for (batch, count) in others.chunks(BATCH_TOPICS).zip(1..) {
            self.read_batch(batch, std::mem::take(&mut likely)).await;
            if count >= MIN_BATCHES && self.is_satisfied() || self.reader.is_exhausted() {
                break;
            }
        }
    }

    fn is_satisfied(&self) -> bool {
        self.pairing.lock().is_satisfied()
    }

    /// Reads some topics. The first `likely` of them count as relevant whatever a probe shows.
    async fn read_batch(&mut self, batch: &[String], likely: usize) {
        let likely = batch.get(..likely).unwrap_or(batch);
        let ends = self.read_before(batch, likely, None).await;
        for anchor in self.anchors.clone() {
            if self.is_satisfied() {
                break;
            }
            let is_later = |topic: &&String| ends.get(*topic).is_some_and(|it| *it > Some(anchor));
            let later: Vec<String> = batch.iter().filter(is_later).cloned().collect();
            self.read_before(&later, likely, Some(anchor)).await;
        }
        self.finished_topics += if self.reader.is_exhausted() {
            0
        } else {
            batch.len()
        };
    }

    /// Reads the last records before a time. Returns the newest timestamp of each topic that may
    /// have earlier records.
    async fn read_before(
        &mut self,
        topics: &[String],
        likely: &[String],
        until: Option<i64>,
    ) -> HashMap<String, Option<i64>> {
        let probes = topics.iter().map(|it| self.span(it, PROBE_RECORDS, until));
        let probes = probes.collect();
        let mut probed = self.read(probes).await;
        let mut ends = HashMap::new();
        for topic in topics {
            let probe = probed.remove(topic).unwrap_or_default();
            if until.is_none() && probe.records > 0 {
                let count = self.partitions.get(topic).copied().unwrap_or(1);
                let fits = |partitioner: &Partitioner| {
                    let place = |key| partitioner.partition_of(key, u32::try_from(count).ok()?);
                    (probe.keys.iter()).all(|(key, it)| place(key) == u32::try_from(*it).ok())
                };
                self.tails.push(TopicTail {
                    partitioners: Partitioner::ALL.into_iter().filter(fits).collect(),
                    is_configured: false,
                    topic: topic.clone(),
                    records: probe.records,
                    keyed: probe.keyed,
                    outline: probe.outline,
                    header_names: probe.header_names.into_iter().collect(),
                });
            }
            let mut may_have_more = probe.records >= MIN_PARTITION_RECORDS / 2;
            let is_likely = likely.contains(topic) && !self.is_satisfied();
            if probe.is_relevant || is_likely {
                let average = probe.bytes / probe.records.max(1);
                let records = DEEP_RECORDS.min(DEEP_BYTES / average.max(1));
                let span = self.span(topic, records, until);
                let seen = self.read(vec![span]).await.remove(topic);
                let per_partition = self.per_partition(topic, records);
                may_have_more = seen.is_some_and(|seen| seen.records >= per_partition / 2);
            }
            if may_have_more {
                ends.insert(topic.clone(), probe.newest);
            }
        }
        ends
    }

    fn per_partition(&self, topic: &str, records: usize) -> usize {
        let partitions = self.partitions.get(topic).copied().unwrap_or(1);
        (records / partitions.max(1)).max(MIN_PARTITION_RECORDS)
    }

    fn span(&self, topic: &str, records: usize, until: Option<i64>) -> (String, RecordRange) {
        let window = TimeWindow {
            since: None,
            until,
            last: i64::try_from(self.per_partition(topic, records)).ok(),
        };
        (topic.to_owned(), RecordRange::Time(window))
    }

    /// Reads the topics together, or else one by one, so that a failure affects only its own topic.
    async fn read(&mut self, mut spans: Vec<(String, RecordRange)>) -> HashMap<String, Seen> {
        spans.retain(|(topic, _)| !self.failures.contains_key(topic));
        if self.reader.is_exhausted() {
            return HashMap::new();
        }
        if spans.len() > 1
            && let Ok(seen) = self.try_read(spans.clone()).await
        {
            return seen;
        }
        let mut all = HashMap::new();
        for (topic, span) in spans {
            match self.try_read(vec![(topic.clone(), span)]).await {
                Ok(seen) => all.extend(seen),
                Err(error) => drop(self.failures.insert(topic, error)),
            }
        }
        all
    }

    async fn try_read(
        &self,
        spans: Vec<(String, RecordRange)>,
    ) -> Result<HashMap<String, Seen>, BrokerError> {
        let state: Visit = (Arc::clone(&self.pairing), HashMap::new());
        let ((_, seen), _) = self.reader.read(spans, state, visit).await?;
        Ok(seen)
    }

    fn describe_failures(&self) -> Option<String> {
        let (topic, error) = self.failures.first_key_value()?;
        Some(match self.failures.len() {
            1 => format!("Topic {topic} could not be read: {error}"),
            _ => format!(
                "Topics {} could not be read. For the first: {error}",
                list_names(self.failures.keys())
            ),
        })
    }
}

/// Describes the form of a value without its data, which is enough to reveal an envelope.
fn outline(value: &[u8]) -> String {
    match serde_json::from_slice::<serde_json::Value>(value) {
        Ok(serde_json::Value::Object(members)) => {
            let names = members.keys().take(MAX_HEADER_NAMES);
            let names = Vec::from_iter(names.map(|name| format!("{name:.40}")));
            format!("a JSON object with the members {}", names.join(", "))
        }
        Ok(_) => "JSON, but no object".to_owned(),
        Err(_) if str::from_utf8(value).is_ok() => "text".to_owned(),
        Err(_) => "binary".to_owned(),
    }
}

fn visit((pairing, topics): &mut Visit, record: &ConsumedRecord<'_>) -> ControlFlow<()> {
    let own = |bytes: Option<&[u8]>| bytes.map(<[u8]>::to_vec);
    let offset = record.offset();
    let headers = record.headers();
    let record = OwnedRecord {
        topic: record.topic().to_owned(),
        partition: Some(record.partition()),
        timestamp: record.timestamp(),
        key: own(record.key()),
        value: own(record.value()),
        headers: (headers.map(|(name, it)| (name.to_owned(), own(it)))).collect(),
        properties: Default::default(),
    };
    let seen = topics.entry(record.topic.clone()).or_default();
    seen.records += 1;
    seen.bytes += size(&record);
    seen.keyed += usize::from(record.key.is_some());
    if let Some((key, partition)) = record.key.as_ref().zip(record.partition)
        && seen.keys.len() < PROBE_RECORDS
        && key.len() <= MAX_KEY_BYTES
    {
        seen.keys.push((key.clone(), partition));
    }
    if seen.outline.is_none() {
        seen.outline = record.value.as_deref().map(outline);
    }
    seen.newest = seen.newest.max(record.timestamp);
    for (name, _) in &record.headers {
        if seen.header_names.len() < MAX_HEADER_NAMES && !seen.header_names.contains(name) {
            seen.header_names.insert(name.clone());
        }
    }
    seen.is_relevant |= pairing.lock().add_record(record, offset);
    ControlFlow::Continue(())
}
