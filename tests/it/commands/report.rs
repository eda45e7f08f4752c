//! `outboxd report` contains the information needed for a support request, and no secrets.

use serde_json::Value;

use crate::support::database::TestDatabase;
use crate::support::eventually;
use crate::support::outboxd::Setup;
use crate::support::services::Services;

#[tokio::test(flavor = "multi_thread")]
async fn report_includes_configuration_status_and_errors_without_secrets() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut setup = Setup::new(&database);
    setup.set("producer.override.statistics.interval.ms", "100");
    setup.set("producer.override.ssl.key.password", "hush-hush");
    let mut outboxd = setup.start().await;
    database
        .insert_event("CLM-1", r#"{"in the payload": 1}"#)
        .await;
    database.wait_until_confirmed().await;
    database
        .execute(&format!(
            "SELECT pg_terminate_backend(active_pid) FROM pg_replication_slots WHERE slot_name = '{}'",
            database.name
        ))
        .await;
    let report_json: Value = eventually(
        "the report has the error and client statistics",
        async || {
            let (code, body) = outboxd.get("/report").await;
            assert_eq!(code, 200);
            let report_json: Value = serde_json::from_str(&body).expect("JSON");
            let connector = report_json["connectors"].get(0)?;
            let is_streaming = connector["state"] == "streaming";
            // The statistics are sampled, and count a record again if it is retried.
            let is_complete = is_streaming
                && connector["errors"].get(0).is_some()
                && connector["client"]["sent_records"].as_i64() >= Some(1);
            is_complete.then(|| connector.clone())
        },
    )
    .await;
    assert_eq!(report_json["errors"][0]["class"], "retry");
    let brokers = report_json["client"]["brokers"].as_array().unwrap();
    assert!(
        brokers.iter().any(|broker| broker["state"] == "UP"),
        "{report_json}"
    );

    let address = outboxd.http_address().unwrap();
    let report = setup.run_command("report", &["--http", &address]);
    report.assert_exit(
        0,
        &[
            "librdkafka",
            "topic.prefix = golden",
            "connector.json:1",
            &format!("slot {}", database.name),
            "PostgreSQL 1",
            "\"state\": \"streaming\"",
            "\"sent_records\": ",
        ],
    );
    assert_eq!(outboxd.stop().await, 0);
    let offline_report = setup.run_command("report", &["--http", &address]);
    offline_report.assert_exit(0, &[&format!("unavailable at {address}")]);
    for report in [report, offline_report] {
        for secret in ["hush-hush", "in the payload"] {
            assert!(!report.to_string().contains(secret), "{secret}: {report}");
        }
    }
}
