//! What is meant for Azure Service Bus, taken by an ordinary AMQP broker: Apache ActiveMQ Artemis.

use std::path::PathBuf;

use crate::support::eventually;
use crate::support::polled::{Load, Polled, arrived, assert_same};
use crate::support::service_bus::Taken;
use crate::support::services::{Services, dev, scratch};

/// A broker of the test's own, with the queue `claims`.
struct Artemis {
    folder: PathBuf,
    port: String,
}

impl Artemis {
    fn start() -> Self {
        let folder = scratch("artemis");
        let port = dev("artemis", &["start", folder.to_str().unwrap()]);
        Self { folder, port }
    }

    fn tell(&self, order: &[&str]) -> String {
        let folder = self.folder.to_str().unwrap();
        dev("artemis", &[&order[..1], &[folder], &order[1..]].concat())
    }

    fn read(&self) -> Vec<Taken> {
        let read = self.tell(&["read"]);
        read.lines().map(Taken::of_log).collect()
    }
}

impl Drop for Artemis {
    fn drop(&mut self) {
        self.tell(&["stop", "kill"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_amqp_broker_that_ends_under_load_loses_nothing() {
    let artemis = Artemis::start();
    let polled = Polled::outbox(Services::shared()).await;
    let mut setup = polled.instance("single");
    let connection = format!(
        "Endpoint=sb://127.0.0.1:{};SharedAccessKeyName=any;SharedAccessKey=any;UseDevelopmentEmulator=true",
        artemis.port
    );
    setup.set("outboxd.sink.type", "servicebus");
    setup.set("outboxd.servicebus.connection.string", &connection);
    setup.set("outboxd.servicebus.entity", "claims");
    let mut outboxd = setup.spawn();

    let load = Load::start(&polled.database);
    for end in [["stop"].as_slice(), &["stop", "kill"]] {
        let before = polled.marked().await.len();
        eventually("events are delivered", async || {
            (polled.marked().await.len() > before + 500).then_some(())
        })
        .await;
        artemis.tell(end);
        artemis.tell(&["start"]);
    }
    load.end().await;
    polled.all_marked().await;
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
    assert_same(&arrived(&artemis.read()), &polled.written().await);
}
