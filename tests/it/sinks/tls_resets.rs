//! A connection that is reset during the TLS handshake is retried.

use std::io::Read;
use std::net::TcpListener;

use crate::sqlserver::cdc::CdcFixture;
use crate::support::cosmos::MockCosmos;
use crate::support::eventually;
use crate::support::outboxd::Setup;

/// Sets an option to a server that resets each handshake, and waits for the third attempt.
async fn assert_retries(mut setup: Setup, option: &str, value: &str) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    setup.set(option, &value.replace("ADDRESS", &address));
    setup.set("outboxd.on.fatal", "exit");
    setup
        .environment
        .push(("NO_PROXY".to_owned(), "127.0.0.1".to_owned()));

    let server = std::thread::spawn(move || {
        for socket in listener.incoming().take(3) {
            // Closing a socket with unread data resets the connection.
            socket.unwrap().read_exact(&mut [0]).ok();
        }
    });
    let mut outboxd = setup.spawn();
    eventually("three handshakes", async || {
        server.is_finished().then_some(())
    })
    .await;

    assert!(!outboxd.has_failed().await, "{}", outboxd.log());
    outboxd.kill();
}

#[tokio::test(flavor = "multi_thread")]
async fn brokers_are_retried() {
    for (sink, option, value) in [
        (
            "rabbitmq",
            "outboxd.rabbitmq.url",
            "amqps://relay:secret@ADDRESS",
        ),
        (
            "servicebus",
            "outboxd.servicebus.connection.string",
            "Endpoint=sb://ADDRESS;SharedAccessKeyName=relay;SharedAccessKey=secret",
        ),
    ] {
        let mut fixture = CdcFixture::with_changes();
        fixture.submit(0..1);
        fixture.setup.set("outboxd.sink.type", sink);
        assert_retries(fixture.setup, option, value).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn cosmos_db_is_retried() {
    let mut setup = MockCosmos::start(1, &[]).connector_setup();
    setup.set("outboxd.sink.type", "stdout");
    assert_retries(setup, "azure.cosmos.account.endpoint", "https://ADDRESS").await;
}
