//! `outboxd report` holds what whoever helps asks for first, and no secret.

use serde_json::Value;

use crate::support::database::TestDatabase;
use crate::support::eventually;
use crate::support::outboxd::Setup;
use crate::support::services::Services;

#[tokio::test(flavor = "multi_thread")]
async fn it_holds_configuration_both_ends_and_what_the_process_lived_through() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut setup = Setup::of(&database);
    setup.set("producer.override.statistics.interval.ms", "100");
    setup.set("producer.override.ssl.key.password", "hush-hush");
    let mut outboxd = setup.start().await;
    database.event("CLM-1", r#"{"in the payload": 1}"#).await;
    database.all_confirmed().await;
    database
        .execute(&format!(
            "SELECT pg_terminate_backend(active_pid) FROM pg_replication_slots WHERE slot_name = '{}'",
            database.name
        ))
        .await;
    let said: Value = eventually(
        "it remembers the error, and the client speaks",
        async || {
            let (code, body) = outboxd.get("/report").await;
            assert_eq!(code, 200);
            let said: Value = serde_json::from_str(&body).expect("JSON");
            let connector = said["connectors"].get(0)?;
            let is_back = connector["state"] == "streaming";
            let whole =
                is_back && connector["errors"].get(0).is_some() && connector["client"].is_object();
            whole.then(|| connector.clone())
        },
    )
    .await;
    assert_eq!(said["errors"][0]["class"], "retry");
    assert_eq!(said["client"]["sent_records"], 1);
    let brokers = said["client"]["brokers"].as_array().unwrap();
    assert!(
        brokers.iter().any(|broker| broker["state"] == "UP"),
        "{said}"
    );

    let address = outboxd.http_address().unwrap();
    let report = setup.tell("report", &["--http", &address]);
    report.expect(
        0,
        &[
            "librdkafka",
            "topic.prefix = golden",
            "connector.json:1",
            &format!("slot {}", database.name),
            "PostgreSQL 1",
            "\"state\": \"streaming\"",
            "\"sent_records\": 1",
        ],
    );
    assert_eq!(outboxd.stop().await, 0);
    let gone = setup.tell("report", &["--http", &address]);
    gone.expect(0, &[&format!("not at {address}")]);
    for report in [report, gone] {
        for secret in ["hush-hush", "in the payload"] {
            assert!(!report.to_string().contains(secret), "{secret}: {report}");
        }
    }
}
