//! A lost slot's rows, which are sent before any later event. The oracle checks that none is overtaken.

use std::cell::Cell;
use std::rc::Rc;

use super::script::{AT_LEAST_ONCE, deleted, oversized, seconds};
use super::stores::{WITH_EMPTY_PUBLICATION, WITH_TOPIC};
use super::{check, event};
use crate::simulation::fault::Fault;
use crate::simulation::milestone::Milestone;
use crate::simulation::options::{Options, Sink, Source};
use crate::simulation::process::Life;
use crate::simulation::scenario::Scenario;

const OWNER: Options = Options::new(Source::Wal, Sink::Kafka);
const FAULTS: &[Fault] = &[Fault::LostSlot, Fault::Failover, Fault::Crash];

/// Delivers event 0, and loses the slot in a failover. Events 1 and 2 are then in no slot.
async fn lose_slot(run: &Rc<Scenario>) {
    run.start(0);
    run.deliver(&[event("a")]).await;
    seconds(40).await;

    run.database.lose_slot(true);
    run.commit_each(&[event("a"), event("b")]).await;
}

/// Requires that events 0 to 4 arrive in order, and that each key ends on its newest, without a person.
async fn assert_repaired(run: &Rc<Scenario>) {
    run.commit_each(&[event("a"), event("b")]).await;
    let is_delivered = || !run.database.is_slot_lost() && run.database.is_drained();
    run.wait_until("the slot is repaired", is_delivered).await;

    let stored = run.stored("claims");
    for events in [&[0, 1, 3][..], &[2, 4]] {
        let mut first_copies = run.first_copies("claims");
        first_copies.retain(|event| events.contains(event));
        assert_eq!(first_copies, events);
        assert_eq!(stored.iter().rfind(|it| events.contains(it)), events.last());
    }
    run.finish().await;
}

#[test]
fn failover_is_repaired_in_every_store_and_sink() {
    for options in [OWNER, WITH_TOPIC, WITH_EMPTY_PUBLICATION] {
        for sink in AT_LEAST_ONCE {
            if options.has_offsets_topic && *sink != Sink::Kafka {
                continue;
            }
            let options = Options {
                sink: *sink,
                replicas: 2,
                ..options
            };
            check(options, FAULTS, async |run| {
                run.start(1);
                lose_slot(&run).await;
                run.wait_for_milestone(Milestone::RecoverySlot).await;
                assert_repaired(&run).await;
            });
        }
    }
}

/// Each step is a request or a response, so the process dies before and after every write.
#[test]
fn repair_can_be_interrupted_at_any_step_by_a_kill_and_another_failover() {
    for options in [OWNER, WITH_TOPIC] {
        let second_losses = Cell::new(0);
        for steps in 0..160 {
            check(options, FAULTS, async |run| {
                lose_slot(&run).await;
                run.wait_for_milestone(Milestone::RecoverySlot).await;

                let process = &run.instance().process;
                process.set_life(Life::Crashed, steps);
                process.wait_for_fuse().await;
                if steps % 2 == 1 {
                    run.database.lose_slot(true);
                }
                assert_repaired(&run).await;

                let is_lost = run.world.has_reached(Milestone::LostRecoverySlot);
                second_losses.update(|count| count + usize::from(is_lost));
            });
        }
        assert_ne!(second_losses.get(), 0);
    }
}

#[test]
fn dropped_slot_and_exactly_once_delivery_wait_for_the_command() {
    let exactly_once = Options {
        sink: Sink::ExactlyOnce,
        ..OWNER
    };
    for (options, is_failover) in [(OWNER, false), (WITH_TOPIC, false), (exactly_once, true)] {
        check(options, FAULTS, async |run| {
            run.start(0);
            run.deliver(&[event("a")]).await;
            seconds(40).await;
            run.stop().await;
            run.database.lose_slot(is_failover);
            run.commit_each(&[event("a"), event("b")]).await;

            run.start(0);
            run.wait_for_milestone(Milestone::RecoverySlot).await;
            run.commit(&[event("c")]).await;
            seconds(120).await;
            assert_eq!(run.stored("claims"), [0]);

            run.resume_slot().await;
            run.finish().await;
            let mut first_copies = run.first_copies("claims");
            first_copies.sort_unstable();
            assert_eq!(first_copies, [0, 1, 2, 3]);
        });
    }
}

#[test]
fn rejected_row_blocks_the_repair_and_later_events() {
    check(OWNER, FAULTS, async |run| {
        lose_slot(&run).await;
        run.commit(&[oversized("c")]).await;
        run.wait_for_milestone(Milestone::RecoverySlot).await;
        run.commit(&[deleted("d")]).await;

        let is_blocked = || !run.instance().status.blockers().is_empty();
        run.wait_until("a row blocks", is_blocked).await;
        seconds(60).await;
        assert!(!run.stored("claims").contains(&4));

        run.raise_size_limit();
        run.finish().await;
        assert_eq!(run.first_copies("claims").len(), 5);
    });
}

#[test]
fn paused_connector_holds_a_position() {
    for options in [OWNER, WITH_TOPIC] {
        check(options, FAULTS, async |run| {
            run.start(0);
            run.deliver(&[event("a")]).await;
            seconds(40).await;
            run.instance().status.request_pause(true);
            seconds(5).await;

            run.database.lose_slot(true);
            run.commit(&[event("a")]).await;
            run.wait_for_milestone(Milestone::RecoverySlot).await;
            run.commit(&[deleted("b")]).await;
            seconds(60).await;
            assert_eq!(run.stored("claims"), [0]);

            run.instance().status.request_pause(false);
            run.wait_for_milestone(Milestone::RepairedSlot).await;
            run.finish().await;
            assert_eq!(run.first_copies("claims"), [0, 1, 2]);
        });
    }
}
