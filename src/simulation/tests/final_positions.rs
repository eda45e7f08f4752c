//! The position at which a process leaves the slot, and by which the next one judges it.

use super::script::{deleted, oversized, routed, seconds};
use super::stores::{WITH_EMPTY_PUBLICATION, WITH_TOPIC};
use super::{check, event};
use crate::simulation::fault::Fault;
use crate::simulation::options::{Options, Sink, Source};
use crate::simulation::oracle::INVALID_ROUTE;
use crate::simulation::process::Life;

/// Returns two replicas with each store.
fn pairs() -> [Options; 3] {
    let owner = Options::new(Source::Wal, Sink::Kafka);
    [owner, WITH_TOPIC, WITH_EMPTY_PUBLICATION].map(|options| Options {
        replicas: 2,
        ..options
    })
}

#[test]
fn loser_of_a_race_for_the_slot_is_only_a_standby() {
    for options in pairs() {
        check(options, &[Fault::Restart], async |run| {
            for _ in 0..20 {
                run.start(0);
                run.start(1);
                run.deliver(&[deleted("k")]).await;

                let is_ready = |index: &usize| run.replicas[*index].readiness() == Some(Ok(()));
                let find_winner = || (0..2).find(is_ready);
                run.wait_until("one streams", || find_winner().is_some())
                    .await;
                let winner = &run.replicas[find_winner().unwrap()];
                winner.is_retired.set(true);
                winner.instance().unwrap().termination.cancel();

                seconds(1).await;
                run.deliver(&[deleted("k")]).await;
                if run.replicas[0].instance().is_some() {
                    assert_eq!(run.errors("retry"), 0);
                }
                run.stop().await;
                assert_eq!(run.database.definite_gaps(), 0);
            }
        });
    }
}

#[test]
fn winner_that_stops_right_after_a_race_leaves_its_final_position() {
    for options in pairs() {
        check(
            options,
            &[Fault::Restart, Fault::LostPosition],
            async |run| {
                for round in 1..=5 {
                    run.start(0);
                    run.start(1);
                    run.deliver(&[deleted("k")]).await;
                    run.stop().await;
                    assert_eq!(run.database.definite_gaps(), 0, "round {round}");
                }

                run.commit(&[deleted("k")]).await;
                run.database.inject(Fault::LostPosition);
                run.start(0);
                run.start(1);
                run.finish().await;
                assert_ne!(run.database.definite_gaps(), 0);
            },
        );
    }
}

#[test]
fn slot_that_is_advanced_past_a_blocker_opens_a_gap() {
    for options in pairs() {
        for blocker in [oversized("k"), routed(INVALID_ROUTE, "k")] {
            check(options, &[Fault::Crash, Fault::LostPosition], async |run| {
                run.start(0);
                run.start(1);
                run.deliver(&[event("k")]).await;
                run.commit(std::slice::from_ref(&blocker)).await;
                seconds(20).await;
                assert_eq!(run.database.definite_gaps(), 0);

                for replica in &run.replicas {
                    let process = &replica.instance().unwrap().process;
                    process.set_life(Life::Crashed, 0);
                }
                run.database.inject(Fault::LostPosition);
                run.finish().await;
                assert_eq!(run.database.definite_gaps(), 1);
            });
        }
    }
}
