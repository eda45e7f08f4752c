//! The chart's ServiceMonitor, alerting rules and dashboard.

use std::process::Command;

use serde_json::{Value, json};

use super::{Release, items, parse_yaml, read_project_file, text};
use crate::support::outboxd::CommandOutput;
use crate::support::services::{scratch_dir, tool_path};

const SCOPE: &str = r#"job="relay-outboxd",namespace="events""#;

fn rules(spec: &Value) -> &[Value] {
    items(&spec["groups"][0]["rules"])
}

#[test]
fn alerts_and_dashboard_are_the_shipped_ones_for_this_release() {
    let release = Release::render(&["claims", "production"], &json!({}));
    let config_map = release.find("ConfigMap", "relay-outboxd-dashboard");
    let dashboard = &config_map.expect("a dashboard")["data"]["outboxd.json"];
    let shipped = read_project_file("docker/grafana/outboxd.json");
    assert_eq!(text(dashboard).trim_end(), shipped.trim_end());

    let (service, monitor) = (
        release.resource("Service"),
        release.resource("ServiceMonitor"),
    );
    let selector = monitor["spec"]["selector"]["matchLabels"].as_object();
    for (name, value) in selector.expect("a selector") {
        assert_eq!(&service["metadata"]["labels"][name], value);
    }
    assert_eq!(
        monitor["spec"]["endpoints"][0]["port"],
        service["spec"]["ports"][0]["name"]
    );

    let spec = &release.resource("PrometheusRule")["spec"];
    let shipped = parse_yaml(&read_project_file("docker/prometheus/alerts.yml"));
    assert_eq!(rules(spec).len(), rules(&shipped[0]).len());
    for (rule, original) in rules(spec).iter().zip(rules(&shipped[0])) {
        let (expr, original_expr) = (text(&rule["expr"]), text(&original["expr"]));
        // Each series is named outbox..., or already has the selector job="outboxd".
        let series = original_expr.matches("outbox").count();
        assert_eq!(expr.matches(SCOPE).count(), series, "{expr}");
        let unscoped = expr
            .replace(&format!("{{{SCOPE}}}"), "")
            .replace(&format!("{SCOPE},"), "");
        let expected = original_expr
            .replace(r#"{job="outboxd"}"#, "")
            .replace(r#"slot_name=~".+""#, r#"slot_name=~"claims_outbox_slot""#);
        assert_eq!(unscoped, expected);
        assert_eq!(rule["labels"]["severity"], original["labels"]["severity"]);
        assert_eq!(rule["labels"]["team"], "payments");
        let url = text(&original["annotations"]["runbook_url"]);
        let url = url.replace("docs/", "https://wiki.example/outboxd/");
        assert_eq!(rule["annotations"]["runbook_url"], url);
    }

    // Prometheus alerts on this release's connector, and not on another release's.
    let series =
        |labels: &str| json!({"series": format!("outboxd_ready{{{labels}}}"), "values": "0x10"});
    let test = json!({"rule_files": ["rules.json"], "tests": [{
        "interval": "1m",
        "input_series": [
            series(&format!(r#"connector="ours",{SCOPE}"#)),
            series(r#"connector="theirs",job="relay-outboxd",namespace="billing""#),
        ],
        "promql_expr_test": [{
            "expr": r#"count by (connector) (ALERTS{alertname="OutboxdNotReady",alertstate="firing"})"#,
            "eval_time": "8m",
            "exp_samples": [{"labels": r#"{connector="ours"}"#, "value": 1}],
        }],
    }]});
    let dir = scratch_dir("rules");
    std::fs::write(dir.join("rules.json"), spec.to_string()).expect("write the rules");
    std::fs::write(dir.join("test.json"), test.to_string()).expect("write the test");
    let mut promtool = Command::new(tool_path("promtool"));
    promtool
        .args(["test", "rules", "test.json"])
        .current_dir(dir);
    CommandOutput::from_output(promtool.output().expect("run promtool")).assert_exit(0, &[]);
}

#[test]
fn alerts_accept_other_limits_and_can_be_disabled() {
    let mut alerts = Command::new(env!("CARGO_BIN_EXE_outboxd"));
    let output = alerts.args(["alerts", "--limit", "table-lag=777"]).output();
    let custom = CommandOutput::from_output(output.expect("run outboxd")).stdout;
    let values = json!({"enabled": true, "rules": custom, "disabled": ["OutboxdDown"]});
    let release = Release::render(&["claims"], &json!({"prometheusRule": values}));
    let rules = rules(&release.resource("PrometheusRule")["spec"]);
    let expr = format!("outbox_lag_seconds{{{SCOPE}}} > 777");
    assert!(rules.iter().any(|rule| text(&rule["expr"]).contains(&expr)));
    assert!(rules.iter().all(|rule| rule["alert"] != "OutboxdDown"));
    assert!(release.notes.contains("serviceMonitor.enabled=true"));
}

#[test]
fn exporter_rule_is_left_out_unless_slots_are_known() {
    let find_rule = |selector: &str| {
        let values = json!({"prometheusRule": {"enabled": true, "slotSelector": selector}});
        let release = Release::render(&["worker"], &values);
        let mut rules = rules(&release.resource("PrometheusRule")["spec"]).iter();
        let rule = rules.find(|rule| rule["alert"] == "OutboxdSlotUnread")?;
        Some(text(&rule["expr"]).to_owned())
    };

    assert_eq!(find_rule(""), None);
    let expr = find_rule(r#"namespace="db""#).expect("the rule");
    assert!(expr.contains(r#"{database!="",namespace="db"}"#), "{expr}");
}
