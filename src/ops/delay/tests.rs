//! The delay of a running connector, on a paused clock.

use super::*;
use crate::ops::{ConnectorInfo, Monitor};

const SECOND: Duration = Duration::from_secs(1);

fn streaming() -> ConnectorStatus {
    let status = Monitor::new("2").connector(ConnectorInfo::named("claims"));
    status.report_streaming(None);
    status
}

fn send(status: &ConnectorStatus, commit: SystemTime) {
    status.set_in_flight(1, 1, Some(clock::now()));
    status.set_oldest_commit(Some(commit.into()));
}

#[tokio::test(start_paused = true)]
async fn delay_is_measured_with_the_clock_of_the_database() {
    let now = clock::wall_time();
    for database_time in [now, now - 3600 * SECOND, now + 3600 * SECOND] {
        let status = streaming();
        status.record_database_time(database_time.into(), now);

        for (age, is_late) in [(0, false), (300, true)] {
            send(&status, database_time - age * SECOND);
            assert_eq!(status.lateness(clock::now()).is_some(), is_late);
            assert!(status.ready(clock::now()).ok);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn lateness_outlasts_an_empty_window_but_not_an_idle_outbox() {
    let status = streaming();
    let now = clock::wall_time();
    status.record_delivered_commit((now - 300 * SECOND).into(), now.into());

    assert!(status.oldest_event(clock::now() + SECOND).is_late());
    let later = clock::now() + LAST_DELAY_LIFETIME;
    assert_eq!(status.oldest_event(later), OldestEvent::None);
}

#[tokio::test(start_paused = true)]
async fn connector_that_does_not_read_has_an_unknown_delay() {
    let states: [fn(&ConnectorStatus); 4] = [
        ConnectorStatus::set_paused,
        |status| status.set_snapshot_running(true),
        |status| status.report_standby(Problem::new(Cause::Standby, "")),
        |status| {
            let table = status.queue_metrics("public.outbox");
            table.set_backlog(0, 0, 0.0, true);
            table.clear_backlog();
        },
    ];
    for enter in states {
        let status = streaming();
        enter(&status);
        assert_eq!(status.oldest_event(clock::now()), OldestEvent::Unknown);
    }
}

#[tokio::test(start_paused = true)]
async fn trend_turns_within_its_period() {
    let status = streaming();
    send(&status, clock::wall_time() - 300 * SECOND);

    let mut size = 1000_u64;
    for (step, expected) in [(1, "growing"), (-1, "shrinking"), (0, "unchanged")] {
        for _ in 0..=TREND_PERIOD.as_secs() {
            size = size.saturating_add_signed(step);
            status.set_log_backlog(Some(size));
            tokio::time::sleep(SECOND).await;
            status.track_delay(clock::now());
        }

        let detail = status.lateness(clock::now()).unwrap().detail;
        assert!(detail.contains(&format!("The backlog is {expected}")));
    }
}

#[tokio::test(start_paused = true)]
async fn delay_is_unknown_while_the_reader_is_far_behind() {
    use OldestEvent::{None, Unknown};
    let status = streaming();
    status.set_initial_wal_end(Lsn::new(100));

    for (case, confirmed, end, expected) in [
        ("a backlog of any age", 50, 200, Unknown),
        ("where the log ended 40 s ago", 150, 300, None),
        ("where it ended 80 s ago", 190, 400, Unknown),
        ("as fast as the writers", 290, 500, Unknown),
        ("caught up", 500, 500, None),
        ("idle", 500, 500, None),
        ("idle for long", 500, 500, None),
        ("a new write", 500, 600, None),
    ] {
        status.record_slot(Some(&SlotView {
            confirmed_flush: Some(Lsn::new(confirmed)),
            confirmed_lag: Some(end - confirmed),
            ..SlotView::default()
        }));
        status.record_alive();
        assert_eq!(status.oldest_event(clock::now()), expected, "{case}");
        tokio::time::sleep(40 * SECOND).await;
    }
}

#[test]
fn delay_is_unknown_once_the_capture_job_misses_its_idle_entry() {
    let status = streaming();
    let metrics = status.capture_metrics();

    for (age, expected) in [(299, OldestEvent::None), (361, OldestEvent::Unknown)] {
        metrics.record(Some(CaptureView {
            age,
            ..CaptureView::default()
        }));
        assert_eq!(status.oldest_event(clock::now()), expected);
    }
}

#[test]
fn row_of_age_zero_is_recent_unless_its_table_has_no_creation_time() {
    let status = streaming();
    let table = status.queue_metrics("public.outbox");

    for (is_undated, delay) in [(false, Some(Duration::ZERO)), (true, None)] {
        table.set_undated(is_undated);
        table.set_backlog(1, 0, 0.0, true);
        assert_eq!(status.oldest_event(clock::now()).delay(), delay);
    }
}
