//! A connector's verdict: all of its problems, most urgent first.
//!
//! The log, the probes, the page, the metrics and, through `/overview`, the commands all show this
//! one list, so they cannot disagree on a cause or its severity.

mod history;
mod risks;
mod slot;
mod tokens;

use std::collections::BTreeMap;
use std::time::{Duration, Instant, UNIX_EPOCH};

use serde::{Deserialize, Serialize};

use super::{BlockerView, ConnectorStatus, Registration, Runbook, open_files};
use crate::clock;
use crate::model::{Cause, MAX_LISTED_NAMES, Problem, ProblemSeverity};
use history::ProblemHistory;
pub(super) use slot::describe_retention;
use tokens::TokenWatch;

/// The time after which a start without a snapshot is no longer expected to complete by itself.
const START_TIMEOUT: Duration = Duration::from_secs(120);

/// The time after which the effect of a rollout, such as a missing table, is more likely a mistake.
const ROLLOUT_TIMEOUT: Duration = Duration::from_secs(600);

/// The problems of a connector at one time.
#[derive(Debug)]
pub(super) struct Verdict {
    /// The reason why the connector is not ready.
    pub(super) stoppage: Option<Problem>,
    /// The problems that do not affect readiness, in order of precedence.
    pub(super) others: Vec<Problem>,
    pub(super) blockers: Vec<BlockerView>,
}

/// What a verdict needs beyond the connector's health and measurements.
#[derive(Debug, Default)]
pub(super) struct VerdictState {
    /// The details of the problems that last until their reporter withdraws them.
    standing: BTreeMap<Cause, Vec<String>>,
    /// The oldest of the polled rows that are rejected or dead. The tables' problems only count them.
    blocking_rows: Vec<Problem>,
    awaited_table: RolloutProblem,
    replica_difference: RolloutProblem,
    /// The reason why the database server receives no events.
    standstill: Option<Problem>,
    /// The problem of a process that is at its limit of open files.
    pub(super) file_shortage: Option<Problem>,
    pub(super) tokens: TokenWatch,
    history: ProblemHistory,
}

/// A problem as the HTTP API shows it. The names are text, because a command may read them from a
/// later release.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ProblemView {
    pub(crate) cause: String,
    pub(crate) severity: ProblemSeverity,
    /// The name of the relevant page under `/runbooks`.
    pub(crate) runbook: String,
    /// The time at which the cause was first observed, in Unix seconds.
    pub(crate) since: u64,
    pub(crate) detail: String,
    /// Whether the list of blockers describes the same problem.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_blocker: bool,
}

impl From<&Problem> for ProblemView {
    fn from(problem: &Problem) -> Self {
        let since = problem.since.duration_since(UNIX_EPOCH);
        Self {
            cause: problem.cause.name().to_owned(),
            severity: problem.cause.severity(),
            runbook: Runbook::name_for(problem.cause).to_owned(),
            since: since.unwrap_or_default().as_secs(),
            detail: problem.detail.clone(),
            has_blocker: problem.blocker.is_some(),
        }
    }
}

impl Verdict {
    /// Returns the problems by falling severity. Stopped delivery leads those of its severity.
    pub(super) fn problems(&self) -> Vec<&Problem> {
        let mut problems = Vec::from_iter(self.stoppage.iter().chain(&self.others));
        problems.sort_by_key(|problem| std::cmp::Reverse(problem.cause.severity()));
        problems
    }

    pub(super) fn most_urgent(&self) -> Option<&Problem> {
        self.problems().first().copied()
    }

    pub(super) fn views(&self) -> Vec<ProblemView> {
        self.problems().into_iter().map(Into::into).collect()
    }
}

/// The start and the detail of a condition that is normal during a rollout, if it holds.
#[derive(Debug, Default)]
struct RolloutProblem(Option<(Instant, String)>);

impl RolloutProblem {
    /// Replaces the detail, and keeps the start.
    fn set(&mut self, detail: Option<String>) {
        let since = self.0.take().map_or_else(clock::now, |(since, _)| since);
        self.0 = detail.map(|detail| (since, detail));
    }

    fn to_problem(&self, early: Cause, lasting: Cause, now: Instant) -> Option<Problem> {
        let (since, detail) = self.0.as_ref()?;
        let age = now.saturating_duration_since(*since);
        let cause = if age < ROLLOUT_TIMEOUT {
            early
        } else {
            lasting
        };
        Some(Problem::new(cause, detail).backdate(age))
    }
}

impl VerdictState {
    fn rollout_problems(&self, now: Instant) -> [Option<Problem>; 2] {
        let table = &self.awaited_table;
        let replicas = &self.replica_difference;
        [
            table.to_problem(Cause::TableAwaited, Cause::TableMissing, now),
            replicas.to_problem(Cause::ReplicasDiffer, Cause::ReplicasConflict, now),
        ]
    }
}

impl ConnectorStatus {
    /// Replaces the problems with this cause that do not affect readiness.
    pub(crate) fn set_standing_problems(&self, cause: Cause, details: Vec<String>) {
        self.verdict_state().standing.insert(cause, details);
    }

    pub(crate) fn set_blocking_rows(&self, rows: Vec<Problem>) {
        self.verdict_state().blocking_rows = rows;
    }

    /// Reports why the connector has no outbox yet, or `None` once it has one. The problem pages
    /// after ten minutes, even if its detail has changed. Readiness is not affected.
    pub(crate) fn set_awaited_table(&self, detail: Option<String>) {
        self.verdict_state().awaited_table.set(detail);
    }

    /// Like [`Self::set_awaited_table`], for another live instance that would send different things.
    pub(crate) fn set_replica_difference(&self, detail: Option<String>) {
        self.verdict_state().replica_difference.set(detail);
    }

    /// Reports why the database server receives no events, or `None` if it does.
    pub(crate) fn set_standstill(&self, problem: Option<Problem>) {
        self.verdict_state().standstill = problem;
    }

    /// Returns the problem for which Kafka Connect's API shows the task as `FAILED`, if any.
    pub(crate) fn task_failure(&self) -> Option<Problem> {
        let Verdict {
            stoppage, others, ..
        } = self.verdict(clock::now());
        let mut problems = stoppage.into_iter().chain(others);
        problems.find(|problem| problem.cause.needs_intervention() || self.has_failed())
    }

    pub(super) fn verdict(&self, now: Instant) -> Verdict {
        let _spelling = self.enter_spelling();
        let mut others = self.measured_problems(now);
        let mut stoppage = self.stoppage(now);
        let mut state = self.verdict_state();
        if let (Some(symptom), Some(shortage)) = (&mut stoppage, &state.file_shortage)
            && open_files::can_cause(symptom.cause)
        {
            symptom.clone_from(shortage);
        }
        others.extend(state.tokens.problems());
        others.extend(state.rollout_problems(now).into_iter().flatten());
        others.extend(state.standstill.clone());
        for (cause, details) in &state.standing {
            let details = details.iter().take(MAX_LISTED_NAMES);
            others.extend(details.map(|detail| Problem::new(*cause, detail)));
        }
        others.sort_by_key(|problem| problem.cause);
        state.history.date(stoppage.iter_mut().chain(&mut others));

        let blockers = BlockerView::list(state.blocking_rows.iter().chain(&stoppage));
        Verdict {
            stoppage,
            others,
            blockers,
        }
    }

    /// Logs the problems that have lasted, at a low rate. Each was first logged where it arose,
    /// except lateness, which is found here. Also logs the progress through a backlog.
    pub(super) fn log_lasting_problems(&self, now: Instant) {
        // Use the error level so that no log filter disables the span.
        let _span = tracing::error_span!("relay", connector = %self.name()).entered();
        self.track_delay(now);
        if let Some(line) = self.track_catch_up(now) {
            tracing::info!("{line}");
        }

        let verdict = self.verdict(now);
        self.verdict_state().history.remind(&verdict, now);
    }

    fn stoppage(&self, now: Instant) -> Option<Problem> {
        // The rows of a new outbox are sent while the connector is otherwise ready.
        let Err(mut problem) = self.health().check_ready(now) else {
            return self.snapshot_stall(now);
        };
        if problem.cause == Cause::Starting
            && let Some(cause) = self
                .error_before_start()
                .or_else(|| self.snapshot_stall(now))
        {
            return Some(cause);
        }

        let age = clock::wall_time().duration_since(problem.since);
        if problem.cause == Cause::Starting
            && !self.counters().is_snapshot_running()
            && age.is_ok_and(|age| age > START_TIMEOUT)
        {
            problem.cause = Cause::StartBlocked;
            problem.detail =
                "the start has not completed; the log says what it is waiting for, and \
                              `outboxd check FILE` tests the database and the broker"
                    .to_owned();
        }
        Some(problem)
    }

    /// Returns the error from which a connector that starts again has yet to recover.
    fn error_before_start(&self) -> Option<Problem> {
        let progress = self.progress();
        if self.counters().is_snapshot_running() {
            progress.recurring_error()
        } else {
            progress.unresolved()
        }
    }

    /// Returns the problems that follow from what the connector has measured in its source.
    fn measured_problems(&self, now: Instant) -> Vec<Problem> {
        let state = self.health().state();
        let mut problems = self.gap_watch().problems(&state);
        // A registered connector can be paused before its first start, which creates the slot.
        let may_be_new = matches!(self.registration(), Some(Registration::Stored { .. }));
        if let Some(observation) = self.slot_watch().last(now)
            && (observation.has_existed || !may_be_new)
        {
            let name = observation.holding_slot.unwrap_or(&self.info().slot);
            problems.extend(slot::problem(name, observation.view, &state));
        }
        if let Some((name, view)) = &self.slot_watch().recovery_slot {
            problems.extend(slot::problem(name, Some(view), &state));
        }
        problems.extend(self.capture_view().into_iter().flat_map(risks::of_capture));
        problems.extend(self.binlog_view().and_then(risks::of_binlog));
        problems.extend(self.lateness(now));
        let tables = self.tables();
        problems.extend(risks::of_tables(&tables));
        problems.extend(risks::cause_of_lateness(
            &tables,
            &self.verdict_state().blocking_rows,
        ));
        problems
    }
}
