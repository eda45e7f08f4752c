//! A connector that panics or blocks its thread affects neither the others nor the process's probes.

use serde_json::Value;

use crate::support::database::TestDatabase;
use crate::support::outboxd::{Outboxd, Setup, State};
use crate::support::polled::PolledOutbox;
use crate::support::services::Services;
use crate::support::worker::{RestApi, WorkerSetup, example_connector};
use crate::support::{eventually, topic};

/// The message of each panic, which stands for an event's content.
const PAYLOAD: &str = "confidential-payload";

fn set_failpoint(setup: &mut Setup, point: &str, action: &str) {
    let variable = ("FAILPOINTS".to_owned(), format!("{point}={action}"));
    setup.environment.push(variable);
}

fn panic_once() -> String {
    format!("1*panic({PAYLOAD})")
}

/// Waits until connector `test` has panicked, checks what the process shows, and returns its API.
async fn wait_for_panic(outboxd: &Outboxd) -> RestApi {
    outboxd.wait_for_cause("relay_panicked").await;
    let api = RestApi::at(&outboxd.wait_for_http_address().await);
    let status = api.wait_for_state("test", "FAILED").await;

    assert_eq!(outboxd.get("/health/live").await.0, 200);
    let (_, report) = outboxd.get("/report").await;
    for text in [status.to_string(), report, outboxd.log()] {
        assert!(!text.contains(PAYLOAD), "{text}");
    }
    api
}

async fn assert_delivers(database: &TestDatabase) {
    database.insert_event("CLM-2", "{}").await;
    database.wait_until_confirmed().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn panic_fails_one_of_several_files_and_frees_its_lock() {
    let faulty = PolledOutbox::with_outbox(Services::shared()).await;
    let healthy = TestDatabase::with_outbox(Services::shared()).await;
    let mut setup = faulty.instance_setup("single");
    setup.other_connectors = vec![("other".to_owned(), Setup::new(&healthy).connector)];
    set_failpoint(&mut setup, "after-enqueue", &panic_once());
    let mut outboxd = setup.spawn();
    outboxd
        .wait_for_connector_state("other", State::Streaming)
        .await;

    let database = &faulty.database;
    let id = database.insert_event("CLM-1", "{}").await.to_string();
    let api = wait_for_panic(&outboxd).await;
    let locks = "SELECT count(*)::text FROM pg_locks JOIN pg_database ON oid = database
                 WHERE locktype = 'advisory' AND datname = current_database()";
    eventually("the lock is free", async || {
        (database.query_text(locks).await? == "0").then_some(())
    })
    .await;
    assert_delivers(&healthy).await;

    let restart = "/connectors/test/restart";
    api.expect("POST", restart, &Value::Null).await;
    faulty.wait_until_processed().await;
    let missing = topic::find_missing_ids(&database.services.kafka, &database.name, vec![id]);
    assert!(missing.is_empty(), "{missing:?}");
    assert_eq!(outboxd.stop().await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn panic_in_a_task_fails_one_registered_connector_and_frees_its_slot() {
    let faulty = TestDatabase::with_outbox(Services::shared()).await;
    let healthy = TestDatabase::with_outbox(Services::shared()).await;
    let mut setup = WorkerSetup::new(&faulty);
    setup.set("FAILPOINTS", &format!("before-heartbeat={}", panic_once()));
    let mut worker = setup.start().await;

    let mut with_heartbeat = example_connector(&faulty);
    with_heartbeat.insert("heartbeat.interval.ms".to_owned(), "200".into());
    let other = example_connector(&healthy);
    for (name, config) in [("other", other), ("test", with_heartbeat)] {
        let (code, response) = worker.api.register(name, &config).await;
        assert_eq!(code, 201, "{response}");
    }

    let outboxd = &worker.process;
    let api = wait_for_panic(outboxd).await;
    faulty.wait_until_slot_is_free().await;
    let retained_wal = async || outboxd.metric("outboxd_slot_retained_wal_bytes").await;
    let before = eventually("the slot is monitored without a relay", async || {
        let is_free = outboxd.metric("outboxd_slot_active").await == Some(0.0);
        retained_wal()
            .await
            .filter(|bytes| is_free && !bytes.is_nan())
    })
    .await;
    faulty.insert_event("CLM-1", "{}").await;
    eventually("the slot retains more WAL", async || {
        retained_wal().await.filter(|bytes| *bytes > before)
    })
    .await;

    outboxd
        .wait_for_connector_state("other", State::Streaming)
        .await;
    assert_delivers(&healthy).await;

    let restart = "/connectors/test/restart?includeTasks=true&onlyFailed=true";
    api.expect("POST", restart, &Value::Null).await;
    faulty.wait_until_confirmed().await;
    assert_eq!(worker.process.stop().await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn panic_of_the_only_connector_ends_the_process() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut setup = Setup::new(&database);
    set_failpoint(&mut setup, "after-decode", &panic_once());
    let mut outboxd = setup.start().await;

    outboxd.expect_exit();
    database.insert_event("CLM-1", "{}").await;
    assert_eq!(outboxd.wait_for_exit().await, 101);
    assert!(!outboxd.log().contains(PAYLOAD));
}

#[tokio::test(flavor = "multi_thread")]
async fn blocked_connector_holds_up_neither_probes_nor_the_exit() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut setup = Setup::new(&database);
    setup.set("outboxd.shutdown.timeout.ms", "1000");
    set_failpoint(&mut setup, "after-acknowledgement", "sleep(3600000)");
    let mut outboxd = setup.start().await;

    // The acknowledgement of this record blocks the thread.
    let id = database.insert_event("CLM-1", "{}").await.to_string();
    eventually("the event is delivered", async || {
        let kafka = &database.services.kafka;
        let missing = topic::find_missing_ids(kafka, &database.name, vec![id.clone()]);
        missing.is_empty().then_some(())
    })
    .await;

    assert_eq!(outboxd.get("/health/live").await.0, 200);
    assert_eq!(outboxd.stop().await, 0);
}
