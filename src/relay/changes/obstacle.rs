//! The messages for a place in the log at which delivery stops (rules R8 and R18).

use crate::config::Settings;
use crate::model::finding::Finding;
use crate::model::{UnsentReason, advice, shell_word};
use crate::ops::ConnectorStatus;
use crate::relay::gaps::ledger::Gap;
use crate::relay::recovery_command::command;
use crate::source::changes::Obstacle;

/// Returns the error with which delivery stops.
pub(super) fn to_finding(settings: &Settings, obstacle: &Obstacle) -> Finding {
    let arguments = format!(
        "--transaction --position {} --reason 'cannot be read'",
        shell_word(&obstacle.place)
    );
    let remedy = obstacle.remedy.as_ref().map(|remedy| format!("{remedy}; "));
    let fix = format!(
        "{}to continue although events may be missing, run `{}`, which stores a gap and prints the command \
         that sends them",
        remedy.unwrap_or_default(),
        command(settings, "skip", &arguments),
    );
    Finding::error(&obstacle.problem, advice(fix)).with_cause(obstacle.cause)
}

/// Logs and counts an obstacle that delivery has passed.
pub(super) fn record_skip(status: &ConnectorStatus, obstacle: &Obstacle, reason: &str) {
    status.record_unsent(UnsentReason::AcceptedGap, 1);
    tracing::warn!(
        "The log at {} was skipped, and events may be missing: {reason}. {}",
        obstacle.place,
        obstacle.problem,
    );
}

/// Returns the sentences that tell an operator how to send a gap's events.
pub(super) fn describe_recovery(settings: &Settings, gap: &Gap) -> String {
    let command = gap.command(settings, true);
    let repair = match settings.sink.records() {
        Ok(_) => format!("the missing events whose rows still exist, run `{command}`"),
        Err(_) => {
            format!("the rows of that period, with duplicates, run `{command} --send-unknown`")
        }
    };
    format!("Gap {} is open. To send {repair}.", gap.id)
}
