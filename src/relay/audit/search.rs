//! Searches the topics for the records of the selected rows.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::ops::ControlFlow::{self, Break, Continue};

use super::ledger::{Ledger, NearMatch, Shard};
use super::limits::Omission;
use super::pending::Bookmark;
use super::progress::TopicReadProgress;
use super::proof::{Digest, Evidence, connector_name};
use super::rows::{AuditedRow, RowSummary, for_all_rows, has_row_ids, survey};
use super::trace::Trace;
use super::verdict::Assumptions;
use super::{CLOCK_SKEW_MS, Counts, MAX_ROWS, open_topics, read_error};
use crate::config::PoisonPolicy;
use crate::model::ErrorChain;
use crate::relay::error::Failure;
use crate::relay::event::{RecordComparison, RecordDecoder};
use crate::relay::replay::{Replay, Selection, StoredEvents};
use crate::sink::{
    BrokerError, BrokerErrorKind, ConsumedRecord, RecordRange, TimeWindow, TopicReader, TopicState,
};

/// The result of a search.
#[derive(Default)]
pub(super) struct Search {
    /// The counts of the rows that are accounted for.
    pub(super) counts: Counts,
    /// The other rows.
    pub(super) absent: HashMap<Digest, NearMatch>,
    pub(super) survey: RowSummary,
    /// The names of the searched topics.
    pub(super) names: BTreeSet<String>,
    /// The state of those that exist.
    pub(super) topics: BTreeMap<String, TopicState>,
    pub(super) reader: Option<TopicReader>,
    /// The reason that topics could not be read.
    pub(super) read_failure: Option<String>,
    /// The topics that were left out, because the login may not read them.
    pub(super) denied: BTreeSet<String>,
    pub(super) omission: Option<Omission>,
    pub(super) is_pending_unknown: bool,
    /// Whether a row's record turned out to be older than its time column allows.
    pub(super) has_early_records: bool,
    pub(super) trace: Option<Trace>,
    comparison: RecordComparison,
    pub(super) has_row_ids: bool,
    /// Whether later records are of no interest once each row has one.
    stops_when_proven: bool,
}

/// The state of a read, which runs on another thread.
struct Matcher {
    ledger: Ledger,
    connector: String,
    has_row_ids: bool,
    decoder: RecordDecoder,
    trace: Option<Trace>,
    progress: TopicReadProgress,
    stops_when_proven: bool,
}

impl Matcher {
    fn visit(&mut self, record: &ConsumedRecord<'_>) -> ControlFlow<()> {
        self.progress.count_record();
        let evidence = Evidence::of_record(record, &self.connector, &mut self.decoder);
        let evidence = evidence.filter(|it| it.names_row(self.has_row_ids));
        if self.decoder.check().is_err() {
            return Break(());
        }
        self.ledger.add_record(evidence.as_ref());
        if let (Some(trace), Some(evidence)) = (&mut self.trace, &evidence) {
            trace.add(record, evidence, &mut self.decoder);
        }
        if self.stops_when_proven && self.ledger.is_all_proven() {
            return Break(());
        }
        Continue(())
    }
}

impl Search {
    pub(super) async fn run(
        config: &StoredEvents<'_>,
        rows: &mut Replay,
        assumptions: &Assumptions,
        trace: Option<Trace>,
    ) -> Result<Self, Failure> {
        let mut search = Self {
            trace,
            comparison: rows.comparison(),
            has_row_ids: has_row_ids(rows),
            // A later delete of an unrouted row's key would withdraw its proof.
            stops_when_proven: rows.has_end && !config.has_unrouted(),
            ..Self::default()
        };
        let mut shard = Shard::ALL;
        while shard.index < shard.count {
            let ledger;
            (search.survey, ledger) = survey(rows, assumptions, &mut shard).await?;
            if shard.count > 1 {
                tracing::info!("Comparing part {} of {}.", shard.index + 1, shard.count);
            }
            let ledger = search.match_shard(config, rows, assumptions, ledger);
            ledger.await?.close(&mut search.counts, &mut search.absent);
            if search.absent.len() > MAX_ROWS {
                let message = format!(
                    "more than {MAX_ROWS} rows have no record, too many to examine; select fewer, for example with \
                     --since"
                );
                return Err(Failure::Unusable(message));
            }
            shard.index += 1;
        }
        Ok(search)
    }

    async fn match_shard(
        &mut self,
        config: &StoredEvents<'_>,
        rows: &mut Replay,
        assumptions: &Assumptions,
        mut ledger: Ledger,
    ) -> Result<Ledger, Failure> {
        if self.survey.rows == 0 && self.trace.is_none() {
            return Ok(ledger);
        }
        self.names.extend(self.survey.topics.iter().cloned());
        let traced_topics = self.trace.iter().flat_map(|trace| &trace.topics);
        self.names.extend(traced_topics.cloned());
        if let PoisonPolicy::DeadLetter(topic) = &config.poison {
            self.names.insert(topic.to_string());
        }
        let bookmark = Bookmark::take(config).await?;
        self.is_pending_unknown |= matches!(bookmark, Bookmark::Unknown);
        match self.connect(config, assumptions).await {
            Err(error) if assumptions.tolerates(&error) => {
                self.reader = None;
                self.read_failure = Some(ErrorChain(&error).to_string());
                bookmark
                    .mark_pending(rows, &mut ledger, assumptions)
                    .await?;
                return Ok(ledger);
            }
            result => result?,
        }
        let since = self.window_start(config, rows, assumptions);
        let window = |since, until| TimeWindow {
            since,
            until,
            last: None,
        };
        ledger = self.read(config, ledger, window(since, None)).await?;
        bookmark
            .mark_pending(rows, &mut ledger, assumptions)
            .await?;
        if self.is_exhausted() {
            // The absence of a record then means nothing.
            (self.reader, self.omission) = (None, Some(Omission::TopicBytes));
            return Ok(ledger);
        }

        // A time column can be misleading. It is confirmed if the oldest row's record was found.
        let is_window_certain = match self.survey.oldest {
            _ if assumptions.sent_after.is_some() => assumptions.new_since.is_none(),
            _ if self.traced_since().is_some() => false,
            oldest => oldest.is_some_and(|(_, digest)| ledger.is_proven(digest)),
        };
        let absent_count = ledger.absent_count();
        let mut new_rows = std::mem::take(&mut self.survey.new_rows).into_iter();
        if since.is_some() && !is_window_certain && absent_count > 0 {
            if assumptions.seeks_only_losses && !new_rows.any(|row| ledger.is_absent(row)) {
                self.omission = Some(Omission::OlderRows);
                return Ok(ledger);
            }
            ledger.settle();
            ledger = self.read(config, ledger, window(None, since)).await?;
            self.has_early_records |= ledger.absent_count() < absent_count;
            if self.is_exhausted() {
                // The window itself is complete, so a row that is dated in it can still be missing.
                self.omission = Some(Omission::TopicBytes);
            }
        }

        let ids = ledger.stray_ids();
        if (1..=rows.reader.max_listed_ids()).contains(&ids.len()) {
            let owners = find_owners(config, ids, &ledger).await?;
            ledger.explain_strays(&owners);
        }
        Ok(ledger)
    }

    fn traced_since(&self) -> Option<i64> {
        self.trace.as_ref()?.since
    }

    fn is_exhausted(&self) -> bool {
        self.reader.as_ref().is_some_and(TopicReader::is_exhausted)
    }

    /// Opens the reader, and leaves out the topics that it may not read.
    async fn connect(
        &mut self,
        config: &StoredEvents<'_>,
        assumptions: &Assumptions,
    ) -> Result<(), Failure> {
        // Matching by content takes more memory than the limits allow for.
        if let (Some(topic), Some(_)) = (&self.survey.topic_without_ids, assumptions.limits) {
            let id = if config.has_unrouted() {
                "primary key"
            } else {
                "header 'id' with the row's id"
            };
            let message = format!(
                "{topic} cannot be audited automatically, because its records have no {id}"
            );
            return Err(Failure::Unusable(message));
        }
        if self.reader.is_none() {
            self.reader = Some(open_topics(config, assumptions.limits).await?);
        }
        let Some(reader) = self
            .reader
            .as_ref()
            .filter(|_| assumptions.tolerates_unreadable)
        else {
            return Ok(());
        };

        let is_denial = |error: &BrokerError| error.kind == BrokerErrorKind::Refused;
        let denial = match probe(reader, Vec::from_iter(self.names.clone())).await {
            Err(error) if is_denial(&error) && self.names.len() > 1 => read_error(error),
            result => return result.map_err(read_error),
        };
        for topic in &self.names {
            match probe(reader, vec![topic.clone()]).await {
                Err(error) if is_denial(&error) => {
                    self.denied.insert(topic.clone());
                }
                result => result.map_err(read_error)?,
            }
        }

        self.names.retain(|topic| !self.denied.contains(topic));
        if self.names.is_empty() {
            return Err(denial);
        }
        self.read_failure = Some(ErrorChain(&denial).to_string());
        Ok(())
    }

    /// Returns a timestamp that no record of the selected rows should precede.
    fn window_start(
        &self,
        config: &StoredEvents<'_>,
        rows: &Replay,
        assumptions: &Assumptions,
    ) -> Option<i64> {
        if let Some(sent_after) = assumptions.sent_after {
            return Some(sent_after - CLOCK_SKEW_MS);
        }
        let (survey, configured) = (&self.survey, &config.router.timestamp_column);
        let mut tables = rows.tables.iter();
        let has_other_timestamps =
            configured.is_some() && tables.any(|table| table.time_column != *configured);
        if let Some(since) = self.traced_since().filter(|_| !has_other_timestamps) {
            return Some(since - CLOCK_SKEW_MS);
        }
        let is_unbounded = has_other_timestamps
            || survey.has_untimed_rows
            || survey.has_future_rows
            || self.trace.as_ref().is_some_and(|trace| trace.is_unbounded);
        survey
            .oldest
            .filter(|_| !is_unbounded)
            .map(|(time, _)| time)
    }

    async fn read(
        &mut self,
        config: &StoredEvents<'_>,
        ledger: Ledger,
        window: TimeWindow,
    ) -> Result<Ledger, Failure> {
        let Some(reader) = &self.reader else {
            return Ok(ledger);
        };
        let matcher = Matcher {
            ledger,
            connector: connector_name(config),
            has_row_ids: self.has_row_ids,
            decoder: self.comparison.decoder(),
            trace: self.trace.take(),
            progress: TopicReadProgress::begin(),
            stops_when_proven: self.stops_when_proven,
        };
        let spans = self.names.iter();
        let spans = spans.map(|topic| (topic.clone(), RecordRange::Time(window)));
        let read = reader.read(spans.collect(), matcher, Matcher::visit);
        let (matcher, topics) = read.await.map_err(read_error)?;
        matcher.decoder.check()?;
        for (name, topic) in topics {
            let known = self.topics.entry(name).or_insert_with(|| topic.clone());
            for (id, state) in topic.partitions {
                let known = known.partitions.entry(id).or_default();
                known.removed_until = known.removed_until.or(state.removed_until);
                known.has_holes |= state.has_holes;
            }
        }
        self.trace = matcher.trace;
        Ok(matcher.ledger)
    }
}

/// Reads the last records of these topics, because only a fetch reveals a missing `Read` permission.
async fn probe(reader: &TopicReader, topics: Vec<String>) -> Result<(), BrokerError> {
    let last_record = RecordRange::Time(TimeWindow {
        last: Some(1),
        ..TimeWindow::default()
    });
    let spans = topics.into_iter().map(|topic| (topic, last_record.clone()));
    let read = reader.read(spans.collect(), (), |(), _| Continue(()));
    read.await.map(drop)
}

/// Returns the digests of the rows with these ids, in all outbox tables, that own a stray record.
async fn find_owners(
    config: &StoredEvents<'_>,
    ids: Vec<String>,
    ledger: &Ledger,
) -> Result<HashSet<Digest>, Failure> {
    let selection = Selection {
        ids,
        ..Selection::default()
    };
    let (mut rows, mut digests) = (Replay::open(config, &selection).await?, HashSet::new());
    let collect = |row: AuditedRow<'_>| {
        digests.extend(ledger.is_stray(row.digest).then_some(row.digest));
    };
    for_all_rows(&mut rows, collect).await?;
    Ok(digests)
}
