//! The Service Bus sink against a generic AMQP broker, Apache ActiveMQ Artemis.

use std::path::PathBuf;

use crate::support::eventually;
use crate::support::polled::{
    BackgroundLoad, PolledOutbox, assert_sequences_eq, delivered_sequences,
};
use crate::support::service_bus::AcceptedMessage;
use crate::support::services::{Services, run_dev_script, scratch_dir};

/// A dedicated Artemis broker with a `claims` queue.
struct Artemis {
    folder: PathBuf,
    port: String,
}

impl Artemis {
    fn start() -> Self {
        let folder = scratch_dir("artemis");
        let port = run_dev_script("servers/artemis", &["start", folder.to_str().unwrap()]);
        Self { folder, port }
    }

    fn run(&self, args: &[&str]) -> String {
        let folder = self.folder.to_str().unwrap();
        run_dev_script(
            "servers/artemis",
            &[&args[..1], &[folder], &args[1..]].concat(),
        )
    }

    fn read(&self) -> Vec<AcceptedMessage> {
        let read = self.run(&["read"]);
        read.lines().map(AcceptedMessage::from_log_line).collect()
    }
}

impl Drop for Artemis {
    fn drop(&mut self) {
        self.run(&["stop", "kill"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn amqp_broker_restart_under_load_loses_no_events() {
    let artemis = Artemis::start();
    let polled = PolledOutbox::with_outbox(Services::shared()).await;
    let mut setup = polled.instance_setup("single");
    let connection = format!(
        "Endpoint=sb://127.0.0.1:{};SharedAccessKeyName=any;SharedAccessKey=any;UseDevelopmentEmulator=true",
        artemis.port
    );
    setup.set("outboxd.sink.type", "servicebus");
    setup.set("outboxd.servicebus.connection.string", &connection);
    setup.set("outboxd.servicebus.entity", "claims");
    let mut outboxd = setup.spawn();

    let load = BackgroundLoad::start(&polled.database);
    for stop_command in [["stop"].as_slice(), &["stop", "kill"]] {
        let before = polled.processed_ids().await.len();
        eventually("events are delivered", async || {
            (polled.processed_ids().await.len() > before + 500).then_some(())
        })
        .await;
        artemis.run(stop_command);
        artemis.run(&["start"]);
    }
    load.finish().await;
    polled.wait_until_processed().await;
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
    assert_sequences_eq(
        &delivered_sequences(&artemis.read()),
        &polled.written_sequences().await,
    );
}
