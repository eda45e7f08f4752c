//! An instance that is replaced while it has events in flight.

use std::time::Duration;

use super::script::{AT_LEAST_ONCE, SOURCES, connectors, seconds};
use super::{check, event};
use crate::simulation::fault::Fault::*;
use crate::simulation::process::Peer;

/// They would follow the newer events of their keys.
#[test]
fn events_in_flight_are_not_sent_after_a_takeover() {
    for mut options in connectors(SOURCES, AT_LEAST_ONCE) {
        options.replicas = 2;
        check(options, &[BrokerOutage, Disconnect], async |run| {
            run.start(0);
            run.wait_until_ready().await;
            let first = &run.instance().process;
            first.cut_off_from(&[Peer::Broker]);
            run.commit(&vec![event("k"); 3]).await;
            run.wait_for_in_flight(3).await;
            run.start(1);
            first.cut_off_from(&[Peer::Broker, Peer::Database]);
            for link in run.database.network().links_of(first) {
                link.break_after(Duration::ZERO, Duration::ZERO);
            }
            run.deliver(&[event("k")]).await;
            run.wait_for_in_flight(0).await;

            first.cut_off_from(&[]);
            seconds(5).await;
            run.replicas[1].is_retired.set(true);
            run.replicas[1].instance().unwrap().termination.cancel();
            seconds(1).await;
            run.deliver(&[event("k")]).await;
            assert_eq!(run.stored("claims"), [0, 1, 2, 3, 4]);
        });
    }
}
