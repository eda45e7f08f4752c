//! The losses that outboxd still has. Each event should be delivered, or be covered by a stored gap.

use std::collections::BTreeSet;
use std::rc::Rc;

use super::script::{LOGS, deleted, in_second_table, seconds};
use super::{check, event};
use crate::simulation::fault::Fault;
use crate::simulation::options::{Listing, Options, Sink, Source};
use crate::simulation::oracle::{EventNumber, Violation};
use crate::simulation::scenario::{Scenario, simulate};

const FIRST_START: Options = Options {
    has_slot: false,
    has_snapshot: true,
    ..Options::new(Source::Wal, Sink::Kafka)
};

/// Runs a script and lets the connector finish. It must give this event up without a record.
#[track_caller]
fn assert_loses(event: EventNumber, options: Options, script: impl AsyncFnOnce(Rc<Scenario>)) {
    let faults = BTreeSet::from([Fault::Crash]);
    let outcome = simulate(0, (options, &faults), async |run| {
        script(Rc::clone(&run)).await;
        run.finish().await;
    });

    let losses = [Violation::ConfirmedEarly(event), Violation::Lost(event)];
    let is_lost = outcome
        .violation
        .is_some_and(|violation| losses.contains(&violation));
    assert!(is_lost, "{}", outcome.history.join("\n"));
}

#[test]
fn interrupted_snapshot_loses_an_event_that_was_deleted_meanwhile() {
    assert_loses(1, FIRST_START, async |run| {
        run.commit(&[event("a")]).await;
        run.set_broker_down(true);
        run.start(0);
        run.wait_for_in_flight(1).await;

        run.commit(&[deleted("b")]).await;
        run.crash().await;
        run.set_broker_down(false);
    });
}

#[test]
fn new_slot_name_loses_the_events_that_waited_in_the_old_slot() {
    assert_loses(1, Options::new(Source::Wal, Sink::Kafka), async |run| {
        run.start(0);
        run.deliver(&[event("a")]).await;
        run.stop().await;

        run.commit(&[event("b")]).await;
        run.rename_slot();
        run.start(0);
    });
}

#[test]
fn outbox_that_is_listed_again_loses_the_events_in_between() {
    for source in LOGS {
        let options = Options {
            tables: 2,
            has_snapshot: true,
            ..Options::new(*source, Sink::Kafka)
        };
        assert_loses(1, options, async |run| {
            run.start(0);
            run.deliver(&[in_second_table("a")]).await;
            run.stop().await;

            run.list(Listing::First);
            run.start(0);
            run.deliver(&[in_second_table("b")]).await;
            run.stop().await;

            run.list(Listing::Both);
            run.start(0);
        });
    }
}

#[test]
fn corrected_table_name_loses_the_events_that_a_change_log_has_passed() {
    let options = Options {
        listing: Listing::Neither,
        ..Options::new(Source::Changes, Sink::Kafka)
    };
    assert_loses(0, options, async |run| {
        run.start(0);
        run.deliver(&[event("a")]).await;
        run.stop().await;

        run.list(Listing::First);
        run.start(0);
    });
}

#[test]
fn snapshot_after_a_gap_in_a_change_log_forgets_the_deleted_rows() {
    let options = Options {
        has_snapshot: true,
        accepts_gaps: true,
        ..Options::new(Source::Changes, Sink::Kafka)
    };
    assert_loses(1, options, async |run| {
        run.start(0);
        run.deliver(&[event("a")]).await;
        run.stop().await;

        run.commit(&[deleted("b")]).await;
        run.database.inject(Fault::LostPosition);
        run.start(0);
    });
}

/// The oracle owes nothing from before a position, so the seeds need no exception for this one.
#[test]
fn connector_that_waits_for_its_table_has_no_position_for_the_first_events() {
    let options = Options {
        tables: 0,
        publishes_all_tables: true,
        ..FIRST_START
    };
    check(options, &[], async |run| {
        run.start(0);
        seconds(5).await;

        run.commit_each(&[event("a"), deleted("b")]).await;
        run.finish().await;
        assert_eq!(run.stored("claims"), [0]);
    });
}
