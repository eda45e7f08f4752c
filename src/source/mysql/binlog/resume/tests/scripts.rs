//! Histories with an exact result, which the random ones reach too rarely or cannot judge.

use futures_executor::block_on;
use serde_json::Value;

use super::server::{Write, gtids_of};
use super::world::Step::{Debezium, FailOver, Purge, Reset, Rotate, Run, SwitchGtids, Wait};
use super::world::{ALL, Outcome, Replica, Role, Step, Stop, World};
use crate::source::changes::LogOrder;
use crate::source::mysql::binlog::position::FIRST_EVENT;
use crate::source::mysql::binlog::resume::route::{BinlogGap, Route};
use crate::source::mysql::binlog::resume::{
    Located, LogServer, Remark, ServerLog, ensure_applied, ensure_not_reset,
};
use crate::source::mysql::binlog::source::BinlogStart::{self, End, Snapshot, SnapshotWhenNeeded};
use crate::source::mysql::error::MySqlError;

pub(super) const WITH_GTIDS: bool = true;
pub(super) const NO_GTIDS: bool = false;
pub(super) const EVENT: Step = Step::Commit(Write::Event);
pub(super) const RUN: Step = Run(ALL);

/// Returns a failover to a replica that lacks this many transactions, and has logged all others.
pub(super) fn fail_over(role: Role, lag: usize) -> Step {
    FailOver(Replica {
        lag,
        logged: ALL,
        role,
    })
}

/// Plays a history in which nothing is lost. Its commits have the IDs 1, 2, and so on.
pub(super) fn play(mode: BinlogStart, has_gtids: bool, steps: &[Step]) -> World {
    let mut world = World::new(mode, has_gtids);
    for outcome in steps.iter().filter_map(|step| world.take(*step)) {
        assert!(outcome.losses.is_empty(), "{:?}", outcome.losses);
    }
    world
}

#[track_caller]
fn assert_resumes(mut world: World, route: Result<Route, BinlogGap>, events: &[u32]) -> Outcome {
    let outcome = world.take(RUN).unwrap();
    assert_eq!(outcome.resumption.route, route);
    assert_eq!(outcome.events, events);
    assert!(outcome.losses.is_empty(), "{:?}", outcome.losses);
    outcome
}

#[test]
fn purge_is_no_gap_if_gtids_show_that_all_was_read() {
    let steps = [RUN, EVENT, RUN, Rotate, Purge(1), EVENT];
    assert_resumes(play(End, NO_GTIDS, &steps), Err(BinlogGap::Purged), &[2]);

    let outcome = assert_resumes(play(End, WITH_GTIDS, &steps), Ok(Route::Gtids), &[2]);
    assert_eq!(outcome.resumption.remarks, [Remark::OnlyGtids]);
    assert!(!outcome.resumption.position.tables.is_empty());
}

#[test]
fn reset_that_looks_like_a_purge_is_a_gap() {
    let steps = [RUN, EVENT, RUN, Reset(9), EVENT, EVENT, EVENT];
    assert_resumes(
        play(End, WITH_GTIDS, &steps),
        Err(BinlogGap::Purged),
        &[2, 3, 4],
    );

    let steps = [RUN, EVENT, RUN, Reset(9), EVENT, Rotate, Purge(1)];
    assert_resumes(
        play(End, WITH_GTIDS, &steps),
        Err(BinlogGap::Rewritten),
        &[],
    );
}

#[test]
fn reset_is_a_gap_also_if_only_replicated_transactions_were_read() {
    let steps = [RUN, fail_over(Role::Promoted, 0), RUN, EVENT, Reset(9)];
    assert_resumes(
        play(End, WITH_GTIDS, &steps),
        Err(BinlogGap::Rewritten),
        &[],
    );
}

#[test]
fn reset_is_recognised_by_either_the_file_or_the_last_transaction() {
    for field in ["outboxd_file_created", "outboxd_last_checksum"] {
        let steps = [RUN, EVENT, RUN, Reset(2), EVENT, EVENT];
        let mut world = play(End, NO_GTIDS, &steps);
        world.offset.as_mut().unwrap()[field] = Value::Null;
        assert_resumes(world, Err(BinlogGap::Rewritten), &[2, 3]);
    }
}

#[test]
fn rebuilt_primary_can_reuse_the_gtids_that_its_successor_lacked() {
    let lagging = [RUN, EVENT, EVENT, RUN, fail_over(Role::Promoted, 1)];
    let outcome = assert_resumes(play(End, WITH_GTIDS, &lagging), Ok(Route::Gtids), &[]);
    assert!(matches!(outcome.resumption.remarks[..], [Remark::Lacks(_)]));
    assert!(outcome.resumption.position.tables.is_empty());

    let back = [RUN, fail_over(Role::RebuiltPrimary, 0), EVENT];
    let steps = [&lagging[..], &back].concat();
    assert_resumes(play(End, WITH_GTIDS, &steps), Ok(Route::Gtids), &[3]);
}

#[test]
fn server_without_its_own_transactions_or_a_common_history_is_a_gap() {
    let steps = [EVENT, Debezium(Stop::AtEnd), Step::Crash];
    assert_resumes(
        play(End, WITH_GTIDS, &steps),
        Err(BinlogGap::Rewritten),
        &[],
    );

    let steps = [RUN, fail_over(Role::Promoted, 0), Reset(1), EVENT];
    assert_resumes(
        play(End, WITH_GTIDS, &steps),
        Err(BinlogGap::OtherServer),
        &[1],
    );
}

#[test]
fn failover_needs_gtids_in_the_position_and_on_the_server() {
    let failover = fail_over(Role::Promoted, 0);
    for steps in [
        &[RUN, EVENT, SwitchGtids, failover][..],
        &[SwitchGtids, RUN, EVENT, SwitchGtids, failover],
        &[RUN, SwitchGtids, EVENT, RUN, SwitchGtids, failover],
    ] {
        assert_resumes(
            play(End, WITH_GTIDS, steps),
            Err(BinlogGap::OtherServer),
            &[1],
        );
    }
}

#[test]
fn change_of_gtid_mode_is_no_gap() {
    for has_gtids in [WITH_GTIDS, NO_GTIDS] {
        let steps = [RUN, EVENT, RUN, SwitchGtids, EVENT];
        assert_resumes(play(End, has_gtids, &steps), Ok(Route::File), &[2]);
    }
}

#[test]
fn gap_repeats_only_the_files_near_the_position() {
    let before = [EVENT, Rotate, EVENT, Wait, Rotate, RUN, EVENT, RUN];
    let steps = [&before[..], &[Step::Crash, EVENT]].concat();
    assert_resumes(play(End, NO_GTIDS, &steps), Err(BinlogGap::Rewritten), &[4]);

    // The file is not the one that was read.
    let mut world = play(End, NO_GTIDS, &steps);
    world.server.files[2].created += 1;
    assert_resumes(world, Err(BinlogGap::Rewritten), &[2, 4]);
}

#[test]
fn gap_needs_an_operator_unless_a_snapshot_replaces_it() {
    let purge = |first| vec![EVENT, first, EVENT, Rotate, Purge(1)];
    for (mode, steps, is_accepted) in [
        (Snapshot, purge(RUN), false),
        (Snapshot, purge(Run(0)), false),
        (Snapshot, purge(Debezium(Stop::AtEnd)), false),
        (Snapshot, purge(Debezium(Stop::InSnapshot)), true),
        (
            Snapshot,
            vec![EVENT, Run(0), fail_over(Role::CatchingUp, 1)],
            true,
        ),
        (SnapshotWhenNeeded, purge(RUN), true),
    ] {
        let outcome = play(mode, WITH_GTIDS, &steps).take(RUN).unwrap();
        assert_eq!(
            outcome.resumption.gap.unwrap().is_accepted,
            is_accepted,
            "{steps:?}"
        );
    }
}

#[test]
fn transaction_that_debezium_was_sending_is_verified_and_read_again() {
    let steps = [EVENT, EVENT, Debezium(Stop::InTransaction), EVENT];
    assert_resumes(play(End, WITH_GTIDS, &steps), Ok(Route::Gtids), &[2, 3]);
    let outcome = assert_resumes(play(End, NO_GTIDS, &steps), Ok(Route::File), &[2, 3]);
    assert_eq!(outcome.resumption.remarks, []);

    // The event is too late, from another server, damaged, and a table map.
    for (field, change) in [("ts_sec", -61), ("server_id", 1), ("pos", 3), ("pos", 5)] {
        let mut world = play(End, NO_GTIDS, &steps);
        let value = &mut world.offset.as_mut().unwrap()[field];
        *value = (value.as_i64().unwrap() + change).into();
        assert_resumes(world, Err(BinlogGap::Rewritten), &[1, 2, 3]);
    }
}

#[test]
fn gtids_of_debezium_verify_nothing_once_the_server_has_none() {
    let steps = [Debezium(Stop::AtEnd), SwitchGtids];
    let outcome = assert_resumes(play(End, WITH_GTIDS, &steps), Ok(Route::File), &[]);
    assert_eq!(outcome.resumption.remarks, [Remark::Unverified]);
}

#[test]
fn change_after_the_verification_is_an_error_to_retry() {
    let mut world = play(End, NO_GTIDS, &[RUN]);
    let mut other_server = world.server.clone();
    other_server.id += 1;
    let mut other_file = world.server.clone();
    other_file.files[0].created += 1;

    for successor in [other_server, other_file] {
        world.server.successor = Some(Box::new(successor));
        let log = block_on(ServerLog::read(&world.server)).unwrap();
        let opened = block_on(log.open(Some(&world.position()), Some(1)));
        assert!(matches!(opened, Err(MySqlError::NotYet(_))));
    }
}

#[test]
fn failed_comparison_is_neither_a_gap_nor_a_match() {
    let mut world = play(End, NO_GTIDS, &[RUN, Rotate]);
    let state = block_on(world.server.read_state()).unwrap();
    world.take(Purge(1));

    let log = ServerLog {
        server: &world.server,
        state,
    };
    assert!(block_on(log.has_gap(&world.position())).is_err());
}

#[test]
fn scan_without_a_position_starts_at_the_oldest_file() {
    let world = play(End, NO_GTIDS, &[EVENT, Rotate]);
    let log = block_on(ServerLog::read(&world.server)).unwrap();

    let (Located { position, .. }, _) = block_on(log.open(None, None)).unwrap();
    assert_eq!(position.file, world.server.files[0].name);
    assert_eq!(position.offset, FIRST_EVENT);
}

#[test]
fn time_of_the_position_survives_a_failover() {
    let failover = fail_over(Role::Promoted, 0);
    let steps = [RUN, EVENT, Wait, failover, Run(1), Rotate, Purge(1)];
    assert_resumes(play(End, WITH_GTIDS, &steps), Err(BinlogGap::Purged), &[]);
}

#[test]
fn gap_covers_an_event_that_a_replica_applied_hours_after_its_commit() {
    let lagging = [EVENT, Wait, fail_over(Role::CatchingUp, 1)];
    let purge = [RUN, Rotate, RUN, EVENT, Rotate, Purge(1)];

    // The connector has followed the former server, or starts on the replica.
    for first in [&[RUN][..], &[]] {
        let steps = [first, &lagging, &purge].concat();
        assert_resumes(play(End, WITH_GTIDS, &steps), Err(BinlogGap::Purged), &[]);
    }
}

/// A file's header has the time at which the statement that caused the rotation began.
#[test]
fn gap_covers_the_events_during_a_long_statement_that_rotated() {
    let mut world = play(End, NO_GTIDS, &[RUN, Wait, EVENT, Rotate, Purge(1)]);
    world.server.files[0].created -= 3 * 3600;
    assert_resumes(world, Err(BinlogGap::Purged), &[]);
}

#[test]
fn event_without_a_gtid_is_read_after_a_failover() {
    let steps = [RUN, EVENT, RUN, SwitchGtids, EVENT, SwitchGtids];
    let mut world = play(End, WITH_GTIDS, &steps);

    // The replica has the same files.
    world.server.id += 1;
    let outcome = assert_resumes(world, Ok(Route::Gtids), &[2]);
    assert_eq!(outcome.resumption.remarks, []);
}

#[test]
fn snapshot_is_not_read_from_a_server_that_lacks_earlier_rows() {
    for (has_gtids, lag, is_accepted) in [
        (WITH_GTIDS, 0, true),
        (WITH_GTIDS, 1, false),
        (NO_GTIDS, 0, false),
    ] {
        let steps = [EVENT, Run(0), fail_over(Role::CatchingUp, lag)];
        let world = play(Snapshot, has_gtids, &steps);
        let state = block_on(world.server.read_state()).unwrap();

        // The snapshot of a new outbox is taken where none is due.
        let due = world.position();
        for position in [due.after_snapshot().unwrap(), due] {
            let check = ensure_applied(&position, &state);
            assert_eq!(check.is_ok(), is_accepted, "{steps:?}");
        }
    }
}

#[test]
fn gap_covers_what_a_replica_left_out_of_an_old_file() {
    let steps = [RUN, Wait, EVENT, fail_over(Role::CatchingUp, 0)];
    let mut world = play(End, WITH_GTIDS, &steps);
    world.server.files[0].commits.clear();

    let unlogged = gtids_of(&world.server.history[1..]);
    assert_resumes(world, Err(BinlogGap::Unavailable(unlogged)), &[]);
}

#[test]
fn reset_under_an_open_stream_is_noticed() {
    for (steps, was_stalled, is_noticed) in [
        (&[RUN, EVENT, RUN][..], true, false),
        (&[RUN, EVENT, RUN, Rotate, Purge(1)], true, false),
        (&[RUN, EVENT, RUN, Reset(2)], false, true),
        (&[RUN, EVENT, RUN, Reset(2), EVENT, Rotate], true, true),
    ] {
        let world = play(End, NO_GTIDS, steps);
        let position = world.position();
        let (end, _) = block_on(world.server.read_end()).unwrap();

        let check = ensure_not_reset(&world.server, &position, &end, was_stalled);
        assert_eq!(block_on(check).is_err(), is_noticed, "{steps:?}");
    }
}
