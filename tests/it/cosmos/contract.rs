//! Polling interface contract tests for Cosmos DB, against the mock.

use outboxd::internals::cosmos::PARTITION_KEY;
use outboxd::internals::poll::{PollSource, Polling};

use crate::poll::contract::{Fixture, cases, contract_tests, load};
use crate::support::cosmos::{MockCosmos, event_document};

impl Fixture for MockCosmos {
    const COLUMNS: [&str; 3] = ["id", PARTITION_KEY, "Payload"];

    async fn create() -> Self {
        Self::start(2, &[])
    }

    fn settings(&self) -> (Box<dyn PollSource>, Polling) {
        load(self.connector_setup()).into_polled()
    }

    async fn insert(&self, key: &str) -> String {
        let document = event_document(key, "OrderPlaced", "{}");
        let id = document["id"].as_str().unwrap().to_owned();
        self.insert_documents(&[document]).await;
        id
    }

    async fn set_payload(&self, id: &str, payload: &str) {
        let mut documents = self.events().await.into_iter();
        let mut document = documents.find(|candidate| candidate["id"] == id).unwrap();
        document["Payload"] = payload.into();
        self.insert_documents(&[document]).await;
    }
}

contract_tests!(MockCosmos);

#[tokio::test(flavor = "multi_thread")]
async fn instance_whose_lease_expired_cannot_mark() {
    let cosmos = MockCosmos::create().await;
    let expire = async || {
        cosmos
            .send_control("clock", serde_json::json!({"advance": 31}))
            .await
    };
    cases::replaced_instance_cannot_mark(&cosmos, expire).await;
}
