//! A broker that is down or slow, and a database that has gone silent.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::script::{AT_LEAST_ONCE, LOGS, SOURCES, TABLE, connectors, seconds};
use super::{check, event};
use crate::model::Cause;
use crate::simulation::fault::Fault::*;
use crate::simulation::options::{Options, SESSION_TIMEOUT, Sink, Source};

#[test]
fn outage_is_reported_with_or_without_an_event_in_flight() {
    for options in connectors(SOURCES, AT_LEAST_ONCE) {
        check(options, &[BrokerOutage], async |run| {
            run.start(0);
            run.wait_until_ready().await;
            for count in [0, 1, 0] {
                run.set_broker_down(true);
                run.commit_each(&vec![event("k"); count]).await;
                run.wait_for_cause(Cause::BrokerUnavailable).await;
                run.set_broker_down(false);
                run.wait_for_pending([]).await;
                run.wait_until_ready().await;
            }
            assert_eq!(run.stored("claims"), [0]);
        });
    }
}

/// The server's keepalives pass the events, and it would end a stream that is silent for as long.
#[test]
fn long_outage_neither_ends_the_stream_nor_moves_the_slot() {
    for max_events in [5, 64] {
        let options = Options {
            max_events,
            ..Options::new(Source::Wal, Sink::Kafka)
        };
        check(options, &[BrokerOutage], async |run| {
            run.start(0);
            run.deliver(&[event("k")]).await;
            run.set_broker_down(true);
            let count = 3 * SESSION_TIMEOUT.as_secs() as usize;
            for _ in 0..count {
                run.commit(&[event("k")]).await;
                seconds(1).await;
            }
            assert_eq!(run.database.pending(), Vec::from_iter(1..=count));
            run.set_broker_down(false);
            run.wait_for_pending([]).await;
            assert_eq!(run.reconnects(), 0);
            run.finish().await;
        });
    }
}

#[test]
fn unavailable_or_busy_broker_uses_up_no_attempt_of_a_row() {
    for mut options in connectors(&[TABLE], AT_LEAST_ONCE) {
        options.max_attempts = 1;
        check(options, &[BrokerOutage, TransientRejection], async |run| {
            run.set_broker_down(true);
            run.commit(&vec![event("k"); 5]).await;
            run.start(0);
            seconds(15).await;
            run.set_broker_down(false);
            run.world.set_rates([(TransientRejection, 1.0)].into());
            seconds(15).await;
            assert_eq!(run.errors("poison"), 0);
            run.finish().await;
        });
    }
}

#[test]
fn backlog_is_measured_while_the_queue_is_full() {
    let base = Options::new(TABLE, Sink::Kafka);
    for (max_events, client_queue) in [(2, 1000), (64, 2)] {
        let options = Options {
            max_events,
            client_queue,
            ..base
        };
        check(options, &[BrokerOutage, Disconnect], async |run| {
            run.set_broker_down(true);
            run.commit(&vec![event("k"); 10]).await;
            run.start(0);
            seconds(1).await;
            run.commit(&[event("k")]).await;
            let is_counted = || run.metric("outboxd_pending_rows", "") == Some(11);
            run.wait_until("the new row is counted", is_counted).await;
            run.database.network().shut_down(Duration::ZERO);
            let has_reconnected = || run.reconnects() == 1;
            run.wait_until("it has reconnected", has_reconnected).await;
            run.set_broker_down(false);
            run.finish().await;
        });
    }
}

#[test]
fn stop_waits_for_the_events_in_flight() {
    for options in connectors(SOURCES, AT_LEAST_ONCE) {
        check(options, &[BrokerOutage, Restart], async |run| {
            run.start(0);
            run.deliver(&[event("k")]).await;
            run.set_broker_down(true);
            run.commit(&vec![event("k"); 3]).await;
            run.wait_for_in_flight(3).await;
            run.broker.lock().down_until = Some(Instant::now() + Duration::from_secs(1));
            run.stop().await;
            assert_eq!(run.stored("claims"), [0, 1, 2, 3]);
            assert!(run.database.pending().is_empty());
        });
    }
}

/// A crash duplicates the events after the position.
#[test]
fn position_follows_a_slow_broker_through_a_backlog() {
    const INTERVAL: Duration = Duration::from_millis(1100);
    for mut options in connectors(LOGS, &[Sink::Kafka]) {
        (options.max_events, options.batch_size) = (1, 64);
        check(options, &[Throttling], async |run| {
            run.commit_each(&vec![event("k"); 10]).await;
            run.slow_down_broker(INTERVAL);
            run.start(0);
            for _ in 0..10 {
                sleep(INTERVAL).await;
                let confirmed = 10 - run.database.pending().len();
                assert!(run.stored("claims").len() <= confirmed + 3, "{confirmed}");
            }
            assert!(run.stored("claims").len() > 5);
        });
    }
}

#[test]
fn silent_stream_is_reported_and_replaced() {
    let options = Options::new(Source::Wal, Sink::Kafka);
    check(options, &[Disconnect], async |run| {
        run.start(0);
        run.deliver(&[event("k")]).await;
        let started = Instant::now();
        for link in run.database.network().links_of(&run.instance().process) {
            link.break_after(10 * SESSION_TIMEOUT, SESSION_TIMEOUT);
        }
        run.commit_each(&[event("k"), event("k")]).await;
        let is_reported = || run.cause() == Some(Cause::DatabaseUnavailable);
        run.catch("the silence is reported", is_reported).await;
        assert!(started.elapsed() < SESSION_TIMEOUT);
        run.finish().await;
        assert_eq!(run.stored("claims"), [0, 1, 2]);
    });
}
