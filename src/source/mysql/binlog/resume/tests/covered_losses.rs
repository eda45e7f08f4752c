//! The events that resumption cannot find in the binlog, and that a gap or a suspicion must cover.

use super::connector::Resumption;
use super::scripts::{EVENT, NO_GTIDS, RUN, WITH_GTIDS, fail_over, play};
use super::server::Write;
use super::world::Step::{
    BackUp, Commit, Crash, Debezium, Purge, Reset, Restore, Rotate, Run, SwitchGtids, Wait,
};
use super::world::{Role, Step, Stop, World};
use crate::source::mysql::binlog::resume::Remark;
use crate::source::mysql::binlog::source::BinlogStart::End;

#[track_caller]
fn assert_covers(mut world: World, event: u32) -> Resumption {
    let outcome = world.take(RUN).unwrap();
    assert_eq!(outcome.missed, [event]);
    assert!(outcome.losses.is_empty(), "{:?}", outcome.losses);
    assert!(outcome.resumption.gap.is_some() || outcome.routine.is_none());
    outcome.resumption
}

/// Checks that a loss is audited as routine, and that a harmless history leaves the same evidence.
#[track_caller]
fn assert_looks_harmless(has_gtids: bool, loss: &[Step], harmless: &[Step]) {
    let [loss, harmless] =
        [loss, harmless].map(|steps| play(End, has_gtids, steps).take(RUN).unwrap());
    assert_eq!((loss.missed.len(), harmless.missed.len()), (1, 0));
    assert!(loss.losses.is_empty() && loss.routine.is_some());

    assert_eq!(loss.routine, harmless.routine);
    assert_eq!(loss.resumption.route, harmless.resumption.route);
    assert_eq!(loss.resumption.remarks, harmless.resumption.remarks);
}

#[test]
fn gtid_that_is_reused_before_the_next_start_is_suspected() {
    for last in [Purge(1), fail_over(Role::Promoted, 0)] {
        let loss = [RUN, EVENT, RUN, Crash, EVENT, Rotate, last];
        assert_looks_harmless(WITH_GTIDS, &loss, &[RUN, EVENT, RUN, Rotate, last]);
    }
}

#[test]
fn gtid_that_is_reused_before_its_transaction_is_passed_is_suspected() {
    let loss = [EVENT, Debezium(Stop::AtEnd), Run(1), Restore, EVENT];
    assert_looks_harmless(WITH_GTIDS, &loss, &loss[..3]);
}

#[test]
fn purge_of_an_event_without_a_gtid_is_suspected() {
    let loss = [RUN, SwitchGtids, EVENT, SwitchGtids, Purge(1)];
    assert_looks_harmless(WITH_GTIDS, &loss, &[RUN, Rotate, Purge(1)]);
}

#[test]
fn reset_after_an_unverifiable_debezium_offset_is_suspected() {
    let loss = [EVENT, Debezium(Stop::AtEnd), Reset(2), EVENT];
    assert_looks_harmless(NO_GTIDS, &loss, &loss[..2]);
}

#[test]
fn gap_covers_an_event_that_a_backup_has_brought_back() {
    for loss in [fail_over(Role::Promoted, 1), Crash] {
        let steps = [EVENT, Wait, BackUp, loss, RUN, Restore, Rotate, Purge(1)];
        assert!(assert_covers(play(End, NO_GTIDS, &steps), 1).gap.is_some());
    }
}

#[test]
fn gap_covers_an_event_that_is_older_than_debeziums_snapshot_on_a_replica() {
    let lagging = [EVENT, Wait, fail_over(Role::CatchingUp, 1)];
    let purge = [
        Debezium(Stop::AtEnd),
        Run(1),
        Commit(Write::Other),
        Rotate,
        Purge(1),
    ];
    let steps = [&lagging[..], &purge].concat();
    assert!(assert_covers(play(End, NO_GTIDS, &steps), 1).gap.is_some());
}

#[test]
fn unlogged_event_is_suspected() {
    let mut world = play(End, WITH_GTIDS, &[RUN, EVENT]);
    world.server.files[0].commits.clear();
    let resumption = assert_covers(world, 1);
    assert!(matches!(resumption.remarks[..], [Remark::Unlogged(_)]));
}

/// Without a start, an audit reads the whole table, and cannot show that no row was deleted.
#[test]
fn gap_has_a_start_unless_the_server_was_restarted() {
    for (step, has_start) in [(Rotate, true), (Crash, false)] {
        let steps = [RUN, step, EVENT, Rotate, Purge(1)];
        let gap = assert_covers(play(End, NO_GTIDS, &steps), 1).gap.unwrap();
        assert_eq!(gap.obstacle.since.is_some(), has_start);
    }
}
