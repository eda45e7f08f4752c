//! Cleanup of delivered outbox rows (`outboxd.cleanup.after`).
//!
//! A row is deleted once its record has been in its topic for the configured time. The record is
//! the proof of delivery: a row that was skipped, was dead-lettered or never appeared in the WAL
//! has no record, and is kept so that it can still be sent.
//!
//! Cleanup consumes the topics with that delay, reading each record once. The connectors of a process
//! take turns.
//!
//! - `progress` tracks the read position in each topic.
//! - `survey` scans a table, rarely, for its topics and size.
//! - `deletion` deletes the rows of a batch of records.
//! - `proof` matches records to rows.
//! - `check` reports problems that prevent cleanup.

mod check;
mod deletion;
mod progress;
mod proof;
mod survey;

use std::collections::BTreeSet;
use std::time::{Duration, SystemTime};

use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::sleep;
use tracing::Instrument;

pub(crate) use check::check_cleanup;
use deletion::{Batcher, Deleter};
pub(super) use progress::CleanupProgress;
use progress::TopicProgress;
use survey::{CleanupSurveyor, CleanupTable};

use super::audit::proof::connector_name;
use super::audit::{CLOCK_SKEW_MS, READ_TIMEOUT, is_too_young_to_expire, read_error, unix_millis};
use super::error::Failure;
use crate::clock;
use crate::config::{PoisonPolicy, PostgresSettings};
use crate::model::{ErrorChain, RepeatLimiter, scale_interval};
use crate::ops::ConnectorStatus;
use crate::relay::event::translation;
use crate::relay::gaps::wal::Gaps;
use crate::sink::{RecordRange, TopicReader, TopicState};

/// The maximum interval between cleanup runs.
const CLEANUP_INTERVAL: Duration = Duration::from_secs(600);

struct CleanupTask {
    config: PostgresSettings,
    delay: Duration,
    progress: CleanupProgress,
    status: ConnectorStatus,
    gaps: Gaps,
}

/// Starts the cleanup task if cleanup is enabled. Dropping the returned set stops the task.
pub(super) fn start(
    config: &PostgresSettings,
    status: &ConnectorStatus,
    progress: &CleanupProgress,
    gaps: &Gaps,
) -> JoinSet<()> {
    let mut tasks = JoinSet::new();
    if let (Some(delay), Ok(_)) = (config.capture.cleanup_after, config.sink.records()) {
        let task = CleanupTask {
            config: config.clone(),
            delay,
            progress: progress.clone(),
            status: status.clone(),
            gaps: gaps.clone(),
        };
        tasks.spawn(task.run().in_current_span());
    }
    tasks
}

impl CleanupTask {
    async fn run(self) {
        let mut warnings = RepeatLimiter::default();
        let mut last_success = clock::wall_time();
        loop {
            match self.clean(last_success).await {
                Ok(()) => {
                    warnings.reset();
                    last_success = clock::wall_time();
                }
                Err(_) if self.gaps.has_open() => {}
                Err(error) => {
                    let message = ErrorChain(&error).to_string();
                    if warnings.is_due(&message, clock::now()) {
                        tracing::warn!(
                            "Could not delete delivered rows: {message}. Delivery continues, and cleanup will be retried."
                        );
                    }
                }
            }
            sleep(scale_interval(CLEANUP_INTERVAL).min(self.delay)).await;
        }
    }

    /// Deletes the rows that are old enough. `last_success` is the startup time on the first run.
    async fn clean(&self, last_success: SystemTime) -> Result<(), Failure> {
        self.require_no_gap()?;
        let source = &self.config.source;
        let database = self.gaps.servers().connect(source, None).await?;
        database.prepare_for_cleaning().await?;
        let until = unix_millis(clock::wall_time()) - self.delay_millis();
        let mut translator = translation::translator(&self.config, "")?;
        let delivered_topics = self.status.delivered_topics();
        let surveyor = CleanupSurveyor::new(self, &*database, delivered_topics.len());
        let mut tables = surveyor.load_tables(&mut translator).await?;
        for table in &tables {
            table.metrics.record_cleanup(last_success);
        }
        let surveyed = tables.iter().flat_map(|table| table.survey.topics.keys());
        let surveyed: BTreeSet<String> = surveyed.cloned().collect();
        let learned = self.select_learned_topics(delivered_topics, &surveyed, &tables, until);
        if (!surveyed.is_empty() || !learned.is_empty())
            && let Ok(store) = self.config.sink.records()
        {
            let _turn = store.take_cleanup_turn().await;
            let reader = store.open_reader(READ_TIMEOUT, None).await;
            let reader = reader.map_err(read_error)?;
            let connector = connector_name(&self.config);
            let mut deleter =
                Deleter::new(&*database, &mut translator, &mut tables, &connector, until);
            self.clean_topics(&reader, &mut deleter, &surveyed).await?;
            if let Err(error) = self.clean_topics(&reader, &mut deleter, &learned).await {
                self.require_no_gap()?;
                // The topics may receive only logical messages. A new survey decides whether they
                // matter, and if so, the next run reports the error.
                tracing::debug!("Could not clean up new topics: {}", ErrorChain(&error));
                for topic in &learned {
                    self.progress.with(topic, |topic| topic.is_ignored = true);
                }
                self.progress.surveys().clear();
                return Ok(());
            }
        }
        for table in &mut tables {
            surveyor.settle(&mut translator, table).await?;
            table.metrics.record_cleanup(clock::wall_time());
        }
        Ok(())
    }

    /// Returns the topics that may have rows although no survey has found any.
    fn select_learned_topics(
        &self,
        mut delivered: Vec<String>,
        surveyed: &BTreeSet<String>,
        tables: &[CleanupTable],
        until: i64,
    ) -> BTreeSet<String> {
        // With event timestamps, a record's delay only starts when its topic is first read.
        let horizon = match self.config.router.timestamp_column {
            Some(_) => until.saturating_add(self.delay_millis()),
            None => until,
        };
        if tables.iter().all(|table| table.has_all_topics(horizon)) {
            return BTreeSet::new();
        }
        if let PoisonPolicy::DeadLetter(dead_letters) = &self.config.poison {
            delivered.retain(|topic| topic != dead_letters.as_str());
        }
        delivered.retain(|topic| {
            !surveyed.contains(topic) && !self.progress.with(topic, |topic| topic.is_ignored)
        });
        delivered.into_iter().collect()
    }

    /// Deletes the rows whose records reached these topics long enough ago.
    async fn clean_topics(
        &self,
        reader: &TopicReader,
        deleter: &mut Deleter<'_>,
        topics: &BTreeSet<String>,
    ) -> Result<(), Failure> {
        let until = deleter.until;
        let oldest = survey::oldest_record(deleter.tables);
        let next_span = |progress: &mut TopicProgress| match self.config.router.timestamp_column {
            Some(_) => progress.span_by_observed_offsets(until),
            None => progress.by_timestamp(oldest, until),
        };
        let spans: Vec<(String, RecordRange)> = topics
            .iter()
            .map(|topic| (topic.clone(), self.progress.with(topic, next_span)))
            .collect();
        let (sender, mut batches) = mpsc::channel(1);
        let batcher = Batcher::new(connector_name(&self.config), deleter.decoder(), sender);
        let read_records = async {
            let read = reader.read(spans.clone(), batcher, Batcher::push).await;
            let (batcher, states) = read.map_err(read_error)?;
            batcher.decoder.check()?;
            batcher.flush().await;
            Ok::<_, Failure>(states)
        };
        let batch_deleter = &mut *deleter;
        // Completing this future closes the channel, which stops the reader.
        let delete_rows = async move {
            while let Some(records) = batches.recv().await {
                let started_at = clock::now();
                self.require_no_gap()?;
                let deleted = batch_deleter.delete_verified_rows(&records).await?;
                self.gaps.on_cleanup(&deleted);
                // Sleep for as long as the deletion took, to leave capacity for other clients.
                sleep(clock::elapsed(started_at)).await;
            }
            Ok::<_, Failure>(())
        };
        let (states, deletion) = tokio::join!(read_records, delete_rows);
        deletion?;
        deleter.report_unverified_rows();
        let mut states = states?;
        let now = unix_millis(clock::wall_time());
        for (topic, span) in spans {
            let state = states.remove(&topic).unwrap_or_default();
            let partitions = state.partitions.iter();
            let ends = partitions.map(|(number, partition)| (*number, partition.end_offset));
            let oldest_row = survey::oldest_row_of_topic(deleter.tables, &topic);
            self.progress.with(&topic, |progress| {
                report_lost_records(&topic, &state, (oldest_row, until), progress);
                progress.advance(span, until, (now, ends.collect()));
            });
        }
        Ok(())
    }

    /// Fails while a gap is open, because its audit could not tell these deletions from others.
    fn require_no_gap(&self) -> Result<(), Failure> {
        match self.gaps.has_open() {
            true => Err(Failure::NotYet("a gap is open".to_owned())),
            false => Ok(()),
        }
    }

    fn delay_millis(&self) -> i64 {
        i64::try_from(self.delay.as_millis()).unwrap_or(i64::MAX)
    }
}

/// Warns, once per topic and cause, that rows stay because their records are gone.
fn report_lost_records(
    topic: &str,
    state: &TopicState,
    (oldest_row, until): (Option<i64>, i64),
    progress: &mut TopicProgress,
) {
    if state.is_compacted == Some(true) && !progress.has_reported_compaction {
        progress.has_reported_compaction = true;
        tracing::warn!(
            "Topic {topic} is compacted. Rows whose records are compacted away before cleanup reads them will not \
             be deleted. Make sure that the topic's min.compaction.lag.ms is longer than outboxd.cleanup.after, or \
             delete rows by age with sql/cleanup.sql."
        );
    }
    let partitions = state.partitions.values();
    let removed_until = partitions.filter_map(|partition| partition.removed_until);
    let has_lost_records = match oldest_row {
        Some(oldest) => removed_until
            .max()
            .is_some_and(|removed| removed.min(until) > oldest.saturating_add(CLOCK_SKEW_MS)),
        // Without the rows' ages, an emptied partition is more likely to be idle.
        None => removed_until
            .filter(|removed| *removed < i64::MAX)
            .any(|removed| {
                progress
                    .until
                    .is_some_and(|since| removed > since + CLOCK_SKEW_MS)
            }),
    };
    let may_have_expired = !is_too_young_to_expire(oldest_row.or(progress.until), state);
    if has_lost_records && may_have_expired && !progress.has_reported_removal {
        progress.has_reported_removal = true;
        tracing::warn!(
            "Topic {topic} may no longer contain the records for some rows that are still in the outbox. Such rows \
             will not be deleted, because their delivery cannot be verified. Set outboxd.cleanup.after to less than \
             the topic's retention period, or delete rows by age with sql/cleanup.sql."
        );
    }
}
