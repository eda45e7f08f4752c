//! Scans an outbox table for its topics, size and oldest row, as rarely as possible.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{CleanupTask, unix_millis};
use crate::clock;
use crate::model::{Column, Relation, TypeOid};
use crate::ops::TableMetrics;
use crate::relay::audit::{CLOCK_SKEW_MS, TIME_ZONE_MS};
use crate::relay::error::Failure;
use crate::source::postgres::SlotSession;
use crate::source::table::OutboxFacts;
use crate::translate::EventTranslator;

/// The interval between surveys while the delivered topics reveal every new topic.
const SURVEY_INTERVAL: Duration = Duration::from_secs(24 * 3600);
/// The interval between surveys once the list of delivered topics is full.
const FULL_LIST_SURVEY_INTERVAL: Duration = Duration::from_secs(3600);
/// The length at which the list of delivered topics stops growing.
const MAX_DELIVERED_TOPICS: usize = 1000;
/// The size up to which a table is surveyed in every run.
const SMALL_TABLE_BYTES: i64 = 128 * 1024;

/// The result of scanning a table. Times are milliseconds since the Unix epoch.
#[derive(Debug, Clone, Default)]
pub(super) struct CleanupSurvey {
    started_at: i64,
    /// The topics that the rows route to, each with the creation time of its oldest row, if known.
    pub(super) topics: BTreeMap<String, Option<i64>>,
    /// Whether those times are from a column with a time zone.
    has_time_zone: bool,
    /// Whether the survey followed deletions, so that it does not count a backlog of old rows.
    is_settled: bool,
}

/// An outbox table being cleaned up.
pub(super) struct CleanupTable {
    pub(super) outbox: OutboxFacts,
    pub(super) id_column: Column,
    route: Route,
    pub(super) survey: CleanupSurvey,
    pub(super) metrics: TableMetrics,
    /// Whether this run has deleted rows.
    pub(super) has_deletions: bool,
}

/// What determines the topics of a table's rows.
enum Route {
    /// The router's column, whose name is empty if the topic is fixed.
    Column(String),
    /// The one topic of an unrouted table.
    Topic(String),
    /// A transform, so that only delivery reveals the topics.
    Transform,
}

impl CleanupTable {
    /// Returns whether the survey has the topic of every row that was delivered before `time`.
    pub(super) fn has_all_topics(&self, time: i64) -> bool {
        self.survey.covers(time) && !matches!(self.route, Route::Transform)
    }
}

/// The surveys of one cleanup run.
pub(super) struct CleanupSurveyor<'a> {
    task: &'a CleanupTask,
    database: &'a dyn SlotSession,
    interval: Duration,
}

impl CleanupSurvey {
    /// Returns whether the survey saw every remaining row that was delivered before `time`.
    pub(super) fn covers(&self, time: i64) -> bool {
        self.started_at >= time
    }
}

impl<'a> CleanupSurveyor<'a> {
    pub(super) fn new(
        task: &'a CleanupTask,
        database: &'a dyn SlotSession,
        topic_count: usize,
    ) -> Self {
        let interval = match topic_count < MAX_DELIVERED_TOPICS {
            true => SURVEY_INTERVAL,
            false => FULL_LIST_SURVEY_INTERVAL,
        };
        Self {
            task,
            database,
            interval,
        }
    }

    /// Registers the outbox tables with the translator, and surveys those that are due.
    pub(super) async fn load_tables(
        &self,
        translator: &mut EventTranslator,
    ) -> Result<Vec<CleanupTable>, Failure> {
        let stream = self.database.stream_facts(&self.task.config.source).await?;
        let sizes = self.database.table_sizes(&stream.tables).await?;
        let due_before = unix_millis(clock::wall_time() - self.interval);
        let mut tables = Vec::new();
        for (outbox, size) in stream.tables.into_iter().zip(sizes) {
            if !self
                .task
                .config
                .source
                .tables
                .allows_cleanup(&outbox.table.name)
            {
                continue;
            }

            let relation = outbox.relation();
            translator.register_relation(&relation, &outbox.facts)?;
            let Some((id_column, route)) = find_columns(translator, &relation) else {
                continue;
            };
            let survey = self.task.progress.surveys().get(&relation.id).cloned();
            let mut table = CleanupTable {
                metrics: self
                    .task
                    .status
                    .table_metrics(&outbox.table.name.to_string()),
                outbox,
                id_column,
                route,
                survey: survey.unwrap_or_default(),
                has_deletions: false,
            };
            if size <= SMALL_TABLE_BYTES || !table.survey.covers(due_before) {
                self.survey(translator, &mut table).await?;
            }
            tables.push(table);
        }
        Ok(tables)
    }

    /// Repeats a survey once after the first deletions that follow it. Otherwise the metrics would
    /// report a deleted backlog until the next survey.
    pub(super) async fn settle(
        &self,
        translator: &mut EventTranslator,
        table: &mut CleanupTable,
    ) -> Result<(), Failure> {
        if table.has_deletions && !table.survey.is_settled {
            self.survey(translator, table).await?;
        }
        Ok(())
    }

    async fn survey(
        &self,
        translator: &mut EventTranslator,
        table: &mut CleanupTable,
    ) -> Result<(), Failure> {
        let (outbox, id) = (&table.outbox, table.outbox.table.id);
        let event_time = self.task.config.router.timestamp_column.clone();
        let is_creation_time = event_time.is_none();
        let time_column = event_time.or_else(|| outbox.sole_timestamp_column());
        let started_at = unix_millis(clock::wall_time());
        let route_column = match &table.route {
            Route::Column(name) => name.as_str(),
            Route::Topic(_) | Route::Transform => "",
        };
        let groups = self
            .database
            .rows_by_route(outbox, route_column, time_column.as_deref())
            .await?;
        let mut topics = BTreeMap::new();
        for group in &groups {
            let oldest = group.oldest.map(|seconds| (seconds * 1000.0) as i64);
            // A time in the future, such as an expiry, is not a creation time.
            let oldest = oldest.filter(|at| is_creation_time && *at <= started_at + TIME_ZONE_MS);
            let route = group.route.as_deref().unwrap_or_default();
            let destinations = match &table.route {
                Route::Column(_) => Vec::from_iter(
                    translator
                        .destinations(id, route)
                        .iter()
                        .map(|topic| topic.to_string()),
                ),
                Route::Topic(topic) => vec![topic.clone()],
                Route::Transform => Vec::new(),
            };
            for topic in destinations {
                let known = topics.entry(topic).or_insert(oldest);
                *known = oldest.min(*known);
            }
        }
        let oldest = groups.iter().filter_map(|group| group.oldest);
        let rows = groups.iter().map(|group| group.rows).sum();
        table.metrics.set_size(rows, oldest.reduce(f64::min));
        let has_time_zone = outbox.relation().columns.iter().any(|column| {
            Some(&column.name) == time_column.as_ref() && column.type_oid == TypeOid::TIMESTAMPTZ
        });
        table.survey = CleanupSurvey {
            started_at,
            topics,
            has_time_zone,
            is_settled: table.has_deletions,
        };
        let survey = table.survey.clone();
        self.task.progress.surveys().insert(id, survey);
        Ok(())
    }
}

/// Returns a table's id column and route, or `None` if it is no outbox.
fn find_columns(translator: &EventTranslator, relation: &Relation) -> Option<(Column, Route)> {
    if let Some(plan) = translator.plan(relation.id) {
        let id = relation.columns.get(plan.id_column())?;
        return Some((id.clone(), Route::Column(plan.route_name().to_owned())));
    }

    let id = Column {
        name: translator.key_id_column(relation)?,
        type_oid: TypeOid::TEXT,
        type_modifier: -1,
        is_key: true,
    };
    let topic = translator.layout(relation.id)?.topic;
    Some((id, topic.map_or(Route::Transform, Route::Topic)))
}

/// Returns the earliest time of a surveyed row's record, or `None` if any row's age is unknown. A record
/// is never older than its row.
pub(super) fn oldest_record(tables: &[CleanupTable]) -> Option<i64> {
    let times = tables.iter().flat_map(|CleanupTable { survey, .. }| {
        let margin = CLOCK_SKEW_MS
            + if survey.has_time_zone {
                0
            } else {
                TIME_ZONE_MS
            };
        let times = survey.topics.values();
        times.map(move |time| time.map(|time| time.saturating_sub(margin)))
    });
    times.min().flatten()
}

/// Returns the creation time of the oldest surveyed row that routes to a topic, or `None` if any such
/// row's age is unknown.
pub(super) fn oldest_row_of_topic(tables: &[CleanupTable], topic: &str) -> Option<i64> {
    let times = tables.iter().map(|table| table.survey.topics.get(topic));
    times.flatten().copied().min().flatten()
}
