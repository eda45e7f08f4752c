//! The dashboard and the alert rules, in a real Prometheus that scrapes a running outboxd.

use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;

use crate::support::database::TestDatabase;
use crate::support::eventually;
use crate::support::outboxd::Setup;
use crate::support::prometheus::Prometheus;
use crate::support::services::{Services, scratch};

fn project(file: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(file)
}

fn printed(command: &str) -> String {
    let output = Command::new(env!("CARGO_BIN_EXE_outboxd"))
        .arg(command)
        .output()
        .expect("the binary starts");
    assert!(output.status.success(), "{command}");
    String::from_utf8(output.stdout).expect("text")
}

#[test]
fn what_lies_there_is_what_the_commands_print() {
    for (command, file) in [
        ("alerts", "docker/prometheus/alerts.yml"),
        ("dashboard", "docker/grafana/outboxd.json"),
    ] {
        let written = std::fs::read_to_string(project(file)).expect(file);
        assert!(
            written == printed(command),
            "{file} is not what `outboxd {command}` prints"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_query_of_the_dashboard_returns_data_and_every_rule_can_be_judged() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut setup = Setup::of(&database);
    setup.set("producer.override.statistics.interval.ms", "500");
    // So that there is a token whose end can be shown.
    let password = scratch("password").join("file");
    let token = r#"{"token": "postgres", "expires_in": 3600}"#;
    std::fs::write(&password, token).expect("write the password");
    setup.connector.remove("database.password");
    setup.set("outboxd.database.login", "file");
    setup.set("outboxd.database.login.file", password.to_str().unwrap());
    let outboxd = setup.start().await;
    let rules = std::fs::read_to_string(project("docker/prometheus/alerts.yml")).expect("rules");
    let alerts = rules.matches("- alert: ").count();
    let prometheus = Prometheus::start(&outboxd.listens_at().await, &rules).await;

    let dashboard: Value = serde_json::from_str(&printed("dashboard")).expect("JSON");
    let panels = dashboard["panels"].as_array().expect("panels").clone();
    let queries = panels
        .iter()
        .flat_map(|panel| panel["targets"].as_array().expect("targets").clone());
    let mut missing: Vec<String> = queries
        .map(|target| {
            let query = target["expr"].as_str().expect("a query");
            let filled = query.replace("$__rate_interval", "30s");
            filled.replace("$connector", ".*")
        })
        .collect();
    let all = missing.len();
    eventually("every query returns data", async || {
        // Under load, for what is only there when events come.
        database.event("CLM-1", "{}").await;
        let mut still = Vec::new();
        for query in &missing {
            if prometheus.count(query).await == 0 {
                still.push(query.clone());
            }
        }
        missing = still;
        if let [one] = missing.as_slice() {
            println!("still without data: {one}");
        }
        missing.is_empty().then_some(())
    })
    .await;
    println!("{all} queries of {} panels return data", panels.len());

    // The slot was first looked at before it was read.
    eventually("no rule has anything to say", async || {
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
