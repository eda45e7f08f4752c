//! The sink contract on a real RabbitMQ, with classic and with quorum queues.

use serde_json::json;

use super::{Fixture, Received};
use crate::support::database::TestDatabase;
use crate::support::outboxd::Setup;
use crate::support::proxy::{Fault, Framing, Proxy};
use crate::support::rabbitmq::{MAX_BODY_BYTES, VirtualHost};
use crate::support::services::Services;

struct RabbitMq<const IS_QUORUM: bool> {
    host: VirtualHost,
    /// The proxy through which only outboxd reaches the node.
    proxy: Proxy,
}

impl<const IS_QUORUM: bool> Fixture for RabbitMq<IS_QUORUM> {
    const MISSING_HINT: &str = "exchange";

    async fn start(_: bool) -> (Self, TestDatabase) {
        let host = VirtualHost::new();
        let proxy = Proxy::with_target(&host.node.address(), Framing::Kafka).await;
        let database = TestDatabase::with_outbox(Services::shared()).await;
        (Self { host, proxy }, database)
    }

    fn configure(&self, setup: &mut Setup) {
        self.host.configure_sink(setup);
        let url = self.host.url_with("amqp", &self.proxy.address());
        setup.set("outboxd.rabbitmq.url", &url);
        // A message has no other place for the record's key.
        setup.set("outboxd.rabbitmq.routing.key", "{aggregate_id}");
    }

    async fn create(&self, destination: &str) {
        let kind = if IS_QUORUM { "quorum" } else { "classic" };
        (self.host).declare_destination_with(destination, &json!({"x-queue-type": kind}));
    }

    async fn create_limited(&self, destination: &str) -> usize {
        self.create(destination).await;
        MAX_BODY_BYTES
    }

    async fn set_available(&self, is_available: bool) {
        self.proxy.set_fault(match is_available {
            true => Fault::None,
            false => Fault::Cut,
        });
    }

    fn read(&self, destination: &str) -> Vec<Received> {
        let messages = self.host.read(destination).into_iter();
        let received = messages.map(|message| Received {
            id: message.id().expect("a message id").to_owned(),
            key: message.routing_key,
        });
        received.collect()
    }
}

mod classic {
    super::super::contract_tests!(super::TestDatabase, super::RabbitMq<false>);
}

mod quorum {
    super::super::contract_tests!(super::TestDatabase, super::RabbitMq<true>);
}
