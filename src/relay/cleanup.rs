//! Cleanup of delivered outbox rows (`outboxd.cleanup.after`).
//!
//! A row is deleted once its record has been in its topic for the configured time. The record is
//! the proof of delivery: a row that was skipped, was dead-lettered or never appeared in the WAL
//! has no record, and is kept so that it can still be sent.
//!
//! Cleanup consumes the topics with that delay, reading each record once.
//!
//! - `progress` tracks the read position in each topic.
//! - `proof` matches records to rows.
//! - `check` reports problems that prevent cleanup.

mod check;
mod progress;
mod proof;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::sleep;

pub use check::check_cleanup;
pub(super) use progress::CleanupProgress;
use proof::{Fingerprint, verify_rows};

use super::audit::topics::{event_of, read_span};
use super::audit::{CLOCKS_MS, ZONES_MS};
use super::error::RelayError;
use super::replay::sole_timestamp_column;
use crate::config::Config;
use crate::model::{Column, ErrorChain, Lsn, RepeatLimiter, scale_interval};
use crate::ops::{ConnectorStatus, TableMetrics};
use crate::relay::event::{event_from_row, translation};
use crate::sink::{ConsumedRecord, KafkaOptions, SinkOptions, TopicExtent};
use crate::source::postgres::{Database, OutboxFacts, RowVersion, SourceError, StoredRow};
use crate::translate::{EventTranslator, Position};

/// The maximum interval between cleanup runs.
const CLEANUP_INTERVAL: Duration = Duration::from_secs(600);
/// The number of rows deleted per transaction.
const DELETE_BATCH_ROWS: usize = 1000;

struct CleanupTask {
    config: Config,
    kafka: KafkaOptions,
    delay: Duration,
    progress: CleanupProgress,
    status: ConnectorStatus,
}

/// An outbox table being cleaned up.
struct CleanupTable {
    outbox: OutboxFacts,
    id_column: Column,
    /// The routing column. `routes` maps each topic to the column values that route to it.
    route_column: String,
    routes: BTreeMap<String, Vec<String>>,
    metrics: TableMetrics,
}

/// The ids and fingerprints of a batch of records from one topic.
#[derive(Default)]
struct RecordBatch {
    ids: Vec<String>,
    fingerprints: Vec<Fingerprint>,
}

/// A collector that forwards a topic's records in batches.
struct Batcher {
    batch: RecordBatch,
    sender: mpsc::Sender<RecordBatch>,
}

/// Starts the cleanup task if cleanup is enabled. Dropping the returned set stops the task.
pub(super) fn start(
    config: &Config,
    status: &ConnectorStatus,
    progress: &CleanupProgress,
) -> JoinSet<()> {
    let mut tasks = JoinSet::new();
    if let (Some(delay), SinkOptions::Kafka(kafka)) = (config.cleanup_after, &config.sink) {
        let task = CleanupTask {
            config: config.clone(),
            kafka: kafka.clone(),
            delay,
            progress: progress.clone(),
            status: status.clone(),
        };
        tasks.spawn(task.run());
    }
    tasks
}

impl CleanupTask {
    async fn run(self) {
        let mut warnings = RepeatLimiter::default();
        let mut last_success = SystemTime::now();
        loop {
            match self.clean(last_success).await {
                Ok(()) => {
                    warnings.reset();
                    last_success = SystemTime::now();
                }
                Err(error) => {
                    let message = ErrorChain(&error).to_string();
                    if warnings.is_due(&message, Instant::now()) {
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
    async fn clean(&self, last_success: SystemTime) -> Result<(), RelayError> {
        let source = &self.config.source;
        let database = Database::connect(source).await?;
        database.prepare_for_cleaning().await?;
        let until = unix_millis(SystemTime::now())
            - i64::try_from(self.delay.as_millis()).unwrap_or(i64::MAX);
        let mut translator = translation::translator(&self.config, "")?;
        let (mut tables, mut oldest) = (Vec::new(), None);
        let mut has_unknown_age = false;
        for outbox in database.stream_facts(source).await?.tables {
            let relation = outbox.relation();
            translator.register_relation(&relation, &outbox.facts)?;
            let plan = translator.plan(relation.id);
            let columns = plan.and_then(|plan| {
                let column = |index: usize| relation.columns.get(index);
                Some((column(plan.id_column())?, column(plan.route_column())?))
            });
            let Some((id, route)) = columns else {
                continue;
            };
            let configured_column = self.config.router.timestamp_column.clone();
            let time_column = configured_column.or_else(|| sole_timestamp_column(&outbox));
            let rows = database.rows_by_route(&outbox, &route.name, time_column.as_deref());
            let (mut count, mut table_oldest) = (0, None::<f64>);
            let mut routes = BTreeMap::<_, Vec<_>>::new();
            for group in rows.await? {
                count += group.rows;
                has_unknown_age |= group.oldest.is_none();
                table_oldest = table_oldest
                    .into_iter()
                    .chain(group.oldest)
                    .reduce(f64::min);
                let value = group.route.unwrap_or_default();
                for destination in translator.destinations(relation.id, &value) {
                    routes
                        .entry(destination.topic.to_string())
                        .or_default()
                        .push(value.clone());
                }
            }
            let metrics = self.status.table_metrics(&outbox.table.name.to_string());
            metrics.set_size(count, table_oldest);
            metrics.record_cleanup(last_success);
            oldest = oldest.into_iter().chain(table_oldest).reduce(f64::min);
            let (id, route) = (id.clone(), route.name.clone());
            tables.push(CleanupTable {
                outbox,
                id_column: id,
                route_column: route,
                routes,
                metrics,
            });
        }
        // A record is never older than its row.
        let oldest =
            oldest.filter(|_| !has_unknown_age && self.config.router.timestamp_column.is_none());
        let oldest = oldest.map(|seconds| (seconds * 1000.0) as i64 - CLOCKS_MS);
        let topics: BTreeSet<&String> = tables
            .iter()
            .flat_map(|table| table.routes.keys())
            .collect();
        for topic in topics {
            self.clean_topic(&database, &mut translator, &tables, topic, (oldest, until))
                .await?;
        }
        for table in &tables {
            table.metrics.record_cleanup(SystemTime::now());
        }
        Ok(())
    }

    /// Deletes the rows whose records reached this topic before `until`. `oldest` is a lower bound
    /// on the timestamps of those records.
    async fn clean_topic(
        &self,
        database: &Database,
        translator: &mut EventTranslator,
        tables: &[CleanupTable],
        topic: &str,
        (oldest, until): (Option<i64>, i64),
    ) -> Result<(), RelayError> {
        let (since, span) = self.progress.with(topic, |progress| {
            let span = match self.config.router.timestamp_column {
                Some(_) => progress.span_by_observed_offsets(until),
                None => progress.by_timestamp(oldest.map(|oldest| oldest - ZONES_MS), until),
            };
            (progress.until.or(oldest), span)
        });
        let (sender, mut batches) = mpsc::channel(1);
        let read_records = async {
            let batcher = Batcher {
                batch: RecordBatch::default(),
                sender,
            };
            let (batcher, read_result) =
                read_span(&self.kafka, topic, span.clone(), batcher, Batcher::push).await?;
            // The receiver is closed if a deletion has failed.
            let _ = batcher.sender.send(batcher.batch).await;
            Ok::<_, RelayError>(read_result)
        };
        // Completing this future closes the channel, which stops the reader.
        let delete_rows = async move {
            let mut unverified_count = 0;
            while let Some(records) = batches.recv().await {
                let started_at = Instant::now();
                unverified_count +=
                    delete_verified_rows(database, translator, tables, topic, &records).await?;
                // Sleep for as long as the deletion took, to leave capacity for other clients.
                sleep(started_at.elapsed()).await;
            }
            Ok::<_, SourceError>(unverified_count)
        };
        let (read_result, unverified_count) = tokio::join!(read_records, delete_rows);
        if let unverified_count @ 1.. = unverified_count? {
            tracing::warn!(
                "{unverified_count} outbox rows were not deleted even though topic {topic} contains records with the \
                 same ids: the key, value or headers differ, or there are fewer records than rows. Either an id \
                 was reused, or a row or the configuration changed after delivery. When the rows are no longer \
                 needed, delete them by age with sql/cleanup.sql."
            );
        }
        let (extent, end_offsets) = read_result?.unzip();
        warn_if_records_removed(topic, extent.as_ref(), since);
        let observation = (
            unix_millis(SystemTime::now()),
            end_offsets.unwrap_or_default(),
        );
        self.progress
            .with(topic, |progress| progress.advance(span, until, observation));
        Ok(())
    }
}

/// Deletes the rows whose delivery is verified by `records`. Returns the number of remaining rows
/// that share an id with one of the records.
async fn delete_verified_rows(
    database: &Database,
    translator: &mut EventTranslator,
    tables: &[CleanupTable],
    topic: &str,
    records: &RecordBatch,
) -> Result<usize, SourceError> {
    let (mut rows, mut unverified_count) = (Vec::new(), 0);
    for table in tables {
        let Some(routes) = table.routes.get(topic) else {
            continue;
        };
        let on_row = |version, row: &StoredRow| match fingerprint(translator, table, row, topic) {
            Some(fingerprint) => rows.push((table.outbox.table.id, version, fingerprint)),
            None => unverified_count += 1,
        };
        database
            .for_each_event(
                &table.outbox,
                (&table.id_column, &records.ids),
                (&table.route_column, routes),
                on_row,
            )
            .await?;
    }
    let verdicts = verify_rows(&records.fingerprints, rows.iter().map(|(.., row)| row));
    for table in tables {
        let versions = rows
            .iter()
            .zip(&verdicts)
            .filter_map(|((id, version, _), is_verified)| {
                (*is_verified && *id == table.outbox.table.id).then_some(version)
            });
        let versions: Vec<&RowVersion> = versions.collect();
        let deletion = database.delete_versions(&table.outbox, &table.id_column, &versions);
        table.metrics.record_deleted(deletion.await?);
    }
    Ok(unverified_count + verdicts.iter().filter(|is_verified| !**is_verified).count())
}

/// Returns the fingerprint of the record that the row would produce in this topic, if any.
fn fingerprint(
    translator: &mut EventTranslator,
    table: &CleanupTable,
    row: &StoredRow,
    topic: &str,
) -> Option<Fingerprint> {
    let event = event_from_row(table.outbox.table.id, row).ok()?;
    let (id, _) = translator.identify(&event)?;
    let translated = translator
        .translate(&event, Position::from_table_row(Lsn::ZERO, 0))
        .ok()??;
    let record = translated.record();
    let headers = record
        .headers
        .iter()
        .map(|header| (header.name, header.value));
    (record.topic == topic).then(|| Fingerprint::new(&id, record.key, record.value, headers))
}

impl Batcher {
    fn push(&mut self, record: &ConsumedRecord<'_>) -> ControlFlow<()> {
        // A dead letter is not proof of delivery.
        if let Some((id, false)) = event_of(record) {
            let id = String::from_utf8_lossy(&id).into_owned();
            let fingerprint = Fingerprint::new(&id, record.key(), record.value(), record.headers());
            self.batch.fingerprints.push(fingerprint);
            self.batch.ids.push(id);
        }
        if self.batch.ids.len() < DELETE_BATCH_ROWS {
            return ControlFlow::Continue(());
        }
        match self.sender.blocking_send(std::mem::take(&mut self.batch)) {
            Ok(()) => ControlFlow::Continue(()),
            Err(_) => ControlFlow::Break(()),
        }
    }
}

/// Warns if records have been removed from the topic, because their rows can never be cleaned up.
fn warn_if_records_removed(topic: &str, extent: Option<&TopicExtent>, since: Option<i64>) {
    let removed_until = extent
        .into_iter()
        .flat_map(|extent| extent.removed_until.values());
    let removed_until = removed_until
        .copied()
        .flatten()
        .filter(|until| *until < i64::MAX - 1)
        .max();
    if let (Some(removed_until), Some(since)) = (removed_until, since)
        && removed_until > since + CLOCKS_MS
    {
        tracing::warn!(
            "Topic {topic} no longer contains the records for some rows that are still in the outbox. Delivery \
             cannot be verified, so these rows will not be deleted. Set outboxd.cleanup.after to less than the \
             topic's retention period, or delete rows by age with sql/cleanup.sql."
        );
    }
}

fn unix_millis(time: SystemTime) -> i64 {
    let since_epoch = time.duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since_epoch.as_millis()).unwrap_or(i64::MAX)
}
