//! Per-connector responses of the health, report and overview endpoints.

use std::collections::BTreeMap;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use serde::Serialize;

use super::SnapshotProgress;
use super::health::ConnectorHealthState;
use super::interruptions::InterruptionSummary;
use super::metrics::TableBacklog;
use super::recent_errors::RecentError;
use super::slot_watch::SlotObservation;
use super::status_summary::StatusSummary;
use super::trend::Point;
use super::verdict::{ProblemView, Verdict};
use super::{BlockerView, ConnectorStatus, Runbook};
use crate::clock;
use crate::model::{
    BacklogTrend, CaptureView, Cause, ClientStatistics, GapState, GapView, Problem,
};

/// Maximum number of topics listed in an overview.
const MAX_TOPICS: usize = 20;

/// A connector's entry in a health response.
#[derive(Debug, Serialize)]
pub(super) struct ConnectorState {
    pub(super) connector: String,
    state: &'static str,
    pub(super) ok: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) reason: Option<String>,
    #[serde(flatten)]
    cause: Option<CauseView>,
}

/// A cause and what follows from it.
#[derive(Debug, Clone, Copy, Serialize)]
struct CauseView {
    /// The name of the relevant page under `/runbooks`.
    runbook: &'static str,
    cause: &'static str,
    severity: &'static str,
}

impl From<Cause> for CauseView {
    fn from(cause: Cause) -> Self {
        Self {
            runbook: Runbook::name_for(cause),
            cause: cause.name(),
            severity: cause.severity().name(),
        }
    }
}

/// A connector's recent errors and interruptions.
#[derive(Debug, Serialize)]
pub(super) struct ConnectorHistory {
    #[serde(flatten)]
    connector: ConnectorState,
    #[serde(flatten)]
    headline: StatusSummary,
    /// All problems, most urgent first.
    problems: Vec<ProblemView>,
    /// Recent interruptions, newest first.
    interruptions: Vec<InterruptionSummary>,
    /// Recent errors, oldest first.
    errors: Vec<RecentError>,
    /// The latest Kafka client statistics.
    client: Option<ClientStatistics>,
}

/// The data shown for one connector on the status page.
#[derive(Debug, Serialize)]
pub(super) struct Overview {
    #[serde(flatten)]
    connector: ConnectorState,
    #[serde(flatten)]
    headline: StatusSummary,
    /// All problems, most urgent first.
    problems: Vec<ProblemView>,
    blockers: Vec<BlockerView>,
    /// The heading of each runbook that is named above.
    runbook_titles: BTreeMap<&'static str, &'static str>,
    /// The time at which the current state was entered, in Unix seconds.
    since: u64,
    /// The time at which the cause was first observed, in Unix seconds.
    cause_since: Option<u64>,
    /// The HTTP address of another replica that runs the connector.
    #[serde(skip_serializing_if = "Option::is_none")]
    other_replica: Option<String>,
    /// Human-readable description of the source.
    source: String,
    target: String,
    slot_name: String,
    /// Null until the slot has been queried, or if it does not exist.
    slot: Option<SlotOverview>,
    slot_missing: bool,
    /// The open gaps in the stream. An unverified period is only a note.
    gaps: Vec<GapView>,
    /// Whether gaps survive a restart; null until they have been read, and for polled tables.
    gaps_stored: Option<bool>,
    /// The polled tables. A polling connector has no slot.
    tables: Vec<TableOverview>,
    /// CDC progress; null for other sources, or if the database is not responding.
    capture: Option<CaptureView>,
    /// Null for other sources, on a standby, or if the database is not responding.
    binlog: Option<BinlogOverview>,
    /// The age of the oldest undelivered event; null if unknown.
    delay_seconds: Option<f64>,
    /// Null if unknown, or if the delay is short.
    backlog_trend: Option<BacklogTrend>,
    snapshot_running: bool,
    /// Null unless existing rows are being sent, also those of a new outbox.
    snapshot: Option<SnapshotProgress>,
    events: u64,
    topics: Vec<TopicOverview>,
    further_topics: usize,
    seconds_since_last_event: Option<f64>,
    in_flight_events: usize,
    in_flight_bytes: usize,
    in_flight_events_limit: usize,
    oldest_unacknowledged_seconds: f64,
    confirmed_lsn: Option<String>,
    last_error: Option<RecentError>,
    /// Recent interruptions, newest first.
    interruptions: Vec<InterruptionSummary>,
    trend: Vec<Point>,
}

#[derive(Debug, Serialize)]
struct TableOverview {
    table: String,
    #[serde(flatten)]
    waiting: TableBacklog,
    /// Null until the rows have been counted.
    seen_seconds_ago: Option<f64>,
}

/// The values of the metrics with the same names.
#[derive(Debug, Serialize)]
struct BinlogOverview {
    lag_seconds: u64,
    retention_seconds: Option<u64>,
    headroom_seconds: Option<u64>,
}

#[derive(Debug, Serialize)]
struct TopicOverview {
    topic: String,
    events: u64,
}

/// The last observed state of the slot. Unknown values are null.
#[derive(Debug, Serialize)]
struct SlotOverview {
    seen_seconds_ago: f64,
    /// Whether the values are stale because the server has stopped responding.
    is_old: bool,
    active: bool,
    wal_status: Option<&'static str>,
    invalidation_reason: Option<String>,
    retained_wal_bytes: Option<u64>,
    confirmed_lag_bytes: Option<u64>,
    safe_wal_bytes: Option<i64>,
    /// Null if there is no limit.
    wal_limit_bytes: Option<u64>,
    /// Human-readable description of the slot's consumer.
    read_by: Option<String>,
    standbys: Vec<String>,
    confirmed_lsn: Option<String>,
    restart_lsn: Option<String>,
}

impl ConnectorStatus {
    /// Checks that the relay loop is running.
    pub(super) fn live(&self, now: Instant) -> ConnectorState {
        self.state(self.health().check_live(now))
    }

    /// Checks that the connector is delivering.
    pub(super) fn ready(&self, now: Instant) -> ConnectorState {
        self.readiness_of(&self.verdict(now))
    }

    /// Names the most urgent cause, even if it does not affect readiness.
    fn readiness_of(&self, verdict: &Verdict) -> ConnectorState {
        ConnectorState {
            cause: verdict.most_urgent().map(|problem| problem.cause.into()),
            ..self.state(verdict.stoppage.clone().map_or(Ok(()), Err))
        }
    }

    /// Checks that the connector is delivering or is on standby.
    pub(super) fn ready_or_standby(&self, now: Instant) -> ConnectorState {
        let health = self.health();
        match health.state() {
            ConnectorHealthState::Standby(_) => self.live(now),
            _ => self.ready(now),
        }
    }

    /// Checks that the connector is delivering, or is on standby and has reached its brokers. A pause counts
    /// too, because a new replica starts paused, and a rollout would never finish.
    pub(super) fn ready_to_take_over(&self, now: Instant) -> ConnectorState {
        let problem = self.health().standby_problem().clone();
        match (self.health().state(), problem) {
            (ConnectorHealthState::Standby(_), Some(problem)) => {
                let detail = format!("on standby, but unable to deliver: {problem}");
                self.state(Err(Runbook::refer(Problem { detail, ..problem })))
            }
            (ConnectorHealthState::Paused, _) => self.live(now),
            _ => self.ready_or_standby(now),
        }
    }

    fn state(&self, result: Result<(), Problem>) -> ConnectorState {
        let problem = result.err();
        ConnectorState {
            connector: self.info().name.clone(),
            state: self.health().state().name(),
            ok: problem.is_none(),
            cause: problem.as_ref().map(|problem| problem.cause.into()),
            reason: problem.map(|problem| problem.detail),
        }
    }

    pub(super) fn history(&self, now: Instant) -> ConnectorHistory {
        self.update_interruptions(now);
        let verdict = self.verdict(now);
        ConnectorHistory {
            connector: self.readiness_of(&verdict),
            headline: self.status_summary(&verdict, now),
            problems: verdict.views(),
            interruptions: self.interruptions().all(),
            errors: self.recent_errors().all(),
            client: self.client_statistics(),
        }
    }

    pub(super) fn overview(&self, now: Instant, other_replica: Option<String>) -> Overview {
        let info = self.info();
        let (in_flight_events, in_flight_bytes) = self.counters().unacknowledged();
        let mut topics = self.events_by_topic();
        let further_topics = topics.len().saturating_sub(MAX_TOPICS);
        topics.truncate(MAX_TOPICS);
        let (slot, slot_missing) = match self.slot_watch().last(now) {
            None => (None, false),
            Some(observation) => (
                SlotOverview::from_observation(&observation),
                observation.view.is_none(),
            ),
        };
        self.update_interruptions(now);
        let oldest = self.health().oldest_age(now);
        let delay = self.oldest_event(now).delay();
        let holding_slot = self.slot_watch().holding_slot.clone();
        let watch = self.gap_watch().clone();
        let verdict = self.verdict(now);
        let connector = self.readiness_of(&verdict);
        let mut headline = self.status_summary(&verdict, now);
        if let Some(address) = &other_replica
            && self.is_on_standby()
        {
            headline.name_active_replica(address);
        }
        let runbook = connector.cause.map(|cause| cause.runbook);
        let runbook_titles = (runbook.iter().chain(&headline.runbooks))
            .filter_map(|name| Some((*name, Runbook::find(Some(name))?.title())))
            .collect();
        Overview {
            cause_since: verdict.most_urgent().map(|it| unix_seconds(it.since)),
            problems: verdict.views(),
            blockers: verdict.blockers,
            connector,
            headline,
            runbook_titles,
            since: unix_seconds(self.current_state_since()),
            other_replica,
            source: info.source.clone(),
            target: info.target.clone(),
            slot_name: holding_slot.unwrap_or_else(|| info.slot.clone()),
            slot,
            slot_missing,
            gaps: watch
                .gaps
                .into_iter()
                .filter(|gap| gap.state != GapState::Unverified)
                .collect(),
            gaps_stored: watch.is_stored,
            tables: self
                .tables()
                .into_iter()
                .map(|(table, backlog)| TableOverview {
                    table,
                    waiting: backlog,
                    seen_seconds_ago: backlog
                        .seen
                        .map(|counted_at| now.saturating_duration_since(counted_at).as_secs_f64()),
                })
                .collect(),
            capture: self.capture_view(),
            binlog: self.binlog_view().map(|view| BinlogOverview {
                lag_seconds: view.lag,
                retention_seconds: view.retention,
                headroom_seconds: view.headroom(),
            }),
            delay_seconds: delay.as_ref().map(Duration::as_secs_f64),
            backlog_trend: self.backlog_trend(),
            snapshot_running: self.counters().is_snapshot_running(),
            snapshot: self.snapshot_progress(),
            events: self.counters().events(),
            topics: topics
                .into_iter()
                .map(|(topic, events)| TopicOverview { topic, events })
                .collect(),
            further_topics,
            seconds_since_last_event: self
                .counters()
                .since_last_event(clock::wall_time())
                .as_ref()
                .map(Duration::as_secs_f64),
            in_flight_events,
            in_flight_bytes,
            in_flight_events_limit: self
                .published_limits()
                .map_or(info.max_events, |(events, _)| events),
            oldest_unacknowledged_seconds: oldest.unwrap_or_default().as_secs_f64(),
            confirmed_lsn: self.counters().confirmed().map(|lsn| lsn.to_string()),
            last_error: self.recent_errors().all().pop(),
            interruptions: self.interruptions().all(),
            trend: self.trend().points(),
        }
    }
}

impl SlotOverview {
    fn from_observation(observation: &SlotObservation<'_>) -> Option<Self> {
        let view = observation.view?;
        Some(Self {
            seen_seconds_ago: observation.age.as_secs_f64(),
            is_old: observation.is_stale,
            active: view.active,
            wal_status: view.wal_status.map(|status| status.as_str()),
            invalidation_reason: view.invalidation_reason.clone(),
            retained_wal_bytes: view.retained_wal,
            confirmed_lag_bytes: view.confirmed_lag,
            safe_wal_bytes: view.safe_wal_size,
            wal_limit_bytes: view.wal_limit,
            read_by: view.reader.clone(),
            standbys: view.standbys.clone(),
            confirmed_lsn: view.confirmed_flush.map(|lsn| lsn.to_string()),
            restart_lsn: view.restart.map(|lsn| lsn.to_string()),
        })
    }
}

pub(super) fn unix_seconds(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH)
        .unwrap_or_default()
        .as_secs()
}
