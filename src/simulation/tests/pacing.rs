//! The size and the frequency of Kafka transactions.

use std::cell::Cell;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::script::{TABLE, connectors, seconds, with_keys};
use super::{check, event};
use crate::model::Cause;
use crate::simulation::fault::Fault;
use crate::simulation::options::{Options, Sink, Source};
use crate::simulation::scenario::{NewEvent, Scenario};

/// The rate at which a full window takes twice the transaction timeout.
const QUOTA: u32 = 5000;
const INTERVAL: Duration = Duration::from_secs(4);

/// Returns both sources, with a broker that is slow enough for a backlog to fill its transactions.
fn exactly_once() -> Vec<Options> {
    let mut all = connectors(&[Source::Wal, TABLE], &[Sink::ExactlyOnce]);
    for options in &mut all {
        (options.broker_latency, options.batch_size) = (50, 64);
    }
    all
}

fn backlog(count: usize) -> Vec<NewEvent> {
    with_keys(count, |key| NewEvent {
        size: 950,
        ..event(key)
    })
}

impl Scenario {
    fn impose_quota(&self) {
        self.broker.lock().quota = Some((QUOTA, Instant::now()));
    }

    fn commits(&self) -> usize {
        self.broker.lock().coordinator.positions.len()
    }
}

/// Returns the longest time that a new connector takes to deliver a backlog without an error.
fn time_backlog(options: Options, count: usize, has_quota: bool) -> Duration {
    let longest = Cell::new(Duration::ZERO);
    check(options, &[], async |run| {
        run.start(0);
        run.wait_until_ready().await;
        if has_quota {
            run.impose_quota();
        }
        let started = Instant::now();
        run.commit(&backlog(count)).await;
        // The end of a backlog may wait for the commit interval.
        let rest = 2 * options.max_events * usize::from(!has_quota);
        let is_stored = || run.broker.lock().stored.len() >= count - rest;
        run.catch("the backlog is stored", is_stored).await;
        longest.set(longest.get().max(started.elapsed()));
        assert_eq!(run.errors("rewind"), 0);
    });
    longest.get()
}

#[test]
fn backlog_under_a_quota_never_times_out_and_keeps_up_with_the_default_mode() {
    for options in exactly_once() {
        let sink = Sink::Kafka;
        let default = time_backlog(Options { sink, ..options }, 150, true);
        let transactional = time_backlog(options, 150, true);
        // A position is larger in relation to these transactions than with the real timeout.
        assert!(
            default > transactional.mul_f64(0.6),
            "{:?}: {default:?} {transactional:?}",
            options.source
        );
    }
}

#[test]
fn timeout_under_a_new_quota_names_it_and_shrinks_the_transactions() {
    for options in exactly_once() {
        check(options, &[Fault::Throttling], async |run| {
            run.start(0);
            run.deliver(&backlog(500)).await;
            assert!(run.commits() < 30, "{}", run.commits());
            run.impose_quota();
            run.commit(&backlog(150)).await;
            // A polling instance does not keep the cause once it has a new producer.
            if !options.is_polled() {
                run.wait_for_cause(Cause::BrokerThrottling).await;
            }
            run.wait_for_pending([]).await;
            // The next transactions can still wait for what the first has used of the quota.
            assert!((1..=3).contains(&run.errors("rewind")));
            run.finish().await;
        });
    }
}

#[test]
fn commit_interval_groups_events_but_does_not_delay_a_stop() {
    for mut options in exactly_once() {
        (options.commit_interval, options.max_events) = (INTERVAL, 8192);
        check(options, &[Fault::Restart], async |run| {
            run.start(0);
            run.wait_until_ready().await;
            for _ in 0..100 {
                run.commit(&[event("k")]).await;
                sleep(Duration::from_millis(100)).await;
            }
            assert!((2..=3).contains(&run.commits()), "{}", run.commits());
            seconds(3).await;
            run.commit(&[event("k")]).await;
            sleep(Duration::from_millis(1200)).await;
            assert!(run.is_ready() && run.stored("claims").len() < 101);
            let started = Instant::now();
            run.stop().await;
            assert!(started.elapsed() < INTERVAL / 4, "{:?}", started.elapsed());
            assert_eq!(run.stored("claims"), Vec::from_iter(0..101));
            assert!(run.database.pending().is_empty());
        });
    }
}

#[test]
fn commit_interval_does_not_slow_down_a_backlog() {
    for options in exactly_once() {
        let usual = time_backlog(options, 500, false);
        let commit_interval = INTERVAL;
        let paced = time_backlog(
            Options {
                commit_interval,
                ..options
            },
            500,
            false,
        );
        assert!(paced < usual + INTERVAL / 4, "{usual:?} {paced:?}");
    }
}
