//! Tests of the labels, notes and runbooks of each state.

use serde_json::{Value, json};

use crate::clock;
use crate::model::{Cause, GapState, GapView, Lsn, Problem, SlotView, WalStatus};
use crate::ops::{ConnectorInfo, ConnectorStatus, Monitor};

const MIB: u64 = 1 << 20;

fn problem(detail: &str) -> Problem {
    Problem::new(Cause::Other, detail)
}

/// Returns the overview of a streaming connector after `prepare` has changed its status.
fn overview(prepare: impl FnOnce(&ConnectorStatus)) -> Value {
    let monitor = Monitor::new("2");
    let connector = monitor.connector(ConnectorInfo::named("claims"));
    connector.report_streaming(None);
    prepare(&connector);
    serde_json::to_value(monitor.overview()).unwrap()["connectors"][0].take()
}

/// Asserts the label and the tone, and that the notes contain the fragments, or are empty.
#[track_caller]
fn assert_shown(prepare: impl FnOnce(&ConnectorStatus), label: [&str; 2], fragments: &[&str]) {
    let overview = overview(prepare);
    assert_eq!(
        [&overview["headline"], &overview["tone"]],
        label,
        "{overview}"
    );
    let notes = overview["notes"].to_string();
    assert_eq!(notes == "[]", fragments.is_empty(), "{notes}");
    assert!(fragments.iter().all(|it| notes.contains(it)), "{notes}");
}

fn streaming(view: &SlotView) -> impl FnOnce(&ConnectorStatus) {
    move |connector| connector.record_slot(Some(view))
}

fn paused(view: Option<&SlotView>) -> impl FnOnce(&ConnectorStatus) {
    move |connector| {
        connector.set_paused();
        connector.record_slot(view);
    }
}

#[test]
fn lost_slot_takes_precedence_over_pause() {
    let mut view = SlotView {
        wal_status: Some(WalStatus::Lost),
        confirmed_flush: Some(Lsn::new(0x18)),
        ..SlotView::default()
    };
    assert_shown(
        paused(Some(&view)),
        ["slot lost", "bad"],
        &["after 0/18 may be missing"],
    );
    view.wal_status = Some(WalStatus::Reserved);
    assert_shown(paused(Some(&view)), ["paused", "bad"], &[]);
    assert_shown(paused(None), ["slot missing", "bad"], &["does not exist"]);
    // The slot is created on the first start.
    let first_start = |connector: &ConnectorStatus| {
        connector.set_starting();
        connector.record_slot(None);
    };
    assert_shown(first_start, ["starting", "wait"], &[]);
}

#[test]
fn retained_wal_is_reported_only_when_significant() {
    let (good, dangerous) = (["delivering", "good"], ["retaining WAL", "bad"]);
    let mut view = SlotView {
        wal_status: Some(WalStatus::Reserved),
        retained_wal: Some(30 * MIB),
        confirmed_lag: Some(30 * MIB),
        safe_wal_size: Some(70 * MIB as i64),
        wal_limit: Some(100 * MIB),
        ..SlotView::default()
    };
    assert_shown(streaming(&view), good, &[]);
    assert_shown(
        paused(Some(&view)),
        ["paused", "bad"],
        &["retains 30.0 MiB", "another 70.0 MiB"],
    );
    view.safe_wal_size = Some(20 * MIB as i64);
    assert_shown(streaming(&view), dangerous, &["another 20.0 MiB"]);
    view.safe_wal_size = Some(-5 * MIB as i64);
    assert_shown(streaming(&view), dangerous, &["upcoming checkpoint"]);

    (view.safe_wal_size, view.wal_limit) = (None, None);
    assert_shown(streaming(&view), good, &[]);
    view.catalog_xmin_age = Some(600_000_000);
    assert_shown(streaming(&view), dangerous, &["holds back vacuum"]);
    // A bulk load exceeds max_wal_size for a while.
    (view.wal_status, view.confirmed_lag, view.catalog_xmin_age) =
        (Some(WalStatus::Extended), Some(0), None);
    assert_shown(
        streaming(&view),
        ["retaining WAL", "wait"],
        &["disk may fill", "pg_stat_activity"],
    );
    view.retained_wal = Some(6000 * MIB);
    assert_shown(streaming(&view), dangerous, &["disk may fill"]);
}

fn set_gaps(connector: &ConnectorStatus, states: &[GapState]) {
    let gaps = states.iter().zip(1..).map(|(state, id)| GapView {
        period: Default::default(),
        id,
        state: *state,
        missing: 0,
        description: format!("Gap {id}."),
    });
    connector.set_gaps(gaps.collect(), true);
}

#[test]
fn worst_gap_replaces_healthy_headlines() {
    use GapState::{Checking, Missing, Unknown};
    for is_standby in [false, true] {
        for (gaps, headline) in [
            (&[Checking][..], "checking a gap"),
            (&[Checking, Unknown], "events may be missing"),
            (&[Unknown, Missing], "events missing"),
        ] {
            let overview = overview(|connector| {
                if is_standby {
                    connector.report_standby(Problem::new(Cause::Standby, "in use"));
                }
                set_gaps(connector, gaps);
            });
            assert_eq!(overview["headline"], headline);
            assert_eq!(overview["notes"].as_array().unwrap().len(), gaps.len());
        }
    }
}

#[test]
fn gap_is_only_a_note_while_delivery_has_stopped() {
    let states: [(fn(&ConnectorStatus), _); 3] = [
        (|it| it.set_paused(), "paused"),
        (|it| it.report_failed(problem("x")), "failed"),
        (|it| it.report_waiting(problem("x")), "not delivering"),
    ];
    for (enter, label) in states {
        let prepare = |connector: &ConnectorStatus| {
            enter(connector);
            set_gaps(connector, &[GapState::Missing]);
        };
        assert_shown(prepare, [label, "bad"], &["Gap 1."]);
    }
}

#[test]
fn unstored_gaps_add_a_note_and_keep_the_headline() {
    assert_shown(
        |it| it.set_gaps(Vec::new(), false),
        ["delivering", "good"],
        &["Gaps are not stored"],
    );
}

#[test]
fn failing_check_is_shown_only_while_streaming() {
    let fail = |connector: &ConnectorStatus| connector.set_check_failure(Some("timed out"));
    assert_shown(fail, ["unchecked", "wait"], &["timed out"]);
    let pause = |connector: &ConnectorStatus| {
        fail(connector);
        connector.set_paused();
    };
    assert_shown(pause, ["paused", "bad"], &[]);
}

#[test]
fn stale_values_are_flagged() {
    let prepare = |connector: &ConnectorStatus| {
        connector.record_slot(Some(&SlotView::default()));
        connector.record_slot_query_failure(clock::now() + std::time::Duration::from_secs(1));
        connector.report_waiting(problem("connection refused"));
    };
    assert_shown(prepare, ["not delivering", "bad"], &["values are stale"]);
}

#[test]
fn dead_rows_do_not_hide_late_ones() {
    let overview = overview(|it| {
        it.queue_metrics("public.outbox")
            .set_backlog(1, 1, 90.0, true)
    });
    assert_eq!(
        [&overview["headline"], &overview["state_label"]],
        ["late", "delivering"]
    );
    assert_eq!(
        overview["runbooks"],
        json!(["behind#polling-is-lagging", "poison-event#dead-rows"])
    );
    assert!(overview["notes"].to_string().contains("public.outbox"));
}

#[test]
fn slot_problems_have_a_runbook_besides_that_of_the_state() {
    for (status, runbook) in [
        (WalStatus::Lost, "slot-lost"),
        (WalStatus::Unreserved, "disk-filling"),
    ] {
        let overview = overview(|connector| {
            connector.report_waiting(problem("no route to host"));
            connector.record_slot(Some(&SlotView {
                wal_status: Some(status),
                retained_wal: Some(MIB),
                ..SlotView::default()
            }));
        });
        assert_eq!(overview["runbook"], "README");
        assert_eq!(overview["runbooks"], json!([runbook]));
    }
}

#[test]
fn snapshot_explains_a_long_start() {
    let overview = overview(|connector| {
        connector.set_starting();
        connector.set_snapshot_running(true);
    });
    assert_eq!(overview["headline"], "starting");
    assert!(overview["notes"].to_string().contains("existing rows"));
}

#[test]
fn every_linked_runbook_has_a_title() {
    let overview = overview(|connector| {
        connector.report_degraded(Problem::new(
            Cause::BrokerUnavailable,
            "no broker responded",
        ));
        let table = connector.queue_metrics("public.outbox");
        table.set_backlog(0, 1, 0.0, true);
    });
    let expected = json!({"broker-away": "The broker is unavailable or refuses events", "poison-event#dead-rows": "Dead rows"});
    assert_eq!(overview["runbook_titles"], expected);
}
