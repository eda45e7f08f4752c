//! Rejected and dead rows of a polled table delay only their own keys.
//!
//! Unit tests have limits of 50 rejected rows and 100 dead keys.

use std::time::Duration;

use tokio::time::sleep;

use super::script::{AT_LEAST_ONCE, TABLE, oversized, routed, seconds, with_keys};
use super::{check, event};
use crate::model::Cause;
use crate::simulation::fault::Fault::*;
use crate::simulation::options::{Options, Sink};
use crate::simulation::oracle::INVALID_ROUTE;

/// Only the broker can tell that a row is too large, and it may do so often.
const fn options(sink: Sink) -> Options {
    Options {
        max_attempts: 100,
        reveals_size_limit: false,
        ..Options::new(TABLE, sink)
    }
}

/// The first retries are due long before the first round has ended.
#[test]
fn rows_that_were_never_tried_precede_retries() {
    for sink in AT_LEAST_ONCE {
        let options = Options {
            max_events: 16,
            ..options(*sink)
        };
        check(options, &[OversizedEvent, Throttling], async |run| {
            run.commit(&with_keys(40, oversized)).await;
            run.commit(&[event("good")]).await;
            run.slow_down_broker(Duration::from_millis(100));
            run.start(0);
            let is_stored = || run.stored("claims") == [40];
            run.catch("the good row is stored", is_stored).await;
            let attempts = run.errors("poison");
            assert!((30..=50).contains(&attempts), "{attempts}");
        });
    }
}

#[test]
fn repeated_rejection_of_a_row_causes_only_one_reconnect() {
    for sink in AT_LEAST_ONCE {
        check(options(*sink), &[OversizedEvent], async |run| {
            run.commit(&[oversized("bad")]).await;
            run.start(0);
            for _ in 0..20 {
                run.commit(&[event("good")]).await;
                sleep(Duration::from_millis(500)).await;
            }
            run.wait_for_pending([0]).await;
            assert!(run.errors("poison") >= 3);
            assert_eq!(run.reconnects(), 1);
        });
    }
}

#[test]
fn rejected_rows_beyond_the_limit_keep_their_order_and_delay_no_others() {
    check(options(Sink::Kafka), &[OversizedEvent], async |run| {
        run.commit(&with_keys(60, oversized)).await;
        run.commit(&with_keys(60, event)).await;
        run.commit(&[event("good")]).await;
        run.start(0);
        run.wait_for_pending(0..120).await;
        run.wait_for_cause(Cause::RowsRejected).await;
        assert_eq!(run.first_copies("claims"), [120]);
        run.raise_size_limit();
        run.finish().await;
    });
}

#[test]
fn dead_keys_beyond_the_limit_stay_blocked_until_their_row_is_retried() {
    let options = Options {
        max_attempts: 1,
        ..options(Sink::Kafka)
    };
    check(options, &[OversizedEvent, Crash], async |run| {
        run.commit(&with_keys(105, oversized)).await;
        run.start(0);
        let are_dead = || run.metric("outboxd_dead_rows", "") == Some(105);
        run.wait_until("the rows are dead", are_dead).await;
        // The next process knows the keys only from the table.
        run.crash().await;
        run.commit(&with_keys(105, event)).await;
        run.commit(&[event("good")]).await;
        run.wait_for_pending(0..210).await;
        run.raise_size_limit();
        run.database.retry(7);
        seconds(25).await;
        assert_eq!(run.stored("claims"), [210, 7, 112]);
    });
}

#[test]
fn dead_row_does_not_hide_a_committed_row_before_its_mark() {
    let options = Options {
        max_attempts: 1,
        ..options(Sink::ExactlyOnce)
    };
    check(options, &[UnroutableEvent, Crash], async |run| {
        run.commit(&[event("k"), routed(INVALID_ROUTE, "k")]).await;
        run.start(0);
        run.catch("the first row is committed", || run.stored("claims") == [0])
            .await;
        run.crash().await;
        seconds(30).await;
        run.skip(1).await;
        run.wait_for_pending([]).await;
        assert_eq!(run.stored("claims"), [0]);
    });
}
