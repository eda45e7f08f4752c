//! What counts as a recovery from an error, and how soon it follows that of the database.

use std::time::Duration;

use tokio::time::sleep;

use super::script::{LOGS, SINKS, SOURCES, connectors, seconds};
use super::{check, event};
use crate::model::Cause;
use crate::simulation::fault::Fault::{Disconnect, Failover, Throttling};
use crate::simulation::fault::ReadFault;
use crate::simulation::options::{Options, SESSION_TIMEOUT, Sink, Source};
use crate::simulation::scenario::Scenario;

/// Returns whether the verdict pages. A retry can have to wait for its own last session.
fn is_paging(run: &Scenario) -> bool {
    let status = &run.instance().status;
    status.has_problem(Cause::DatabaseUnavailable) || status.has_problem(Cause::SourceInUse)
}

#[test]
fn reconnections_without_progress_page_and_back_off() {
    for options in connectors(SOURCES, SINKS) {
        check(options, &[Disconnect], async |run| {
            run.start(0);
            run.deliver(&[event("k")]).await;
            run.world.set_read_fault(Some(ReadFault::Disconnect));
            run.commit(&[event("k")]).await;
            run.wait_until("it reconnects", || run.reconnects() >= 2)
                .await;

            for _ in 0..200 {
                assert!(is_paging(&run), "{:?}", run.cause());
                sleep(Duration::from_millis(50)).await;
            }
            seconds(60).await;
            assert!((5..16).contains(&run.reconnects()), "{}", run.reconnects());

            run.world.set_read_fault(None);
            run.finish().await;
        });
    }
}

#[test]
fn timeout_doubles_until_the_server_has_decoded_a_rewrite() {
    for options in connectors(&[Source::Wal], SINKS) {
        check(options, &[Disconnect], async |run| {
            run.start(0);
            run.deliver(&[event("k")]).await;
            let silence = ReadFault::Silence(6 * SESSION_TIMEOUT);
            run.world.set_read_fault(Some(silence));
            run.commit(&[event("k")]).await;
            run.wait_until("it reconnects", || run.reconnects() >= 1)
                .await;

            run.wait_until("the page ends", || !is_paging(&run)).await;
            assert_eq!(run.stored("claims"), [0, 1]);
            assert_eq!(run.reconnects(), 3);
            run.finish().await;
        });
    }
}

#[test]
fn busy_or_idle_connector_recovers_within_five_seconds_of_the_database() {
    for options in connectors(SOURCES, &[Sink::Kafka, Sink::ExactlyOnce]) {
        check(options, &[Disconnect], async |run| {
            run.start(0);
            run.deliver(&[event("k")]).await;

            for (outage, events) in [(60, 0), (20, 0), (35, 1)] {
                let errors = run.errors("retry");
                let expected = run.stored("claims").len() + events;
                run.database
                    .network()
                    .shut_down(Duration::from_secs(outage));
                seconds(outage).await;
                run.commit_each(&vec![event("k"); events]).await;

                seconds(5).await;
                assert!(run.is_ready(), "{:?}", run.cause());
                assert_eq!(run.stored("claims").len(), expected);
                assert!(run.errors("retry") - errors <= outage as usize);
            }
            run.finish().await;
        });
    }
}

#[test]
fn first_acknowledgement_within_a_large_transaction_ends_an_error() {
    for mut options in connectors(LOGS, &[Sink::Kafka]) {
        options.max_events = 2;
        check(options, &[Disconnect, Throttling], async |run| {
            run.start(0);
            run.deliver(&[event("k")]).await;
            run.database.network().shut_down(Duration::from_secs(20));
            run.wait_for_cause(Cause::DatabaseUnavailable).await;
            run.commit(&vec![event("k"); 100]).await;
            run.slow_down_broker(Duration::from_millis(500));

            run.wait_until_ready().await;
            assert!((2..100).contains(&run.stored("claims").len()));
            assert_eq!(run.database.pending().len(), 100);
        });
    }
}

#[test]
fn stale_slot_on_a_new_primary_repeats_nothing() {
    check(
        Options::new(Source::Wal, Sink::Kafka),
        &[Failover],
        async |run| {
            run.start(0);
            for _ in 0..20 {
                run.deliver(&[event("k")]).await;
            }

            run.database.inject(Failover);
            run.commit_each(&vec![event("k"); 4]).await;
            run.finish().await;
            assert_eq!(run.stored("claims"), Vec::from_iter(0..24));
        },
    );
}
