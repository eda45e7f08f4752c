//! Reads the most recent records of topics.
//!
//! Transaction markers and aborted records take up offsets, so a partition is read further back
//! until it has yielded enough records.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};
use std::ops::ControlFlow::{self, Continue};

use super::proof::{Evidence, connector_name};
use super::trace::{Trace, TracedRecord};
use super::{open_topics, read_error};
use crate::config::Settings;
use crate::relay::error::Failure;
use crate::relay::event::RecordDecoder;
use crate::relay::replay::{Replay, Selection, StoredEvents};
use crate::sink::{ConsumedRecord, Offsets, RecordRange, TimeWindow, TopicState};

/// The factor by which each further read extends the range.
const RANGE_FACTOR: i64 = 8;
/// The number of offsets from a partition's end after which the search stops.
const MAX_DEPTH: i64 = 32_768;

/// The state of the reads, which run on another thread.
struct Collector {
    trace: Trace,
    connector: String,
    decoder: RecordDecoder,
    limit: usize,
    /// The number of records read from each partition of each topic.
    counts: HashMap<(String, i32), usize>,
}

impl StoredEvents<'_> {
    /// Returns a decoder that finds the ids of records. Only an unrouted table must be inspected for that.
    pub(crate) async fn id_decoder(&self) -> Result<RecordDecoder, Failure> {
        if !self.has_unrouted() {
            return Ok(RecordDecoder::default());
        }
        let rows = Replay::open(self, &Selection::default()).await?;
        Ok(RecordDecoder::new(&self.avro).with_changes(&rows.changes))
    }
}

/// Returns the latest `limit` records of this connector in these topics, newest first.
pub(super) async fn read_latest(
    config: &Settings,
    decoder: RecordDecoder,
    topics: &[String],
    limit: usize,
) -> Result<Vec<TracedRecord>, Failure> {
    let mut depth = i64::try_from(limit).unwrap_or(i64::MAX).max(1);
    let span = RecordRange::Time(TimeWindow {
        last: Some(depth),
        ..TimeWindow::default()
    });
    let collector = Collector {
        trace: Trace {
            matches_all: true,
            ..Trace::default()
        },
        connector: connector_name(config),
        decoder,
        limit,
        counts: HashMap::new(),
    };
    let reader = open_topics(config, None).await?;
    let spans = topics.iter().map(|topic| (topic.clone(), span.clone()));
    let read = reader.read(spans.collect(), collector, Collector::visit);
    let (mut collector, states) = read.await.map_err(read_error)?;
    while depth < MAX_DEPTH {
        let spans = collector.earlier_spans(&states, depth);
        let read = reader.read(spans, collector, Collector::visit);
        (collector, _) = read.await.map_err(read_error)?;
        depth *= RANGE_FACTOR;
    }
    collector.keep_newest();
    Ok(collector.trace.records)
}

impl Collector {
    fn visit(&mut self, record: &ConsumedRecord<'_>) -> ControlFlow<()> {
        let partition = (record.topic().to_owned(), record.partition());
        *self.counts.entry(partition).or_default() += 1;
        let decoder = &mut self.decoder;
        if let Some(evidence) = Evidence::of_record(record, &self.connector, decoder) {
            self.trace.add(record, &evidence, decoder);
        }
        if self.trace.records.len() > self.limit.saturating_mul(2) {
            self.keep_newest();
        }
        Continue(())
    }

    fn keep_newest(&mut self) {
        let records = &mut self.trace.records;
        records.sort_by_key(|record| Reverse((record.place.timestamp, record.place.offset)));
        records.truncate(self.limit);
    }

    /// Returns the ranges that precede the last `depth` offsets of the partitions that had too few
    /// records in them.
    fn earlier_spans(
        &self,
        states: &BTreeMap<String, TopicState>,
        depth: i64,
    ) -> Vec<(String, RecordRange)> {
        let span_of = |(topic, state): (&String, &TopicState)| {
            let (mut from, mut to) = (Offsets::new(), Offsets::new());
            for (number, partition) in &state.partitions {
                let count = self.counts.get(&(topic.clone(), *number));
                let end = partition.end_offset;
                if partition.has_holes && end > depth && count < Some(&self.limit) {
                    from.insert(*number, end - depth * RANGE_FACTOR);
                    to.insert(*number, end - depth);
                }
            }
            (!to.is_empty()).then(|| (topic.clone(), RecordRange::Offsets { from, to }))
        };
        states.iter().filter_map(span_of).collect()
    }
}
