//! The problems of polled tables and change logs. The limits are the defaults of `outboxd alerts`.

use std::time::Duration;

use crate::model::{CaptureView, Cause, MAX_LISTED_NAMES, Problem, format_age};
use crate::ops::metrics::TableBacklog;

const MAX_CAPTURE_AGE_SECONDS: u64 = 900;
const MAX_CHANGES_LAG_SECONDS: u64 = 86_400;

/// Returns the most urgent problems of the tables.
pub(super) fn of_tables(tables: &[(String, TableBacklog)]) -> Vec<Problem> {
    let mut problems = Vec::from_iter(tables.iter().flat_map(|(name, it)| it.problems(name)));
    problems.sort_by_key(|problem| problem.cause);
    problems.truncate(MAX_LISTED_NAMES);
    let is_elsewhere = |(_, table): &(_, TableBacklog)| table.seen.is_some() && !table.is_ours;
    if !tables.is_empty() && tables.iter().all(is_elsewhere) {
        let detail = "Another instance is polling; this one takes over if it stops.";
        problems.push(Problem::new(Cause::Standby, detail));
    }
    problems
}

/// Returns a rejected row of a table that is late, which outranks that symptom.
pub(super) fn cause_of_lateness(
    tables: &[(String, TableBacklog)],
    rows: &[Problem],
) -> Option<Problem> {
    let is_late = |table: &str| {
        tables
            .iter()
            .any(|(name, backlog)| name == table && backlog.oldest_row().is_late())
    };
    let row = rows.iter().find(|row| {
        matches!(row.cause, Cause::RowsRejected | Cause::RowsDead)
            && row.blocker.iter().any(|blocker| is_late(&blocker.table))
    })?;
    Some(Problem {
        cause: Cause::EventRejected,
        ..row.clone()
    })
}

pub(super) fn of_capture(capture: CaptureView) -> impl Iterator<Item = Problem> {
    let age = |seconds| format_age(Duration::from_secs(seconds));
    let stopped = (capture.age > MAX_CAPTURE_AGE_SECONDS).then(|| {
        let detail = format!(
            "The capture job has seen no commit for {}, so new events are not delivered; run outboxd check FILE.",
            age(capture.age)
        );
        Problem::new(Cause::CaptureStopped, detail)
    });
    let expiring = is_expiring(capture).then(|| {
        let detail = format!(
            "Changes have been pending for {}. The cleanup job deletes them after its retention period, \
             even if they have not been delivered.",
            age(capture.lag)
        );
        Problem::new(Cause::ChangesExpiring, detail)
    });
    stopped.into_iter().chain(expiring)
}

pub(super) fn of_binlog(binlog: CaptureView) -> Option<Problem> {
    is_expiring(binlog).then(|| {
        let detail = format!(
            "The binlog has been unread for {}. The server removes its files after their retention period, \
             even if their events have not been delivered.",
            format_age(Duration::from_secs(binlog.lag))
        );
        Problem::new(Cause::BinlogExpiring, detail)
    })
}

fn is_expiring(log: CaptureView) -> bool {
    let limit = log.retention.map_or(u64::MAX, |seconds| seconds / 2);
    log.lag > limit.min(MAX_CHANGES_LAG_SECONDS)
}
