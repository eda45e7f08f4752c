//! Traces individual events from their rows to their records.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::ops::ControlFlow::{Break, Continue};
use std::time::Duration;

use super::decisions::read_skips;
use super::latest::read_latest;
use super::proof::Digest;
use super::rows::{AuditedRow, Order, RowOutput, for_all_rows, for_each_row};
use super::state::{EventState, PolledRowState, read_polled_rows};
use super::trace::{AvroValues, MAX_EVENTS, Place, Trace, TracedRecord};
use super::verdict::{Assumptions, Doubt, RowVerdict};
use super::{Audit, LogHistory};
use crate::config::Settings;
use crate::model::{Blocker, TableName, canonical_uuid};
use crate::relay::error::Failure;
use crate::relay::event::RecordDecoder;
use crate::relay::event::ids::{IdHash, IdSet};
use crate::relay::replay::{Replay, Selection, StoredEvents};
use crate::source::parse_time;

/// The number of rows per table whose topics are searched for an event that has no row.
const SAMPLE_ROWS: usize = 2000;
/// The number of topics that are searched only because their names fit.
const MAX_FITTING_TOPICS: usize = 100;
const METADATA_TIMEOUT: Duration = Duration::from_secs(5);

/// An event and its locations.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Whereabouts {
    pub id: String,
    /// The event's row, or `None` if it has been deleted.
    pub row: Option<WrittenRow>,
    /// The event's records.
    pub places: Vec<Place>,
    /// The reason that it has no record.
    pub absence: Option<Absence>,
}

/// The reason that an event has no record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Absence {
    /// The event is pending.
    Waiting,
    /// Its polled row was rejected too many times.
    Dead,
    /// Its delivery is unknown, or the configuration produces no record for it.
    NotKnown,
    /// The event will not be delivered.
    Missing,
}

/// A row of an outbox table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WrittenRow {
    pub table: TableName,
    /// The value of its time column.
    pub written: Option<String>,
}

/// An event, its locations and its state.
pub(crate) struct LocatedEvent {
    pub(crate) event: Whereabouts,
    pub(crate) state: EventState,
}

/// The events to find, and what is known apart from the tables and topics.
#[derive(Default)]
pub(crate) struct EventSearch {
    pub(crate) selection: Selection,
    /// The topics to search in addition to those of the rows.
    pub(crate) topics: Vec<String>,
    pub(crate) history: LogHistory,
    pub(crate) blockers: Vec<Blocker>,
    /// Whether the records' Avro keys and values are wanted.
    pub(crate) decodes_avro: bool,
}

impl EventSearch {
    /// Traces the selected events, including those whose rows have been deleted.
    ///
    /// # Errors
    /// Fails if the tables or topics cannot be read, or too many events are selected.
    pub(crate) async fn run(
        &self,
        config: &StoredEvents<'_>,
    ) -> Result<(Vec<LocatedEvent>, AvroValues), Failure> {
        let Self {
            selection, topics, ..
        } = self;
        let mut rows = Replay::open(config, selection).await?;
        let max_listed_ids = rows.reader.max_listed_ids();
        let since = selection.since.as_deref().and_then(parse_time);
        let since = since.map(|time| time.unix_timestamp() * 1000);
        let mut trace = Trace {
            since,
            keys: selection.aggregates.clone(),
            topics: topics
                .iter()
                .chain(rows.changes.topics())
                .cloned()
                .collect(),
            values: self.decodes_avro.then(AvroValues::new),
            ..Trace::default()
        };
        let (mut events, mut digests) = (Vec::new(), Vec::new());
        let mut checksums = Vec::new();
        for_each_row(&mut rows, Order::Written, |row| {
            trace.add_topic(&row);
            digests.push(row.digest);
            checksums.push(row.checksum.filter(|_| row.is_unrouted));
            events.push(Whereabouts {
                id: String::from_utf8_lossy(row.id).into_owned(),
                row: Some(WrittenRow {
                    table: row.table.table.name().clone(),
                    written: row.written.map(str::to_owned),
                }),
                places: Vec::new(),
                absence: matches!(row.output, RowOutput::Excluded).then_some(Absence::NotKnown),
            });
            match events.len() {
                ..=MAX_EVENTS => Continue(()),
                _ => Break(()),
            }
        })
        .await?;
        if events.len() > MAX_EVENTS {
            let message = format!(
                "more than {MAX_EVENTS} events match; select fewer, for example with --since"
            );
            return Err(Failure::Unusable(message));
        }
        if events.is_empty() {
            trace.add_sampled_topics(config).await?;
        }
        trace.is_unbounded = !selection.aggregates.is_empty() || events.len() < selection.ids.len();
        let ids = selection.ids.iter().flat_map(|id| spellings(id));
        let ids = ids.map(|id| IdHash::new(id.as_bytes()));
        trace.ids = IdSet::new(ids.chain(digests.iter().map(|row| row.id)).collect());

        // A log has a skip even before its position has passed the event.
        let skips = Box::pin(read_skips(&mut rows, &trace.ids, &self.history.skipped)).await?;

        let polled_rows = Box::pin(read_polled_rows(&mut rows, &self.blockers)).await?;
        let assumptions = Assumptions {
            tolerates_unreadable: config.sink.records().is_err(),
            tolerates_outage: true,
            skipped: self.history.skipped.clone(),
            backfilled: self.history.backfilled.clone(),
            are_skips_unknown: self.history.is_unreadable,
            ..Assumptions::default()
        };
        let mut on_missing = drop;
        let audit = Audit::compare(config, rows, &assumptions, Some(trace), &mut on_missing);
        let mut audit = Box::pin(audit).await?;
        audit.decisions.extend(skips);
        audit.decisions.retain(|_, decision| !decision.is_ambiguous);

        // During an outage, the search is worth finishing only if a row is still waiting.
        if let Some(outage) = audit
            .read_failure
            .take()
            .filter(|_| !assumptions.tolerates_unreadable)
        {
            if digests
                .iter()
                .all(|digest| audit.verdicts.contains_key(digest))
            {
                return Err(Failure::NotYet(outage));
            }
            tracing::warn!(
                "The broker could not be asked, so only the database was searched: {outage}"
            );
        }

        let Trace {
            records, values, ..
        } = audit.trace.take().unwrap_or_default();
        assign_records(&mut events, &digests, &checksums, records);
        if selection.since.is_some() {
            let without_row = events.split_off(digests.len());
            let deleted = self.keep_deleted(config, without_row, since, max_listed_ids);
            events.extend(Box::pin(deleted).await?);
        }

        let located = events.into_iter().enumerate().map(|(index, event)| {
            let state = event
                .row
                .as_ref()
                .zip(digests.get(index))
                .and_then(|(row, digest)| {
                    let polled = polled_rows.get(&(row.table.clone(), event.id.clone()));
                    self.judge_row(&audit, &event, (&row.table, digest), polled)
                });
            LocatedEvent::new(event, state)
        });
        Ok((located.collect(), values.unwrap_or_default()))
    }

    /// Of the events without a selected row, returns those that are not known to be older than the period.
    async fn keep_deleted(
        &self,
        config: &StoredEvents<'_>,
        mut events: Vec<Whereabouts>,
        since: Option<i64>,
        max_listed_ids: usize,
    ) -> Result<Vec<Whereabouts>, Failure> {
        let is_earlier = |place: &Place| place.timestamp.is_some() && place.timestamp < since;
        // A timestamp from a column need not be the time of writing.
        if config.router.timestamp_column.is_none() {
            events.retain(|event| !event.places.iter().any(is_earlier));
        }

        let mut existing = HashSet::new();
        for part in events.chunks(max_listed_ids) {
            let selection = Selection {
                ids: part.iter().map(|event| event.id.clone()).collect(),
                aggregates: self.selection.aggregates.clone(),
                ..Selection::default()
            };
            let mut rows = Replay::open(config, &selection).await?;
            let add = |row: AuditedRow<'_>| {
                existing.insert(row.digest.id);
            };
            for_all_rows(&mut rows, add).await?;
        }
        events.retain(|event| !existing.contains(&IdHash::new(event.id.as_bytes())));
        Ok(events)
    }

    /// Returns the state of an event that has a row, unless its records prove it.
    fn judge_row(
        &self,
        audit: &Audit,
        event: &Whereabouts,
        (table, digest): (&TableName, &Digest),
        polled: Option<&PolledRowState>,
    ) -> Option<EventState> {
        let unknown = |reason: &str| EventState::Unknown(reason.to_owned());
        let is_blocker = |blocker: &Blocker| blocker.is_event(&event.id, &table.to_string());
        let decision = audit.decisions.get(&(table.clone(), digest.id));
        let discarded = decision.map(|decision| EventState::Discarded(decision.reason.clone()));

        Some(match audit.verdicts.get(digest) {
            _ if event.absence.is_some() => unknown("the configuration produces no record for it"),
            Some(RowVerdict::Missing) => EventState::Missing,
            Some(RowVerdict::Unknown(Doubt::Unreadable)) => self.judge_passed_row(polled),
            Some(RowVerdict::Unknown(doubt)) => unknown(doubt.explanation()),
            // The row's insert can be delivered while a later change of it blocks the stream.
            _ if !audit.unaudited.is_inserts_only() && self.blockers.iter().any(is_blocker) => {
                EventState::Blocking
            }
            _ if !event.places.is_empty() => return None,
            Some(RowVerdict::Delivered) => unknown(
                "a record has its content but no id, so it may be that of an identical row; `outboxd audit FILE \
                 --id ID` reads the whole outbox to decide that",
            ),
            _ if discarded.is_some() => return discarded,
            _ if audit.dead.contains(digest.id) => EventState::Dead,
            _ if self.blockers.iter().any(is_blocker) => EventState::Blocking,
            _ => match (polled, self.blockers.first()) {
                (Some(row), _) => row.if_unmarked.clone(),
                (None, Some(blocker)) => EventState::Blocked(blocker.id.clone()),
                (None, None) => EventState::Pending,
            },
        })
    }

    /// Judges a row that is no longer pending, and whose records cannot be read.
    fn judge_passed_row(&self, polled: Option<&PolledRowState>) -> EventState {
        match polled {
            Some(row) => EventState::Delivered(Some(row.mark.clone())),
            None if self.history.is_unbroken => EventState::Delivered(Some(
                "the position has passed it, and no gap is on record (a row that snapshot.mode or another option \
                 has left out looks the same)".to_owned(),
            )),
            None => EventState::Unknown("the position has passed it, but it may be in a gap; see `outboxd gaps list FILE`".to_owned()),
        }
    }
}

impl LocatedEvent {
    /// Without a state, the event's records determine it.
    pub(crate) fn new(mut event: Whereabouts, state: Option<EventState>) -> Self {
        let state = match state {
            Some(state) => state,
            None if event.places.iter().all(|place| place.is_dead_letter) => EventState::DeadLetter,
            None => EventState::Delivered(None),
        };

        event.absence = match state {
            EventState::Delivered(None) | EventState::DeadLetter => None,
            EventState::Pending
            | EventState::Scheduled
            | EventState::Blocking
            | EventState::Blocked(_) => Some(Absence::Waiting),
            EventState::Dead => Some(Absence::Dead),
            EventState::Missing | EventState::Discarded(_) => Some(Absence::Missing),
            EventState::Delivered(Some(_)) | EventState::Unknown(_) => Some(Absence::NotKnown),
        };
        Self { event, state }
    }
}

impl Whereabouts {
    /// Returns the connector's topics as far as they can be told without having sent to them: those
    /// of the first rows, and the brokers' topics that fit the configured name. Either may be
    /// unavailable.
    pub(crate) async fn likely_topics(config: &StoredEvents<'_>) -> BTreeSet<String> {
        let mut trace = Trace::default();
        if let Err(error) = trace.add_sampled_topics(config).await {
            tracing::debug!("Could not read rows to find their topics: {error}.");
        }
        let mut topics = BTreeSet::from_iter(trace.topics);
        if let Ok(store) = config.sink.records()
            && let Ok(counts) = store.partition_counts(METADATA_TIMEOUT).await
        {
            let pattern = config.router.topic_pattern();
            let fitting = counts.into_keys().filter(|it| fits_pattern(it, &pattern));
            topics.extend(fitting.take(MAX_FITTING_TOPICS));
        }
        topics
    }

    /// Returns the latest events in these topics, newest first.
    ///
    /// # Errors
    /// Fails if the topics cannot be read.
    pub(crate) async fn list_latest(
        config: &Settings,
        decoder: RecordDecoder,
        topics: &[String],
        limit: usize,
    ) -> Result<Vec<Self>, Failure> {
        let records = read_latest(config, decoder, topics, limit).await?;
        let mut events = Vec::new();
        assign_records(&mut events, &[], &[], records);
        Ok(events)
    }
}

impl Trace {
    fn add_topic(&mut self, row: &AuditedRow<'_>) {
        if let RowOutput::Record(record) = &row.output {
            self.topics.insert(record.topic.to_owned());
        }
    }

    /// Adds the topics of the first rows, which avoids reading a large table.
    async fn add_sampled_topics(&mut self, config: &StoredEvents<'_>) -> Result<(), Failure> {
        let mut rows = Replay::open(config, &Selection::default()).await?;
        self.topics.extend(rows.changes.topics().cloned());
        let mut count = 0;
        let order = Order::cheapest(&rows);
        for_each_row(&mut rows, order, |row| {
            self.add_topic(&row);
            count = (count + 1) % SAMPLE_ROWS;
            match count {
                0 => Break(()),
                _ => Continue(()),
            }
        })
        .await
    }
}

/// Returns whether a topic has the literal start and end of a template. A template that has neither
/// fits no topic, because it says nothing about them.
fn fits_pattern(topic: &str, pattern: &str) -> bool {
    let Some((prefix, rest)) = pattern.split_once(['$', '{']) else {
        return topic == pattern;
    };
    let suffix = rest.rsplit_once('}').map_or("", |(_, suffix)| suffix);
    prefix.len() + suffix.len() > 0 && topic.starts_with(prefix) && topic.ends_with(suffix)
}

/// Returns the forms in which an id can appear in a header. PostgreSQL writes a UUID in lower case,
/// and SQL Server in upper case.
fn spellings(id: &str) -> Vec<String> {
    let uuid = canonical_uuid(id);
    let upper_case = uuid.as_deref().map(str::to_uppercase);
    let forms = [Some(id.to_owned()), uuid, upper_case];
    forms.into_iter().flatten().collect()
}

/// Adds each record to the row that it proves. A record whose id no row has becomes an event of its
/// own. `digests` and `checksums` are those of the rows in `events`.
fn assign_records(
    events: &mut Vec<Whereabouts>,
    digests: &[Digest],
    checksums: &[Option<u32>],
    records: Vec<TracedRecord>,
) {
    let with_checksums = digests.iter().zip(checksums);
    let with_checksums = with_checksums.map(|(row, checksum)| (row.id, *checksum));
    let by_checksum: HashMap<(IdHash, Option<u32>), usize> = with_checksums.zip(0..).collect();
    let by_digest: HashMap<Digest, usize> = digests.iter().copied().zip(0..).collect();
    let mut by_id: HashMap<IdHash, usize> = digests.iter().map(|row| row.id).zip(0..).collect();
    for TracedRecord {
        id,
        digest,
        row_checksum,
        place,
        is_deleted,
    } in records
    {
        let own_row = if place.is_dead_letter {
            by_checksum.get(&(digest.id, row_checksum))
        } else {
            by_digest.get(&digest)
        };
        let index = own_row.copied().unwrap_or_else(|| {
            *by_id.entry(digest.id).or_insert_with(|| {
                events.push(Whereabouts {
                    id,
                    row: None,
                    places: Vec::new(),
                    absence: None,
                });
                events.len() - 1
            })
        });
        let has_row = index < digests.len();
        let is_proof = !has_row || own_row.is_some() && !is_deleted;
        if let Some(event) = events.get_mut(index).filter(|_| is_proof) {
            event.places.push(place);
        }
    }
}
