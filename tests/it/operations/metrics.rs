//! Metrics are accurate, and the alert rules and documentation refer only to metrics that exist.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::sqlserver::cdc::CdcFixture;
use crate::support::database::TestDatabase;
use crate::support::eventually;
use crate::support::mysql::Outbox;
use crate::support::outboxd::{Outboxd, Setup, State};
use crate::support::polled::PolledOutbox;
use crate::support::services::{Services, scratch_dir, tool_path};

fn project_path(file: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(file)
}

fn read(file: &str) -> String {
    std::fs::read_to_string(project_path(file)).expect(file)
}

/// Returns the outboxd metric names in `text`, without histogram suffixes.
fn metric_names(text: &str) -> BTreeSet<String> {
    text.split(|c: char| !(c.is_ascii_alphanumeric() || c == '_'))
        .filter(|word| word.starts_with("outboxd_"))
        .map(|word| {
            let suffixes = ["_seconds_bucket", "_seconds_sum", "_seconds_count"];
            let suffix = suffixes.into_iter().find(|suffix| word.ends_with(suffix));
            let end = suffix.map_or(word.len(), |suffix| {
                word.len() - suffix.len() + "_seconds".len()
            });
            word[..end].to_owned()
        })
        .collect()
}

async fn wait_for_metric(outboxd: &Outboxd, series: &str, predicate: impl Fn(f64) -> bool) -> f64 {
    eventually(&format!("{series} is as expected"), async || {
        outboxd
            .metric(series)
            .await
            .filter(|value| predicate(*value))
    })
    .await
}

/// Scrapes the processes until one of them has exported each text, and returns all responses.
/// A process listens before its connector has registered the metrics of its source.
async fn scrape_until_exported(processes: &[&Outboxd], texts: &[impl AsRef<str>]) -> String {
    let mut responses = String::new();
    for expected in texts.iter().map(AsRef::as_ref) {
        eventually(&format!("'{expected}' is exported"), async || {
            if !responses.contains(expected) {
                for process in processes {
                    let (code, text) = process.get("/metrics").await;
                    assert_eq!(code, 200);
                    responses.push_str(&text);
                }
            }
            responses.contains(expected).then_some(())
        })
        .await;
    }
    responses
}

#[tokio::test(flavor = "multi_thread")]
async fn rules_and_documentation_match_exported_metrics() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut setup = Setup::new(&database);
    // Enable the metrics that are only exported periodically or with certain settings.
    setup.set("producer.override.statistics.interval.ms", "200");
    let password = scratch_dir("password").join("file");
    let token = r#"{"token": "postgres", "expires_in": 3600}"#;
    std::fs::write(&password, token).expect("write the password");
    setup.connector.remove("database.password");
    setup.set("outboxd.database.login", "file");
    setup.set("outboxd.database.login.file", password.to_str().unwrap());
    setup.set("outboxd.cleanup.after", "2 days");
    let outboxd = setup.start().await;
    let optional = [
        "outboxd_broker_up{",
        "outboxd_token_expiry",
        "outboxd_table_rows{",
        "outboxd_open_gaps{",
    ];
    scrape_until_exported(&[&outboxd], &optional).await;
    database.insert_event("CLM-1", "{}").await;
    wait_for_metric(
        &outboxd,
        "outboxd_last_progress_timestamp_seconds",
        |timestamp| timestamp > 0.0,
    )
    .await;
    database.wait_until_confirmed().await;
    let polled = PolledOutbox::with_outbox(Services::shared()).await;
    let polling = polled.instance_setup("single").spawn();
    scrape_until_exported(&[&polling], &["outbox_lag_seconds{"]).await;
    let captured = CdcFixture::with_changes();
    let cdc = captured.setup.spawn();
    let logged = Outbox::new().await;
    let binlog = logged.start().await;
    scrape_until_exported(&[&binlog], &["outboxd_binlog_headroom_seconds{"]).await;
    let documentation = read("docs/reference/metrics.md");
    // None of these processes is a worker, whose metrics are in the last section.
    let in_tables = documentation
        .lines()
        .take_while(|line| *line != "## Worker mode")
        .filter(|line| line.starts_with("| `"))
        .filter_map(|line| line.split('`').nth(1));
    let process_metrics = documentation
        .split('`')
        .filter(|word| word.starts_with("process_"));
    let documented = in_tables.chain(process_metrics).map(str::to_owned);
    let documented: BTreeSet<String> = documented.collect();
    let declarations = Vec::from_iter(documented.iter().map(|name| format!("# TYPE {name} ")));
    let text = scrape_until_exported(&[&outboxd, &polling, &cdc, &binlog], &declarations).await;
    // Collect the metric family names, which have no histogram suffixes.
    let exported: BTreeSet<String> = text
        .lines()
        .filter_map(|line| line.strip_prefix("# TYPE ")?.split(' ').next())
        .map(str::to_owned)
        .collect();
    assert_eq!(documented, exported);
    assert!(
        !outboxd.log().contains("Client stats"),
        "statistics are logged"
    );
    // Check annotations as well as expressions, so that they do not mention unknown metrics.
    let rules = metric_names(&read("docker/prometheus/alerts.yml"));
    let tests = metric_names(&read("docker/prometheus/alerts_test.yml"));
    let all = metric_names(&documentation);
    assert!(rules.is_subset(&all), "{:?}", rules.difference(&all));
    assert!(tests.is_subset(&rules), "{:?}", tests.difference(&rules));
    let dashboard = metric_names(&read("docker/grafana/outboxd.json"));
    assert!(
        dashboard.is_subset(&exported),
        "{:?}",
        dashboard.difference(&exported)
    );
    // Every metric has help text.
    for name in &exported {
        assert!(text.contains(&format!("# HELP {name} ")), "{name}");
    }
}

#[test]
fn every_alert_has_annotations_and_passing_rule_tests() {
    let rules = read("docker/prometheus/alerts.yml");
    let tests = read("docker/prometheus/alerts_test.yml");
    let alerts: Vec<&str> = rules
        .lines()
        .filter_map(|line| line.trim().strip_prefix("- alert: "))
        .collect();
    for part in ["summary:", "meaning:", "action:", "runbook_url:"] {
        assert_eq!(rules.matches(part).count(), alerts.len(), "{part}");
    }
    for line in rules.lines() {
        if let Some(page) = line.trim().strip_prefix("runbook_url: ") {
            // A template ends with its default page, if it has one.
            let page = page
                .rsplit_once("{{ else }}")
                .map_or(page.to_owned(), |(_, default)| {
                    format!("docs/runbooks/{}", default.replace("{{ end }}", ""))
                });
            let file = page.split('#').next().unwrap_or_default();
            assert!(
                project_path(file).is_file() || page.contains("$labels.runbook"),
                "{page}"
            );
        }
    }
    for alert in alerts {
        for outcome in ["fires", "does not fire"] {
            assert!(
                tests.contains(&format!("\"{alert} {outcome}")),
                "{alert} {outcome}"
            );
        }
    }
    let promtool = Command::new(tool_path("promtool"))
        .args(["test", "rules", "alerts_test.yml"])
        .current_dir(project_path("docker/prometheus"))
        .output()
        .expect("run promtool");
    assert!(
        promtool.status.success(),
        "{}{}",
        String::from_utf8_lossy(&promtool.stdout),
        String::from_utf8_lossy(&promtool.stderr)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn events_are_counted_by_topic_and_timed_from_commit() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let outboxd = Setup::new(&database).start().await;
    database
        .execute(
            "INSERT INTO outbox (id, aggregate_type, aggregate_id, type, payload)
             SELECT gen_random_uuid(), CASE WHEN n % 3 = 0 THEN 'order' ELSE 'claim' END, n::text, 'T', '{}'
             FROM generate_series(1, 300) AS n",
        )
        .await;
    database.insert_event("CLM-1", "{}").await;
    for (topic, expected) in [("claim", 201.0), ("order", 100.0)] {
        let series = format!(
            r#"outboxd_events_delivered_total,topic="{}.{topic}.events""#,
            database.name
        );
        wait_for_metric(&outboxd, &series, |events| events == expected).await;
    }
    let observed = outboxd
        .metric("outboxd_commit_to_acknowledged_seconds_count")
        .await;
    assert!(
        observed.is_some_and(|observed| observed >= 2.0),
        "{observed:?}"
    );
    for (series, expected) in [
        ("outboxd_in_flight_events", 0.0),
        ("outboxd_in_flight_bytes", 0.0),
        ("outboxd_oldest_unacknowledged_age_seconds", 0.0),
        ("outboxd_reconnects_total", 0.0),
    ] {
        wait_for_metric(&outboxd, series, |value| value == expected).await;
    }
    // A lost connection counts as one error and one reconnect.
    database
        .execute(&format!(
            "SELECT pg_terminate_backend(active_pid) FROM pg_replication_slots WHERE slot_name = '{}'",
            database.name
        ))
        .await;
    wait_for_metric(&outboxd, "outboxd_reconnects_total", |count| count == 1.0).await;
    wait_for_metric(&outboxd, r#"outboxd_errors_total,class="retry""#, |count| {
        count >= 1.0
    })
    .await;
}

/// The lag can be zero while retained WAL fills the disk.
#[tokio::test(flavor = "multi_thread")]
async fn long_transaction_increases_retained_wal_but_not_lag() {
    const THRESHOLD_BYTES: f64 = 10e6;
    let database = TestDatabase::with_outbox(Services::shared()).await;
    database.execute("CREATE TABLE other (filling text)").await;
    let setup = Setup::new(&database);
    let outboxd = setup.start().await;
    wait_for_metric(&outboxd, "outboxd_slot_active", |active| active == 1.0).await;
    wait_for_metric(
        &outboxd,
        r#"outboxd_slot_wal_status,status="reserved""#,
        |value| value == 1.0,
    )
    .await;
    let idle = database.open_session().await;
    idle.batch_execute("BEGIN; INSERT INTO other VALUES ('open')")
        .await
        .unwrap();
    for _ in 0..4 {
        database
            .execute("INSERT INTO other SELECT repeat('x', 1000) FROM generate_series(1, 5000)")
            .await;
    }
    database.insert_event("CLM-1", "{}").await;
    database.wait_until_confirmed().await;
    let retained = wait_for_metric(&outboxd, "outboxd_slot_retained_wal_bytes", |bytes| {
        bytes > THRESHOLD_BYTES
    })
    .await;
    let lag = wait_for_metric(&outboxd, "outboxd_slot_confirmed_lag_bytes", |bytes| {
        bytes < THRESHOLD_BYTES
    })
    .await;
    println!("a long transaction: {retained} bytes retained, confirmed lag {lag}");

    let status = setup.run_command("status", &["--json"]);
    let json: serde_json::Value = serde_json::from_str(&status.stdout).expect("JSON");
    let bytes = |key: &str| json[key].as_f64().expect(key);
    assert!(bytes("retained_wal_bytes") > THRESHOLD_BYTES, "{status}");
    assert!(bytes("confirmed_lag_bytes") < THRESHOLD_BYTES, "{status}");
    idle.batch_execute("ROLLBACK").await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn standby_is_live_but_not_ready_and_keeps_slot_metrics_current() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let setup = Setup::new(&database);
    let mut first = setup.start().await;
    first.wait_for_ready_status(200).await;
    let second = setup.spawn();
    second.wait_for_state(State::Standby).await;

    let body = second.wait_for_ready_status(503).await;
    assert!(body.contains("is in use by server process"), "{body}");
    assert!(body.contains(r#""state":"standby""#), "{body}");
    assert_eq!(second.get("/health/live").await.0, 200);

    // The first instance is reading the slot.
    wait_for_metric(&second, "outboxd_slot_active", |active| active == 1.0).await;
    wait_for_metric(&second, "outboxd_slot_missing", |missing| missing == 0.0).await;
    let first_observed = second
        .metric("outboxd_slot_observed_timestamp_seconds")
        .await
        .unwrap();
    wait_for_metric(
        &second,
        "outboxd_slot_observed_timestamp_seconds",
        |timestamp| timestamp > first_observed,
    )
    .await;
    assert_eq!(second.metric("outboxd_ready").await, Some(0.0));
    assert_eq!(second.metric("outboxd_streaming").await, Some(0.0));

    assert_eq!(first.stop().await, 0);
    second.wait_for_ready_status(200).await;
}
