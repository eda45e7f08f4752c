//! Tools that monitor Debezium through the Kafka Connect REST API also work with outboxd.

use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};

use crate::support::connect::ConnectWorker;
use crate::support::database::TestDatabase;
use crate::support::outboxd::{Outboxd, Setup, State};
use crate::support::services::{DedicatedKafka, Services};
use crate::support::{eventually, http, topic};

/// Runs a management script written for Kafka Connect and returns its stdout.
fn run_script(address: &str, arguments: &[&str]) -> String {
    let script =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/it/operations/connect_rest/nurse.sh");
    let output = Command::new(script)
        .arg(format!("http://{address}"))
        .args(arguments)
        .output()
        .expect("the script runs");
    let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{arguments:?}: {stdout}{stderr}");
    stdout
}

async fn get_json(outboxd: &Outboxd, path: &str) -> Value {
    let (code, body) = outboxd.get(path).await;
    assert_eq!(code, 200, "{path}: {body}");
    serde_json::from_str(&body).expect(path)
}

/// Asserts that the script can inspect, pause, resume and restart the connector at `address`.
async fn assert_script_manages_connector(address: &str, database: &TestDatabase, kafka: &str) {
    let events = format!("{}.claim.events", database.name);
    database.insert_event("CLM-1", "{}").await;
    topic::read_until(kafka, &events, |records| records.len() == 1);
    assert_eq!(run_script(address, &["look"]), "test RUNNING RUNNING\n");

    assert_eq!(run_script(address, &["pause", "test"]), "test is PAUSED\n");
    eventually("the task is also paused", async || {
        (run_script(address, &["look"]) == "test PAUSED PAUSED\n").then_some(())
    })
    .await;
    database.insert_event("CLM-2", "{}").await;
    assert_eq!(
        run_script(address, &["resume", "test"]),
        "test is RUNNING\n"
    );
    topic::read_until(kafka, &events, |records| records.len() == 2);

    // This event has an invalid topic name, which stops both outboxd and Kafka Connect.
    database
        .execute(
            "INSERT INTO outbox (id, aggregate_type, aggregate_id, type, payload)
             VALUES (gen_random_uuid(), 'no topic', 'CLM-3', 'T', '{}')",
        )
        .await;
    let output = eventually("the task fails", async || {
        let output = run_script(address, &["look"]);
        output.contains("FAILED").then_some(output)
    })
    .await;
    assert!(output.starts_with("test RUNNING FAILED\n"), "{output}");
    assert!(output.ends_with("task 0 started again\n"), "{output}");
}

#[tokio::test(flavor = "multi_thread")]
async fn kafka_connect_script_manages_outboxd() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let outboxd = Setup::new(&database).start().await;
    let address = outboxd
        .http_address()
        .expect("the HTTP server is listening");
    assert_script_manages_connector(&address, &database, &database.services.kafka).await;
    let log = outboxd.log();
    assert!(log.contains("Paused."), "{log}");
}

#[tokio::test(flavor = "multi_thread")]
async fn same_script_manages_kafka_connect() {
    // Kafka Connect leaves its topics behind, but no other test runs it on a borrowed broker.
    let kafka = DedicatedKafka::borrow();
    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    let mut setup = Setup::new(&database);
    setup.connector.remove("outboxd.http.port");
    let connect = ConnectWorker::start(&kafka);
    connect.start_connector(&setup.connector).await;
    assert_script_manages_connector(connect.address(), &database, &kafka.address()).await;
}

/// Compares against the connector-independent parts of the responses of Kafka Connect 4.4.
#[tokio::test(flavor = "multi_thread")]
async fn responses_match_kafka_connect_format() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let outboxd = Setup::new(&database).start().await;
    database.insert_event("CLM-1", "{}").await;
    database.wait_until_confirmed().await;

    assert_eq!(get_json(&outboxd, "/connectors").await, json!(["test"]));
    let root = get_json(&outboxd, "/").await;
    assert!(root["commit"].is_string(), "{root}");
    // Tools use the version to decide which requests are supported.
    let version = root["version"]
        .as_str()
        .and_then(|text| text.split('.').next());
    assert!(version.is_some_and(|major| major >= "4"), "{root}");
    let info = get_json(&outboxd, "/connectors/test").await;
    assert_eq!(info["config"]["database.password"], "[hidden]");
    assert_eq!(info["config"]["slot.name"], database.name.as_str());
    assert_eq!(info["tasks"], json!([{"connector": "test", "task": 0}]));
    assert_eq!(info["type"], "source");
    let expanded = get_json(&outboxd, "/connectors?expand=status&expand=info").await;
    assert_eq!(expanded["test"]["info"], info);
    let status = get_json(&outboxd, "/connectors/test/status").await;
    assert_eq!(expanded["test"]["status"], status);
    let address = outboxd
        .http_address()
        .expect("the HTTP server is listening");
    let version = env!("CARGO_PKG_VERSION");
    let expected = json!({"state": "RUNNING", "worker_id": address, "version": version});
    assert_eq!(status["connector"], expected);
    let task = get_json(&outboxd, "/connectors/test/tasks/0/status").await;
    assert_eq!(status["tasks"], json!([task]));
    let topics = get_json(&outboxd, "/connectors/test/topics").await;
    let events = format!("{}.claim.events", database.name);
    assert_eq!(topics, json!({"test": {"topics": [events]}}));
    eventually("the offset matches the slot's confirmed LSN", async || {
        let offsets = get_json(&outboxd, "/connectors/test/offsets").await;
        let slot_lsn = database
            .slot_column("(confirmed_flush_lsn - '0/0'::pg_lsn)")
            .await
            .unwrap_or_default();
        assert_eq!(
            offsets["offsets"][0]["partition"],
            json!({"server": "golden"})
        );
        let lsn = &offsets["offsets"][0]["offset"]["lsn"];
        (slot_lsn == lsn.to_string().as_str()).then_some(())
    })
    .await;

    for path in ["/connectors", "/connectors/test", "/connector-plugins"] {
        assert_eq!(
            get_json(&outboxd, &format!("{path}/")).await,
            get_json(&outboxd, path).await
        );
    }
    let loggers = get_json(&outboxd, "/admin/loggers").await;
    assert_eq!(
        loggers["root"],
        get_json(&outboxd, "/admin/loggers/root").await
    );
    let debug = r#"{"level": "DEBUG"}"#;
    let relay = "/admin/loggers/outboxd::relay";
    let (code, changed) = http::request(&address, "PUT", relay, debug).await;
    assert_eq!((code, changed.as_str()), (200, r#"["outboxd::relay"]"#));
    assert_eq!(get_json(&outboxd, relay).await["level"], "DEBUG");
    let topics = get_json(&outboxd, "/connectors/nope/topics").await;
    assert_eq!(topics, json!({"nope": {"topics": []}}));
    // The messages are those of Kafka Connect. `*` matches any message.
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
        let (actual, body) = http::request(&address, method, path, "{}").await;
        assert_eq!(actual, code, "{method} {path}: {body}");
        let response: Value =
            serde_json::from_str(&body).expect("an error in Kafka Connect's format");
        assert_eq!(response["error_code"], code, "{body}");
        if message != "*" {
            assert_eq!(response["message"], message, "{method} {path}");
        }
    }
    // With `onlyFailed`, a healthy connector keeps running and the response contains its status.
    let failed = "/connectors/test/restart?onlyFailed=true";
    let (code, body) = http::request(&address, "POST", failed, "").await;
    assert_eq!(
        (code, serde_json::from_str(&body).ok()),
        (202, Some(status))
    );
    // None of these requests changed the connector's state.
    assert_eq!(outboxd.metric("outboxd_paused").await, Some(0.0));
    for path in ["/q/health", "/q/health/live", "/q/health/ready"] {
        let response = get_json(&outboxd, path).await;
        let up = json!({"status": "UP", "checks": [{"name": "debezium", "status": "UP"}]});
        assert_eq!(response, up, "{path}");
    }

    for (suffix, code, state) in [
        ("?includeTasks=TRUE", 202, Some("RESTARTING")),
        ("?includeTasks=false", 204, None),
        ("/", 204, None),
    ] {
        let path = format!("/connectors/test/restart{suffix}");
        let (actual, body) = http::request(&address, "POST", &path, "").await;
        assert_eq!(actual, code, "{suffix}: {body}");
        let status: Option<Value> = serde_json::from_str(&body).ok();
        let actual = status.map(|status| status["tasks"][0]["state"].clone());
        assert_eq!(actual, state.map(Value::from), "{suffix}");
    }
}

/// On a public endpoint, control requests from remote clients are rejected unless enabled.
#[tokio::test(flavor = "multi_thread")]
async fn remote_control_requests_are_rejected_unless_enabled() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut setup = Setup::new(&database);
    setup.set("outboxd.http.host", "0.0.0.0");
    let pause = "/connectors/test/pause";

    let mut outboxd = setup.start().await;
    let address = outboxd
        .wait_for_http_address()
        .await
        .replace("0.0.0.0", "127.0.0.1");
    let port = address.rsplit_once(':').expect("a port").1;
    // With DNS rebinding, a request from a foreign web page appears to be local.
    let headers = format!("Host: evil.example:{port}\r\nOrigin: http://evil.example:{port}\r\n");
    let (code, body) = http::request_with_headers(&headers, &address, "PUT", pause, "").await;
    assert_eq!(code, 403, "{body}");
    outboxd.send_control("pause").await;
    outboxd.wait_for_state(State::Paused).await;
    outboxd.wait_for_ready_status(503).await;
    assert_eq!(outboxd.stop().await, 0, "a paused instance also stops");

    let mut outboxd = setup.spawn();
    outboxd.wait_for_state(State::Paused).await;
    outboxd.send_control("resume").await;
    assert_eq!(outboxd.stop().await, 0);

    let remote = ("OUTBOXD_TEST_REMOTE_CLIENTS".to_owned(), "1".to_owned());
    setup.environment.push(remote);
    let mut outboxd = setup.start().await;
    let address = outboxd
        .wait_for_http_address()
        .await
        .replace("0.0.0.0", "127.0.0.1");
    let (code, body) = http::request(&address, "PUT", pause, "").await;
    assert_eq!(code, 403, "{body}");
    assert!(body.contains("outboxd.http.verbs"), "{body}");
    let (code, _) = http::request(&address, "GET", "/connectors/test/status", "").await;
    assert_eq!(code, 200);
    assert_eq!(outboxd.stop().await, 0);

    setup.set("outboxd.http.verbs", "true");
    let outboxd = setup.start().await;
    outboxd.send_control("pause").await;
    outboxd.wait_for_state(State::Paused).await;
    assert_eq!(outboxd.metric("outboxd_paused").await, Some(1.0));
}

/// The pausing task is still waiting for the broker, and its exit must not stop the relay.
#[tokio::test(flavor = "multi_thread")]
async fn pause_followed_immediately_by_resume_has_no_effect() {
    let kafka = DedicatedKafka::borrow();
    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    let outboxd = Setup::new(&database).start().await;
    database.insert_event("CLM-1", "{}").await;
    database.wait_until_confirmed().await;
    kafka.suspend();
    database.insert_event("CLM-2", "{}").await;
    eventually("the event is in flight", async || {
        (outboxd.metric("outboxd_in_flight_events").await == Some(1.0)).then_some(())
    })
    .await;
    outboxd.send_control("pause").await;
    outboxd.send_control("resume").await;
    kafka.resume();
    database.insert_event("CLM-3", "{}").await;
    database.wait_until_confirmed().await;
    assert_eq!(outboxd.exit_status(), None);
}
