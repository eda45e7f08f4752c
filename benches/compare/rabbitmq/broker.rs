//! The RabbitMQ node, and the exchange and queue of one run.

use std::path::PathBuf;

use lapin::options::{
    ExchangeDeclareOptions, QueueBindOptions, QueueDeclareOptions, QueueDeleteOptions,
};
use lapin::types::FieldTable;
use lapin::{Channel, Connection, ConnectionProperties, ExchangeKind};

use crate::machine;
use crate::support::services::{run_dev_script, scratch_dir};

/// A single node with default settings.
pub struct Broker {
    pub port: u16,
    dir: PathBuf,
    channel: Channel,
    connection: Connection,
}

impl Broker {
    pub async fn start() -> Self {
        let dir = scratch_dir("rabbitmq");
        let port = run_dev_script("rabbitmq", &["start", &dir.to_string_lossy()]);
        let port = port.parse().expect("a port");
        let (connection, channel) = open_channel(&url(port)).await;
        Self {
            port,
            dir,
            channel,
            connection,
        }
    }

    pub fn url(&self) -> String {
        url(self.port)
    }

    pub fn cpu_seconds(&self) -> f64 {
        let pid = std::fs::read_to_string(self.dir.join("pid")).expect("the node's process ID");
        let pid = pid.trim().parse().expect("a process ID");
        machine::cpu_seconds(pid).expect("the broker is running")
    }

    pub async fn create_destination(&self) -> Destination<'_> {
        let name = format!("b{}", uuid::Uuid::new_v4().simple());
        let (channel, id, none) = (&self.channel, || name.as_str().into(), FieldTable::default);
        let durable = ExchangeDeclareOptions {
            durable: true,
            ..ExchangeDeclareOptions::default()
        };
        let exchange = channel.exchange_declare(id(), ExchangeKind::Direct, durable, none());
        exchange.await.expect("an exchange");
        let queue = channel.queue_declare(id(), QueueDeclareOptions::durable(), none());
        queue.await.expect("a queue");
        let options = QueueBindOptions::default();
        let binding = channel.queue_bind(id(), id(), "".into(), options, none());
        binding.await.expect("a binding");
        Destination { broker: self, name }
    }

    pub async fn stop(self) {
        let closed = self.connection.close(200, "OK".into()).await;
        closed.expect("the connection closes");
        run_dev_script("rabbitmq", &["stop", &self.dir.to_string_lossy(), "kill"]);
    }
}

fn url(port: u16) -> String {
    format!("amqp://admin:admin@127.0.0.1:{port}/%2f")
}

pub async fn open_channel(url: &str) -> (Connection, Channel) {
    let connection = Box::pin(Connection::connect(url, ConnectionProperties::default())).await;
    let connection = connection.expect("a connection to RabbitMQ");
    let channel = connection.create_channel().await.expect("a channel");
    (connection, channel)
}

/// An exchange and a durable classic queue of the same name, bound by the empty routing key.
pub struct Destination<'b> {
    pub broker: &'b Broker,
    pub name: String,
}

impl Destination<'_> {
    /// Returns the number of messages in the queue.
    pub async fn count(&self) -> u64 {
        let passive = QueueDeclareOptions {
            passive: true,
            ..QueueDeclareOptions::default()
        };
        let (channel, name) = (&self.broker.channel, self.name.as_str().into());
        let queue = channel.queue_declare(name, passive, FieldTable::default());
        queue.await.expect("the queue").message_count().into()
    }

    /// Deletes the queue, and returns the number of messages that it had.
    pub async fn remove(self) -> u64 {
        let (channel, name) = (&self.broker.channel, self.name.as_str().into());
        let deleted = channel.queue_delete(name, QueueDeleteOptions::default());
        deleted.await.expect("the queue is deleted").into()
    }
}
