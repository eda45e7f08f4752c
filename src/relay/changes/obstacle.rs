//! The messages for a place in the log at which delivery stops (rules R8 and R18).

use crate::config::Settings;
use crate::model::finding::Finding;
use crate::model::{Timestamp, UnsentReason, advice, shell_word};
use crate::ops::ConnectorStatus;
use crate::relay::recovery_command::{command, time_range_command};
use crate::source::changes::Obstacle;

/// The margin at each end of a period, because rows are written before they are committed.
const MARGIN_SECS: i64 = 3600;

/// Returns the error with which delivery stops.
pub(super) fn to_finding(settings: &Settings, obstacle: &Obstacle) -> Finding {
    let arguments = format!(
        "--transaction --position {} --reason 'cannot be read'",
        shell_word(&obstacle.place)
    );
    let remedy = obstacle.remedy.as_ref().map(|it| format!("{it}; "));
    let fix = format!(
        "{}to continue although events may be missing, run `{}`, and then {}",
        remedy.unwrap_or_default(),
        command(settings, "skip", &arguments),
        describe_recovery(settings, obstacle)
    );
    Finding {
        cause: Some(obstacle.cause),
        ..Finding::error(&obstacle.problem, advice(fix))
    }
}

/// Logs and counts an obstacle that delivery has passed.
pub(super) fn record_skip(
    settings: &Settings,
    status: &ConnectorStatus,
    obstacle: &Obstacle,
    reason: &str,
) {
    status.record_unsent(UnsentReason::AcceptedGap, 1);
    tracing::warn!(
        "The log at {} was skipped, and events may be missing: {reason}. {} Now {}.",
        obstacle.place,
        obstacle.problem,
        describe_recovery(settings, obstacle)
    );
}

/// Returns a clause with the commands that send the missing events.
pub(super) fn describe_recovery(settings: &Settings, obstacle: &Obstacle) -> String {
    let period = obstacle.period.and_then(|(since, until)| {
        format_time(since, -MARGIN_SECS).zip(format_time(until, MARGIN_SECS))
    });
    let replay = |range: &str| command(settings, "replay", &format!("{range} --apply"));
    let commands = match (&period, settings.sink.records()) {
        (Some((since, until)), Ok(_)) => format!(
            "`{}`, or with duplicates, `{}`",
            time_range_command(settings, since, until),
            replay(&format!("--since '{since}' --until '{until}'"))
        ),
        (Some((since, until)), Err(_)) => {
            format!("`{}`", time_range_command(settings, since, until))
        }
        (None, Ok(_)) => format!("`{}`", command(settings, "audit", "--all --send")),
        (None, Err(_)) => format!("`{}`", replay("--since TIME")),
    };
    let zone = match period {
        Some(_) => {
            " (the times are in UTC, with an hour's margin; convert them if the table has local times, or \
             replace them by --all if it has no creation time)"
        }
        None => "",
    };
    format!("send the missing events whose rows still exist with {commands}{zone}")
}

fn format_time(time: Timestamp, shift_secs: i64) -> Option<String> {
    let seconds = time.unix_micros() / 1_000_000 + shift_secs;
    let time = time::OffsetDateTime::from_unix_timestamp(seconds).ok()?;
    let (hour, minute, second) = time.to_hms();
    Some(format!("{} {hour:02}:{minute:02}:{second:02}", time.date()))
}
