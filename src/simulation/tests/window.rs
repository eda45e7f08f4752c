//! The growth of the default window for a distant broker.

use super::script::{LOGS, connectors, seconds, with_keys};
use super::{check, event};
use crate::simulation::fault::Fault::BrokerOutage;
use crate::simulation::options::{Options, Sink};
use crate::simulation::scenario::Scenario;

const WINDOW: usize = 4;

fn distant() -> Vec<Options> {
    let mut all = connectors(LOGS, &[Sink::Kafka]);
    for options in &mut all {
        (options.max_events, options.has_default_window) = (WINDOW, true);
        (options.broker_latency, options.batch_size) = (50, 64);
    }
    all
}

impl Scenario {
    fn in_flight_and_limit(&self) -> (usize, usize) {
        let metric = |name| self.metric(name, "").unwrap_or_default();
        (
            metric("outboxd_in_flight_events"),
            metric("outboxd_in_flight_events_limit"),
        )
    }
}

#[test]
fn window_grows_for_a_backlog_and_shrinks_after_it() {
    for options in distant() {
        check(options, &[], async |run| {
            run.start(0);
            run.deliver(&[event("k")]).await;
            run.commit(&with_keys(600, event)).await;
            let has_grown = || run.in_flight_and_limit() == (4 * WINDOW, 4 * WINDOW);
            run.wait_until("the largest window is full", has_grown)
                .await;

            run.wait_for_pending([]).await;
            let has_shrunk = || run.in_flight_and_limit() == (0, WINDOW);
            run.wait_until("the window has shrunk", has_shrunk).await;
            assert_eq!(run.stored("claims").len(), 601);
        });
    }
}

#[test]
fn outage_does_not_grow_the_window() {
    for options in distant() {
        check(options, &[BrokerOutage], async |run| {
            run.start(0);
            run.deliver(&[event("k")]).await;
            run.set_broker_down(true);
            run.commit(&with_keys(40, event)).await;
            seconds(10).await;
            assert_eq!(run.in_flight_and_limit(), (WINDOW, WINDOW));
            run.set_broker_down(false);
            run.finish().await;
        });
    }
}
