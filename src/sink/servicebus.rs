//! The Azure Service Bus sink, which is the only module that uses AMQP 1.0.
//!
//! - `transport` sends transfers for the queued producer.
//! - `message` and `properties` convert records to AMQP messages.
//! - `namespace` and `auth` manage the connection and its tokens.
//! - `error` classifies errors.
//! - `inspect`, `settings` and `findings` support `outboxd check`.

mod auth;
mod error;
pub(crate) mod findings;
mod inspect;
mod message;
mod namespace;
mod options;
mod properties;
mod settings;
mod transport;

use std::sync::Arc;

use async_trait::async_trait;
use futures_util::future::BoxFuture;

pub use inspect::EntityState;
pub use options::{ServiceBusCredential, ServiceBusOptions};
pub use settings::EntitySettings;

use super::driver::CHECK_TIMEOUT;
use super::queued::QueuedProducer;
use super::{
    Capabilities, CheckScope, Endpoint, MessagePreview, NoTransactions, RecordStore, Reports,
    SinkDriver, SinkError, SinkProducer, TransactionalSink,
};
use crate::model::finding::Finding;
use crate::model::{Naming, Record};
use crate::token::Tokens;
use namespace::NamespaceClient;

pub(crate) const CAPABILITIES: Capabilities = Capabilities {
    naming: Naming::ServiceBus,
    has_destinations: true,
    is_same_header: super::headers::is_same_property,
    deduplicates_by_message_id: true,
    has_correlation_id: true,
    has_diagnostic_id: true,
    text_key_use: Some("the session ID or partition key"),
    ..Capabilities::basic("Service Bus")
};

#[async_trait]
impl SinkDriver for ServiceBusOptions {
    fn capabilities(&self) -> &'static Capabilities {
        &CAPABILITIES
    }

    fn endpoint(&self) -> Endpoint {
        Endpoint {
            description: format!("Service Bus at {}", self.host),
            system: "servicebus",
            server: Some((self.host.clone(), self.port)),
            brokers: None,
        }
    }

    fn signature(&self) -> String {
        let entity = self.entity.as_deref().unwrap_or_default();
        format!("{}/{entity}", self.host).to_lowercase()
    }

    fn open(&self, reports: Arc<Reports>) -> Result<Box<dyn SinkProducer>, SinkError> {
        let transport = NamespaceClient::new(self.clone());
        Ok(Box::new(QueuedProducer::open(transport, reports)?))
    }

    fn preview(&self, record: &Record<'_>) -> Option<Result<MessagePreview, String>> {
        Some(properties::preview(record).map_err(|failure| failure.reason))
    }

    fn tokens(&self) -> Option<&Tokens> {
        match &self.credential {
            ServiceBusCredential::Key { .. } => None,
            ServiceBusCredential::Tokens(tokens) => Some(tokens),
        }
    }

    async fn check(&self, scope: BoxFuture<'_, CheckScope>) -> Vec<Finding> {
        let scope = scope.await;
        let mut entities: Vec<String> = match &self.entity {
            Some(entity) => vec![entity.clone()],
            None => scope.topics.iter().map(ToString::to_string).collect(),
        };
        let dead_letters = scope.dead_letter_topic.map(|topic| topic.to_string());
        entities.extend(dead_letters.clone());
        let mut order_findings = Vec::new();
        let inspection = inspect::inspect_with(self, &entities, CHECK_TIMEOUT, |topic, order| {
            if dead_letters.as_deref() != Some(topic) {
                order_findings.push(findings::check_order(topic, order));
            }
        });
        let inspection = inspection.await;
        let mut findings =
            findings::check_service_bus(&self.host, self.max_retry_delay(), &inspection);
        findings.extend(order_findings);
        findings
    }

    fn records(&self) -> Result<&dyn RecordStore, &'static str> {
        Err("a message can no longer be read once it has been received")
    }

    fn transactions(&self) -> Result<&dyn TransactionalSink, NoTransactions> {
        Err(NoTransactions {
            reason: "Service Bus has no Kafka transactions",
            fix: "have the consumers ignore duplicates",
        })
    }
}
