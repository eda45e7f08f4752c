//! The sink contract on the Service Bus mock.

use serde_json::json;

use super::{Fixture, Received};
use crate::support::database::TestDatabase;
use crate::support::outboxd::Setup;
use crate::support::service_bus::MockServiceBus;
use crate::support::services::Services;

impl Fixture for MockServiceBus {
    const MISSING_HINT: &str = "create the queue or topic";

    async fn start(_: bool) -> (Self, TestDatabase) {
        let database = TestDatabase::with_outbox(Services::shared()).await;
        (MockServiceBus::start(&[]), database)
    }

    fn configure(&self, setup: &mut Setup) {
        self.configure_sink(setup);
    }

    /// A partitioned queue has many transfers in flight, each for a single key.
    async fn create(&self, destination: &str) {
        let queue = json!({"queue": format!("{destination},partitioned")});
        self.send_control("/entities", &queue).await;
    }

    async fn create_limited(&self, destination: &str) -> usize {
        let queue = json!({"queue": destination});
        self.send_control("/entities", &queue).await;
        256 * 1024
    }

    async fn set_available(&self, is_available: bool) {
        match is_available {
            true => self.clear_faults().await,
            false => self.make_unavailable().await,
        }
    }

    fn read(&self, destination: &str) -> Vec<Received> {
        let accepted = self.accepted().into_iter();
        let accepted = accepted.filter(|message| message.entity == destination);
        let received = accepted.map(|message| Received {
            id: message.id,
            key: message.key,
        });
        received.collect()
    }
}

super::contract_tests!(TestDatabase, MockServiceBus);
