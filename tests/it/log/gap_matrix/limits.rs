//! The circumstances in which outboxd cannot give a definite result.

use super::case::{Case, Ids, Moment, Rows, Topic};
use super::outbox::Event;

/// A reason for which a gap may stay open.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Limit {
    RowsDeletedByApplication,
    RowsDeletedByCleanup,
    RecordsExpired,
    /// A compacted topic has a later record with the lost event's key.
    LaterRecordOfKey,
    /// A record that names no connector has the lost event's id and other bytes.
    SameIdWithoutHeader,
}

/// Returns whether the process that audits the gap knows everything that was sent during it.
fn is_witnessed(case: Case) -> bool {
    case.moment == Moment::Running || case.moment == Moment::Paused && !case.has_standby
}

/// Returns the reason that a lost event cannot be identified as missing, if there is one.
pub(super) fn of_event(case: Case, event: &Event) -> Option<Limit> {
    match case.topic {
        _ if !event.is_kept => Some(Limit::RowsDeletedByApplication),
        Topic::Overwritten if event.has_successor => Some(Limit::LaterRecordOfKey),
        _ if is_witnessed(case) => None,
        Topic::Expired => Some(Limit::RecordsExpired),
        Topic::SharedUnnamed if case.ids != Ids::Uuid => Some(Limit::SameIdWithoutHeader),
        _ => None,
    }
}

/// Returns the reason that a gap cannot be proven complete, if there is one.
pub(super) fn of_gap(case: Case, lost: &[Event]) -> Option<Limit> {
    let has_expired = case.topic == Topic::Expired && !is_witnessed(case);
    // Only the process that ran the cleanup knows which deletions were its own.
    let has_lost_count = case.has_cleanup && !is_witnessed(case);
    let of_events = lost.iter().find_map(|event| of_event(case, event));
    of_events
        .or((case.rows != Rows::Kept).then_some(Limit::RowsDeletedByApplication))
        .or(has_lost_count.then_some(Limit::RowsDeletedByCleanup))
        .or(has_expired.then_some(Limit::RecordsExpired))
}

/// Returns whether a loss may open no gap. After a kill, an advanced slot looks like the killed
/// process's own progress, so only an event that is identified as missing reveals it.
pub(super) fn may_go_unnoticed(case: Case, lost: &[Event]) -> bool {
    case.moment == Moment::Killed
        && case.incident.advances_slot()
        && lost.iter().all(|event| of_event(case, event).is_some())
}
