//! The losses that resumption does not prevent yet. Each test asserts today's loss.

use super::connector::Resumption;
use super::scripts::{EVENT, NO_GTIDS, RUN, WITH_GTIDS, fail_over, play};
use super::world::Step::{
    BackUp, Crash, Debezium, Purge, Reset, Restore, Rotate, SwitchGtids, Wait,
};
use super::world::{Loss, Role, Stop, World};
use crate::source::mysql::binlog::resume::Remark;
use crate::source::mysql::binlog::source::BinlogStart::End;

/// Returns whether a random history may have this loss. The conditions are those of the first four
/// tests. The last changes the server in a way that no step does.
pub(super) fn is_known(loss: &Loss, resumption: &Resumption) -> bool {
    let remarks = &resumption.remarks;

    loss.has_reused_gtid
        || loss.commit.gtid.is_none() && remarks.contains(&Remark::OnlyGtids)
        || remarks.contains(&Remark::Unverified)
        || loss.is_restored && resumption.gap.is_some()
}

#[track_caller]
fn assert_loses(mut world: World, event: u32) -> Resumption {
    let outcome = world.take(RUN).unwrap();
    let lost = Vec::from_iter(outcome.losses.iter().map(|loss| loss.commit.id));
    assert_eq!(lost, [event]);
    outcome.resumption
}

/// A server that was restored or has lost its end should be a gap, also if the position's file
/// can no longer be compared.
#[test]
fn gtid_that_is_reused_before_the_next_start_hides_its_event() {
    for last in [Purge(1), fail_over(Role::Promoted, 0)] {
        let steps = [RUN, EVENT, RUN, Crash, EVENT, Rotate, last];
        assert!(assert_loses(play(End, WITH_GTIDS, &steps), 2).gap.is_none());
    }
}

/// Purged files that were not read should leave a stored gap, and not only a warning.
#[test]
fn purge_of_an_event_without_a_gtid_is_only_a_warning() {
    let steps = [RUN, SwitchGtids, EVENT, SwitchGtids, Purge(1)];
    let resumption = assert_loses(play(End, WITH_GTIDS, &steps), 1);
    assert_eq!(resumption.remarks, [Remark::OnlyGtids]);
}

/// An offset that cannot be verified should leave a stored gap, and not only a warning.
#[test]
fn reset_after_an_unverifiable_debezium_offset_is_only_a_warning() {
    let steps = [EVENT, Debezium(Stop::AtEnd), Reset(2), EVENT];
    let resumption = assert_loses(play(End, NO_GTIDS, &steps), 2);
    assert_eq!(resumption.remarks, [Remark::Unverified]);
}

/// The repair after a restore should also find the events that the former server never had.
#[test]
fn period_of_a_gap_starts_after_an_event_that_a_backup_has_brought_back() {
    let lossy = fail_over(Role::Promoted, 1);
    let steps = [EVENT, Wait, BackUp, lossy, RUN, Restore, Purge(1)];
    assert!(assert_loses(play(End, NO_GTIDS, &steps), 1).gap.is_some());
}

/// Transactions that bypassed the binlog, as when a dump is loaded, should leave a stored gap.
#[test]
fn unlogged_event_is_only_a_warning() {
    let mut world = play(End, WITH_GTIDS, &[RUN, EVENT]);
    world.server.files[0].commits.clear();
    let resumption = assert_loses(world, 1);
    assert!(matches!(resumption.remarks[..], [Remark::Unlogged(_)]));
}
