//! Runs every runbook command verbatim, in the situation that the runbook addresses.
//!
//! The runbook `debezium` is a guide, which `guides::debezium` follows.

mod binlog;
mod brokers;
mod change_outbox;
mod gaps;
mod slots;
mod tables;

use crate::support::database::TestDatabase;
use crate::support::outboxd::{Outboxd, Setup};
use crate::support::runbook::RunbookRunner;
use crate::support::services::{Services, scratch_dir};
use crate::support::topic::{self, Record};

const READY: &str = r#"{"ok":true,"connectors""#;

/// Returns a setup whose connector file includes the broker address, as the runbooks assume.
fn setup(database: &TestDatabase) -> Setup {
    Setup::new(database).with_bootstrap_override()
}

fn keys(database: &TestDatabase) -> Vec<String> {
    let topic = format!("{}.claim.events", database.name);
    let records = topic::read_all(&database.services.kafka, &topic);
    records.iter().map(Record::key_text).collect()
}

/// Waits until outboxd has caught up, as an operator would before verifying a runbook step.
async fn wait_for_delivery(outboxd: &Outboxd, database: &TestDatabase) {
    outboxd.wait_for_ready_status(200).await;
    database.wait_until_confirmed().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn triage_and_restart_runbooks_succeed() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let setup = setup(&database);
    let mut outboxd = setup.start().await;
    database.insert_event("CLM-1", "{}").await;
    wait_for_delivery(&outboxd, &database).await;
    let mut triage = RunbookRunner::open("README", &database, &setup);
    triage.set_instance(&outboxd).await;
    let expected = [READY, "read by         outboxd", "errors: 0"];
    triage.run_next_until("/health/ready", &expected);
    triage.assert_finished();

    let mut runbook = RunbookRunner::open("restart#restart-or-redeploy", &database, &setup);
    runbook.set_instance(&outboxd).await;
    runbook.run_next_until("outboxd check", &["errors: 0"]);
    let (code, page) = outboxd.get("/runbooks/restart?connector=test").await;
    let address = outboxd.wait_for_http_address().await;
    let restart_url = format!("http://{address}/connectors/test/restart");
    assert!(code == 200 && page.contains(&restart_url), "{page}");
    let (code, page) = outboxd.get("/runbooks/behind%23polling-is-lagging").await;
    assert!(code == 200 && page.contains("Polling is lagging"), "{page}");
    runbook.run_next("kill -TERM");
    assert_eq!(outboxd.wait_for_exit().await, 0);
    let outboxd = setup.start().await;
    runbook.set_instance(&outboxd).await;
    runbook.run_next("/restart");
    outboxd.wait_for_reconnects(1).await;
    database.insert_event("CLM-2", "{}").await;
    wait_for_delivery(&outboxd, &database).await;
    runbook.run_next_until("outboxd health", &["read by         outboxd"]);
    runbook.assert_finished();
    assert_eq!(keys(&database), ["CLM-1", "CLM-2"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn lag_runbook_locates_delay() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let setup = setup(&database);
    let outboxd = setup.start().await;
    database.insert_event("CLM-1", "{}").await;
    wait_for_delivery(&outboxd, &database).await;
    let mut runbook = RunbookRunner::open("behind#the-wal-stream-is-lagging", &database, &setup);
    runbook.set_instance(&outboxd).await;
    let stages = ["commit_to_decoded", "enqueued_to_acknowledged", "in_flight"];
    let expected = [stages.as_slice(), &["unsent", "spill_bytes"]].concat();
    runbook.run_next_until("decoded_to_enqueued", &expected);
    runbook.run_next("/report");
    outboxd.wait_for_reconnects(1).await;
    wait_for_delivery(&outboxd, &database).await;
    runbook.run_next_until("outboxd status", &["0 events"]);
    runbook.assert_finished();
}

#[tokio::test(flavor = "multi_thread")]
async fn credentials_runbook_rotates_password() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let role = format!("{}_role", database.name);
    let secret = scratch_dir("secret").join("db.properties");
    std::fs::write(&secret, "password=S3cr3t-1\n").expect("write the password");
    database
        .execute(&format!(
            "CREATE ROLE {role} SUPERUSER LOGIN PASSWORD 'S3cr3t-1'"
        ))
        .await;
    let mut setup = setup(&database);
    setup.set("database.user", &role);
    let password = format!("${{file:{}:password}}", secret.display());
    setup.set("database.password", &password);
    let outboxd = setup.start().await;
    outboxd.wait_for_ready_status(200).await;
    let mut runbook = RunbookRunner::open("credentials", &database, &setup);
    runbook.set_instance(&outboxd).await;
    runbook.set_variable("ROLE", &role);
    runbook.set_variable("SECRET", secret.to_str().expect("a UTF-8 path"));
    runbook.run_next_until("slot_observed", &[READY, "slot_observed", "errors: 0"]);
    // The step fails without `NEW_PASSWORD` and leaves the old password in place.
    runbook.assert_each_line_fails("ALTER ROLE");
    let kept = std::fs::read_to_string(&secret).expect("the file");
    assert_eq!(kept, "password=S3cr3t-1\n");
    runbook.set_variable("NEW_PASSWORD", "S3cr3t-2'");
    runbook.run_next("ALTER ROLE");
    runbook.run_next("/restart");
    outboxd.wait_for_reconnects(1).await;
    database.insert_event("CLM-1", "{}").await;
    wait_for_delivery(&outboxd, &database).await;
    runbook.run_next_until("outboxd health", &["errors: 0"]);
    runbook.assert_finished();
    assert!(!outboxd.log().contains("S3cr3t"), "{}", outboxd.log());
    drop(outboxd);
    database
        .execute(&format!("DROP OWNED BY {role}; DROP ROLE {role}"))
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn publish_again_runbook_resends_events() {
    let mut database = TestDatabase::with_outbox(Services::shared()).await;
    let setup = setup(&database);
    let outboxd = setup.start().await;
    let mut ids = Vec::new();
    for key in ["CLM-1", "CLM-2", "CLM-3"] {
        ids.push(database.insert_event(key, "{}").await.to_string());
    }
    wait_for_delivery(&outboxd, &database).await;
    // A session reports its inserts when it ends, and `replay` needs their count for a new table.
    database.reconnect().await;
    let mut runbook = RunbookRunner::open("gap#republish-events", &database, &setup);
    runbook.set_variable("SINCE", "yesterday");
    runbook.set_variable("AGGREGATE", "CLM-2");
    runbook.set_variable("ID", &ids[2]);
    runbook.run_next_until("outboxd replay", &["3 events would be", "errors: 0"]);
    runbook.run_next_until("outboxd audit", &["delivered      3\n"]);
    let expected = ["3 events would be", "1 event would be", &ids[1], &ids[2]];
    runbook.run_next_until("--since", &expected);
    assert_eq!(keys(&database).len(), 3, "a dry run sends nothing");
    runbook.run_next_until("--apply", &["1 event sent again", "3 events sent again"]);
    runbook.assert_finished();
    assert_eq!(keys(&database), ["CLM-1", "CLM-2", "CLM-3", "CLM-2"]);
    let other = format!("{}.claim.events.again", database.name);
    assert_eq!(topic::count(&database.services.kafka, &other), 3);
}
