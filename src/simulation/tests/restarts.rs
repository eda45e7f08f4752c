//! The point at which a new process resumes.

use std::time::Duration;

use futures_util::future::join;

use super::script::{SINKS, SOURCES, TABLE, connectors, seconds};
use super::{check, event};
use crate::simulation::fault::Fault::*;
use crate::simulation::options::{Options, Sink};
use crate::simulation::process::Life;

/// In the WAL, it starts at the position that was confirmed.
#[test]
fn transaction_that_follows_the_last_delivered_one_is_sent_once() {
    for options in connectors(SOURCES, &[Sink::Kafka, Sink::ExactlyOnce]) {
        check(options, &[Crash, Restart], async |run| {
            run.start(0);
            run.deliver(&[event("k")]).await;
            run.crash().await;
            run.deliver(&[event("k")]).await;
            let instance = run.instance();
            instance.termination.cancel();
            let has_exited = || instance.process.life() == Life::Exited;
            run.catch("it has exited", has_exited).await;
            run.deliver(&[event("k")]).await;
            assert_eq!(run.stored("claims"), [0, 1, 2]);
        });
    }
}

/// One transaction starts before the last delivered one, and commits among those of the backlog.
#[test]
fn backlog_with_a_late_commit_survives_crashes_during_the_catch_up() {
    for mut options in connectors(SOURCES, SINKS) {
        options.max_events = 2;
        check(options, &[Crash, Restart, LateCommit], async |run| {
            run.start(0);
            let late = vec![event("late"); 5];
            let others = async {
                run.deliver(&[event("k")]).await;
                run.stop().await;
                run.commit_each(&vec![event("k"); 10]).await;
            };
            join(run.write(&late, Duration::from_secs(10)), others).await;
            run.commit(&vec![event("k"); 20]).await;
            run.start(0);
            for _ in 0..3 {
                let count = run.stored("claims").len() + 6;
                let has_progressed = || run.stored("claims").len() >= count;
                run.catch("more events are stored", has_progressed).await;
                run.crash().await;
                assert!(!run.database.pending().is_empty());
            }
            run.finish().await;
            assert_eq!(run.first_copies("claims").len(), 36);
        });
    }
}

#[test]
fn exactly_once_forgets_marked_rows_and_sends_them_again_after_a_reset() {
    let options = Options::new(TABLE, Sink::ExactlyOnce);
    check(options, &[Crash, Restart, RowReset], async |run| {
        let reset = || {
            for row in 0..3 {
                run.database.retry(row);
                run.world.oracle().on_reset(row);
            }
        };
        let lists_no_row = || {
            let positions = &run.broker.lock().coordinator.positions;
            let last = serde_json::from_slice::<serde_json::Value>(positions.last().unwrap());
            last.unwrap()["outboxd_rows"] == ""
        };
        run.start(0);
        run.deliver(&vec![event("k"); 3]).await;
        run.stop().await;
        assert!(lists_no_row());
        reset();
        seconds(2).await;
        run.start(0);
        run.wait_for_pending([]).await;
        run.wait_until("no row is listed", lists_no_row).await;
        run.crash().await;
        reset();
        run.finish().await;
        assert_eq!(run.stored("claims"), [0, 1, 2].repeat(3));
    });
}
