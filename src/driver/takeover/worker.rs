//! Finds the records that an application's own worker made of delivered rows, and compares them
//! with the messages of a polling connector.
//!
//! The search does not assume that the connector's message options are right. It only reads, and is
//! bounded in rows, bytes and time.
//!
//! - `sample` chooses among the delivered rows, which `relay::sampler` reads.
//! - `topics` decides which topics to read first, and `search` reads their ends.
//! - `fingerprint` reduces rows and records to hashes, by which `pairing` matches them.
//! - `lookalikes` keeps the headers of records that several rows could have caused.
//! - `comparison` finds the differences within a pair.
//! - `examination` adds the pending rows as `evidence`, by which `selection`, `schedule`, `mark`,
//!   `order` and `zones` judge the rest of the mapping. The result is a `verdict`.
//! - `destinations` only tests whether the topics of delivered rows exist.

mod comparison;
mod destinations;
mod evidence;
mod examination;
mod fingerprint;
mod lookalikes;
mod mark;
mod order;
mod pairing;
mod sample;
mod schedule;
mod search;
mod selection;
#[cfg(test)]
mod tests;
mod topics;
mod verdict;
mod zones;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

pub(crate) use comparison::{Aspect, Difference};
pub(crate) use destinations::{check_destinations, peek_delivered_row};
pub(crate) use examination::examine_takeover;
pub(crate) use verdict::{Reason, WorkerVerdict};

use crate::model::{Relation, WorkerRecord};
use crate::relay::{Failure, OwnedRecord, StoredEvents, peek_pending_rows};
use crate::sink::{FixedPartition, RecordStore, partition_of};
use comparison::Differences;
use evidence::DeliveredRow;
use pairing::{Pairing, PairingOutcome};
pub(crate) use sample::RowKind;
use sample::TableSample;
use search::{SearchResult, TopicTail};

/// The number of messages that are kept for display.
const PREVIEWS: usize = 3;

/// What the tables and topics show about the worker.
#[derive(Default)]
pub(crate) struct WorkerHistory {
    /// One entry for each polled table.
    pub(crate) tables: Vec<TableHistory>,
    /// The topics that exist, apart from internal ones, with their partition counts. `None` if they
    /// cannot be listed.
    pub(crate) topics: Option<BTreeMap<String, usize>>,
    /// The topics of the connector's messages that do not exist.
    pub(crate) missing_topics: Vec<String>,
    /// The newest records of the topics that were read and have any, most plausible topic first.
    pub(crate) tails: Vec<TopicTail>,
    /// The number of topics that were not searched.
    pub(crate) skipped_topics: usize,
    /// What could not be read, as sentences.
    pub(crate) unread: Vec<String>,
    /// The messages of the first pending rows, if no table has a delivered row.
    pub(crate) pending: Vec<Result<OwnedRecord, String>>,
}

/// The delivered rows of one table, and the records that were found for them.
pub(crate) struct TableHistory {
    pub(crate) relation: Relation,
    /// The number of delivered rows that were sampled. It is 0 if the worker deletes its rows.
    pub(crate) sampled: usize,
    /// The rows whose record was found, newest first.
    pub(crate) records: Vec<WorkerRecord>,
    /// The messages that the connector makes of the newest sampled rows.
    pub(crate) previews: Vec<Result<OwnedRecord, String>>,
    /// The number of sampled rows that outboxd has evidently sent itself.
    pub(crate) own: usize,
    /// Whether every record has the `id` header, so that outboxd may have sent them all.
    pub(crate) may_be_own: bool,
    /// The kinds of sampled row for which no record was found.
    pub(crate) unmatched_kinds: Vec<RowKind>,
    /// Those kinds, and the ones whose sampled rows outboxd has all sent itself.
    pub(crate) uncompared_kinds: Vec<RowKind>,
    /// The ids of the rows that cannot be paired, and whose headers some of their possible records do
    /// not confirm.
    pub(crate) unconfirmed_ids: Vec<String>,
    /// The names of those headers. If there are none, the records were too many to compare.
    pub(crate) unconfirmed_headers: BTreeSet<String>,
    /// The ids of the rows that have no record, although they are too recent for it to have expired.
    /// Their records may be the very ones that differ.
    pub(crate) unmatched_ids: Vec<String>,
    /// The other topics that hold the same events.
    pub(crate) further_topics: BTreeSet<String>,
    /// Whether a record was found for every type of delivered row that the newest rows lack.
    pub(crate) has_older_kinds: bool,
    /// The sampled rows that outboxd has not sent itself.
    delivered: Vec<DeliveredRow>,
    pub(crate) differences: Vec<Difference>,
}

/// Pairs the newest delivered rows of a polling connector with the records in its brokers.
///
/// # Errors
/// Fails if the tables cannot be read. Topics that cannot be read are part of the result.
pub(crate) async fn find_worker_records(
    config: &StoredEvents<'_>,
) -> Result<WorkerHistory, Failure> {
    let (mut pairing, mut unread) = (Pairing::default(), Vec::new());
    let samples = Box::pin(sample::read(config, &mut pairing, &mut unread)).await?;
    let mut pending = Vec::new();
    if let StoredEvents::Polled(polled) = *config
        && samples.iter().all(|table| table.rows.is_empty())
    {
        let mut collect = |message| {
            pending.push(message);
            match pending.len() {
                ..PREVIEWS => ControlFlow::Continue(()),
                _ => ControlFlow::Break(()),
            }
        };
        Box::pin(peek_pending_rows(polled, &mut collect)).await?;
    }
    let rows = samples.iter().flat_map(|table| &table.rows);
    let messages = rows.filter_map(|row| row.message.as_ref()).chain(&pending);
    let configured: BTreeSet<String> = messages.flatten().map(|it| it.topic.clone()).collect();
    let SearchResult {
        mut pairing,
        topics,
        tails,
        problems,
        skipped_topics,
    } = Box::pin(search::run(config, &samples, &configured, pairing)).await;
    unread.extend(problems);
    let is_missing = |topic: &String| topics.as_ref().is_some_and(|it| !it.contains_key(topic));
    let missing_topics = configured.into_iter().filter(is_missing).collect();
    let store = config.sink.records().ok();
    let place = |message: &OwnedRecord, count| predict_partition(store?, message, count);
    let compare = |sample| {
        let differences = Differences::new(config.router.message());
        TableHistory::new(sample, &mut pairing, topics.as_ref(), &place, differences)
    };
    Ok(WorkerHistory {
        tables: samples.into_iter().map(compare).collect(),
        topics,
        missing_topics,
        tails,
        skipped_topics,
        unread,
        pending,
    })
}

/// A function that returns a message's partition among so many, unless the choice is random.
type Placement<'p> = dyn Fn(&OwnedRecord, u32) -> Option<i32> + 'p;

fn predict_partition(store: &dyn RecordStore, message: &OwnedRecord, count: u32) -> Option<i32> {
    let partition = match store.fixed_partition() {
        _ if message.partition.is_some() => return message.partition,
        Some(FixedPartition::Partition(partition)) => return Some(*partition),
        Some(FixedPartition::Key(key)) => partition_of(key.as_bytes(), count),
        None => store
            .partitioner()
            .partition_of(message.key.as_deref()?, count),
    };
    i32::try_from(partition?).ok()
}

impl TableHistory {
    /// Returns the column from which the worker takes the partition, unless the connector already
    /// chooses the same one.
    pub(crate) fn partition_column(&self) -> Option<&str> {
        let is_random = |sent: &DeliveredRow| {
            sent.row
                .record()
                .is_some_and(|message| message.key.is_none() && message.partition.is_none())
        };
        let differs = self
            .differences
            .iter()
            .any(|difference| difference.aspect == Aspect::Partition);
        let partitions = BTreeSet::from_iter(self.records.iter().map(|record| record.partition));
        if partitions.len() < 2 || !differs && !self.delivered.iter().any(is_random) {
            return None;
        }

        let mut columns = self.relation.columns.iter().enumerate();
        let (_, column) = columns.find(|(index, _)| {
            self.records
                .iter()
                .all(|record| record.row.get(*index) == Some(&Some(record.partition.to_string())))
        })?;
        Some(&column.name)
    }

    fn new(
        sample: TableSample,
        pairing: &mut Pairing,
        topics: Option<&BTreeMap<String, usize>>,
        place: &Placement<'_>,
        mut differences: Differences<'_>,
    ) -> Self {
        let recent_rows = sample.recent_rows();
        let pairs = pairing.take(&sample.slots);
        let messages = sample.rows.iter().filter_map(|row| row.message.clone());
        let mut history = Self {
            previews: messages.take(PREVIEWS).collect(),
            unmatched_kinds: sample.unmatched_kinds(&pairs.outcomes),
            uncompared_kinds: sample.uncompared_kinds(&pairs.outcomes),
            unconfirmed_ids: Vec::new(),
            unconfirmed_headers: BTreeSet::new(),
            unmatched_ids: sample.unmatched_ids(&pairs.outcomes),
            sampled: sample.rows.len(),
            relation: sample.relation,
            records: Vec::new(),
            own: 0,
            may_be_own: pairs.may_be_own,
            further_topics: pairs.further_topics,
            has_older_kinds: sample.has_all_kinds,
            delivered: Vec::new(),
            differences: Vec::new(),
        };
        let mut ambiguous = Vec::new();
        for (index, (row, outcome)) in sample.rows.into_iter().zip(pairs.outcomes).enumerate() {
            if matches!(outcome, PairingOutcome::Own) {
                history.own += 1;
                continue;
            }

            let delivered = DeliveredRow::new(&row, index < recent_rows, &outcome);
            history.has_older_kinds &= delivered.is_recent || delivered.has_record;
            history.delivered.push(delivered);
            let record = match outcome {
                PairingOutcome::Found(record, _) => record,
                PairingOutcome::Ambiguous(lookalikes) => {
                    ambiguous.push((row, lookalikes));
                    continue;
                }
                _ => continue,
            };

            let count = topics.and_then(|topics| topics.get(&record.topic));
            let count = u32::try_from(count.copied().unwrap_or(1)).unwrap_or(1);
            let partition = row.message.iter().flatten().find_map(|it| place(it, count));
            differences.add(&row, partition, &record);
            history.records.push(WorkerRecord {
                row: row.values,
                topic: record.topic,
                partition: record.partition.unwrap_or_default(),
                partitions: i32::try_from(count).unwrap_or(1),
                timestamp: record.timestamp,
                key: record.key,
                value: record.value,
                headers: record.headers,
            });
        }

        for (row, lookalikes) in ambiguous {
            let headers = differences.compare_lookalikes(&row, &lookalikes);
            if lookalikes.is_partial || !headers.is_empty() {
                history.unconfirmed_ids.push(row.id);
                history.unconfirmed_headers.extend(headers);
            }
        }
        history.differences = differences.into_list();
        history
    }
}
