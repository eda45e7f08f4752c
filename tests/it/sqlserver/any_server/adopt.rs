//! Conversion from a Debezium offset to an outboxd position, and back.
//!
//! The offset is written in the format that Debezium's classes use.

use rdkafka::producer::BaseRecord;
use serde_json::{Value, json};

use super::cdc::cdc_setup;
use crate::sqlserver::server::TestServer;
use crate::sqlserver_mock::application::SELECT_CHANGE_POSITIONS;
use crate::support::services::Services;
use crate::support::{eventually, topic};

/// Converts an LSN from the source's hex format to Debezium's format.
fn to_debezium_lsn(text: &str) -> String {
    let digits = text.trim_start_matches("\\x");
    format!("{}:{}:{}", &digits[..8], &digits[8..16], &digits[16..])
}

#[tokio::test(flavor = "multi_thread")]
async fn adopt_resumes_from_debezium_offset_and_prints_rollback_offset() {
    let server = TestServer::with_messages().await;
    server.enable_cdc().await;
    let mut written = Vec::new();
    for claim in ["CLM-1", "CLM-2"] {
        let transaction = server.begin().await;
        for kind in ["ClaimSubmitted", "ClaimApproved"] {
            written.push(transaction.write(claim, kind).await.id);
        }
        transaction.commit().await;
    }
    let lsns = eventually("the changes are captured", async || {
        Some(server.query_rows(SELECT_CHANGE_POSITIONS).await).filter(|rows| rows.len() == 4)
    })
    .await;

    // Debezium was stopped between the two events of the second transaction.
    let kafka = Services::shared().kafka;
    let unique = uuid::Uuid::new_v4().simple();
    let (topic, offsets) = (format!("claims-{unique}"), format!("offsets-{unique}"));
    let mut setup = cdc_setup(&server, &topic);
    setup.set("offset.storage.topic", &offsets);
    let partition = json!({"server": "claims", "database": server.name()});
    let offset = json!({
        "event_serial_no": 1, "commit_lsn": to_debezium_lsn(&lsns[2][0]), "change_lsn": to_debezium_lsn(&lsns[2][1])
    });
    let (key, value) = (json!(["test", partition]).to_string(), offset.to_string());
    topic::create(&kafka, &offsets, 1).await;
    let record = BaseRecord::to(&offsets).key(&key).payload(value.as_str());
    topic::write_record(&kafka, record);

    let output = setup.run_command("adopt", &[]);
    output.assert_exit(0, &["at most 1 event already delivered by Debezium"]);
    let fix = output.suggested_sql();
    let statements = fix.lines().filter(|line| !line.starts_with("curl"));
    for statement in statements.filter(|line| !line.is_empty()) {
        server.run(statement).await;
    }
    let mut outboxd = setup.spawn();
    let records = topic::read_until(&kafka, &topic, |records| records.len() >= 2);
    let arrived: Vec<String> = records.iter().map(topic::Record::id).collect();
    assert_eq!(arrived, written[2..]);
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());

    let output = setup.run_command("adopt", &[]);
    output.assert_exit(0, &["outboxd has already advanced past Debezium's offset"]);
    let (_, body) = output.stdout.split_once("-d '").expect("a request");
    let (body, _) = body.split_once('\'').expect("the closing quote");
    let body: Value = serde_json::from_str(body).expect("JSON");
    let body = &body["offsets"][0];
    assert_eq!(body["partition"], partition);
    let reached = body["offset"]["commit_lsn"].as_str().expect("a position");
    assert!(reached >= to_debezium_lsn(&lsns[3][0]).as_str(), "{output}");
    assert_eq!(topic::count(&kafka, &topic), 2);
    server.assert_no_unknown_statements();
}
