//! Tests of resumption on a model of servers, with random histories.
//!
//! `PROPTEST_CASES` scales the number of histories. A failure prints a shortened one.

mod connector;
mod covered_losses;
mod oracle;
mod scripts;
mod server;
mod world;

use std::cell::RefCell;

use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::{Config, RngAlgorithm, TestRng, TestRunner};

use super::route::{BinlogGap, Route};
use crate::source::mysql::binlog::source::BinlogStart;
use crate::source::mysql::gtid::GtidSet;
use server::Write;
use world::{ALL, Replica, Role, Step, Stop, World};

fn any_step() -> impl Strategy<Value = Step> {
    let writes = select(vec![
        Write::Event,
        Write::Event,
        Write::DeletedEvent,
        Write::Other,
    ]);
    let stops = select(vec![Stop::AtEnd, Stop::InTransaction, Stop::InSnapshot]);
    let roles = select(vec![Role::CatchingUp, Role::Promoted, Role::RebuiltPrimary]);
    let replicas = (
        select(vec![0, 0, 1, 3]),
        select(vec![ALL, ALL, 0, 2]),
        roles,
    );
    let incidents = vec![
        Step::Reset(1),
        Step::Reset(9),
        Step::Restore,
        Step::Crash,
        Step::SwitchGtids,
    ];

    prop_oneof![
        12 => writes.prop_map(Step::Commit),
        8 => select(vec![0, 1, 2, 3, ALL, ALL]).prop_map(Step::Run),
        8 => select(vec![Step::Rotate, Step::Rotate, Step::Wait, Step::BackUp]),
        3 => (1..4_usize).prop_map(Step::Purge),
        3 => replicas.prop_map(|(lag, logged, role)| Step::FailOver(Replica { lag, logged, role })),
        2 => select(incidents),
        1 => stops.prop_map(Step::Debezium),
    ]
}

/// Returns every route and every kind of gap, each with and without a snapshot that is due.
fn important_states() -> Vec<(Result<Route, BinlogGap>, bool)> {
    let routes = [
        Ok(Route::File),
        Ok(Route::Gtids),
        Err(BinlogGap::Purged),
        Err(BinlogGap::Rewritten),
        Err(BinlogGap::OtherServer),
        Err(BinlogGap::Unavailable(GtidSet::default())),
    ];
    let states = routes.map(|route| [(route.clone(), false), (route, true)]);
    [states.concat(), vec![(Err(BinlogGap::Behind), true)]].concat()
}

#[test]
fn every_event_is_read_or_covered_by_a_gap_a_suspicion_or_a_snapshot() {
    use BinlogStart::{End, Oldest, Snapshot, SnapshotWhenNeeded};
    let modes = select(vec![Snapshot, SnapshotWhenNeeded, End, Oldest]);
    let histories = (
        modes,
        prop::bool::weighted(0.6),
        prop::collection::vec(any_step(), 1..40),
    );

    let config = Config {
        cases: 3 * Config::default().cases,
        failure_persistence: None,
        ..Config::default()
    };
    let generator = TestRng::deterministic_rng(RngAlgorithm::XorShift);
    let mut runner = TestRunner::new_with_rng(config, generator);

    let unreached = RefCell::new(important_states());
    let result = runner.run(&histories, |(mode, has_gtids, steps)| {
        let mut world = World::new(mode, has_gtids);
        let steps = steps.into_iter().chain([Step::Run(ALL)]);
        for outcome in steps.filter_map(|step| world.take(step)) {
            prop_assert!(outcome.losses.is_empty(), "{:?}", outcome.losses);

            let resumption = outcome.resumption;
            let route = match resumption.route {
                Err(BinlogGap::Unavailable(_)) => Err(BinlogGap::Unavailable(GtidSet::default())),
                route => route,
            };
            let reached = (route, resumption.position.is_snapshot_due);
            unreached.borrow_mut().retain(|state| *state != reached);
        }
        Ok(())
    });

    result.unwrap();
    assert_eq!(unreached.into_inner(), []);
}
