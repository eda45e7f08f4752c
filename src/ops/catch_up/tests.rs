//! The lines about a backlog, on a paused clock.

use super::*;
use crate::clock;
use crate::model::{Cause, Lsn, Problem, SlotView};
use crate::ops::{ConnectorInfo, Monitor};

const SECOND: Duration = Duration::from_secs(1);

fn streaming() -> ConnectorStatus {
    let status = Monitor::new("2").connector(ConnectorInfo::named("claims"));
    status.report_streaming(None);
    status
}

/// Runs a step each second, and returns the lines.
async fn observe(status: &ConnectorStatus, seconds: u32, step: impl Fn()) -> Vec<String> {
    let mut lines = Vec::new();
    for _ in 0..seconds {
        tokio::time::sleep(SECOND).await;
        status.record_alive();
        step();
        lines.extend(status.track_catch_up(clock::now()));
    }
    lines
}

/// Delivers 100 events from a log that were committed this many seconds ago.
fn deliver(status: &ConnectorStatus, age: u32) {
    let now = clock::wall_time();
    status.record_delivered("claims", 100);
    status.record_delivered_commit((now - age * SECOND).into(), now.into());
}

#[tokio::test(start_paused = true)]
async fn backlog_is_logged_less_and_less_often_until_it_ends() {
    let status = streaming();
    let lines = observe(&status, 120, || deliver(&status, 300)).await;
    assert_eq!(lines.len(), 3, "{lines:?}");
    assert_eq!(
        lines[0],
        "Catching up: 1100 events delivered since the start, now 100/s; 5 min behind."
    );

    status.report_waiting(Problem::new(Cause::DatabaseUnavailable, "closed"));
    assert_eq!(observe(&status, 5, || {}).await, [""; 0]);

    status.report_streaming(None);
    let lines = observe(&status, 120, || deliver(&status, 0)).await;
    assert_eq!(
        lines,
        ["Caught up: 12100 events delivered since the start."]
    );
}

#[tokio::test(start_paused = true)]
async fn busy_idle_and_briefly_late_connectors_are_silent() {
    let status = streaming();
    for age in [0, 300, 0] {
        let seconds = if age == 0 { 60 } else { 5 };
        let lines = observe(&status, seconds, || deliver(&status, age)).await;
        assert_eq!(lines, [""; 0]);
    }

    deliver(&status, 300);
    assert_eq!(observe(&status, 60, || {}).await, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn polled_backlog_is_logged_only_once_another_count_confirms_it() {
    let status = streaming();
    let table = status.queue_metrics("public.outbox");
    table.set_undated(true);
    table.set_backlog(5000, 0, 0.0, true);
    let deliver_rows = || status.record_delivered("claims", 10);
    assert_eq!(observe(&status, 20, deliver_rows).await, [""; 0]);

    table.set_backlog(4800, 0, 0.0, true);
    assert_eq!(
        observe(&status, 1, deliver_rows).await,
        ["Catching up: 210 events delivered since the start, now 10/s; 4800 rows left."]
    );

    table.set_backlog(3, 0, 0.0, true);
    assert!(observe(&status, 1, deliver_rows).await[0].starts_with("Caught up"));
}

#[tokio::test(start_paused = true)]
async fn old_wal_without_events_is_logged_only_while_the_position_moves() {
    let status = streaming();
    status.set_initial_wal_end(Lsn::new(4096));
    let measure = || {
        status.record_slot(Some(&SlotView {
            confirmed_flush: Some(Lsn::new(2048)),
            confirmed_lag: Some(2048),
            ..SlotView::default()
        }));
    };
    assert_eq!(observe(&status, 30, measure).await, [""; 0]);

    status.progress().on_progress();
    assert_eq!(
        observe(&status, 1, measure).await,
        ["Catching up: 0 events delivered since the start, now 0.0/s; 2.0 KiB of WAL left."]
    );
}

#[tokio::test(start_paused = true)]
async fn long_snapshot_is_logged() {
    let status = streaming();
    status.set_snapshot_running(true);

    let lines = observe(&status, 11, || status.record_delivered("claims", 100)).await;
    assert_eq!(
        lines,
        ["Snapshot: 1100 events delivered since the start, now 100/s."]
    );
}
