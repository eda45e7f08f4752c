//! A connector's verdict as the status page shows it: a short label, a colour and notes.

#[cfg(test)]
mod tests;

use std::time::Instant;

use serde::Serialize;

use super::health::ConnectorHealthState;
use super::verdict::{Verdict, describe_retention};
use super::{ConnectorStatus, Runbook};
use crate::model::{Cause, GapState, Problem, ProblemSeverity, ReplicaAddress, format_age};

/// A short status label with its colour and notes.
#[derive(Debug, Serialize)]
pub(super) struct StatusSummary {
    headline: &'static str,
    tone: Tone,
    /// Complete sentences that supplement the health check's reason.
    notes: Vec<String>,
    /// The label of the connector's state, which another problem can displace as the headline.
    state_label: &'static str,
    /// The runbooks for the problems in the notes.
    pub(super) runbooks: Vec<&'static str>,
}

impl StatusSummary {
    pub(super) fn name_active_replica(&mut self, address: &str) {
        let parsed = ReplicaAddress::parse(address.as_bytes());
        let place = match parsed {
            Some(address) if address.is_loopback() => " on its own host",
            _ => "",
        };
        let note = format!("The active replica answers at {address}{place}.");
        self.notes.insert(0, note);
    }
}

/// The colour of a status label.
#[derive(Debug, Clone, Copy, Serialize)]
#[serde(rename_all = "lowercase")]
enum Tone {
    Good,
    /// Healthy but inactive.
    Idle,
    /// Needs attention, or is still starting.
    Wait,
    Bad,
}

impl Tone {
    fn of(cause: Cause) -> Self {
        match cause.severity() {
            ProblemSeverity::Page => Self::Bad,
            _ if cause == Cause::Standby => Self::Idle,
            ProblemSeverity::Warn | ProblemSeverity::Info => Self::Wait,
        }
    }
}

impl ConnectorStatus {
    pub(super) fn status_summary(&self, verdict: &Verdict, now: Instant) -> StatusSummary {
        let state = self.health().state();
        let state_label = label_state(&state, verdict, self.is_snapshot_stalled(now));
        let cause = verdict.most_urgent().map(|problem| problem.cause);
        let stoppage = verdict.stoppage.as_ref().map(|problem| problem.cause);
        let has_lost_slot = verdict
            .others
            .iter()
            .any(|it| it.cause == Cause::PositionLost);
        let headline = match cause {
            _ if has_lost_slot && self.slot_watch().view().is_some() => Some("slot lost"),
            _ if has_lost_slot => Some("slot missing"),
            Some(cause) if Some(cause) != stoppage => self.label_problem(cause),
            _ => None,
        };
        // The health check's reason already explains its cause in more detail.
        let noted = verdict
            .others
            .iter()
            .filter(|it| Some(it.cause) != stoppage);
        let (mut notes, mut runbooks) = (Vec::new(), Vec::new());
        for problem in noted {
            notes.push(problem.detail.clone());
            let runbook = Runbook::name_for(problem.cause);
            if !runbooks.contains(&runbook) {
                runbooks.push(runbook);
            }
        }
        notes.extend(self.remarks(&state, verdict, now));
        StatusSummary {
            headline: headline.unwrap_or(state_label),
            tone: cause.map_or(Tone::Good, Tone::of),
            notes,
            state_label,
            runbooks,
        }
    }

    /// Returns the label of a problem that does not affect readiness.
    fn label_problem(&self, cause: Cause) -> Option<&'static str> {
        Some(match cause {
            Cause::GapOpen | Cause::GapUnverified => match self.gap_watch().worst_state()? {
                GapState::Missing => "events missing",
                GapState::Unknown => "events may be missing",
                GapState::Checking => "checking a gap",
                GapState::Unverified => "unverified period",
            },
            Cause::LogRetention | Cause::LogGrowing => "retaining WAL",
            Cause::CaptureStopped => "capture stopped",
            Cause::ChangesExpiring
            | Cause::BinlogExpiring
            | Cause::EventsLate
            | Cause::RowsLate => "late",
            Cause::TokenExpiring => "token expiring",
            Cause::RowsDead => "dead rows",
            Cause::RowsRejected => "rows rejected",
            Cause::RowsStranded => "stranded rows",
            Cause::DefaultMark => "default mark",
            Cause::TableAwaited => "waiting for its table",
            Cause::TableMissing => "table missing",
            Cause::TableUnlisted | Cause::RowsUnlisted => "unlisted table",
            Cause::HoldingSlotLeft => "events may be missing",
            Cause::PrimaryMoved | Cause::ServerReadOnly => "not on the primary",
            Cause::ReplicasConflict | Cause::ReplicasDiffer => "replicas differ",
            Cause::SlotAbandoned => "abandoned slot",
            Cause::StateExpired => "position can expire",
            Cause::StateNotStored => "gaps not stored",
            Cause::TableAtRisk => "table at risk",
            Cause::CheckFailing => "unchecked",
            _ => return None,
        })
    }

    /// Returns what is worth knowing, but is no problem.
    fn remarks(
        &self,
        state: &ConnectorHealthState,
        verdict: &Verdict,
        now: Instant,
    ) -> Vec<String> {
        let mut remarks = Vec::new();
        if self.gap_watch().is_stored == Some(false) {
            remarks.push(
                "Gaps are not stored, so they are lost at a restart, and other replicas do not see them. outboxd \
                 check FILE prints the reason and the fix."
                    .to_owned(),
            );
        }
        if let Some(progress) = self.snapshot_progress() {
            remarks.push(format!("Existing rows are being sent first: {progress}."));
        } else if self.counters().is_snapshot_running() {
            remarks
                .push("The table's existing rows are being sent first (snapshot.mode).".to_owned());
        }
        let watch = self.slot_watch();
        let Some(observation) = watch.last(now) else {
            return remarks;
        };
        if let Some(view) = observation.view.filter(|view| !view.is_lost()) {
            let is_noted =
                |it: &Problem| matches!(it.cause, Cause::LogRetention | Cause::LogGrowing);
            if *state == ConnectorHealthState::Paused && !verdict.others.iter().any(is_noted) {
                let name = observation.holding_slot.unwrap_or(&self.info().slot);
                remarks.extend(describe_retention(name, view));
            }
            if *state == ConnectorHealthState::Streaming && !view.standbys.is_empty() {
                remarks.push(format!(
                    "Another outboxd is on standby and will take over if this one stops: {}.",
                    view.standbys.join(", ")
                ));
            }
        }
        if observation.is_stale {
            remarks.push(format!(
                "PostgreSQL has not reported the slot's state for {}, so the slot and WAL values are stale.",
                format_age(observation.age)
            ));
        }
        remarks
    }
}

fn label_state(
    state: &ConnectorHealthState,
    verdict: &Verdict,
    is_snapshot_stalled: bool,
) -> &'static str {
    let is_standby = verdict.others.iter().any(|it| it.cause == Cause::Standby);
    match (state, verdict.stoppage.as_ref().map(|it| it.cause)) {
        (ConnectorHealthState::Failed(_), _) => "failed",
        (ConnectorHealthState::Paused, _) => "paused",
        (ConnectorHealthState::Finishing(_), _) => "about to stop",
        (ConnectorHealthState::Streaming, Some(Cause::Unacknowledged)) => "late",
        (_, Some(Cause::Standby)) => "stand-by",
        _ if is_snapshot_stalled => "not delivering",
        (_, Some(Cause::Starting)) => "starting",
        (_, Some(_)) => "not delivering",
        (_, None) if is_standby => "stand-by",
        (_, None) => "delivering",
    }
}
