//! The losses that outboxd still has. Each event should be delivered, or be covered by a stored gap.

use std::collections::BTreeSet;
use std::rc::Rc;

use super::event;
use crate::simulation::fault::Fault;
use crate::simulation::options::{Options, Sink, Source};
use crate::simulation::oracle::{EventNumber, Violation};
use crate::simulation::scenario::{Scenario, simulate};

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
