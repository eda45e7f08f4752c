//! The sink contract on a real Kafka broker, with and without transactions.

use super::{Fixture, Received};
use crate::support::database::TestDatabase;
use crate::support::outboxd::Setup;
use crate::support::proxy::{Fault, Proxy};
use crate::support::services::{DedicatedKafka, Services};
use crate::support::topic;
use crate::support::topic::isolation::read_committed;

pub(super) struct Kafka<const IS_EXACTLY_ONCE: bool> {
    address: String,
    /// A name that no other test uses.
    name: String,
    /// The broker for an outage, and the proxy through which only outboxd reaches it.
    dedicated: Option<(DedicatedKafka, Proxy)>,
}

impl<const IS_EXACTLY_ONCE: bool> Fixture for Kafka<IS_EXACTLY_ONCE> {
    const MISSING_HINT: &str = "create the topic";

    async fn start(will_fail: bool) -> (Self, TestDatabase) {
        let (mut services, mut dedicated) = (Services::shared(), None);
        if will_fail {
            let (kafka, _) = dedicated.insert(DedicatedKafka::borrow_behind_proxy().await);
            services = services.with_kafka(kafka);
        }
        let address = services.kafka.clone();
        let database = TestDatabase::with_outbox(services).await;
        let name = database.name.clone();
        (
            Self {
                address,
                name,
                dedicated,
            },
            database,
        )
    }

    fn configure(&self, setup: &mut Setup) {
        setup.set("producer.override.allow.auto.create.topics", "false");
        if IS_EXACTLY_ONCE {
            setup.set("exactly.once.support", "required");
            setup.set("offsets.storage.topic", &format!("{}.positions", self.name));
            (setup.arguments).extend(["--set".to_owned(), format!("group.id={}", self.name)]);
        }
        match &self.dedicated {
            Some((_, proxy)) => setup.use_kafka_proxy(proxy),
            None => setup.set("producer.override.topic.metadata.propagation.max.ms", "200"),
        }
    }

    async fn create(&self, destination: &str) {
        topic::create(&self.address, destination, 3).await;
    }

    async fn create_limited(&self, destination: &str) -> usize {
        topic::create_with_max_message_bytes(&self.address, destination, "3000").await;
        3000
    }

    async fn set_available(&self, is_available: bool) {
        let (_, proxy) = self.dedicated.as_ref().expect("a dedicated broker");
        proxy.set_fault(if is_available {
            Fault::None
        } else {
            Fault::Cut
        });
    }

    fn read(&self, destination: &str) -> Vec<Received> {
        let records = read_committed(&self.address, destination);
        let received = records.into_iter().map(|record| Received {
            id: record.id(),
            key: record.key_text(),
        });
        received.collect()
    }
}

super::contract_tests!(TestDatabase, Kafka<false>);

mod exactly_once {
    super::super::contract_tests!(super::TestDatabase, super::Kafka<true>);
}
