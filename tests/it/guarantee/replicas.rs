//! Scenarios in which either of two replicas is asked, and answers for the connector.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::thread::JoinHandle;

use serde_json::{Value, json};

use super::deployment::{Deployment, OUTBOX, Rows};
use super::relay::{Relay, Verdict};
use super::source::Source;
use crate::support::database::TestDatabase;
use crate::support::outboxd::{Outboxd, Setup, State};
use crate::support::role::Role;
use crate::support::services::Services;
use crate::support::{eventually, http};

/// Returns what `status` says when it is pointed at this replica.
async fn read_verdict(relay: &Relay) -> Value {
    let address = relay.process().wait_for_http_address().await;
    let arguments = ["--json", "--http", &address];
    let output = relay.setup.run_command("status", &arguments);

    let status: Value = serde_json::from_str(&output.stdout).expect("JSON");
    let verdict = &status["verdict"];
    json!([
        verdict["severity"],
        verdict["unknown"],
        status["progress"]["delivering"]
    ])
}

/// Asserts that the standby names the active replica, and that the commands give its verdict.
pub async fn assert_standby_refers_to(active: &Relay, standby: &Relay) {
    let address = active.process().wait_for_http_address().await;
    eventually("the standby names the active replica", async || {
        let notes = standby.process().overview().await["notes"].to_string();
        notes.contains(&address).then_some(())
    })
    .await;

    let expected = read_verdict(active).await;
    assert_eq!(expected[2], true, "{expected}");
    assert_eq!(read_verdict(standby).await, expected);

    let address = standby.process().wait_for_http_address().await;
    let check = standby.setup.run_command("check", &["--http", &address]);
    assert!(!check.stdout.contains("on standby"), "{check}");
}

/// Asserts that a replica refuses a pause, and names a way out.
pub async fn assert_pause_is_refused(replica: &Outboxd) {
    let address = replica.wait_for_http_address().await;
    let (code, body) = http::request(&address, "PUT", "/connectors/test/pause", "").await;
    assert_eq!(code, 409, "{body}");
    assert!(body.contains("stop the other replicas"), "{body}");
}

pub async fn pause_reaches_every_replica(source: Box<dyn Source>) {
    let mut deployment = Deployment::delivering(source).await;
    let standby = deployment.start_standby(&[]).await;
    if !deployment.source.is_mock() {
        assert_standby_refers_to(&deployment.relay, &standby).await;
    }

    // The standby responds only once delivery has stopped.
    standby.process().send_control("pause").await;
    let waiting = deployment.write(OUTBOX, 2, Rows::Kept).await;
    for replica in [&deployment.relay, &standby] {
        replica.process().wait_for_state(State::Paused).await;
        assert_eq!(read_verdict(replica).await, json!(["page", null, false]));
    }

    deployment.stop().await;
    deployment.relay.spawn();
    let restarted = deployment.relay.process();
    restarted.wait_for_state(State::Paused).await;
    assert_eq!(deployment.read_missing(), waiting);

    deployment.relay.process().send_control("resume").await;
    let stands_by = |verdict: &Verdict| verdict.has_cause(&["standby"]).then_some(());
    let has_resumed = |verdict: &Verdict| stands_by(verdict).or(verdict.is_ready.then_some(()));
    standby.wait_until("it has resumed", has_resumed).await;
    deployment.assert_arrived().await;

    // The other replica would take over if it did not know.
    deployment.relay.process().send_control("pause").await;
    for replica in [&deployment.relay, &standby] {
        replica.process().wait_for_state(State::Paused).await;
    }
}

pub use pause_reaches_every_replica as pause_reaches_every_replica_through_a_topic;

#[tokio::test(flavor = "multi_thread")]
async fn pause_of_a_copied_file_does_not_reach_the_original() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let _original = Setup::new(&database).start().await;
    let mut setup = Setup::new(&database);
    setup.set("name", "copy");
    setup.set("transforms.outbox.route.topic.replacement", "elsewhere");
    let copy = setup.spawn();
    copy.wait_for_log("Each would take events that the other needs")
        .await;

    let address = copy.wait_for_http_address().await;
    let (code, body) = http::request(&address, "PUT", "/connectors/copy/pause", "").await;

    assert_eq!(code, 202, "{body}");
    let sql = "SELECT obj_description(oid, 'pg_publication') FROM pg_publication";
    let state = database.query_text(sql).await.expect("a comment");
    assert!(!state.contains("is_paused"), "{state}");
}

#[tokio::test(flavor = "multi_thread")]
async fn pause_without_a_store_is_refused_until_the_standby_has_stopped() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut with_topic = Setup::new(&database);
    Role::WithTopic.configure(&mut with_topic, &database);
    Role::WithTopic.create(&with_topic, &database).await;
    let without_store = || {
        let mut setup = Setup::new(&database);
        setup.set("database.user", &database.name);
        setup
    };

    let active = without_store().start().await;
    let mut standby = without_store().spawn();
    standby.wait_for_state(State::Standby).await;
    assert_pause_is_refused(&active).await;
    assert_pause_is_refused(&standby).await;

    assert_eq!(standby.stop().await, 0);
    eventually("the server has noticed the stop", async || {
        let notes = active.overview().await["notes"].to_string();
        (!notes.contains("is on standby")).then_some(())
    })
    .await;
    active.send_control("pause").await;
    active.wait_for_state(State::Paused).await;
}

/// Answers one request with this connector's overview. Returns the address, and the request's head.
fn serve_overview(connector: Value) -> (String, JoinHandle<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let server = std::thread::spawn(move || {
        let (mut socket, _) = listener.accept().unwrap();
        let lines = BufReader::new(&socket).lines().map(Result::unwrap);
        let head = Vec::from_iter(lines.take_while(|line| !line.is_empty())).join("\n");

        let body = json!({"connectors": [connector]}).to_string();
        let length = body.len();
        write!(
            socket,
            "HTTP/1.1 200 OK\r\nContent-Length: {length}\r\n\r\n{body}"
        )
        .unwrap();
        head
    });
    (address, server)
}

#[tokio::test(flavor = "multi_thread")]
async fn address_that_a_standby_names_gets_no_token() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut connector = json!({"connector": "test", "source": "", "slot_name": "", "problems": []});
    let (active_address, active) = serve_overview(connector.clone());
    connector["other_replica"] = json!(active_address);
    connector["problems"] =
        json!([{"cause": "standby", "severity": "info", "runbook": "", "since": 0, "detail": ""}]);
    let (standby_address, standby) = serve_overview(connector);
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "OUTBOXD_HTTP_TOKEN=open-sesame").unwrap();

    let path = file.path().to_str().unwrap();
    let arguments = ["--json", "--env-file", path, "--http", &standby_address];
    let output = Setup::new(&database).run_command("status", &arguments);

    assert!(output.stdout.contains(r#""unknown": null"#), "{output}");
    assert!(standby.join().unwrap().contains("open-sesame"));
    assert!(!active.join().unwrap().contains("open-sesame"));
}
