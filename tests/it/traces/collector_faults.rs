//! A collector that fails, hangs or is not trusted affects only the spans.

use tokio::io::copy_bidirectional;
use tokio::net::TcpStream;

use super::{PARENT, SECRET, insert, records, set_variable, traced_outbox};
use crate::support::collector::{Behaviour, Collector};
use crate::support::eventually;
use crate::support::outboxd::Outboxd;
use crate::support::tls_gateway::{self, certificate_file};

async fn wait_for_count(outboxd: &Outboxd, outcome: &str, count: usize) {
    let name = format!("outboxd_{outcome}_spans_total");
    let has_count = async || (outboxd.metric(&name).await == Some(count as f64)).then_some(());
    eventually(&format!("{name} is {count}"), has_count).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn failing_or_hanging_collector_delays_neither_delivery_nor_shutdown() {
    const QUEUE_SIZE: usize = 100;
    const EVENTS: usize = 2000;
    let (database, mut setup) = traced_outbox().await;
    let collector = Collector::mock().await;
    collector.configure(&mut setup);
    set_variable(
        &mut setup,
        "OTEL_BSP_MAX_QUEUE_SIZE",
        &QUEUE_SIZE.to_string(),
    );
    set_variable(
        &mut setup,
        "OTEL_EXPORTER_OTLP_HEADERS",
        &format!("api-key={SECRET}"),
    );
    let endpoint = format!("{}/v1/traces?key={SECRET}", collector.endpoint);
    set_variable(&mut setup, "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", &endpoint);
    set_variable(&mut setup, "OUTBOXD_LOG", "debug");
    let mut outboxd = setup.start().await;
    for (behaviour, outcome, count) in [
        (Behaviour::Fail(401), "dropped", 1),
        (Behaviour::RejectSpans, "dropped", 2),
        (Behaviour::Accept, "exported", 1),
    ] {
        collector.set_behaviour(behaviour);
        insert(&database, "claim", PARENT, 1).await;
        wait_for_count(&outboxd, outcome, count).await;
    }
    assert_eq!(collector.request_headers()[0]["api-key"], SECRET);

    // The request's timeout is longer than any wait of the test.
    collector.set_behaviour(Behaviour::Hang);
    insert(&database, "claim", PARENT, 1).await;
    let is_hanging = async || (collector.request_headers().len() == 4).then_some(());
    eventually("the exporter waits for the collector", is_hanging).await;
    insert(&database, "claim", PARENT, EVENTS).await;
    database.wait_until_confirmed().await;
    assert_eq!(records(&database, "claim").len(), 4 + EVENTS);
    wait_for_count(&outboxd, "dropped", 2 + EVENTS - QUEUE_SIZE).await;
    outboxd.wait_for_ready_status(200).await;
    assert_eq!(outboxd.stop().await, 0);
    let log = outboxd.log();
    for text in [
        "HTTP status 401",
        "OTEL_EXPORTER_OTLP_HEADERS",
        "remaining spans are dropped",
    ] {
        assert!(log.contains(text), "{text}: {log}");
    }
    assert!(!log.contains(SECRET), "{log}");
}

/// Starts a TLS proxy that requires a client certificate, and returns its URL.
async fn require_client_certificate(target: &str) -> String {
    let target = target.trim_start_matches("http://").to_owned();
    tls_gateway::start(move |mut client| {
        let target = target.clone();
        async move {
            let mut server = TcpStream::connect(target).await?;
            copy_bidirectional(&mut client, &mut server).await.map(drop)
        }
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn check_warns_until_the_certificates_are_right() {
    let (_database, mut setup) = traced_outbox().await;
    let mut collector = Collector::mock().await;
    collector.endpoint = require_client_certificate(&collector.endpoint).await;
    collector.configure(&mut setup);
    setup.set("outboxd.sink.type", "null");
    let identity = [
        ("CLIENT_CERTIFICATE", "client.pem"),
        ("CLIENT_KEY", "client.key"),
    ];
    for (files, expected) in [
        (&identity[..], "certificate verify failed"),
        (&[("CERTIFICATE", "ca.pem")], "accepts spans"),
    ] {
        for (suffix, file) in files {
            let name = format!("OTEL_EXPORTER_OTLP_{suffix}");
            set_variable(&mut setup, &name, &certificate_file(file));
        }
        setup.run_command("check", &[]).assert_exit(0, &[expected]);
    }
}
