//! Contract tests for the in-memory source used by the poll loop's unit tests.

use outboxd::internals::poll::MemorySource;
use outboxd::internals::poll::{PollSource, Polling};
use serde_json::json;

use super::{Fixture, contract_tests, load};
use crate::support::outboxd::Setup;
use crate::support::services::Services;

struct MemoryFixture(MemorySource, Polling);

impl Fixture for MemoryFixture {
    const COLUMNS: [&str; 3] = ["id", "aggregateid", "payload"];

    async fn create() -> Self {
        let connector = json!({
            "connector.class": "io.debezium.connector.postgresql.PostgresConnector",
            "database.hostname": "unused", "database.user": "unused", "database.dbname": "unused",
            "table.include.list": "public.outbox",
        });
        let setup =
            Setup::from_connector(connector.as_object().unwrap().clone(), Services::shared());
        let loaded = load(setup);
        let (_, polling) = loaded.clone().into_polled();
        Self(MemorySource::new(loaded.into_postgres().tables), polling)
    }

    fn settings(&self) -> (Box<dyn PollSource>, Polling) {
        (Box::new(self.0.clone()), self.1.clone())
    }

    async fn insert(&self, key: &str) -> String {
        let id = uuid::Uuid::new_v4().to_string();
        self.0.insert(&id, "claim", key, "{}");
        id
    }

    async fn set_payload(&self, id: &str, payload: &str) {
        self.0.update(id, payload);
    }
}

contract_tests!(MemoryFixture);
