//! Finds the absent rows that a later record on a compacted topic may have replaced.
//!
//! Such a row is never reported as missing, because sending it would make an old state the newest.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::ops::ControlFlow::Continue;

use super::ledger::NearMatch;
use super::limits::{AuditLimits, Omission};
use super::proof::{Digest, Evidence, hash};
use super::rows::{AuditedRow, Order, RowOutput, for_all_rows, for_each_row};
use super::verdict::Judge;
use super::{read_error, unix_millis};
use crate::clock;
use crate::relay::error::Failure;
use crate::relay::event::RecordDecoder;
use crate::relay::replay::{Replay, Selection, StoredEvents};
use crate::sink::{ConsumedRecord, RecordRange, TimeWindow, TopicReader};

/// The time for which Kafka keeps a tombstone by default (`delete.retention.ms`).
const TOMBSTONE_RETENTION_MS: i64 = 24 * 60 * 60 * 1000;

/// An absent row whose topic may be compacted.
struct Candidate {
    digest: Digest,
    id: String,
    /// The hash of the topic and key.
    key: u64,
    earliest_time: Option<i64>,
    /// Whether records have been removed from the middle of the topic.
    has_holes: bool,
}

struct LatestRecord {
    /// The record's digest and event id, if it has an id.
    event: Option<(Digest, String)>,
    timestamp: Option<i64>,
}

/// Returns the absent rows that are not known to be newer than the latest record of their key,
/// and the limit that kept some of them from being compared.
pub(super) async fn find_superseded(
    config: &StoredEvents<'_>,
    rows: &mut Replay,
    absent: &HashMap<Digest, NearMatch>,
    reader: &TopicReader,
    judge: &Judge<'_>,
) -> Result<(HashSet<Digest>, Option<Omission>), Failure> {
    let mut topics = judge.topics.into_iter().flatten();
    if topics.all(|(_, topic)| topic.is_compacted == Some(false)) {
        return Ok((HashSet::new(), None));
    }
    let (mut candidates, mut topics) = (Vec::new(), BTreeSet::new());
    let max_candidates = judge
        .assumptions
        .limits
        .map_or(usize::MAX, AuditLimits::compacted_rows);
    let mut superseded = HashSet::new();
    for_all_rows(rows, |row| {
        if let RowOutput::Record(record) = &row.output
            && record.key.is_some()
            && absent.contains_key(&row.digest)
            && !judge.may_be_older(&row)
            && let Some(topic) = judge.topics.and_then(|topics| topics.get(record.topic))
            && topic.is_compacted != Some(false)
        {
            if candidates.len() == max_candidates {
                superseded.insert(row.digest);
                return;
            }
            topics.insert(record.topic.to_owned());
            candidates.push(Candidate {
                digest: row.digest,
                id: String::from_utf8_lossy(row.id).into_owned(),
                key: hash((record.topic, record.key)),
                earliest_time: judge.earliest_time(&row),
                has_holes: topic.partitions.values().any(|state| state.has_holes),
            });
        }
    })
    .await?;
    let omission = (!superseded.is_empty()).then_some(Omission::Memory);
    let tombstones_since = unix_millis(clock::wall_time()) - TOMBSTONE_RETENTION_MS;
    // Earlier records matter only for a row whose tombstone can have expired.
    let earliest = candidates
        .iter()
        .map(|row| row.earliest_time)
        .min()
        .flatten();
    let span = RecordRange::Time(TimeWindow {
        since: earliest.filter(|time| *time >= tombstones_since),
        ..TimeWindow::default()
    });
    let spans = topics
        .into_iter()
        .map(|topic| (topic, span.clone()))
        .collect();
    let latest: HashMap<_, _> = candidates.iter().map(|row| (row.key, None)).collect();
    let decoder = rows.comparison().decoder();
    let read = reader.read(spans, (latest, decoder), |(latest, decoder), record| {
        let [key, _] = decoder.decode([record.key(), None], || record.headers());
        if let Some(entry) = latest.get_mut(&hash((record.topic(), key.as_deref()))) {
            *entry = Some(LatestRecord::new(record, decoder));
        }
        Continue(())
    });
    let ((latest, decoder), _) = read.await.map_err(read_error)?;
    decoder.check()?;
    if reader.is_exhausted() {
        superseded.extend(candidates.iter().map(|row| row.digest));
        return Ok((superseded, Some(Omission::TopicBytes)));
    }
    let latest_of = |row: &Candidate| latest.get(&row.key).and_then(Option::as_ref);

    candidates.retain(|row| match latest_of(row) {
        Some(record) => record.timestamp.is_none() || record.timestamp >= row.earliest_time,
        // A tombstone removes the records of its key, and is then removed itself.
        None => row.has_holes && !judge.is_unsent && row.earliest_time < Some(tombstones_since),
    });
    superseded.extend(candidates.iter().map(|row| row.digest));

    // The remaining rows are compared with the row of the latest record, by their order.
    let (mut ids, mut predecessors) = (BTreeSet::new(), HashMap::new());
    for row in &candidates {
        if let Some((digest, id)) = latest_of(row).and_then(|record| record.event.as_ref()) {
            ids.extend([id.clone(), row.id.clone()]);
            predecessors.insert(row.digest, *digest);
        }
    }
    if (1..=rows.reader.max_listed_ids()).contains(&ids.len()) {
        let selection = Selection {
            ids: ids.into_iter().collect(),
            ..Selection::default()
        };
        let latest_rows: HashSet<&Digest> = predecessors.values().collect();
        let mut earlier_rows = HashSet::new();
        let compare = |row: AuditedRow<'_>| {
            let table = row.table.table.relation.id;
            let predecessor = predecessors.get(&row.digest);
            if predecessor.is_some_and(|digest| earlier_rows.contains(&(table, *digest))) {
                superseded.remove(&row.digest);
            }
            if latest_rows.contains(&row.digest) {
                earlier_rows.insert((table, row.digest));
            }
            Continue(())
        };
        let mut rows = Replay::open(config, &selection).await?;
        for_each_row(&mut rows, Order::Written, compare).await?;
    }
    Ok((superseded, omission))
}

impl LatestRecord {
    fn new(record: &ConsumedRecord<'_>, decoder: &mut RecordDecoder) -> Self {
        let event = Evidence::of_record(record, "", decoder).map(|event| {
            (
                event.digest,
                String::from_utf8_lossy(&event.id).into_owned(),
            )
        });
        Self {
            event,
            timestamp: record.timestamp(),
        }
    }
}
