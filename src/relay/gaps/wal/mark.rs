//! Takes a mark from an observation of the server, and says how much of it holds later.

use crate::model::Xid;
use crate::relay::gaps::ledger::GapBoundary;
use crate::source::postgres::Observation;

/// Returns the mark for an observation. `previous` is any earlier mark.
pub(super) fn mark_at(now: &Observation, previous: Option<&GapBoundary>) -> GapBoundary {
    let began_after = |xid| now.oldest_running.follows(Xid(xid));
    let xid_lsn = match previous {
        _ if began_after(now.next_xid.0) => now.log_end.offset(),
        Some(previous) if previous.next_xid.is_some_and(began_after) => previous.lsn,
        previous => previous.map_or(0, |previous| previous.xid_lsn),
    };
    GapBoundary {
        lsn: now.log_end.offset(),
        xid: Some(now.oldest_running.0),
        xid_lsn,
        next_xid: Some(now.next_xid.0),
        time: Some(now.time),
        activity: Some(now.activity.clone()),
        ..GapBoundary::default()
    }
}

/// Returns the mark, or only its time if a failover or a restore may have cut off the WAL before it.
/// Later transactions then reuse IDs from before the mark. The server shows where only its last recovery
/// has ended, so any recovery counts, and a mark without statistics cannot rule one out.
pub(super) fn surviving_mark(mark: &GapBoundary, now: &Observation) -> GapBoundary {
    if has_kept_statistics(mark, now) && mark.lsn <= now.log_end.offset() {
        return start_of_loss(mark, now);
    }

    GapBoundary {
        time: mark.time,
        ..GapBoundary::default()
    }
}

/// Returns whether the server may be a copy of itself from before the mark, whose transactions reuse
/// IDs. A copy of a stopped server keeps its statistics, so once its WAL has
/// passed the mark, nothing tells it from a restart. An earlier release's record has no time to go by.
pub(in crate::relay::gaps) fn may_be_restored(mark: &GapBoundary, now: &Observation) -> bool {
    let precedes_start = |time| now.started_at.is_none_or(|start| time < start);
    // After a crash or a failover, the end of recovery shows which marks are lost.
    let is_history_known = now.recovery_end.is_some() && !has_kept_statistics(mark, now);
    !is_history_known && mark.time.is_some_and(precedes_start)
}

fn has_kept_statistics(mark: &GapBoundary, now: &Observation) -> bool {
    let mut activity = mark.activity.iter();
    activity.any(|activity| activity.since == now.reads.since)
}

/// Returns the start of a period in which events were certainly missed. If the server
/// [may be restored](may_be_restored), the period goes by time.
pub(super) fn start_of_loss(mark: &GapBoundary, now: &Observation) -> GapBoundary {
    match may_be_restored(mark, now) {
        true => mark.without_position(),
        false => mark.clone(),
    }
}
