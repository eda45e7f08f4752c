//! Deletes rows of outbox tables whose records have been in their topics for long enough
//! (`outboxd.cleanup.after`). Seeing the record there is the proof: a row that was skipped, that went to the
//! dead-letter topic, or that never came through the log has none, and stays to be sent.
//!
//! Each record is read back once: the topics are followed at that distance.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use postgres_protocol::escape::escape_identifier;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::audit::topics::{event_of, read};
use super::audit::{CLOCKS_MS, ZONES_MS};
use super::error::{ErrorChain, RelayError};
use super::log::findings::finding::{Finding, advice, sql};
use super::replay::only_time_column;
use super::translation;
use crate::config::Config;
use crate::model::{Column, Repeats, hurried};
use crate::ops::{ConnectorStatus, TableMetrics};
use crate::sink::{KafkaOptions, SeenRecord, SinkOptions, TopicExtent, Window};
use crate::source::postgres::{
    Database, OutboxFacts, SourceError, StreamFacts, is_unique_everywhere, quoted,
};

/// How often it is looked for old rows, at most.
const EVERY: Duration = Duration::from_secs(600);
/// So many rows are deleted in a transaction.
const AT_ONCE: usize = 1000;

/// Up to when the records of each topic have been looked at, in milliseconds since 1970. It outlives the stream.
#[derive(Clone, Default)]
pub(super) struct Cleaned(Arc<Mutex<BTreeMap<String, i64>>>);

struct Cleaning {
    config: Config,
    kafka: KafkaOptions,
    after: Duration,
    cleaned: Cleaned,
    status: ConnectorStatus,
}

/// An outbox table, as it is cleaned.
struct Table {
    outbox: OutboxFacts,
    id: Column,
    /// The column that chooses the topic, and its values for each topic.
    route: String,
    routes: BTreeMap<String, Vec<String>>,
    metrics: TableMetrics,
}

/// The ids that a topic has, a batch at a time.
struct Ids {
    batch: Vec<String>,
    full: mpsc::Sender<Vec<String>>,
}

/// Cleans the tables, if that is wanted, until what it returns is dropped.
pub(super) fn start(config: &Config, status: &ConnectorStatus, cleaned: &Cleaned) -> JoinSet<()> {
    let mut cleaning = JoinSet::new();
    if let (Some(after), SinkOptions::Kafka(kafka)) = (config.cleanup_after, &config.sink) {
        let tables = Cleaning {
            config: config.clone(),
            kafka: kafka.clone(),
            after,
            cleaned: cleaned.clone(),
            status: status.clone(),
        };
        cleaning.spawn(tables.run());
    }
    cleaning
}

impl Cleaning {
    async fn run(self) {
        let mut complaints = Repeats::default();
        let mut last = SystemTime::now();
        loop {
            match self.clean(last).await {
                Ok(()) => {
                    complaints.forget();
                    last = SystemTime::now();
                }
                Err(error) => {
                    let said = ErrorChain(&error).to_string();
                    if complaints.is_due(&said, Instant::now()) {
                        tracing::warn!(
                            "Delivered rows cannot be deleted: {said}. Delivery goes on, and it is tried again."
                        );
                    }
                }
            }
            sleep(hurried(EVERY).min(self.after)).await;
        }
    }

    /// Deletes what is old enough now. It `last` succeeded then, or was begun.
    async fn clean(&self, last: SystemTime) -> Result<(), RelayError> {
        let source = &self.config.source;
        let database = Database::connect(source).await?;
        database.prepare_for_cleaning().await?;
        let until =
            millis(SystemTime::now()) - i64::try_from(self.after.as_millis()).unwrap_or(i64::MAX);
        let mut translator = translation::translator(&self.config, "")?;
        let (mut tables, mut oldest) = (Vec::new(), None);
        let mut has_untimed = false;
        for outbox in database.stream_facts(source).await?.tables {
            let relation = outbox.relation();
            translator.relation(&relation, &outbox.facts)?;
            let plan = translator.plan(relation.id);
            let columns = plan.and_then(|plan| {
                let column = |index: usize| relation.columns.get(index);
                Some((column(plan.id_column())?, column(plan.route_column())?))
            });
            let Some((id, route)) = columns else {
                continue;
            };
            let named = self.config.router.timestamp_column.clone();
            let time = named.or_else(|| only_time_column(&outbox));
            let rows = database.rows_by_route(&outbox, &route.name, time.as_deref());
            let (mut count, mut first) = (0, None::<f64>);
            let mut routes = BTreeMap::<_, Vec<_>>::new();
            for found in rows.await? {
                count += found.rows;
                has_untimed |= found.oldest.is_none();
                first = first.into_iter().chain(found.oldest).reduce(f64::min);
                let value = found.route.unwrap_or_default();
                for destination in translator.destinations(relation.id, &value) {
                    routes
                        .entry(destination.topic.to_string())
                        .or_default()
                        .push(value.clone());
                }
            }
            let metrics = self.status.table(&outbox.table.name.to_string());
            metrics.has(count, first);
            metrics.cleaned_up(last);
            oldest = oldest.into_iter().chain(first).reduce(f64::min);
            let (id, route) = (id.clone(), route.name.clone());
            tables.push(Table {
                outbox,
                id,
                route,
                routes,
                metrics,
            });
        }
        // No record is older than its row.
        let oldest =
            oldest.filter(|_| !has_untimed && self.config.router.timestamp_column.is_none());
        let oldest = oldest.map(|seconds| (seconds * 1000.0) as i64 - CLOCKS_MS);
        let topics: BTreeSet<&String> = tables
            .iter()
            .flat_map(|table| table.routes.keys())
            .collect();
        for topic in topics {
            self.clean_by(&database, &tables, topic, oldest, until)
                .await?;
        }
        for table in &tables {
            table.metrics.cleaned_up(SystemTime::now());
        }
        Ok(())
    }

    /// Deletes the rows whose records this topic got before `until`.
    async fn clean_by(
        &self,
        database: &Database,
        tables: &[Table],
        topic: &str,
        oldest: Option<i64>,
        until: i64,
    ) -> Result<(), RelayError> {
        let since = self.cleaned.of(topic).or(oldest);
        let window = Window {
            since: self
                .cleaned
                .of(topic)
                .or(oldest.map(|oldest| oldest - ZONES_MS)),
            until: Some(until),
            last: None,
        };
        let (full, mut batches) = mpsc::channel(1);
        let reading = async {
            let ids = Ids {
                batch: Vec::new(),
                full,
            };
            let (ids, extent) = read(&self.kafka, topic, window, ids, Ids::see).await?;
            // Nobody takes it once a deletion has failed.
            let _ = ids.full.send(ids.batch).await;
            Ok::<_, RelayError>(extent)
        };
        // Its end closes the channel, and so ends the reading.
        let deleting = async move {
            while let Some(ids) = batches.recv().await {
                let begun = Instant::now();
                for table in tables {
                    let Some(routes) = table.routes.get(topic) else {
                        continue;
                    };
                    let deleted = database
                        .delete_events(&table.outbox, (&table.id, &ids), (&table.route, routes))
                        .await?;
                    table.metrics.deleted(deleted);
                }
                // The server has as much time for others.
                sleep(begun.elapsed()).await;
            }
            Ok::<_, SourceError>(())
        };
        let (extent, deleted) = tokio::join!(reading, deleting);
        deleted?;
        warn_of_removed(topic, extent?.as_ref(), since);
        self.cleaned.set(topic, until);
        Ok(())
    }
}

impl Ids {
    fn see(&mut self, record: &SeenRecord<'_>) -> ControlFlow<()> {
        // A dead letter delivers nothing.
        if let Some((id, false)) = event_of(record) {
            self.batch.push(String::from_utf8_lossy(&id).into_owned());
        }
        if self.batch.len() < AT_ONCE {
            return ControlFlow::Continue(());
        }
        match self.full.blocking_send(std::mem::take(&mut self.batch)) {
            Ok(()) => ControlFlow::Continue(()),
            Err(_) => ControlFlow::Break(()),
        }
    }
}

/// Rows whose records are gone stay for ever, which nobody would expect.
fn warn_of_removed(topic: &str, extent: Option<&TopicExtent>, since: Option<i64>) {
    let removed = extent
        .into_iter()
        .flat_map(|extent| extent.removed_until.values());
    let removed = removed
        .copied()
        .flatten()
        .filter(|until| *until < i64::MAX - 1)
        .max();
    if let (Some(removed), Some(since)) = (removed, since)
        && removed > since + CLOCKS_MS
    {
        tracing::warn!(
            "Topic {topic} has removed records of rows that are still in the outbox, so nothing proves that these were delivered, and they stay. Let outboxd.cleanup.after be shorter than the topic's retention; sql/cleanup.sql deletes rows by their age alone."
        );
    }
}

impl Cleaned {
    fn of(&self, topic: &str) -> Option<i64> {
        let topics = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        topics.get(topic).copied()
    }

    fn set(&self, topic: &str, until: i64) {
        let mut topics = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        topics.insert(topic.to_owned(), until);
    }
}

fn millis(time: SystemTime) -> i64 {
    let since = time.duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
}

/// What keeps rows from being deleted when their time has come, and who deletes others.
///
/// # Errors
/// When the server cannot be asked.
pub async fn look_at_cleaning(
    database: &Database,
    config: &Config,
    stream: &StreamFacts,
) -> Result<Vec<Finding>, SourceError> {
    let mut found = Vec::new();
    if config.cleanup_after.is_none() {
        return Ok(found);
    }
    let role = &config.source.user;
    for outbox in &stream.tables {
        let table = &outbox.table.name;
        let mut columns = outbox.columns.iter().map(|column| &column.column);
        let id = columns.find(|column| column.name == config.router.id_column);
        if id.is_some_and(|id| !is_unique_everywhere(id)) {
            found.push(Finding::warning(
                format!("outboxd.cleanup.after deletes no rows of {table}: their ids are no UUIDs, and another producer's record with the same id would seem to be theirs."),
                advice("delete old rows with sql/cleanup.sql, or give events a uuid"),
            ));
        }
        let facts = database.cleaning_facts(outbox, role).await?;
        if !facts.may_delete {
            found.push(Finding::warning(
                format!("Role {role} may not delete rows of {table}, as outboxd.cleanup.after asks for: they stay."),
                sql(format!(
                    "GRANT DELETE ON {} TO {};",
                    quoted(table),
                    escape_identifier(role)
                )),
            ));
        }
        if facts.jobs.is_none() {
            found.push(Finding::ok(format!(
                "Role {role} may not see the jobs of pg_cron. None of them should delete rows of {table}: SELECT * FROM cron.job shows them to an administrator."
            )));
        }
        for job in facts.jobs.into_iter().flatten() {
            found.push(Finding::warning(
                format!("Job {job} of pg_cron deletes rows of {table}, and does not know which are delivered. What is deleted cannot be sent again."),
                sql(format!("SELECT cron.unschedule({job});  -- outboxd.cleanup.after deletes delivered rows")),
            ));
        }
    }
    Ok(found)
}
