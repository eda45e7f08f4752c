//! The health endpoints reflect whether events are delivered, and never interfere with the relay.

use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpStream};

use crate::support::database::TestDatabase;
use crate::support::eventually;
use crate::support::outboxd::{Setup, State};
use crate::support::services::{DedicatedKafka, Services};

#[tokio::test(flavor = "multi_thread")]
async fn readiness_fails_while_broker_is_halted_and_recovers() {
    let kafka = DedicatedKafka::borrow();
    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    let mut setup = Setup::new(&database);
    setup.set("outboxd.ready.max.unacknowledged.ms", "500");
    let outboxd = setup.start().await;
    database.insert_event("CLM-1", "{}").await;
    database.wait_until_confirmed().await;
    outboxd.wait_for_ready_status(200).await;
    kafka.suspend();
    database.insert_event("CLM-2", "{}").await;
    let body = outboxd.wait_for_ready_status(503).await;
    assert!(
        body.contains("outboxd.ready.max.unacknowledged.ms"),
        "{body}"
    );
    assert_eq!(outboxd.get("/health/live").await.0, 200);
    assert_eq!(outboxd.metric("outboxd_ready").await, Some(0.0));
    assert_eq!(outboxd.metric("outboxd_streaming").await, Some(1.0));
    assert!(
        outboxd
            .metric("outboxd_oldest_unacknowledged_age_seconds")
            .await
            > Some(0.5)
    );
    kafka.resume();
    outboxd.wait_for_ready_status(200).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn open_scraper_connection_does_not_block_shutdown() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut outboxd = Setup::new(&database).start().await;
    let mut scraper = TcpStream::connect(outboxd.http_address().unwrap())
        .await
        .unwrap();
    // Send a partial request and never complete it.
    scraper
        .write_all(b"GET /metrics HTTP/1.1\r\n")
        .await
        .unwrap();
    assert_eq!(outboxd.stop().await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn port_in_use_fails_startup_before_slot_is_created() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let occupied = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = occupied.local_addr().unwrap().port().to_string();
    let mut setup = Setup::new(&database);
    // The environment takes precedence over the file.
    setup
        .environment
        .push(("OUTBOXD_HTTP_PORT".to_owned(), port.clone()));
    let (code, log) = setup.run_until_exit();
    assert_eq!(code, 2, "{log}");
    assert!(
        log.contains(&port) && log.matches("outboxd.http.port").count() == 1,
        "{log}"
    );
    assert_eq!(database.slot_column("slot_name").await, None);

    // Disabling the endpoint avoids the conflict. `--set` takes precedence over the environment.
    setup.arguments = vec!["--set".to_owned(), "outboxd.http.port=off".to_owned()];
    let mut outboxd = setup.spawn();
    eventually("the slot is created", async || {
        database.slot_column("confirmed_flush_lsn").await
    })
    .await;
    assert_eq!(outboxd.http_address(), None);
    database.insert_event("CLM-1", "{}").await;
    database.wait_until_confirmed().await;
    assert_eq!(outboxd.stop().await, 0);
}

/// Uses `outboxd health` the way a container probe does.
#[tokio::test(flavor = "multi_thread")]
async fn health_command_exit_code_reflects_instance_health() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let setup = Setup::new(&database);
    let mut outboxd = setup.start().await;
    outboxd.wait_for_ready_status(200).await;
    let url = format!("http://{}", outboxd.http_address().unwrap());
    let (_, port) = url.rsplit_once(':').unwrap();
    let run_health = |url: &str| {
        let output = std::process::Command::new(env!("CARGO_BIN_EXE_outboxd"))
            .args(["health", url])
            .env("OUTBOXD_HTTP_PORT", port)
            .output()
            .expect("the binary starts");
        let text = [output.stdout, output.stderr].concat();
        let text = String::from_utf8(text).expect("UTF-8 output");
        (output.status.code(), text)
    };
    let (code, text) = run_health(&url);
    assert_eq!(code, Some(0), "{text}");
    assert!(text.contains(r#""state":"streaming""#), "{text}");
    outboxd.send_control("pause").await;
    outboxd.wait_for_state(State::Paused).await;
    let (code, text) = run_health(&url);
    assert_eq!(code, Some(1), "{text}");
    assert!(text.contains("paused; resume with"), "{text}");
    assert_eq!(run_health("/health/live").0, Some(0));
    assert_eq!(outboxd.stop().await, 0);
    let (code, text) = run_health(&url);
    assert_eq!(code, Some(1), "{text}");
    assert!(text.contains("no response from"), "{text}");
}
