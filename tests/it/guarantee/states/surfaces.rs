//! Compares what `status`, the page, the probe, the alerts and the dashboard say about a connector.

use std::process::Command;

use serde_json::{Value, json};

use super::LATE_AFTER;
use crate::guarantee::relay::Relay;
use crate::support::eventually;
use crate::support::outboxd::CommandOutput;
use crate::support::prometheus::dashboard_queries;
use crate::support::services::{scratch_dir, tool_path};

/// What the surfaces must show for a connector that is delivering.
pub struct Expected {
    severity: &'static str,
    cause: Option<&'static str>,
    badge: &'static str,
    probe: u16,
    alert: Option<&'static str>,
    /// The value of the dashboard's verdict.
    panel: u8,
}

impl Expected {
    pub const HEALTHY: Self = Self {
        severity: "ok",
        cause: None,
        badge: "delivering",
        probe: 200,
        alert: None,
        panel: 0,
    };
    pub const SNAPSHOT: Self = Self {
        severity: "info",
        cause: Some("starting"),
        badge: "starting",
        probe: 503,
        alert: None,
        panel: 1,
    };

    pub const fn late(cause: &'static str, alert: &'static str) -> Self {
        Self {
            severity: "page",
            cause: Some(cause),
            badge: "late",
            probe: 200,
            alert: Some(alert),
            panel: 4,
        }
    }
}

/// Returns the exit code and the output of a `status` that can ask only the database.
pub fn status_without_http(relay: &Relay) -> (i32, Value) {
    run_status(relay, &["--json", "--set", "outboxd.http.port=0"])
}

pub fn run_status(relay: &Relay, arguments: &[&str]) -> (i32, Value) {
    let output = relay.setup.run_command("status", arguments);
    let status = serde_json::from_str(&output.stdout).expect(&output.stderr);
    (output.code, status)
}

/// Waits until all surfaces show a state, since each samples it at its own time. Returns the progress
/// that `status` reports.
pub async fn assert_shown(state: &str, relay: &Relay, expected: Expected) -> Value {
    let process = relay.on_call().outboxd;
    let is_late = expected.alert.is_some();
    let wanted = json!({
        "status": [i32::from(is_late), expected.severity, expected.cause],
        "delivering": true,
        "late": is_late,
        "page": [expected.badge, expected.cause],
        "probe": expected.probe,
    });

    eventually(&format!("every surface shows {wanted}"), async || {
        let page = process.overview().await;
        let (probe, _) = process.get("/health/ready").await;
        let (code, status) = run_status(relay, &["--json"]);
        let shown = json!({
            "status": [code, status["verdict"]["severity"], status["verdict"]["cause"]],
            "delivering": status["progress"]["delivering"],
            "late": status["progress"]["late"],
            "page": [page["headline"], page["cause"]],
            "probe": probe,
        });
        println!("{state}: {shown} {}", status["progress"]);

        let (_, metrics) = process.get("/metrics").await;
        let agrees = shown == wanted && does_prometheus_agree(&metrics, &expected);
        agrees.then(|| status["progress"].clone())
    })
    .await
}

/// Evaluates the shipped alerts and the dashboard as if the metrics kept their values for 20 minutes.
fn does_prometheus_agree(metrics: &str, expected: &Expected) -> bool {
    let samples = metrics.lines().filter(|line| line.starts_with("outbox"));
    let samples = samples.filter_map(|line| line.rsplit_once(' '));
    let samples = samples.filter(|(series, _)| !series.contains("_bucket"));
    let samples = samples.chain([(r#"up{job="outboxd"}"#, "1")]);
    let to_series = |(series, value): (&str, &str)| json!({"series": series, "values": format!("{value} ").repeat(6).trim_end()});

    let dashboard: Value = serde_json::from_str(&generate(&["dashboard"])).expect("JSON");
    let query_of = |title: &str| dashboard_queries(&dashboard, title).join(" or ");

    let check = |query: String, samples: Value| json!({"expr": query, "eval_time": "20m", "exp_samples": samples});
    let alert = expected
        .alert
        .map(|name| json!({"labels": format!("{{alertname={name:?}}}"), "value": 1}));
    let checks = [
        check(
            r#"group by (alertname) (ALERTS{alertstate="firing"})"#.to_owned(),
            Value::from_iter(alert),
        ),
        check(
            format!("sum({})", query_of("Verdict")),
            json!([{"labels": "{}", "value": expected.panel}]),
        ),
        check(
            format!("group(({}) >= 0)", query_of("Backlog")),
            json!([{"labels": "{}", "value": 1}]),
        ),
        check(format!("({}) > 0", query_of("Polled rows")), json!([])),
    ];
    let test = json!({"interval": "4m", "input_series": Value::from_iter(samples.map(to_series)), "promql_expr_test": checks});
    let tests = json!({"rule_files": ["rules.yml"], "evaluation_interval": "4m", "tests": [test]});

    let [delay, lag] = ["delay", "table-lag"].map(|name| format!("--limit={name}={LATE_AFTER}"));
    let dir = scratch_dir("rules");
    std::fs::write(dir.join("rules.yml"), generate(&["alerts", &delay, &lag])).unwrap();
    std::fs::write(dir.join("tests.json"), tests.to_string()).unwrap();

    let mut promtool = Command::new(tool_path("promtool"));
    promtool
        .args(["test", "rules", "tests.json"])
        .current_dir(dir);
    let output = CommandOutput::from_output(promtool.output().expect("run promtool"));
    if output.code != 0 {
        println!("{output}");
    }
    output.code == 0
}

fn generate(arguments: &[&str]) -> String {
    let mut command = Command::new(env!("CARGO_BIN_EXE_outboxd"));
    let output = CommandOutput::from_output(command.args(arguments).output().expect("run outboxd"));
    output.assert_exit(0, &[]);
    output.stdout
}
