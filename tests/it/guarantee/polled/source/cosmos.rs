//! A container on the Cosmos DB mock in `tests/mocks/cosmos`. It has no SQL, so some scenarios
//! cannot use it.

use std::any::Any;

use async_trait::async_trait;
use serde_json::json;

use super::{Columns, Event, Extras, OUTBOX, Source, Syntax};
use crate::support::cosmos::{MockCosmos, event_document};
use crate::support::cosmos_proxy;
use crate::support::outboxd::Setup;
use crate::support::statement_filter::StatementFilter;

pub struct Cosmos {
    name: String,
    mock: MockCosmos,
}

impl Cosmos {
    pub async fn new() -> Self {
        Self {
            name: format!("t_{}", uuid::Uuid::new_v4().simple()),
            mock: MockCosmos::start(1, &[]),
        }
    }
}

#[async_trait(?Send)]
impl Source for Cosmos {
    fn shows_standbys(&self) -> bool {
        false
    }

    fn name(&self) -> &str {
        &self.name
    }

    fn connector(&self) -> Setup {
        self.mock.connector_setup()
    }

    async fn filter_statements(&self, setup: &mut Setup, filter: StatementFilter) -> Box<dyn Any> {
        let endpoint = cosmos_proxy::start(&self.mock.endpoint, filter).await;
        setup.set("azure.cosmos.account.endpoint", &endpoint);
        Box::new(())
    }

    async fn grant(&self, _: &mut Setup) {}

    async fn execute_as_application(&self, _: &str) {
        unreachable!("Cosmos DB has no SQL tables")
    }

    async fn application_rights(&self) -> Vec<String> {
        vec!["the account key".to_owned()]
    }

    /// Documents have no schema, and the mock has no roles.
    async fn update_delete_and_migrate(&self, _: usize) {}

    async fn refuse_writes(&self, id: usize) {
        let fault =
            json!({"verb": "PATCH", "part": format!("docs/{id}"), "status": 413, "count": 1000});
        self.mock.send_control("faults", fault).await;
    }

    async fn allow_writes(&self) {
        self.mock.clear_faults().await;
    }

    fn other_table(&self) -> &'static str {
        OUTBOX
    }

    fn type_column(&self) -> &'static str {
        "EventType"
    }

    async fn create_tables(&self) {}

    fn options(&self, columns: Columns) -> Vec<(&'static str, String)> {
        let topic = format!("{}.{{EventType}}", self.name);
        let mut options = vec![("outboxd.message.topic", topic)];
        if columns == Columns::Mapped {
            let states = [
                (
                    "outboxd.poll.pending",
                    "c.Published = false AND c.Kind = 'NEW'",
                ),
                ("outboxd.poll.on.delivered", "c.Published = true"),
                ("outboxd.poll.ignored", "c.Kind = 'CANCELLED'"),
            ];
            options.extend(states.map(|(option, value)| (option, value.to_owned())));
        }
        options
    }

    async fn insert(&self, event: &Event, extras: Extras<'_>) {
        let mut document = event_document(&event.key, extras.aggregate_type, &event.payload);
        document["id"] = event.id.to_string().into();
        document["Kind"] = extras.state.into();
        self.mock.insert_documents(&[document]).await;
    }

    fn syntax(&self) -> Syntax {
        unreachable!("Cosmos DB has no SQL tables")
    }

    async fn execute(&self, _: &str) {
        unreachable!("Cosmos DB has no SQL tables")
    }

    async fn count(&self, _: &str, _: &str) -> usize {
        unreachable!("Cosmos DB has no SQL tables")
    }

    async fn lock(&self, _: usize) -> Box<dyn Any> {
        unreachable!("documents have no locks")
    }
}
