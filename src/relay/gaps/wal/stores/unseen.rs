//! Finds what a start has missed in a former store that it could not read.
//!
//! A role that has a comment does not usually wait for the offsets topic, although another role may have read
//! the slot and stored its state there. The start's own checkpoint then takes the place of that state.

use crate::relay::gaps::ledger::Gap;
use crate::relay::gaps::wal::Stored;

/// Returns whether `latest` was written without `other`. An earlier release does not record that.
pub(super) fn is_unseen(other: &Stored, latest: &Stored) -> bool {
    let times = other.observed_at().zip(latest.observed_at());
    times.is_some_and(|(time, end)| time != end) && !latest.has_seen(other)
}

/// Returns the gap that an unseen state calls for. Its period is unknown, so its audit compares all rows.
/// It has yet to get its id.
pub(super) fn find_unseen_gap(other: &Stored, latest: &Stored) -> Option<Gap> {
    let is_lost = other.gaps.checkpoint.as_ref()?.is_lost;
    let lists = other.gaps.known_tables().zip(latest.gaps.known_tables());
    let cause = if is_lost {
        "the slot was lost"
    } else if lists.is_some_and(|(other, latest)| other.may_have_left_out(latest)) {
        "an outbox was not listed"
    } else {
        return None;
    };

    Some(Gap {
        cause: format!("{cause} while the connector's state was in another store"),
        until_time: latest.observed_at(),
        moved_to: other.position().filter(|_| is_lost).map(|it| it.offset()),
        ..Gap::default()
    })
}

/// Returns an id that none of these states uses. It precedes `time`, so that no running process has
/// given it to a gap that is yet to be stored.
pub(super) fn unused_id(states: &[&Stored], time: Option<i64>) -> u64 {
    let gaps = states.iter().flat_map(|stored| stored.gaps.all());
    let used = Vec::from_iter(gaps.map(|gap| gap.id));
    let seconds = time.unwrap_or_default().unsigned_abs() / 1000;
    let mut earlier = (1..seconds).rev();
    earlier.find(|id| !used.contains(id)).unwrap_or(1)
}
