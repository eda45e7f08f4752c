//! Compares outbox rows with the records in their topics.
//!
//! Each row is delivered, pending, discarded, missing or unknown.
//!
//! - `proof` defines when a record proves a row, and `ledger` applies that to many rows, with an
//!   `entry` for each.
//! - `rows` reads the tables, `search` the topics, and `pending` what is still to be delivered.
//! - `content` matches the rest with the records that have no id.
//! - `verdict` and `compaction` judge the rows that have no record.
//! - `decisions` finds the events that an operator has given up, and `state` names an event's state.
//! - `plausibility` checks that the settings fit the topics at all.
//! - `limits` bounds the audits that run beside delivery, and `progress` counts the reads of the others.
//! - `find` and `trace` locate individual events, and `latest` the most recent ones.

mod compaction;
mod content;
mod decisions;
mod entry;
mod find;
mod latest;
mod ledger;
mod limits;
mod pending;
mod plausibility;
mod progress;
pub(super) mod proof;
mod rows;
mod search;
mod state;
#[cfg(test)]
mod tests;
mod trace;
mod verdict;

use std::collections::{BTreeMap, HashMap, HashSet};
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

pub(crate) use decisions::LogHistory;
pub(super) use decisions::exclude_skipped;
pub(crate) use find::{EventSearch, LocatedEvent};
pub use find::{Whereabouts, WrittenRow};
pub(super) use limits::{AuditLimits, Omission};
pub(crate) use progress::AuditProgress;
pub(super) use rows::id_column;
pub(crate) use state::EventState;
pub(crate) use trace::AvroValues;
pub(super) use verdict::{Assumptions, is_too_young_to_expire};

use super::error::Failure;
use super::replay::{Replay, Selection, StoredEvents};
use crate::config::{PoisonPolicy, Settings};
use crate::model::{Operations, TableName};
use crate::relay::event::ids::{IdHash, IdSet};
use crate::sink::{BrokerError, BrokerErrorKind, RecordStore, TopicReader};
use crate::source::table::{RowCondition, StoredRow};
use content::ContentMatches;
use decisions::Decisions;
use ledger::NearMatch;
use proof::Digest;
use rows::{AuditedRow, Order, RowOutput, for_each_row};
use search::Search;
use trace::Trace;
use verdict::{Doubt, Judge, RowVerdict};

/// The maximum number of rows that are compared in one pass.
const MAX_ROWS: usize = 4 * 1024 * 1024;
/// The assumed maximum difference between the clocks of applications, databases and brokers.
pub(super) const CLOCK_SKEW_MS: i64 = 10 * 60 * 1000;
/// A timestamp without a time zone can be local time, which is at most this far ahead of UTC.
pub(super) const TIME_ZONE_MS: i64 = 14 * 60 * 60 * 1000;
/// The time without a response from the brokers after which a read fails.
pub(super) const READ_TIMEOUT: Duration = Duration::from_secs(60);

/// Converts a time to the unit of record timestamps.
pub(super) fn unix_millis(time: SystemTime) -> i64 {
    let since_epoch = time.duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since_epoch.as_millis()).unwrap_or(i64::MAX)
}

/// The result of comparing outbox rows with their topics.
pub struct Audit {
    pub counts: Counts,
    /// The searched topics, and whether each exists.
    pub topics: BTreeMap<String, bool>,
    /// The number of rows whose delivery is unknown, by reason.
    doubts: BTreeMap<Doubt, u64>,
    /// The reason that topics could not be read, if the audit continued without them.
    pub(super) read_failure: Option<String>,
    /// Whether a searched topic has ever had a record.
    pub(super) has_used_topic: bool,
    /// Whether a row is missing, or is unknown although its topic was searched.
    pub(super) has_unmatched_rows: bool,
    /// The number of selected rows, not counting unmarked rows of polled tables.
    pub(super) row_count: u64,
    /// The limit that has left the delivery of some rows unknown, if any.
    pub(super) omission: Option<Omission>,
    /// The size of the records that were read, if the audit has limits.
    pub(super) topic_bytes: u64,
    rows: Replay,
    /// The verdict on each row that has no record and is not pending.
    verdicts: HashMap<Digest, RowVerdict>,
    dead: IdSet,
    decisions: Decisions,
    /// The number of rows that an operator has given up. They count as left out.
    pub(crate) discarded: u64,
    /// The changes other than inserts that the tables send, and that no audit can verify.
    pub(crate) unaudited: Operations,
    trace: Option<Trace>,
}

/// The number of events with each result.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Counts {
    /// Rows that have a record.
    pub delivered: u64,
    /// Delivered rows that have more than one record.
    pub repeated: u64,
    /// Rows that are in the dead-letter topic instead.
    pub dead_letters: u64,
    /// Pending rows.
    pub waiting: u64,
    /// Polled rows that were rejected too many times.
    pub dead: u64,
    /// Identical rows that have fewer records than rows, so that their delivery is unknown.
    pub same_id: u64,
    /// Rows that will not be delivered.
    pub missing: u64,
    /// Missing rows that cannot be sent.
    pub unsendable: u64,
    /// Rows whose delivery is unknown for any other reason, such as the topic's retention.
    pub removed: u64,
    /// Rows for which the configuration produces no record, or that an operator has given up.
    pub left_out: u64,
    /// Records that belong to no selected row.
    pub unknown: u64,
    /// Records without an id.
    pub without_id: u64,
}

impl Counts {
    /// Returns whether no row was selected.
    pub fn is_empty(&self) -> bool {
        let undelivered = self.missing + self.dead + self.unknown_rows() + self.left_out;
        self.delivered + self.dead_letters + self.waiting + undelivered == 0
    }

    /// Returns the number of rows whose delivery is unknown.
    pub(crate) fn unknown_rows(&self) -> u64 {
        self.removed + self.same_id
    }
}

/// An event that will not be delivered.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MissingEvent {
    pub id: String,
    pub table: TableName,
    /// The value of the row's time column.
    pub written: Option<String>,
    /// The event's topic, or the reason that it cannot be sent.
    pub topic: Result<String, String>,
}

impl Audit {
    /// Audits the selected rows without changing anything. `on_missing` receives each missing
    /// event, in order.
    ///
    /// # Errors
    /// Fails if the tables or topics cannot be read, or cannot be compared.
    pub(crate) async fn perform(
        config: &StoredEvents<'_>,
        selection: &Selection,
        history: LogHistory,
        on_missing: &mut dyn FnMut(MissingEvent),
    ) -> Result<Self, Failure> {
        let rows = Replay::open(config, selection).await?;
        let assumptions = Assumptions {
            skipped: history.skipped,
            backfilled: history.backfilled,
            are_skips_unknown: history.is_unreadable,
            may_omit_twins: selection.may_omit_twins(),
            ..Assumptions::default()
        };
        Box::pin(Self::compare(config, rows, &assumptions, None, on_missing)).await
    }

    /// Like [`Self::perform`], for rows about which more is known.
    pub(super) async fn perform_with(
        config: &StoredEvents<'_>,
        rows: Replay,
        assumptions: &Assumptions,
        on_missing: &mut dyn FnMut(MissingEvent),
    ) -> Result<Self, Failure> {
        Box::pin(Self::compare(config, rows, assumptions, None, on_missing)).await
    }

    async fn compare(
        config: &StoredEvents<'_>,
        mut rows: Replay,
        assumptions: &Assumptions,
        trace: Option<Trace>,
        on_missing: &mut dyn FnMut(MissingEvent),
    ) -> Result<Self, Failure> {
        if !assumptions.tolerates_unreadable {
            record_store(config)?;
        }
        for table in &rows.tables {
            id_column(&mut rows.translator, table)?;
        }
        let unaudited = config.wanted_operations(rows.tables.iter().map(|rows| rows.table.name()));
        let dead = pending::dead_rows(config, &mut rows).await?;
        let unmarked = pending::exclude_unmarked(&mut rows).await?;
        let mut search = Box::pin(Search::run(config, &mut rows, assumptions, trace)).await?;
        let mut counts = search.counts.clone();
        counts.dead = dead.len() as u64;
        counts.waiting += unmarked.saturating_sub(counts.dead);
        counts.left_out = search.survey.excluded;
        let searched = search.names.iter().filter(|_| search.reader.is_some());
        let exists = |name: &String| (name.clone(), search.topics.contains_key(name));
        let topics = search.topics.values();
        let mut partitions = topics.flat_map(|topic| topic.partitions.values());
        let has_used_topic = partitions.any(|partition| partition.end_offset > 0);
        let mut audit = Self {
            counts,
            has_used_topic,
            topics: searched.map(exists).collect(),
            doubts: BTreeMap::new(),
            read_failure: search.read_failure.clone(),
            has_unmatched_rows: false,
            row_count: search.survey.rows,
            omission: search.omission,
            topic_bytes: 0,
            rows,
            verdicts: HashMap::new(),
            dead,
            decisions: Decisions::new(),
            discarded: 0,
            unaudited,
            trace: search.trace.take(),
        };
        audit
            .judge(config, &search, assumptions, on_missing)
            .await?;
        audit.topic_bytes = search.reader.as_ref().map_or(0, TopicReader::bytes_read);
        Ok(audit)
    }

    /// Reads the absent rows again, in order, and judges each of them.
    async fn judge(
        &mut self,
        config: &StoredEvents<'_>,
        search: &Search,
        assumptions: &Assumptions,
        on_missing: &mut dyn FnMut(MissingEvent),
    ) -> Result<(), Failure> {
        let absent = &search.absent;
        let absent_ids = IdSet::new(absent.keys().map(|row| row.id).collect());
        narrow_selection(&mut self.rows, &absent_ids).await?;
        if absent.is_empty() {
            return Ok(());
        }
        self.decisions = decisions::read(&mut self.rows, &absent_ids, &assumptions.skipped).await?;

        let no_rows = HashSet::new();
        let superseded;
        let find = ContentMatches::find(config, &mut self.rows, search, assumptions);
        let by_content = Box::pin(find).await?;
        self.counts.without_id = (self.counts.without_id).saturating_sub(by_content.matched());
        let mut judge = Judge {
            assumptions,
            fixed_partition: config
                .sink
                .records()
                .ok()
                .and_then(RecordStore::fixed_partition),
            partitioner: (config.sink.records())
                .map(RecordStore::partitioner)
                .unwrap_or_default(),
            topics: search.reader.as_ref().map(|_| &search.topics),
            denied: &search.denied,
            are_dead_letters_denied: matches!(
                &config.poison,
                PoisonPolicy::DeadLetter(topic) if search.denied.contains(&topic.to_string())
            ),
            superseded: &no_rows,
            by_content: &by_content,
            trusts_time_column: !search.survey.has_future_rows && !search.has_early_records,
            is_pending_known: !search.is_pending_unknown,
            is_unsent: assumptions.is_rest_unsent
                || assumptions.unsent_checksum == Some(checksum(absent.keys())),
        };
        if let Some(reader) = &search.reader {
            let find = compaction::find_superseded(config, &mut self.rows, absent, reader, &judge);
            let omission;
            (superseded, omission) = Box::pin(find).await?;
            self.omission = self.omission.or(omission);
            judge.superseded = &superseded;
        }
        let counts = &mut self.counts;
        let on_row = |row: AuditedRow<'_>| {
            let near_match = absent.get(&row.digest);
            let Some(near_match) =
                near_match.filter(|_| !matches!(row.output, RowOutput::Excluded))
            else {
                return ControlFlow::Continue(());
            };
            let event = (row.table.table.name().clone(), row.digest.id);
            // An update explains why an old row is selected.
            let is_updated = *near_match == NearMatch::Updated;
            let verdict = match self.decisions.get(&event) {
                Some(decision) if decision.is_ambiguous => {
                    RowVerdict::Unknown(Doubt::MayBeDiscarded)
                }
                Some(_) => RowVerdict::Discarded,
                None => judge.verdict(&row, *near_match),
            };
            self.verdicts.insert(row.digest, verdict);
            match verdict {
                RowVerdict::Delivered => counts.delivered += 1,
                RowVerdict::Discarded => {
                    self.discarded += 1;
                    counts.left_out += 1;
                }
                RowVerdict::Unknown(doubt) => {
                    let is_explained = is_updated && doubt == Doubt::MayBeOlder;
                    self.has_unmatched_rows |= judge.was_searched_for(&row) && !is_explained;
                    *self.doubts.entry(doubt).or_default() += 1;
                    counts.same_id += u64::from(doubt == Doubt::SharedId);
                    counts.removed += u64::from(doubt != Doubt::SharedId);
                }
                RowVerdict::Missing => {
                    let event = MissingEvent::new(row);
                    self.has_unmatched_rows = true;
                    counts.missing += 1;
                    counts.unsendable += u64::from(event.topic.is_err());
                    on_missing(event);
                }
            }
            ControlFlow::Continue(())
        };
        for_each_row(&mut self.rows, Order::Written, on_row).await?;
        self.count_vanished_rows(search);
        Ok(())
    }

    /// Accounts for the absent rows that were deleted or changed during the audit.
    fn count_vanished_rows(&mut self, search: &Search) {
        for (row, near_match) in &search.absent {
            if self.verdicts.contains_key(row) {
                continue;
            }

            if *near_match == NearMatch::Withdrawn {
                // That delete was the row's own, and so was the insert before it.
                self.counts.delivered += 1;
            } else {
                let has_record = matches!(near_match, NearMatch::Updated | NearMatch::Deleted);
                self.has_unmatched_rows |=
                    !has_record && search.reader.is_some() && search.denied.is_empty();
                self.counts.removed += 1;
                *self.doubts.entry(Doubt::Changed).or_default() += 1;
            }
        }
    }

    /// Returns the number of unknown rows for each reason, with what would decide them.
    pub(crate) fn describe_doubts(&self) -> Vec<(u64, String)> {
        let describe = |doubt: Doubt| match (doubt, &self.read_failure) {
            (Doubt::Unreadable, Some(failure)) => format!("{}: {failure}", doubt.explanation()),
            _ => doubt.explanation().to_owned(),
        };
        let doubts = self.doubts.iter();
        doubts
            .map(|(doubt, count)| (*count, describe(*doubt)))
            .collect()
    }

    /// Counts the unknown rows as delivered, because other evidence accounts for them.
    pub(super) fn assume_delivered(&mut self) {
        self.counts.delivered += self.counts.unknown_rows();
        (self.counts.removed, self.counts.same_id) = (0, 0);
        self.doubts.clear();
        self.verdicts
            .retain(|_, verdict| *verdict == RowVerdict::Missing);
    }

    /// Returns whether a row could not be judged, so that it cannot be sent either.
    pub(crate) fn has_changed_rows(&self) -> bool {
        self.doubts.contains_key(&Doubt::Changed)
    }

    /// Returns the ids of the rows that are missing or unknown.
    pub(super) fn unresolved_ids(&self) -> IdSet {
        IdSet::new(self.unresolved().map(|row| row.id).collect())
    }

    /// Returns a checksum of the rows that are missing or unknown.
    pub(super) fn unresolved_checksum(&self) -> u64 {
        checksum(self.unresolved())
    }

    fn unresolved(&self) -> impl Iterator<Item = &Digest> {
        let verdicts = self.verdicts.iter();
        verdicts.filter_map(|(row, verdict)| verdict.is_unresolved().then_some(row))
    }

    /// Returns the missing events, ready to be sent.
    pub fn into_missing(self) -> Replay {
        let total = self.counts.missing;
        self.into_replay(total, |verdict| verdict == RowVerdict::Missing)
    }

    /// Returns the events that are missing or unknown, ready to be sent.
    pub(crate) fn into_unresolved(self) -> Replay {
        let changed = self
            .doubts
            .get(&Doubt::Changed)
            .copied()
            .unwrap_or_default();
        let total = self.counts.missing + self.counts.unknown_rows() - changed;
        self.into_replay(total, RowVerdict::is_unresolved)
    }

    fn into_replay(self, total: u64, is_wanted: fn(RowVerdict) -> bool) -> Replay {
        let Self {
            mut rows, verdicts, ..
        } = self;
        rows.total = total;
        let changes = Arc::clone(&rows.changes);
        rows.filter = Some(Box::new(move |translator, event| {
            let verdict =
                rows::digest_of(translator, &changes, event).and_then(|row| verdicts.get(&row));
            verdict.copied().is_some_and(is_wanted)
        }));
        rows
    }
}

impl MissingEvent {
    fn new(row: AuditedRow<'_>) -> Self {
        Self {
            id: String::from_utf8_lossy(row.id).into_owned(),
            table: row.table.table.name().clone(),
            written: row.written.map(str::to_owned),
            topic: match row.output {
                RowOutput::Record(record) => Ok(record.topic.to_owned()),
                RowOutput::Unsendable(reason) => Err(reason),
                RowOutput::Excluded => Err("the configuration drops it".to_owned()),
            },
        }
    }
}

fn checksum<'d>(rows: impl Iterator<Item = &'d Digest>) -> u64 {
    rows.fold(0, |sum, row| sum.wrapping_add(proof::hash(row)))
}

/// Restricts the selection to these ids, if there are few enough to list.
async fn narrow_selection(rows: &mut Replay, ids: &IdSet) -> Result<(), Failure> {
    if ids.len() > rows.reader.max_listed_ids() {
        return Ok(());
    }
    let tables = std::mem::take(&mut rows.tables);
    for mut table in tables.into_iter().filter(|_| ids.len() > 0) {
        let column = id_column(&mut rows.translator, &table)?;
        let (mut texts, mut has_null) = (Vec::new(), false);
        let mut on_row = |row: &StoredRow| {
            let text = row.get(0)?;
            if ids.contains(IdHash::new(text.unwrap_or_default().as_bytes())) {
                has_null |= text.is_none();
                texts.extend(text.map(str::to_owned));
            }
            Ok(())
        };
        rows.reader
            .visit(&table.table, &[&column], &table.selection, &mut on_row)
            .await?;
        if has_null {
            rows.tables.push(table);
        } else if !texts.is_empty() {
            let condition = RowCondition::OneOf { column, texts };
            table.selection.conditions.push(condition);
            rows.tables.push(table);
        }
    }
    Ok(())
}

fn record_store(config: &Settings) -> Result<&dyn RecordStore, Failure> {
    config.sink.records().map_err(|reason| {
        let message = format!("{} cannot be audited, because {reason}", config.sink);
        Failure::Unusable(message)
    })
}

async fn open_topics(
    config: &Settings,
    limits: Option<AuditLimits>,
) -> Result<TopicReader, Failure> {
    let timeout = READ_TIMEOUT + config.open_transaction_time();
    let store = record_store(config)?;
    let reader = match limits {
        Some(limits) => store.open_reader(timeout, Some(limits.topics)),
        None => store.open_search_reader(timeout),
    };
    reader.await.map_err(read_error)
}

/// Converts a failure to read the topics. It is transient if no broker has responded.
pub(super) fn read_error(error: BrokerError) -> Failure {
    let message = format!("cannot read the topics: {error}");
    match error.kind {
        BrokerErrorKind::Unreachable | BrokerErrorKind::Name => Failure::NotYet(message),
        _ => Failure::Unusable(message),
    }
}
