//! An instance that is replaced by another.

use std::time::Duration;

use super::script::{AT_LEAST_ONCE, SOURCES, TABLE, connectors, routed, seconds};
use super::{check, event};
use crate::model::Cause;
use crate::simulation::fault::Fault::*;
use crate::simulation::options::{Options, Sink, Source};
use crate::simulation::oracle::INVALID_ROUTE;
use crate::simulation::process::{Life, Peer};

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

#[test]
fn instance_that_waits_for_its_old_connection_becomes_a_standby() {
    let mut options = Options::new(Source::Wal, Sink::Kafka);
    options.replicas = 2;
    check(options, &[Disconnect, Freeze], async |run| {
        run.start(0);
        run.wait_until_ready().await;
        let first = &run.instance().process;
        for link in run.database.network().links_of(first) {
            link.break_after(Duration::ZERO, Duration::from_secs(4));
        }
        run.wait_for_cause(Cause::SourceInUse).await;
        first.set_life(Life::Frozen, 0);
        run.start(1);
        run.deliver(&[event("k")]).await;
        first.set_life(Life::Running, 0);
        run.wait_for_cause(Cause::Standby).await;
    });
}

/// Its trial is acknowledged, but only the other instance can mark the row.
#[test]
fn replaced_instance_stops_reporting_a_topic_that_exists_again() {
    let mut options = Options::new(TABLE, Sink::Queued);
    (options.replicas, options.max_events) = (2, 1);
    check(options, &[MissingTopic, Disconnect, Freeze], async |run| {
        run.remove_topic("policies");
        run.commit(&[routed("policies", "p"), event("k")]).await;
        run.start(0);
        run.wait_for_pending([0]).await;

        run.create_topic("policies");
        let is_stored = || !run.stored("policies").is_empty();
        run.catch("the trial is stored", is_stored).await;
        let first = &run.instance().process;
        for link in run.database.network().links_of(first) {
            link.break_after(Duration::from_secs(2), Duration::ZERO);
        }
        seconds(1).await;

        first.set_life(Life::Frozen, 0);
        run.start(1);
        run.deliver(&[event("k")]).await;
        first.set_life(Life::Running, 0);
        run.finish().await;
    });
}

#[test]
fn committed_row_behind_a_rejected_one_is_not_sent_again() {
    let mut options = Options::new(TABLE, Sink::ExactlyOnce);
    (options.replicas, options.max_attempts) = (2, 100);
    check(options, &[UnroutableEvent, Pause, Crash], async |run| {
        run.commit(&[routed(INVALID_ROUTE, "k"), event("k")]).await;
        run.start(0);
        let is_rejected = || run.metric("outboxd_errors_total", "poison") > Some(0);
        run.wait_until("the row is rejected", is_rejected).await;
        run.instance().status.request_pause(true);
        seconds(1).await;
        run.skip(0).await;

        run.start(1);
        let is_stored = || run.stored("claims") == [1];
        run.catch("the event is committed", is_stored).await;
        run.replicas[1].is_retired.set(true);
        let second = run.replicas[1].instance().unwrap();
        second.process.set_life(Life::Crashed, 0);
        assert_eq!(run.database.pending(), [1]);

        run.instance().status.request_pause(false);
        run.wait_for_pending([]).await;
        assert_eq!(run.stored("claims"), [1]);
    });
}
