//! Takes a mark from an observation of the server.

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
    }
}

/// Returns the mark, or only its time if a failover or a restore may have cut off the WAL before it.
/// Later transactions then reuse IDs from before the mark. The server shows where only its last recovery
/// has ended, so any recovery counts, and a mark without statistics cannot rule one out.
pub(super) fn surviving_mark(mark: &GapBoundary, now: &Observation) -> GapBoundary {
    let mut activity = mark.activity.iter();
    let has_recovered = !activity.any(|activity| activity.since == now.reads.since);
    if !has_recovered && mark.lsn <= now.log_end.offset() {
        return mark.clone();
    }

    GapBoundary {
        time: mark.time,
        ..GapBoundary::default()
    }
}
