//! Kafka Connect's REST interface: what watches Debezium can watch outboxd.

use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};

use crate::support::connect::Connect;
use crate::support::database::TestDatabase;
use crate::support::outboxd::{Outboxd, Setup};
use crate::support::services::{OwnKafka, Services};
use crate::support::{eventually, http, topic};

/// Runs the script that was written for Kafka Connect; what it printed.
fn nurse(address: &str, arguments: &[&str]) -> String {
    let script =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/it/operations/connect_rest/nurse.sh");
    let output = Command::new(script)
        .arg(format!("http://{address}"))
        .args(arguments)
        .output()
        .expect("the script runs");
    let said = String::from_utf8_lossy(&output.stdout).into_owned();
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{arguments:?}: {said}{error}");
    said
}

async fn get(outboxd: &Outboxd, path: &str) -> Value {
    let (code, body) = outboxd.get(path).await;
    assert_eq!(code, 200, "{path}: {body}");
    serde_json::from_str(&body).expect(path)
}

/// What both have to do when the script looks after them.
async fn is_nursed(address: &str, database: &TestDatabase, kafka: &str) {
    let events = format!("{}.claim.events", database.name);
    database.event("CLM-1", "{}").await;
    topic::read_until(kafka, &events, |records| records.len() == 1);
    assert_eq!(nurse(address, &["look"]), "test RUNNING RUNNING\n");

    assert_eq!(nurse(address, &["pause", "test"]), "test is PAUSED\n");
    eventually("the task is paused, too", async || {
        (nurse(address, &["look"]) == "test PAUSED PAUSED\n").then_some(())
    })
    .await;
    database.event("CLM-2", "{}").await;
    assert_eq!(nurse(address, &["resume", "test"]), "test is RUNNING\n");
    topic::read_until(kafka, &events, |records| records.len() == 2);

    // What neither of them can go on behind: no topic can be called so.
    database
        .execute(
            "INSERT INTO outbox (id, aggregate_type, aggregate_id, type, payload)
             VALUES (gen_random_uuid(), 'no topic', 'CLM-3', 'T', '{}')",
        )
        .await;
    let said = eventually("the task fails", async || {
        let said = nurse(address, &["look"]);
        said.contains("FAILED").then_some(said)
    })
    .await;
    assert!(said.starts_with("test RUNNING FAILED\n"), "{said}");
    assert!(said.ends_with("task 0 started again\n"), "{said}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_script_written_for_kafka_connect_looks_after_outboxd() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let outboxd = Setup::of(&database).start().await;
    let address = outboxd.http_address().expect("it listens");
    is_nursed(&address, &database, &database.services.kafka).await;
    let log = outboxd.log();
    assert!(log.contains("Paused."), "{log}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_same_script_looks_after_kafka_connect() {
    let kafka = OwnKafka::start();
    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    let mut setup = Setup::of(&database);
    setup.connector.remove("outboxd.http.port");
    let connect = Connect::start(&kafka);
    connect.run(&setup.connector).await;
    is_nursed(connect.address(), &database, &kafka.address()).await;
}

/// What Connect 4.4 answers, as far as it is the same for every connector.
#[tokio::test(flavor = "multi_thread")]
async fn answers_have_kafka_connects_shapes() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let outboxd = Setup::of(&database).start().await;
    database.event("CLM-1", "{}").await;
    database.all_confirmed().await;

    assert_eq!(get(&outboxd, "/connectors").await, json!(["test"]));
    let root = get(&outboxd, "/").await;
    assert!(root["commit"].is_string(), "{root}");
    // By it tools decide what they may ask for.
    let version = root["version"].as_str().and_then(|it| it.split('.').next());
    assert!(version.is_some_and(|major| major >= "4"), "{root}");
    let info = get(&outboxd, "/connectors/test").await;
    assert_eq!(info["config"]["database.password"], "[hidden]");
    assert_eq!(info["config"]["slot.name"], database.name.as_str());
    assert_eq!(info["tasks"], json!([{"connector": "test", "task": 0}]));
    assert_eq!(info["type"], "source");
    let expanded = get(&outboxd, "/connectors?expand=status&expand=info").await;
    assert_eq!(expanded["test"]["info"], info);
    let status = get(&outboxd, "/connectors/test/status").await;
    assert_eq!(expanded["test"]["status"], status);
    let address = outboxd.http_address().expect("it listens");
    let version = env!("CARGO_PKG_VERSION");
    let part = json!({"state": "RUNNING", "worker_id": address, "version": version});
    assert_eq!(status["connector"], part);
    let task = get(&outboxd, "/connectors/test/tasks/0/status").await;
    assert_eq!(status["tasks"], json!([task]));
    let topics = get(&outboxd, "/connectors/test/topics").await;
    let events = format!("{}.claim.events", database.name);
    assert_eq!(topics, json!({"test": {"topics": [events]}}));
    eventually("the offset is what the slot confirms", async || {
        let offsets = get(&outboxd, "/connectors/test/offsets").await;
        let of_slot = database
            .slot("(confirmed_flush_lsn - '0/0'::pg_lsn)")
            .await
            .unwrap_or_default();
        assert_eq!(
            offsets["offsets"][0]["partition"],
            json!({"server": "golden"})
        );
        let lsn = &offsets["offsets"][0]["offset"]["lsn"];
        (of_slot == lsn.to_string().as_str()).then_some(())
    })
    .await;

    for path in ["/connectors", "/connectors/test", "/connector-plugins"] {
        assert_eq!(
            get(&outboxd, &format!("{path}/")).await,
            get(&outboxd, path).await
        );
    }
    let loggers = get(&outboxd, "/admin/loggers").await;
    assert_eq!(loggers["root"], get(&outboxd, "/admin/loggers/root").await);
    let debug = r#"{"level": "DEBUG"}"#;
    let relay = "/admin/loggers/outboxd::relay";
    let (code, changed) = http::request(&address, "PUT", relay, debug).await;
    assert_eq!((code, changed.as_str()), (200, r#"["outboxd::relay"]"#));
    assert_eq!(get(&outboxd, relay).await["level"], "DEBUG");
    let topics = get(&outboxd, "/connectors/nope/topics").await;
    assert_eq!(topics, json!({"nope": {"topics": []}}));
    // The messages without a star are Connect's own.
    for (method, path, code, message) in [
        ("GET", "/connectors/nope", 404, "Connector nope not found"),
        (
            "GET",
            "/connectors/nope/status",
            404,
            "No status found for connector nope",
        ),
        (
            "GET",
            "/connectors/test/tasks/1/status",
            404,
            "No status found for task test-1",
        ),
        (
            "PUT",
            "/connectors/nope/pause",
            404,
            "Unknown connector nope",
        ),
        (
            "POST",
            "/connectors/nope/restart",
            404,
            "Unknown connector: nope",
        ),
        (
            "POST",
            "/connectors/test/tasks/1/restart",
            404,
            "Unknown task: test-1",
        ),
        (
            "DELETE",
            "/connectors/nope",
            404,
            "Connector nope not found",
        ),
        ("GET", "/connectors/test/nope", 404, "HTTP 404 Not Found"),
        (
            "PUT",
            "/connectors/test/status",
            405,
            "HTTP 405 Method Not Allowed",
        ),
        (
            "PUT",
            "/connectors/test/topics/reset",
            403,
            "Topic tracking reset is disabled.",
        ),
        ("PUT", "/connectors/test/config", 405, "*"),
        ("DELETE", "/connectors/test", 405, "*"),
        ("PUT", "/connectors/test/stop", 405, "*"),
        (
            "PUT",
            "/admin/loggers/root",
            400,
            "Desired 'level' parameter was not specified in request.",
        ),
        ("PUT", "/admin/loggers/org.apache", 400, "*"),
    ] {
        let (found, body) = http::request(&address, method, path, "{}").await;
        assert_eq!(found, code, "{method} {path}: {body}");
        let said: Value = serde_json::from_str(&body).expect("an error as Connect says it");
        assert_eq!(said["error_code"], code, "{body}");
        if message != "*" {
            assert_eq!(said["message"], message, "{method} {path}");
        }
    }
    // One that has not failed goes on, and whoever asks is told how it stands.
    let failed = "/connectors/test/restart?onlyFailed=true";
    let (code, body) = http::request(&address, "POST", failed, "").await;
    assert_eq!(
        (code, serde_json::from_str(&body).ok()),
        (202, Some(status))
    );
    // The connector was asked for nothing by any of these.
    assert_eq!(outboxd.metric("outboxd_paused").await, Some(0.0));
    for path in ["/q/health", "/q/health/live", "/q/health/ready"] {
        let said = get(&outboxd, path).await;
        let up = json!({"status": "UP", "checks": [{"name": "debezium", "status": "UP"}]});
        assert_eq!(said, up, "{path}");
    }

    for (asked, code, state) in [
        ("?includeTasks=TRUE", 202, Some("RESTARTING")),
        ("?includeTasks=false", 204, None),
        ("/", 204, None),
    ] {
        let path = format!("/connectors/test/restart{asked}");
        let (found, body) = http::request(&address, "POST", &path, "").await;
        assert_eq!(found, code, "{asked}: {body}");
        let status: Option<Value> = serde_json::from_str(&body).ok();
        let found = status.map(|status| status["tasks"][0]["state"].clone());
        assert_eq!(found, state.map(Value::from), "{asked}");
    }
}

/// Where the endpoint is open to other machines, orders are not, unless that is said.
#[tokio::test(flavor = "multi_thread")]
async fn orders_from_elsewhere_are_refused_unless_they_are_allowed() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut setup = Setup::of(&database);
    setup.set("outboxd.http.host", "0.0.0.0");
    let pause = "/connectors/test/pause";

    let mut outboxd = setup.start().await;
    let address = outboxd.listens_at().await.replace("0.0.0.0", "127.0.0.1");
    let port = address.rsplit_once(':').expect("a port").1;
    // A page whose name was made to stand for this machine looks like ours.
    let page = format!("Host: evil.example:{port}\r\nOrigin: http://evil.example:{port}\r\n");
    let (code, body) = http::request_with(&page, &address, "PUT", pause, "").await;
    assert_eq!(code, 403, "{body}");
    outboxd.order("pause").await;
    outboxd.says("Paused.").await;
    outboxd.ready_becomes(503).await;
    assert_eq!(outboxd.stop().await, 0, "a paused one stops too");

    let remote = ("OUTBOXD_TEST_REMOTE_CLIENTS".to_owned(), "1".to_owned());
    setup.environment.push(remote);
    let mut outboxd = setup.start().await;
    let address = outboxd.listens_at().await.replace("0.0.0.0", "127.0.0.1");
    let (code, body) = http::request(&address, "PUT", pause, "").await;
    assert_eq!(code, 403, "{body}");
    assert!(body.contains("outboxd.http.verbs"), "{body}");
    let (code, _) = http::request(&address, "GET", "/connectors/test/status", "").await;
    assert_eq!(code, 200);
    assert_eq!(outboxd.stop().await, 0);

    setup.set("outboxd.http.verbs", "true");
    let mut outboxd = setup.start().await;
    outboxd.order("pause").await;
    outboxd.says("Paused.").await;
    assert_eq!(outboxd.metric("outboxd_paused").await, Some(1.0));
}

/// The part that is to end waits for the broker then, and is not to take the relay with it.
#[tokio::test(flavor = "multi_thread")]
async fn a_pause_that_is_taken_back_at_once_changes_nothing() {
    let kafka = OwnKafka::start_to_halt();
    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    let mut outboxd = Setup::of(&database).start().await;
    database.event("CLM-1", "{}").await;
    database.all_confirmed().await;
    kafka.halt();
    database.event("CLM-2", "{}").await;
    eventually("the event is on its way", async || {
        (outboxd.metric("outboxd_in_flight_events").await == Some(1.0)).then_some(())
    })
    .await;
    outboxd.order("pause").await;
    outboxd.order("resume").await;
    kafka.go_on();
    database.event("CLM-3", "{}").await;
    database.all_confirmed().await;
    assert_eq!(outboxd.has_ended(), None);
}
