//! Tests of the labels, notes and runbooks of each state.

use super::*;
use crate::model::{GapView, Lsn, Problem};
use crate::ops::{ConnectorInfo, Monitor, Runbook};

const MIB: u64 = 1 << 20;

fn problem(detail: &str) -> Problem {
    Problem::new(Cause::Other, detail)
}

fn fresh_observation(view: Option<&SlotView>) -> Option<SlotObservation<'_>> {
    Some(SlotObservation {
        view,
        age: Duration::from_secs(720),
        is_stale: false,
    })
}

/// Returns the label, the severity and the joined notes.
fn summarize(
    state: &ConnectorHealthState,
    observation: Option<SlotObservation<'_>>,
) -> (&'static str, StatusSeverity, String) {
    summarize_with_gaps(state, observation, &GapWatch::default())
}

fn summarize_with_gaps(
    state: &ConnectorHealthState,
    observation: Option<SlotObservation<'_>>,
    gaps: &GapWatch,
) -> (&'static str, StatusSeverity, String) {
    let summary = StatusSummary::new(&StatusInput {
        state,
        is_live: true,
        is_ready: *state == ConnectorHealthState::Streaming,
        slot: ("claims", observation),
        is_standby: false,
        is_snapshot_running: false,
        table_problems: Vec::new(),
        gaps,
    });
    (summary.headline, summary.tone, summary.notes.join("\n"))
}

#[test]
fn lost_slot_takes_precedence_over_pause() {
    let mut view = SlotView {
        wal_status: Some(WalStatus::Lost),
        confirmed_flush: Some(Lsn::new(0x18)),
        ..SlotView::default()
    };
    let (label, severity, notes) = summarize(
        &ConnectorHealthState::Paused,
        fresh_observation(Some(&view)),
    );
    assert_eq!((label, severity), ("slot lost", StatusSeverity::Bad));
    assert!(notes.contains("after 0/18 may be missing"), "{notes}");
    view.wal_status = Some(WalStatus::Reserved);
    assert_eq!(
        summarize(
            &ConnectorHealthState::Paused,
            fresh_observation(Some(&view))
        )
        .0,
        "paused"
    );
    assert_eq!(
        summarize(&ConnectorHealthState::Paused, fresh_observation(None)).0,
        "slot missing"
    );
    // The slot is created on the first start.
    assert_eq!(
        summarize(
            &ConnectorHealthState::Starting(None),
            fresh_observation(None)
        )
        .0,
        "starting"
    );
}

#[test]
fn retained_wal_is_reported_only_when_significant() {
    let mut view = SlotView {
        wal_status: Some(WalStatus::Reserved),
        retained_wal: Some(30 * MIB),
        confirmed_lag: Some(30 * MIB),
        safe_wal_size: Some(70 * MIB as i64),
        wal_limit: Some(100 * MIB),
        ..SlotView::default()
    };
    let summary = |view: &SlotView, state: &ConnectorHealthState| {
        summarize(state, fresh_observation(Some(view)))
    };
    assert_eq!(
        summary(&view, &ConnectorHealthState::Streaming),
        ("delivering", StatusSeverity::Good, String::new())
    );
    let paused_notes = summary(&view, &ConnectorHealthState::Paused).2;
    assert!(
        paused_notes.contains("retains 30.0 MiB") && paused_notes.contains("another 70.0 MiB"),
        "{paused_notes}"
    );
    view.safe_wal_size = Some(20 * MIB as i64);
    assert_eq!(
        summary(&view, &ConnectorHealthState::Streaming).1,
        StatusSeverity::Wait
    );
    view.safe_wal_size = Some(-5 * MIB as i64);
    let over_limit_notes = summary(&view, &ConnectorHealthState::Streaming).2;
    assert!(
        over_limit_notes.contains("upcoming checkpoint") && !over_limit_notes.contains('-'),
        "{over_limit_notes}"
    );

    (view.safe_wal_size, view.wal_limit) = (None, None);
    assert_eq!(summary(&view, &ConnectorHealthState::Streaming).2, "");
    view.wal_status = Some(WalStatus::Extended);
    view.confirmed_lag = Some(0);
    let disk_full_warning = summary(&view, &ConnectorHealthState::Streaming).2;
    assert!(
        disk_full_warning.contains("disk may fill")
            && disk_full_warning.contains("pg_stat_activity"),
        "{disk_full_warning}"
    );
}

fn watch_with(states: &[GapState]) -> GapWatch {
    let gaps = states.iter().zip(1..).map(|(state, id)| GapView {
        id,
        state: *state,
        missing: 0,
        description: format!("Gap {id}. See `outboxd runbook gap`."),
    });
    GapWatch {
        gaps: gaps.collect(),
        is_stored: Some(true),
        check_failure: None,
    }
}

#[test]
fn worst_gap_replaces_healthy_headlines() {
    use GapState::{Checking, Missing, Unknown};
    let standby = ConnectorHealthState::Standby(problem("in use"));
    for state in [ConnectorHealthState::Streaming, standby] {
        for (gaps, expected) in [
            (&[Checking][..], ("checking a gap", StatusSeverity::Wait)),
            (
                &[Checking, Unknown],
                ("events may be missing", StatusSeverity::Bad),
            ),
            (&[Unknown, Missing], ("events missing", StatusSeverity::Bad)),
        ] {
            let (label, severity, notes) = summarize_with_gaps(&state, None, &watch_with(gaps));
            assert_eq!((label, severity), expected);
            assert_eq!(notes.matches("outboxd runbook gap").count(), gaps.len());
        }
    }
}

#[test]
fn gap_is_only_a_note_in_other_states() {
    let watch = watch_with(&[GapState::Missing]);
    for (state, expected) in [
        (ConnectorHealthState::Paused, "paused"),
        (ConnectorHealthState::Failed(problem("x")), "failed"),
        (
            ConnectorHealthState::Waiting(problem("x")),
            "not delivering",
        ),
    ] {
        let (label, _, notes) = summarize_with_gaps(&state, None, &watch);
        assert_eq!(label, expected);
        assert!(notes.starts_with("Gap 1."), "{notes}");
    }
}

#[test]
fn unstored_gaps_add_a_note_and_keep_the_headline() {
    let mut watch = watch_with(&[]);
    watch.is_stored = Some(false);
    let (label, severity, notes) =
        summarize_with_gaps(&ConnectorHealthState::Streaming, None, &watch);
    assert_eq!((label, severity), ("delivering", StatusSeverity::Good));
    assert!(notes.contains("Gaps are not stored"), "{notes}");
}

#[test]
fn failing_check_is_shown_only_while_streaming() {
    let mut watch = watch_with(&[]);
    watch.check_failure = Some("timed out".to_owned());
    let (label, severity, notes) =
        summarize_with_gaps(&ConnectorHealthState::Streaming, None, &watch);
    assert_eq!((label, severity), ("unchecked", StatusSeverity::Wait));
    assert!(notes.contains("timed out"), "{notes}");
    assert_eq!(
        summarize_with_gaps(&ConnectorHealthState::Paused, None, &watch),
        ("paused", StatusSeverity::Wait, String::new())
    );
}

#[test]
fn stale_values_are_flagged() {
    let view = SlotView::default();
    let stale_observation = fresh_observation(Some(&view)).map(|observation| SlotObservation {
        is_stale: true,
        ..observation
    });
    let unavailable = ConnectorHealthState::Waiting(problem("connection refused"));
    let (label, severity, notes) = summarize(&unavailable, stale_observation);
    assert_eq!((label, severity), ("not delivering", StatusSeverity::Bad));
    assert!(notes.contains("for 12 min"), "{notes}");
}

/// Returns the overview of a streaming connector after `prepare` has changed its status.
fn overview(prepare: impl FnOnce(&crate::ops::ConnectorStatus)) -> serde_json::Value {
    let monitor = Monitor::new("2");
    let connector = monitor.connector(ConnectorInfo::named("claims"));
    connector.report_streaming(None);
    prepare(&connector);
    serde_json::to_value(monitor.overview()).unwrap()["connectors"][0].take()
}

#[test]
fn rows_that_need_attention_are_amber_and_have_a_runbook() {
    for (dead, rejected, oldest, headline, runbook) in [
        (1, 0, 5.0, "dead rows", "dead-rows"),
        (0, 1, 5.0, "rows rejected", "dead-rows"),
        (0, 0, 90.0, "late", "polling-behind"),
    ] {
        let overview = overview(|connector| {
            let table = connector.queue_metrics("public.outbox");
            table.set_backlog(1, dead, oldest, true);
            table.set_rejected_rows(rejected);
        });
        assert_eq!(overview["headline"], headline);
        assert_eq!(overview["state_label"], "delivering");
        assert_eq!(overview["tone"], "wait");
        assert_eq!(overview["runbook"], runbook);
        assert!(Runbook::find(Some(runbook)).is_some());
        assert!(overview["notes"].to_string().contains("public.outbox"));
    }
}

#[test]
fn slot_problems_have_a_runbook_besides_that_of_the_state() {
    for (status, runbook) in [
        (WalStatus::Lost, "slot-lost"),
        (WalStatus::Extended, "disk-filling"),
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
        assert_eq!(overview["runbooks"], serde_json::json!([runbook]));
        assert!(Runbook::find(Some(runbook)).is_some());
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
    let expected =
        serde_json::json!({"broker-away": "The brokers are unavailable", "dead-rows": "Dead rows"});
    assert_eq!(overview["runbook_titles"], expected);
}
