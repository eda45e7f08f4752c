//! The summary of a connector's state shown on the status page.
//!
//! The summary consists of a short label and notes that supplement the health check's reason.

#[cfg(test)]
mod tests;

use std::time::Duration;

use serde::Serialize;

use super::Runbook;
use super::gap_watch::GapWatch;
use super::health::ConnectorHealthState;
use super::metrics::TableProblem;
use super::slot_watch::SlotObservation;
use crate::model::{Cause, GapState, MAX_LISTED_NAMES, SlotView, WalStatus, format_size};

/// A short status label with its severity and notes.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub(super) struct StatusSummary {
    headline: &'static str,
    tone: StatusSeverity,
    /// Explanatory notes, as complete sentences.
    notes: Vec<String>,
    /// The label of the connector's state, which a gap, the slot or a table can displace as the
    /// headline.
    state_label: &'static str,
    /// The runbooks for the problems in the notes.
    pub(super) runbooks: Vec<&'static str>,
    /// The most urgent cause among the notes.
    #[serde(skip)]
    pub(super) cause: Option<Cause>,
}

/// The severity of a status label.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
enum StatusSeverity {
    Good,
    /// Healthy but inactive.
    Idle,
    /// Needs attention.
    Wait,
    Bad,
}

/// The inputs from which a status summary is derived.
pub(super) struct StatusInput<'s> {
    pub(super) state: &'s ConnectorHealthState,
    pub(super) is_live: bool,
    pub(super) is_ready: bool,
    /// The slot name and its latest observation, which is `None` before the first query.
    pub(super) slot: (&'s str, Option<SlotObservation<'s>>),
    /// Whether other instances are handling all polled tables.
    pub(super) is_standby: bool,
    pub(super) is_snapshot_running: bool,
    pub(super) table_problems: Vec<TableProblem>,
    pub(super) gaps: &'s GapWatch,
}

impl StatusSummary {
    pub(super) fn new(input: &StatusInput<'_>) -> Self {
        let state = select_label(input);
        let (mut label_text, mut severity) = select_gap_label(input).unwrap_or(state);
        let mut notes = gap_notes(input);
        if input.is_snapshot_running {
            notes
                .push("The table's existing rows are being sent first (snapshot.mode).".to_owned());
        }
        let mut causes = Vec::from_iter(input.gaps.worst_state().map(GapState::cause));
        for problem in input.table_problems.iter().take(MAX_LISTED_NAMES) {
            if severity == StatusSeverity::Good {
                (label_text, severity) = (problem.label, StatusSeverity::Wait);
            }
            notes.push(problem.note.clone());
            causes.push(problem.cause);
        }
        let (name, observation) = &input.slot;
        if let Some(observation) = observation {
            let is_failed = matches!(input.state, ConnectorHealthState::Failed(_));
            match observation.view {
                Some(view) if view.is_lost() => {
                    (label_text, severity) = ("slot lost", StatusSeverity::Bad);
                    causes.push(Cause::PositionLost);
                    // The failure reason already explains this in more detail.
                    if !is_failed {
                        notes.push(lost_slot_note(name, view));
                    }
                }
                None if *input.state == ConnectorHealthState::Paused => {
                    (label_text, severity) = ("slot missing", StatusSeverity::Bad);
                    causes.push(Cause::PositionLost);
                    notes.push(format!(
                        "Replication slot {name} does not exist, so the server is not retaining events for it. Run \
                         outboxd check FILE for next steps."
                    ));
                }
                Some(view) => {
                    let warning = retention_warning(name, view, input.state);
                    if severity == StatusSeverity::Good && warning.is_some() {
                        severity = StatusSeverity::Wait;
                    }
                    // A paused connector has a note even if there is no risk yet.
                    if retention_warning(name, view, &ConnectorHealthState::Streaming).is_some() {
                        causes.push(Cause::LogRetention);
                    }
                    notes.extend(warning);
                    if *input.state == ConnectorHealthState::Streaming && !view.standbys.is_empty()
                    {
                        notes.push(format!(
                            "Another outboxd is on standby and will take over if this one stops: {}.",
                            view.standbys.join(", ")
                        ));
                    }
                }
                None => {}
            }
            if observation.is_stale {
                notes.push(format!(
                    "PostgreSQL has not reported the slot's state for {}, so the slot and WAL values are stale.",
                    format_age(observation.age)
                ));
            }
        }
        let mut runbooks = Vec::new();
        for runbook in causes.iter().copied().map(Runbook::name_for) {
            if !runbooks.contains(&runbook) {
                runbooks.push(runbook);
            }
        }
        Self {
            cause: causes.into_iter().min(),
            headline: label_text,
            tone: severity,
            notes,
            state_label: state.0,
            runbooks,
        }
    }
}

/// Returns the label for an open gap or a failing check, unless the connector's state is more
/// urgent.
fn select_gap_label(input: &StatusInput<'_>) -> Option<(&'static str, StatusSeverity)> {
    let is_streaming =
        *input.state == ConnectorHealthState::Streaming && (input.is_ready || input.is_live);
    if !is_streaming && !matches!(input.state, ConnectorHealthState::Standby(_)) {
        return None;
    }
    match input.gaps.worst_state() {
        Some(GapState::Missing) => Some(("events missing", StatusSeverity::Bad)),
        Some(GapState::Unknown) => Some(("events may be missing", StatusSeverity::Bad)),
        Some(GapState::Checking) => Some(("checking a gap", StatusSeverity::Wait)),
        _ if is_streaming && input.gaps.check_failure.is_some() => {
            Some(("unchecked", StatusSeverity::Wait))
        }
        Some(GapState::Unverified) => Some(("unverified period", StatusSeverity::Wait)),
        None => None,
    }
}

fn gap_notes(input: &StatusInput<'_>) -> Vec<String> {
    let watch = input.gaps;
    let mut notes = Vec::from_iter(watch.gaps.iter().map(|gap| gap.description.clone()));
    // In the other states the check does not run, so its last result is out of date.
    let is_checking = matches!(
        input.state,
        ConnectorHealthState::Streaming
            | ConnectorHealthState::Degraded(_)
            | ConnectorHealthState::Finishing(_)
    );
    if is_checking && let Some(reason) = &watch.check_failure {
        notes.push(format!(
            "The slot, the publication and the tables cannot be checked: {}. Missing events are not detected \
             until a check succeeds.",
            reason.trim_end_matches('.')
        ));
    }
    if watch.is_stored == Some(false) {
        notes.push(
            "Gaps are not stored, because the role does not own the publication. They are lost at a restart, and \
             other replicas do not see them. outboxd check FILE prints the SQL that fixes this."
                .to_owned(),
        );
    }
    notes
}

fn select_label(input: &StatusInput<'_>) -> (&'static str, StatusSeverity) {
    match input.state {
        ConnectorHealthState::Streaming if input.is_ready && input.is_standby => {
            ("stand-by", StatusSeverity::Idle)
        }
        ConnectorHealthState::Streaming if input.is_ready => ("delivering", StatusSeverity::Good),
        ConnectorHealthState::Streaming if input.is_live => ("late", StatusSeverity::Wait),
        ConnectorHealthState::Streaming
        | ConnectorHealthState::Degraded(_)
        | ConnectorHealthState::Waiting(_)
        | ConnectorHealthState::Starting(Some(_)) => ("not delivering", StatusSeverity::Bad),
        ConnectorHealthState::Finishing(_) => ("about to stop", StatusSeverity::Wait),
        ConnectorHealthState::Starting(None) => ("starting", StatusSeverity::Wait),
        ConnectorHealthState::Standby(_) => ("stand-by", StatusSeverity::Idle),
        ConnectorHealthState::Failed(_) => ("failed", StatusSeverity::Bad),
        ConnectorHealthState::Paused => ("paused", StatusSeverity::Wait),
    }
}

fn lost_slot_note(name: &str, view: &SlotView) -> String {
    let reason = view.invalidation_reason.as_deref();
    let missing_events = view.confirmed_flush.map_or_else(String::new, |confirmed| {
        format!(" Events committed after {confirmed} may be missing.")
    });
    format!(
        "The server has invalidated replication slot {name} ({}).{missing_events} Run outboxd check FILE for next steps.",
        reason.unwrap_or("wal_status=lost")
    )
}

/// Returns a warning about the WAL retained by the slot, if it could become a problem.
fn retention_warning(name: &str, view: &SlotView, state: &ConnectorHealthState) -> Option<String> {
    let retained = format_size(view.retained_wal?);
    let prefix = format!("The server retains {retained} of WAL for replication slot {name}");
    let hint = long_transaction_hint(view);
    let is_paused = *state == ConnectorHealthState::Paused;
    let Some(limit) = view.wal_limit else {
        let status = view.wal_status;
        let exceeds_max_wal_size =
            matches!(status, Some(WalStatus::Extended | WalStatus::Unreserved));
        return match exceeds_max_wal_size {
            true => Some(format!(
                "{prefix}, which exceeds max_wal_size. No limit is set, so the server's disk may fill up.{hint}"
            )),
            false => is_paused.then(|| {
                format!(
                    "{prefix}, and will retain all new WAL until the connector is resumed. No limit is set."
                )
            }),
        };
    };
    let remaining = view
        .safe_wal_size
        .and_then(|remaining| u64::try_from(remaining).ok());
    match remaining.filter(|remaining| *remaining > 0 && view.wal_status != Some(WalStatus::Unreserved)) {
        Some(remaining) => (is_paused || remaining < limit / 4).then(|| {
            format!(
                "{prefix}. If another {} accumulates, the server will invalidate the slot (max_slot_wal_keep_size), \
                 and undelivered events will be lost.{hint}",
                format_size(remaining)
            )
        }),
        None => Some(format!(
            "{prefix}, which exceeds max_slot_wal_keep_size ({}). The slot will be invalidated at an upcoming \
             checkpoint, and undelivered events will be lost.{hint}",
            format_size(limit)
        )),
    }
}

/// Returns a hint about long-running transactions if most of the retained WAL is confirmed.
fn long_transaction_hint(view: &SlotView) -> &'static str {
    let (Some(retained), Some(lag)) = (view.retained_wal, view.confirmed_lag) else {
        return "";
    };
    match lag < retained / 2 {
        true => {
            " Most of this WAL has already been processed. If it is not released, look for a long-running transaction: \
             SELECT pid, xact_start, query FROM pg_stat_activity WHERE xact_start IS NOT NULL ORDER BY xact_start"
        }
        false => "",
    }
}

fn format_age(age: Duration) -> String {
    match age.as_secs() {
        seconds @ ..60 => format!("{seconds} s"),
        seconds @ 60..7200 => format!("{} min", seconds / 60),
        seconds => format!("{} h", seconds / 3600),
    }
}
