//! The RabbitMQ sink, which is the only module that uses AMQP 0-9-1.
//!
//! An event is delivered once its mandatory message is confirmed and has not been returned.
//!
//! - `transport` sends messages for the queued producer, on one channel for each exchange.
//! - `round` follows the messages that are in flight together, and `returns` finds the returned ones.
//! - `message` converts records to messages.
//! - `client` chooses a node, and `connection` and `tls` connect to it.
//! - `error` classifies errors.
//! - `findings` supports `outboxd check`.

mod client;
mod connection;
mod error;
mod findings;
mod message;
mod options;
mod returns;
mod round;
#[cfg(test)]
mod tests;
mod transport;

use std::sync::Arc;

use async_trait::async_trait;
use futures_util::future::BoxFuture;

pub(crate) use crate::tls::{ClientTlsOptions, Pem};
pub(crate) use options::{
    DebeziumFormat, DeclaredQueue, Format, Login, RabbitMqOptions, Unroutable,
};

use super::queued::QueuedProducer;
use super::{
    Capabilities, CheckScope, Endpoint, MessagePreview, NoTransactions, RecordStore, Reports,
    SinkDriver, SinkError, SinkProducer, TransactionalSink, headers,
};
use crate::model::finding::Finding;
use crate::model::{HostPort, Naming, Record};
use client::Client;
use message::RabbitMessage;

pub(crate) const CAPABILITIES: Capabilities = Capabilities {
    naming: Naming::RabbitMq,
    has_destinations: true,
    is_same_header: headers::is_same_property,
    has_correlation_id: true,
    has_routing_key: true,
    ..Capabilities::basic("RabbitMQ")
};

/// The driver for one virtual host.
#[derive(Debug)]
pub(crate) struct RabbitMq(pub(crate) RabbitMqOptions);

impl RabbitMq {
    fn addresses(&self) -> Vec<String> {
        let address = |(host, port): &(String, u16)| HostPort::new(host, *port).to_string();
        self.0.hosts.iter().map(address).collect()
    }
}

#[async_trait]
impl SinkDriver for RabbitMq {
    fn capabilities(&self) -> &'static Capabilities {
        &CAPABILITIES
    }

    fn endpoint(&self) -> Endpoint {
        Endpoint {
            description: format!("RabbitMQ at {}", self.addresses().join(",")),
            system: "rabbitmq",
            server: self.0.hosts.first().cloned(),
            brokers: None,
        }
    }

    fn runbook_variables(&self) -> Vec<(&'static str, String)> {
        vec![("VHOST", self.0.virtual_host.clone())]
    }

    fn signature(&self) -> String {
        let mut addresses = self.addresses();
        addresses.sort();
        let addresses = addresses.join(",").to_lowercase();
        let exchange = self.0.exchange.as_deref().unwrap_or_default();
        format!("{addresses}/{}/{exchange}", self.0.virtual_host)
    }

    fn open(&self, reports: Arc<Reports>) -> Result<Box<dyn SinkProducer>, SinkError> {
        let transport = Client::new(self.0.clone());
        Ok(Box::new(QueuedProducer::open(transport, reports)?))
    }

    fn for_heartbeats(&self) -> Option<Arc<dyn SinkDriver>> {
        Some(Arc::new(Self(RabbitMqOptions {
            unroutable: Unroutable::Ignore,
            ..self.0.clone()
        })))
    }

    async fn check(&self, scope: BoxFuture<'_, CheckScope>) -> Vec<Finding> {
        findings::check(&self.0, scope).await
    }

    fn preview(&self, record: &Record<'_>) -> Option<Result<MessagePreview, String>> {
        let message = RabbitMessage::from_record(record, &self.0.format);
        Some(message.map(|message| message.content.preview()))
    }

    fn records(&self) -> Result<&dyn RecordStore, &'static str> {
        Err("a queue removes each message once a consumer has acknowledged it")
    }

    fn transactions(&self) -> Result<&dyn TransactionalSink, NoTransactions> {
        Err(NoTransactions {
            reason: "RabbitMQ has no Kafka transactions",
            fix: "have consumers ignore an event whose id they have already seen",
        })
    }
}
