//! An event that cannot be sent, and the events around it.

use super::script::{LOGS, SINKS, TABLE, connectors, oversized, routed, seconds};
use super::{check, event};
use crate::model::Cause;
use crate::simulation::fault::Fault::*;
use crate::simulation::options::{DEAD_LETTER_TOPIC, Sink, Source};
use crate::simulation::oracle::INVALID_ROUTE;
use crate::simulation::scenario::NewEvent;

/// Returns events of one key, with an oversized one after the first `count`.
fn with_poison_after(count: usize) -> Vec<NewEvent> {
    let rest = vec![oversized("k"), event("k"), event("k")];
    [vec![event("k"); count], rest].concat()
}

#[test]
fn event_late_in_a_transaction_is_identified_after_one_rewind() {
    for mut options in connectors(LOGS, SINKS) {
        (options.max_events, options.has_dead_letters) = (5, true);
        options.reveals_size_limit = false;
        check(options, &[OversizedEvent], async |run| {
            run.start(0);
            run.deliver(&with_poison_after(22)).await;
            assert_eq!(run.first_copies(DEAD_LETTER_TOPIC), [22]);
            assert_eq!(run.errors("rewind"), 1);
            run.finish().await;
        });
    }
}

#[test]
fn failure_is_reported_once_a_slow_broker_has_the_earlier_events() {
    for options in connectors(LOGS, &[Sink::Kafka]) {
        check(options, &[BrokerOutage, UnroutableEvent], async |run| {
            run.set_broker_down(true);
            run.commit(&[event("k"), routed(INVALID_ROUTE, "k")]).await;
            run.start(0);
            seconds(10).await;
            assert!(!run.has_failed());
            run.set_broker_down(false);
            run.wait_until("it fails", || run.has_failed()).await;
            assert_eq!(run.cause(), Some(Cause::EventRejected));
            assert_eq!(run.stored("claims"), [0]);
        });
    }
}

#[test]
fn retries_of_a_failed_connector_resend_no_earlier_event() {
    for options in connectors(LOGS, &[Sink::Kafka]) {
        check(options, &[OversizedEvent], async |run| {
            run.commit_each(&vec![event("k"); 3]).await;
            run.commit(&with_poison_after(1)).await;
            run.start(0);
            run.wait_until("it fails", || run.has_failed()).await;
            let stored = run.stored("claims");
            assert_eq!(run.first_copies("claims"), [0, 1, 2, 3]);
            let has_retried = || run.errors("poison") >= 3;
            run.wait_until("it has retried twice", has_retried).await;
            run.raise_size_limit();
            run.finish().await;
            assert_eq!(run.stored("claims"), [stored, vec![4, 5, 6]].concat());
        });
    }
}

#[test]
fn rejected_event_is_delivered_exactly_once_after_a_crash_and_a_fix() {
    for mut options in connectors(&[Source::Wal, TABLE], &[Sink::ExactlyOnce]) {
        options.max_attempts = 100;
        check(options, &[OversizedEvent, Crash], async |run| {
            run.commit(&with_poison_after(10)).await;
            run.start(0);
            let is_identified = || run.metric("outboxd_errors_total", "poison") > Some(0);
            run.wait_until("it is identified", is_identified).await;
            assert_eq!(run.stored("claims"), Vec::from_iter(0..10));
            run.crash().await;
            run.raise_size_limit();
            run.finish().await;
            assert_eq!(run.stored("claims"), Vec::from_iter(0..13));
        });
    }
}
