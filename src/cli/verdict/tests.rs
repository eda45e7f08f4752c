//! Every cause has the same name, severity and runbook on every surface.

use std::io::Read as _;
use std::process::Command;
use std::time::Duration;

use serde_json::{Value, json};

use super::*;
use crate::cli::monitoring::default_rules;
use crate::clock;
use crate::model::{CaptureView, GapState, GapView, SlotView, WalStatus};
use crate::ops::{ConnectorStatus, Monitor};

const ADDRESS: &str = "127.0.0.1:1";

fn info() -> ConnectorInfo {
    ConnectorInfo::named("claims")
}

/// Returns a process whose connector has only this problem, reported in the way that a relay does.
fn provoke(cause: Cause) -> (Monitor, ConnectorStatus) {
    let (monitor, mut info) = (Monitor::new("2"), info());
    if cause == Cause::PausedRetainingLog {
        info.names.insert("SLOT", "claims".to_owned());
    }
    if cause == Cause::BinlogExpiring {
        info.settings
            .insert("connector.class".to_owned(), "MySql".to_owned());
    }
    let status = monitor.connector(info);
    status.report_streaming(None);
    let table = || status.queue_metrics("public.outbox");
    let gap = |state| {
        let (missing, description) = (0, "Gap 1.".to_owned());
        status.set_gaps(
            vec![GapView {
                period: Default::default(),
                id: 1,
                state,
                missing,
                description,
            }],
            true,
        );
    };
    let capture = |age, lag| {
        let view = CaptureView {
            age,
            lag,
            latency: None,
            retention: Some(3600),
        };
        status.capture_metrics().record(Some(view));
    };
    let problem = Problem::new(cause, "the detail");
    match cause {
        Cause::Paused | Cause::PausedRetainingLog => status.set_paused(),
        Cause::CaptureStopped => capture(901, 0),
        Cause::ChangesExpiring | Cause::BinlogExpiring => capture(0, 1801),
        Cause::GapOpen => gap(GapState::Missing),
        Cause::GapUnverified => gap(GapState::Unverified),
        Cause::LogRetention => status.record_slot(Some(&SlotView {
            active: true,
            retained_wal: Some(76),
            safe_wal_size: Some(24),
            wal_limit: Some(100),
            ..SlotView::default()
        })),
        Cause::LogGrowing => status.record_slot(Some(&SlotView {
            active: true,
            retained_wal: Some(1 << 30),
            wal_status: Some(WalStatus::Extended),
            ..SlotView::default()
        })),
        Cause::TokenExpiring => status.record_token_expiry("kafka", std::time::UNIX_EPOCH),
        Cause::EventsLate => {
            let commit = clock::wall_time() - Duration::from_secs(61);
            status.set_oldest_commit(Some(commit.into()));
            status.set_in_flight(1, 1, None);
        }
        Cause::RowsLate => table().set_backlog(1, 0, 61.0, true),
        Cause::RowsDead => table().set_backlog(0, 1, 0.0, true),
        Cause::RowsRejected => table().set_rejected_rows(1),
        Cause::RowsStranded => table().set_stranded_rows(1, &Default::default(), false),
        Cause::CheckFailing => status.set_check_failure(Some("timed out")),
        Cause::TableAwaited => status.set_awaited_table(Some(problem.detail)),
        Cause::DefaultMark => table().set_default_mark(true),
        Cause::ReplicasDiffer => status.set_replica_difference(Some(problem.detail)),
        Cause::PrimaryMoved | Cause::ServerReadOnly => status.set_standstill(Some(problem)),
        Cause::TableAtRisk
        | Cause::ReplicasConflict
        | Cause::SlotAbandoned
        | Cause::StateNotStored
        | Cause::StateExpired
        | Cause::HoldingSlotLeft
        | Cause::TableUnlisted
        | Cause::RowsUnlisted
        | Cause::TableMissing => {
            status.set_standing_problems(cause, vec![problem.detail]);
        }
        Cause::Standby => status.report_standby(problem),
        Cause::Starting => status.set_starting(),
        _ => status.report_failed(problem),
    }
    (monitor, status)
}

fn first_connector(response: impl serde::Serialize) -> Value {
    serde_json::to_value(response).unwrap()["connectors"][0].take()
}

fn ask(monitor: &Monitor) -> CommandVerdict {
    let body = serde_json::to_string(&monitor.overview()).unwrap();
    CommandVerdict::from_overview(&body, ADDRESS, &info(), false)
}

/// Returns the JSON lines that a process logs about its problems during this time.
async fn log_during(monitor: &Monitor, status: &ConnectorStatus, time: Duration) -> Vec<Value> {
    let mut file = tempfile::NamedTempFile::new().unwrap();
    let builder = tracing_subscriber::fmt().json().flatten_event(true);
    let subscriber = builder.with_writer(file.reopen().unwrap()).finish();
    let _guard = tracing::subscriber::set_default(subscriber);
    let _ = tokio::time::timeout(time, status.alive_during(monitor.clone().upkeep())).await;
    let mut text = String::new();
    file.read_to_string(&mut text).unwrap();
    text.lines()
        .map(|line| serde_json::from_str(line).unwrap())
        .collect()
}

#[tokio::test(start_paused = true)]
async fn every_surface_agrees_on_every_cause() {
    for &cause in Cause::ALL {
        let (monitor, status) = provoke(cause);
        let (name, severity) = (cause.name(), cause.severity().name());
        let runbook = cause.runbook().unwrap_or("README");
        let (level, lines, tones, exit) = match cause.severity() {
            ProblemSeverity::Page => ("ERROR", 1, ["bad"; 2], Exit::Failed),
            ProblemSeverity::Warn => ("WARN", 1, ["wait"; 2], Exit::Clean),
            ProblemSeverity::Info => ("", 0, ["idle", "wait"], Exit::Clean),
        };

        let mut log = log_during(&monitor, &status, Duration::from_secs(90)).await;
        if matches!(cause, Cause::EventsLate | Cause::RowsLate) {
            // No relay logs the start of these.
            assert_eq!(log.remove(0)["cause"], name);
        }
        assert_eq!(log.len(), lines, "{cause}: {log:?}");
        assert!(
            log.iter()
                .all(|it| it["cause"] == name && it["level"] == level),
            "{log:?}"
        );

        let page = first_connector(monitor.overview());
        assert!(tones.iter().any(|tone| page["tone"] == *tone), "{page}");
        assert_ne!(page["headline"], "delivering", "{cause}");
        let command = ask(&monitor);
        let mut surfaces = vec![
            first_connector(monitor.ready()),
            first_connector(monitor.report()),
            page["problems"][0].clone(),
            page,
        ];
        // A standby cannot speak for the active instance.
        assert_eq!(command.is_unknown(), cause == Cause::Standby);
        surfaces.extend((!command.is_unknown()).then(|| command.to_json()));
        for surface in surfaces {
            let shown = ["cause", "severity", "runbook"].map(|key| surface[key].as_str());
            assert_eq!(shown, [name, severity, runbook].map(Some), "{surface}");
        }
        assert!(command.headline().contains(&format!(": {name}")), "{cause}");
        assert_eq!(command.exit(), exit, "{cause}");

        let metrics = monitor.metrics();
        let present = metrics
            .lines()
            .filter(|it| it.starts_with("outboxd_problem{") && !it.ends_with(" 0"));
        let labels = format!(
            r#"connector="claims",cause="{name}",severity="{severity}",runbook="{runbook}""#
        );
        assert_eq!(
            Vec::from_iter(present),
            [format!("outboxd_problem{{{labels}}} 1")]
        );
    }
}

/// Returns the process's metrics as series that keep their values, with promtool's clock at zero.
fn to_input_series(monitor: &Monitor) -> Vec<Value> {
    let metrics = monitor.metrics();
    let samples = metrics.lines().filter(|line| line.starts_with("outbox"));
    let samples = samples.filter_map(|line| line.rsplit_once(' '));
    let samples = samples.filter(|(series, value)| {
        *value != "NaN" && !series.contains("_bucket") && !series.contains("slot_observed")
    });
    let samples = samples.map(|(series, value)| match series.contains("token_expiry") {
        true => (series, "0"),
        false => (series, value),
    });
    let samples = samples.chain([(r#"up{job="outboxd"}"#, "1")]);
    let to_series = |(series, value)| json!({"series": series, "values": format!("{value}x8")});
    samples.map(to_series).collect()
}

#[test]
#[ignore = "needs promtool, which `make test-all` installs"]
fn shipped_alerts_agree_on_every_cause() {
    let rules = default_rules();
    // The alerts that link to a runbook, or to that of the cause.
    let linking_to = |runbook: &str| {
        let link = crate::ops::Runbook::find(Some(runbook)).unwrap().link();
        let alerts = rules.split("- alert: ").skip(1);
        let alerts = alerts
            .filter(|it| it.contains(&format!("/{link}\n")) || it.contains("outboxd_problem"));
        Vec::from_iter(alerts.filter_map(|it| it.lines().next())).join("|")
    };
    let tests = Cause::ALL.iter().map(|&cause| {
        let count = |labels: &str, expected: bool| {
            let firing = format!(r#"ALERTS{{alertstate="firing",{labels}}}"#);
            let samples = Vec::from_iter(expected.then(|| json!({"labels": "{}", "value": 1})));
            json!({"expr": format!("group({firing})"), "eval_time": "20m", "exp_samples": samples})
        };
        let severity = cause.severity();
        let alerts = linking_to(cause.runbook().unwrap_or("README"));
        let own = format!(r#"severity="{}",alertname=~"{alerts}""#, severity.name());
        json!({
            "name": cause.name(),
            "interval": "4m",
            "input_series": to_input_series(&provoke(cause).0),
            "promql_expr_test": [
                count(r#"severity="page""#, severity == ProblemSeverity::Page),
                count(r#"severity!="""#, severity != ProblemSeverity::Info),
                count(&own, severity != ProblemSeverity::Info),
            ],
        })
    });
    let tests = json!({"rule_files": ["rules.yml"], "evaluation_interval": "4m", "tests": Vec::from_iter(tests)});
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("rules.yml"), &rules).unwrap();
    std::fs::write(dir.path().join("tests.json"), tests.to_string()).unwrap();
    let mut promtool = Command::new("promtool");
    let output = promtool
        .args(["test", "rules", "tests.json"])
        .current_dir(&dir)
        .output()
        .unwrap();
    let text = [output.stdout, output.stderr].concat();
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&text)
    );
}

#[tokio::test(start_paused = true)]
async fn lasting_problem_is_repeated_at_the_rate_of_its_severity() {
    let (monitor, status) = provoke(Cause::EventRejected);
    status.set_standing_problems(Cause::StateNotStored, vec!["no permission".to_owned()]);
    let log = log_during(&monitor, &status, Duration::from_secs(330)).await;
    let count = |cause: Cause| log.iter().filter(|it| it["cause"] == cause.name()).count();
    assert_eq!(
        [Cause::EventRejected, Cause::StateNotStored].map(count),
        [5, 1]
    );

    status.report_streaming(None);
    assert!(
        log_during(&monitor, &status, Duration::from_secs(120))
            .await
            .is_empty()
    );
}

#[tokio::test(start_paused = true)]
async fn start_that_does_not_end_pages_unless_a_snapshot_is_progressing() {
    for (is_snapshot, is_progressing, exit) in [
        (true, true, Exit::Clean),
        (true, false, Exit::Failed),
        (false, false, Exit::Failed),
    ] {
        let (monitor, status) = provoke(Cause::Starting);
        status.set_snapshot_running(is_snapshot);
        for done in 0..13 {
            if is_progressing {
                status.set_snapshot_progress(Some(SnapshotProgress { done, total: None }));
            }
            log_during(&monitor, &status, Duration::from_secs(50)).await;
        }
        assert_eq!(ask(&monitor).exit(), exit);
        assert_eq!(is_delivering(&monitor), is_progressing);
    }
}

fn is_delivering(monitor: &Monitor) -> bool {
    let overview = serde_json::to_value(monitor.overview()).unwrap();
    let connector = overview["connectors"][0].clone();
    let activity: super::InstanceActivity = serde_json::from_value(connector).unwrap();
    activity.is_delivering()
}

#[tokio::test(start_paused = true)]
async fn snapshot_that_sorts_for_minutes_neither_delivers_nor_pages() {
    let (monitor, status) = provoke(Cause::Starting);
    status.set_snapshot_running(true);
    log_during(&monitor, &status, Duration::from_secs(300)).await;

    assert!(!is_delivering(&monitor));
    assert_eq!(ask(&monitor).exit(), Exit::Clean);
}

#[tokio::test(start_paused = true)]
async fn rows_of_a_new_outbox_page_while_they_make_no_progress() {
    let (monitor, status) = provoke(Cause::Starting);
    status.report_streaming(None);
    status.set_snapshot_progress(Some(SnapshotProgress {
        done: 0,
        total: None,
    }));
    log_during(&monitor, &status, Duration::from_secs(65)).await;
    assert!(!is_delivering(&monitor));
    assert_eq!(ask(&monitor).exit(), Exit::Clean);

    log_during(&monitor, &status, Duration::from_secs(540)).await;
    assert_eq!(ask(&monitor).to_json()["cause"], "start_blocked");

    status.set_snapshot_progress(None);
    assert_eq!(ask(&monitor).exit(), Exit::Clean);
}

#[test]
fn only_this_connectors_active_instance_can_say_ok() {
    let (monitor, status) = provoke(Cause::Starting);
    status.report_streaming(None);
    assert_eq!(ask(&monitor).to_json()["severity"], "ok");

    let overview = serde_json::to_value(monitor.overview()).unwrap();
    let changed = |key: &str, value: Value| {
        let mut overview = overview.clone();
        overview["connectors"][0][key] = value;
        overview.to_string()
    };
    for (body, is_given, expected) in [
        ("<html>".to_owned(), true, "unknown"),
        (changed("connector", json!("orders")), true, "unknown"),
        (changed("problems", Value::Null), true, "unknown"),
        (changed("source", json!("staging")), false, "unknown"),
        (changed("slot_name", json!("staging")), false, "unknown"),
        (changed("source", json!("a forwarded port")), true, "ok"),
    ] {
        let verdict = CommandVerdict::from_overview(&body, ADDRESS, &info(), is_given);
        assert_eq!(verdict.to_json()["severity"], expected, "{body}");
        assert!(verdict.headline().starts_with(expected));
    }

    // The standby of a polled table is ready.
    status
        .queue_metrics("public.outbox")
        .set_backlog(0, 0, 0.0, false);
    assert_eq!(ask(&monitor).to_json()["severity"], "unknown");
}

#[test]
fn late_events_end_once_the_database_is_known_to_have_none() {
    for cause in [Cause::EventsLate, Cause::RowsLate] {
        for (oldest, exit) in [
            (OldestEvent::None, Exit::Clean),
            (OldestEvent::with_age_seconds(1.0), Exit::Clean),
            (OldestEvent::Unknown, Exit::Failed),
            (OldestEvent::with_age_seconds(61.0), Exit::Failed),
        ] {
            let mut verdict = ask(&provoke(cause).0);
            verdict.update_lateness(oldest);

            assert_eq!(verdict.exit(), exit, "{cause}: {oldest:?}");
            let delay = verdict.activity.unwrap().delay_seconds;
            assert_eq!(delay.is_some(), exit == Exit::Failed, "{cause}: {oldest:?}");
        }
    }
}

#[test]
fn what_a_command_finds_counts_without_an_instance() {
    let mut verdict = CommandVerdict::unknown("none responds".to_owned());
    verdict.add_found([Cause::GapUnverified]);
    assert_eq!((verdict.severity(), verdict.exit()), ("warn", Exit::Clean));
    verdict.add_found([Cause::GapOpen, Cause::PositionLost]);
    assert_eq!(verdict.to_json()["cause"], Cause::PositionLost.name());
    assert_eq!((verdict.exit(), verdict.is_unknown()), (Exit::Failed, true));
}
