//! Judges a slot that is about to be read: is it where a relay has left it?
//!
//! PostgreSQL does not record who has moved a slot, or when it was created. The evidence is its
//! position, its count of decoded transactions, and the point at which the server finished recovery.

use super::SuspicionLevel;
use crate::model::Lsn;
use crate::relay::gaps::ledger::GapBoundary;
use crate::source::postgres::{Observation, ObservedSlot, SlotReads, SlotRecord};

/// What is known about the slot from the last relay that read it.
#[derive(Debug)]
pub(crate) struct KnownSlot<'k> {
    pub(crate) record: &'k SlotRecord,
    /// The position at which the record's timeline has ended, if the server was promoted since.
    pub(crate) fork: Option<Lsn>,
    /// The newest mark before the recorded position.
    pub(crate) mark: GapBoundary,
    /// The mark of the stored checkpoint, which can be older.
    pub(crate) stored_mark: Option<&'k GapBoundary>,
    /// The position up to which a standby's copy of the slot may be ahead, because ours was moved back.
    pub(crate) moved_back_from: Option<Lsn>,
    /// Whether the slot is on record as lost since.
    pub(crate) is_lost: bool,
    /// Whether a relay may have read the slot since, without being able to record that.
    pub(crate) may_have_unrecorded_reader: bool,
}

/// The explanation of a slot's position.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SlotReason {
    /// It is at the recorded position.
    InPlace,
    /// It is before that position, as after a restart of the server. Events are only repeated.
    FellBack,

    /// It is ahead of a record that was not final. A running relay records its position rarely, so
    /// every kill looks like this. So does a slot that was advanced after a kill.
    AheadOfCheckpoint,
    /// It is before the recorded position, but has never been read on this server. After a failover,
    /// even a new slot can be behind the old one.
    BehindAndUnread,
    /// An operator has announced an upgrade of the server, which creates the slot again.
    Upgraded,

    /// It has taken the place of one that is on record as lost.
    Replaced,
    /// It is ahead of the position at which a relay stopped.
    MovedAfterStop,
    /// It is ahead, although its statistics show no reads, or fewer than before.
    MovedWithoutReads,
    /// It is beyond the end of recovery, which a slot that survived the crash or failover cannot be.
    BeyondRecovery,
    /// It may be the copy of a standby that had not followed when the slot was moved back.
    NotMovedBack,
    /// It is in another cluster, as after a restore from a dump.
    OtherSystem,
}

impl SlotReason {
    /// Returns `None` if no event can have been missed.
    pub(crate) const fn suspicion(self) -> Option<SuspicionLevel> {
        match self {
            Self::InPlace | Self::FellBack => None,
            Self::AheadOfCheckpoint | Self::BehindAndUnread | Self::Upgraded => {
                Some(SuspicionLevel::Tentative)
            }
            Self::Replaced
            | Self::MovedAfterStop
            | Self::MovedWithoutReads
            | Self::BeyondRecovery
            | Self::NotMovedBack
            | Self::OtherSystem => Some(SuspicionLevel::Definite),
        }
    }
}

/// The reason for a slot's position, and the period that is in question.
#[derive(Debug)]
pub(crate) struct SlotJudgement {
    pub(crate) reason: SlotReason,
    /// Whether a kill, a restart or a failover alone leaves a slot like this.
    pub(crate) is_routine: bool,
    /// The position at which the slot was expected.
    pub(crate) expected: Lsn,
    /// Whether the server has neither crashed nor been replaced, so that positions are comparable.
    pub(crate) is_same_wal: bool,
    /// Whether the statistics show that a client has read the slot since the record.
    pub(crate) was_read: bool,
    /// The position from which no other client can have delivered events.
    pub(crate) unread_from: Lsn,
    /// The last mark before any missed event.
    pub(crate) since: GapBoundary,
    /// Whether the marks after `since` are from a history that this server does not share.
    pub(crate) has_lost_marks: bool,
}

pub(crate) fn judge_slot(
    known: &KnownSlot<'_>,
    slot: &ObservedSlot,
    now: &Observation,
) -> SlotJudgement {
    let was_read = was_read_since(&known.record.reads, &now.reads);
    let expected = expected_record(known, was_read);

    let may_be_standbys_copy =
        expected.reads.since != now.reads.since && Some(slot.confirmed) <= known.moved_back_from;
    let reason = match find_reason(&expected, slot, now) {
        SlotReason::Upgraded => SlotReason::Upgraded,
        _ if known.is_lost => SlotReason::Replaced,
        SlotReason::AheadOfCheckpoint if may_be_standbys_copy => SlotReason::NotMovedBack,
        reason => reason,
    };
    let is_routine = match reason {
        // After a clean stop, it takes a reader that is only presumed.
        SlotReason::AheadOfCheckpoint => !known.record.is_last,
        SlotReason::BehindAndUnread => true,
        _ => false,
    };

    let fallback = fallback_mark(known, now);
    let has_lost_marks = fallback.is_some();

    let is_untouched = expected.is_last && expected.left_at(&now.reads).is_some();
    let unread_from = if is_untouched && !has_lost_marks {
        expected.confirmed
    } else {
        slot.confirmed
    };

    SlotJudgement {
        reason,
        is_routine,
        expected: expected.confirmed,
        is_same_wal: expected.reads.since == now.reads.since,
        was_read,
        unread_from,
        since: fallback.unwrap_or_else(|| known.mark.clone()),
        has_lost_marks,
    }
}

fn find_reason(expected: &SlotRecord, slot: &ObservedSlot, now: &Observation) -> SlotReason {
    if expected.reads.system == SlotRecord::UPGRADE {
        return SlotReason::Upgraded;
    }
    if expected.reads.system != now.reads.system {
        return SlotReason::OtherSystem;
    }
    if slot.confirmed == expected.confirmed {
        return SlotReason::InPlace;
    }
    if let Some(reason) = find_sign_of_replacement(expected, slot, now) {
        return reason;
    }

    if slot.confirmed < expected.confirmed {
        SlotReason::FellBack
    } else if expected.is_last {
        SlotReason::MovedAfterStop
    } else {
        SlotReason::AheadOfCheckpoint
    }
}

/// Returns the evidence, if there is any, that no reader has brought the slot to its position.
fn find_sign_of_replacement(
    expected: &SlotRecord,
    slot: &ObservedSlot,
    now: &Observation,
) -> Option<SlotReason> {
    let is_ahead = slot.confirmed > expected.confirmed;
    let reads = now.reads.transactions;

    // While the server keeps its statistics, a slot's count only grows. A new slot starts at zero.
    if expected.reads.since == now.reads.since {
        let lacks_reads = reads == 0 || reads < expected.reads.transactions;
        return (is_ahead && lacks_reads).then_some(SlotReason::MovedWithoutReads);
    }

    // A crash or a failover has reset them.
    if let Some(recovery_end) = now.recovery_end {
        return (slot.confirmed > recovery_end).then_some(SlotReason::BeyondRecovery);
    }

    // The server no longer knows where its recovery ended. A synchronised slot moves without reads.
    if reads > 0 || slot.is_synced {
        None
    } else if is_ahead {
        Some(SlotReason::MovedWithoutReads)
    } else {
        Some(SlotReason::BehindAndUnread)
    }
}

fn was_read_since(recorded: &SlotReads, current: &SlotReads) -> bool {
    if recorded.since == current.since {
        current.transactions > recorded.transactions
    } else {
        current.transactions > 0
    }
}

/// Returns the record, as far as it still holds.
fn expected_record(known: &KnownSlot<'_>, was_read: bool) -> SlotRecord {
    let mut record = known.record.clone();

    // Positions after the fork were delivered from WAL that this server does not have.
    if let Some(fork) = known.fork {
        record.confirmed = record.confirmed.min(fork);
    }
    if was_read && known.may_have_unrecorded_reader {
        record.is_last = false;
    }
    record
}

/// Returns the mark to use if the known one is not in this server's history. Positions and
/// transaction IDs are reused after a failover, and differ between clusters, but times remain valid.
fn fallback_mark(known: &KnownSlot<'_>, now: &Observation) -> Option<GapBoundary> {
    let only_time = GapBoundary {
        time: known.mark.time,
        ..GapBoundary::default()
    };
    if known.record.reads.system != now.reads.system {
        return Some(only_time);
    }

    let has_recovered = known.record.reads.since != now.reads.since;
    let recovery_end = known.fork.or(now.recovery_end.filter(|_| has_recovered));
    let common_end = recovery_end.unwrap_or(now.log_end).offset();
    if known.mark.lsn <= common_end {
        return None;
    }

    let stored = known.stored_mark.filter(|mark| mark.lsn <= common_end);
    Some(stored.cloned().unwrap_or(only_time))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::Xid;
    use crate::source::postgres::TableActivity;

    struct Case {
        record: SlotRecord,
        slot: ObservedSlot,
        now: Observation,
    }

    /// Returns a slot that was recorded at 100 after five reads, and is now at this position.
    fn case_at(position: u64) -> Case {
        let reads = SlotReads {
            transactions: 5,
            system: "1".to_owned(),
            since: 1,
        };
        Case {
            record: SlotRecord {
                confirmed: Lsn::new(100),
                oldest_running: Xid(7),
                reads: reads.clone(),
                is_last: false,
            },
            slot: ObservedSlot {
                confirmed: Lsn::new(position),
                catalog_xmin: None,
                is_synced: false,
                holder: None,
                is_held_by_relay: false,
            },
            now: Observation {
                oldest_running: Xid(9),
                next_xid: Xid(9),
                log_end: Lsn::new(900),
                time: 0,
                started_at: Some(0),
                recovery_end: None,
                is_recovery_unknown: false,
                has_wrapped: false,
                timelines: Vec::new(),
                slot: None,
                reads,
                publication: None,
                activity: TableActivity::default(),
            },
        }
    }

    fn reason(position: u64, change: impl FnOnce(&mut Case)) -> SlotReason {
        let mut case = case_at(position);
        change(&mut case);
        find_reason(&case.record, &case.slot, &case.now)
    }

    fn reset_statistics(case: &mut Case) {
        case.now.reads.since = 2;
        case.now.reads.transactions = 0;
    }

    #[test]
    fn position_and_reads_give_the_reason_on_the_same_server() {
        let stopped = |case: &mut Case| case.record.is_last = true;
        let recreated = |case: &mut Case| case.now.reads.transactions = 4;

        assert_eq!(reason(100, recreated), SlotReason::InPlace);
        assert_eq!(reason(50, recreated), SlotReason::FellBack);
        assert_eq!(reason(200, |_| {}), SlotReason::AheadOfCheckpoint);
        assert_eq!(reason(200, stopped), SlotReason::MovedAfterStop);
        assert_eq!(reason(200, recreated), SlotReason::MovedWithoutReads);
    }

    #[test]
    fn end_of_recovery_replaces_the_statistics_after_a_failover() {
        let recovered = |case: &mut Case| {
            reset_statistics(case);
            case.now.recovery_end = Some(Lsn::new(200));
        };
        let synchronised = |case: &mut Case| {
            reset_statistics(case);
            case.slot.is_synced = true;
        };

        assert_eq!(reason(200, recovered), SlotReason::AheadOfCheckpoint);
        assert_eq!(reason(201, recovered), SlotReason::BeyondRecovery);
        assert_eq!(reason(200, synchronised), SlotReason::AheadOfCheckpoint);
        assert_eq!(reason(200, reset_statistics), SlotReason::MovedWithoutReads);
        assert_eq!(reason(50, reset_statistics), SlotReason::BehindAndUnread);
    }

    #[test]
    fn mark_beyond_the_fork_is_lost_although_the_statistics_are_kept() {
        let case = case_at(200);
        let known = KnownSlot {
            record: &case.record,
            fork: Some(Lsn::new(80)),
            mark: GapBoundary {
                lsn: 90,
                xid: Some(7),
                ..GapBoundary::default()
            },
            stored_mark: None,
            moved_back_from: None,
            is_lost: false,
            may_have_unrecorded_reader: false,
        };
        assert_eq!(judge_slot(&known, &case.slot, &case.now).since.xid, None);
    }

    #[test]
    fn position_means_nothing_in_another_cluster() {
        let from = |system: &str| reason(100, |case| case.record.reads.system = system.to_owned());

        assert_eq!(from("2"), SlotReason::OtherSystem);
        assert_eq!(from(SlotRecord::UPGRADE), SlotReason::Upgraded);
    }
}
