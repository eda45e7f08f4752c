//! Evaluates the dashboard and alert rules in a real Prometheus that scrapes a running outboxd.

use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::{Value, json};

use crate::support::database::TestDatabase;
use crate::support::eventually;
use crate::support::outboxd::{CommandOutput, Setup};
use crate::support::prometheus::{Prometheus, dashboard_queries};
use crate::support::services::{Services, scratch_dir, tool_path};

fn project_path(file: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(file)
}

fn command_output(command: &str) -> String {
    let output = Command::new(env!("CARGO_BIN_EXE_outboxd"))
        .arg(command)
        .output()
        .expect("the binary starts");
    assert!(output.status.success(), "{command}");
    String::from_utf8(output.stdout).expect("UTF-8 output")
}

#[tokio::test(flavor = "multi_thread")]
async fn dashboard_queries_return_data_and_alert_rules_evaluate() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut setup = Setup::new(&database);
    setup.set("producer.override.statistics.interval.ms", "500");
    // Use a token so that the token expiry panel has data.
    let password = scratch_dir("password").join("file");
    let token = r#"{"token": "postgres", "expires_in": 3600}"#;
    std::fs::write(&password, token).expect("write the password");
    setup.connector.remove("database.password");
    setup.set("outboxd.database.login", "file");
    setup.set("outboxd.database.login.file", password.to_str().unwrap());
    let outboxd = setup.start().await;
    let standby = setup.spawn();
    standby.wait_for_cause("standby").await;
    let rules =
        std::fs::read_to_string(project_path("docker/prometheus/alerts.yml")).expect("rules");
    let alerts = rules.matches("- alert: ").count();
    let active_address = outboxd.wait_for_http_address().await;
    let standby_address = standby.wait_for_http_address().await;
    let prometheus = Prometheus::start_for(&[&active_address, &standby_address], &rules).await;

    let dashboard: Value = serde_json::from_str(&command_output("dashboard")).expect("JSON");
    let mut missing: Vec<String> = dashboard_queries(&dashboard, "")
        .into_iter()
        // `guarantee::states` runs those of the other sources.
        .filter(|query| {
            !["_binlog_", "_changes_", "_capture_", "_rows{"]
                .iter()
                .any(|part| query.contains(part))
        })
        .collect();
    let query_count = missing.len();
    eventually("every query returns data", async || {
        // Some series only have data while events are being delivered.
        database.insert_event("CLM-1", "{}").await;
        let mut still_missing = Vec::new();
        for query in &missing {
            if prometheus.series_count(query).await == 0 {
                still_missing.push(query.clone());
            }
        }
        missing = still_missing;
        if let [last] = missing.as_slice() {
            println!("still without data: {last}");
        }
        missing.is_empty().then_some(())
    })
    .await;
    println!("{query_count} queries return data");

    for (title, value) in [
        ("Standbys", 1),
        ("Verdict", 0),
        ("Problems", 0),
        ("Delivering", 1),
    ] {
        let query = dashboard_queries(&dashboard, title).remove(0);
        prometheus
            .wait_for_series(&format!("({query}) == {value}"))
            .await;
        assert_eq!(prometheus.series_count(&query).await, 1, "{title}");
    }

    // The first slot poll happens before streaming starts, so an alert may briefly be pending.
    eventually("all rules are inactive", async || {
        let rules = prometheus.rules().await;
        assert_eq!(rules.len(), alerts);
        for rule in &rules {
            assert_eq!(rule["health"], "ok", "{rule}");
            assert_ne!(rule["state"], "firing", "{rule}");
        }
        let is_quiet = rules.iter().all(|rule| rule["state"] == "inactive");
        is_quiet.then_some(())
    })
    .await;
}

#[test]
fn staging_does_not_hide_production_on_the_dashboard() {
    let dashboard: Value = serde_json::from_str(&command_output("dashboard")).expect("JSON");
    let ready = |namespace: &str, values: &str| {
        let series = format!(r#"outboxd_ready{{connector="claims",namespace="{namespace}"}}"#);
        json!({"series": series, "values": values})
    };
    let check = |title: &str, production: u8, staging: u8| {
        let query = dashboard_queries(&dashboard, title).remove(0);
        json!({"expr": query, "eval_time": "25m", "exp_samples": [
            {"labels": r#"{connector="claims",namespace="production"}"#, "value": production},
            {"labels": r#"{connector="claims",namespace="staging"}"#, "value": staging},
        ]})
    };

    // Production is "unknown" in both panels.
    let tests = json!({"tests": [{
        "interval": "1m",
        "input_series": [ready("production", "1x5 stale"), ready("staging", "1x25")],
        "promql_expr_test": [check("Verdict", 2, 0), check("Delivering", 3, 1)],
    }]});
    let file = scratch_dir("dashboard").join("tests.json");
    std::fs::write(&file, tests.to_string()).expect("write the tests");

    let mut promtool = Command::new(tool_path("promtool"));
    promtool.args(["test", "rules"]).arg(file);
    CommandOutput::from_output(promtool.output().expect("run promtool")).assert_exit(0, &[]);
}
