//! A real RabbitMQ, in which each test has a virtual host and a user of its own.
//!
//! The first test that needs RabbitMQ starts the shared node. Alarms and kills affect a whole node,
//! so a test of those needs its own.

mod client;
mod node;

use std::collections::HashMap;
use std::sync::Mutex;

use serde_json::{Value, json};

use self::client::Client;
pub use self::client::Message;
pub use self::node::Node;
use super::eventually;
use super::outboxd::Setup;

pub const MAX_BODY_BYTES: usize = node::MAX_BODY_BYTES;
/// The first password of each virtual host's user.
pub const PASSWORD: &str = "S3cr3t-1";
/// The permission pattern that matches no name.
pub const NOTHING: &str = "^$";

/// An empty virtual host. Its user has the same name, and may only publish.
pub struct VirtualHost {
    pub node: Node,
    pub name: String,
    client: Mutex<Client>,
    /// The messages that have been taken from each queue.
    taken: Mutex<HashMap<String, Vec<Message>>>,
}

impl VirtualHost {
    /// Creates a virtual host on the shared node.
    #[allow(clippy::new_without_default, reason = "it may start a server")]
    pub fn new() -> Self {
        Self::on(Node::shared())
    }

    pub fn on(node: Node) -> Self {
        let name = format!("v{}", uuid::Uuid::new_v4().simple());
        node.evaluate(&format!(
            r#"Name = <<"{name}">>, Admin = <<"admin">>, All = <<".*">>, None = <<"{NOTHING}">>,
               ok = rabbit_vhost:add(Name, Admin),
               ok = rabbit_auth_backend_internal:add_user(Name, <<"{PASSWORD}">>, Admin),
               ok = rabbit_auth_backend_internal:set_permissions(Name, Name, None, All, None, Admin),
               ok = rabbit_auth_backend_internal:set_permissions(Admin, Name, All, All, All, Admin)"#
        ));
        Self {
            client: Mutex::new(connect_as_admin(&node, &name)),
            taken: Mutex::default(),
            node,
            name,
        }
    }

    /// Replaces the test's own connection, for use after a restart of the node.
    pub fn reconnect(&self) {
        *self.client.lock().unwrap() = connect_as_admin(&self.node, &self.name);
    }

    /// Returns the URL for outboxd, with its credentials.
    pub fn url(&self) -> String {
        self.url_with("amqp", &self.node.address())
    }

    /// Like [`Self::url`], with another scheme or other hosts.
    pub fn url_with(&self, scheme: &str, hosts: &str) -> String {
        format!("{scheme}://{0}:{PASSWORD}@{hosts}/{0}", self.name)
    }

    /// Selects this virtual host as the connector's sink.
    pub fn configure_sink(&self, setup: &mut Setup) {
        setup.set("outboxd.sink.type", "rabbitmq");
        setup.set("outboxd.rabbitmq.url", &self.url());
    }

    /// Calls a method of pika's channel as the administrator, with keyword arguments.
    pub fn call(&self, method: &str, arguments: &Value) -> Value {
        self.client.lock().unwrap().call(method, arguments)
    }

    /// Declares a durable exchange of a kind such as `topic` or `fanout`.
    pub fn declare_exchange(&self, name: &str, kind: &str) {
        let exchange = json!({"exchange": name, "exchange_type": kind, "durable": true});
        self.call("exchange_declare", &exchange);
    }

    /// Declares a durable queue with arguments such as `x-queue-type`.
    pub fn declare_queue(&self, name: &str, arguments: &Value) {
        let queue = json!({"queue": name, "durable": true, "arguments": arguments});
        self.call("queue_declare", &queue);
    }

    pub fn bind(&self, exchange: &str, routing_key: &str, queue: &str) {
        let binding = json!({"queue": queue, "exchange": exchange, "routing_key": routing_key});
        self.call("queue_bind", &binding);
    }

    /// Declares a topic exchange, and a classic queue of the same name that gets all its messages.
    pub fn declare_destination(&self, name: &str) {
        self.declare_destination_with(name, &json!({}));
    }

    /// Like [`Self::declare_destination`], with arguments for the queue.
    pub fn declare_destination_with(&self, name: &str, arguments: &Value) {
        self.declare_queue(name, arguments);
        self.declare_exchange(name, "topic");
        self.bind(name, "#", name);
    }

    /// Empties a queue, and returns all that it has held so far, including duplicates.
    pub fn read(&self, queue: &str) -> Vec<Message> {
        self.read_more(queue, None)
    }

    /// Like [`Self::read`], but takes at most `limit` further messages.
    pub fn read_more(&self, queue: &str, limit: Option<usize>) -> Vec<Message> {
        let new = self.call("take", &json!({"queue": queue, "limit": limit}));
        let new = new.as_array().expect("a list of messages");
        let mut taken = self.taken.lock().unwrap();
        let messages = taken.entry(queue.to_owned()).or_default();
        messages.extend(new.iter().map(Message::from_json));
        messages.clone()
    }

    /// Waits until [`Self::read`] returns at least `count` messages.
    pub async fn wait_for(&self, queue: &str, count: usize) -> Vec<Message> {
        eventually(&format!("{queue} has got {count} messages"), async || {
            Some(self.read(queue)).filter(|messages| messages.len() >= count)
        })
        .await
    }

    /// Sets the patterns of the names that the user may declare and publish to.
    pub fn set_permissions(&self, configure: &str, write: &str) {
        self.evaluate(&format!(
            r#"ok = rabbit_auth_backend_internal:set_permissions(
                   Name, Name, <<"{configure}">>, <<"{write}">>, <<"{NOTHING}">>, <<"admin">>)"#
        ));
    }

    pub fn set_password(&self, password: &str) {
        self.evaluate(&format!(
            r#"ok = rabbit_auth_backend_internal:change_password(Name, <<"{password}">>, <<"admin">>)"#
        ));
    }

    /// Has the broker close the user's connections, and waits until they have ended.
    pub async fn close_connections(&self) {
        let close = r#"rabbit_networking:close_all_user_connections(Name, "closed by a test"),
            length(rabbit_connection_tracking:list_of_user(Name))"#;
        let has_none = async || (self.evaluate(close) == "0").then_some(());
        eventually("the user has no connections", has_none).await;
    }

    /// Returns the number of exchanges, queues and bindings, as text.
    pub fn count_objects(&self) -> String {
        self.evaluate("{length(rabbit_exchange:list(Name)), length(rabbit_amqqueue:list(Name)), length(rabbit_binding:list(Name))}")
    }

    /// Evaluates an Erlang expression in which `Name` is the name of the virtual host and its user.
    pub fn evaluate(&self, expression: &str) -> String {
        let name = &self.name;
        (self.node).evaluate(&format!(r#"Name = <<"{name}">>, {expression}"#))
    }
}

fn connect_as_admin(node: &Node, virtual_host: &str) -> Client {
    let address = node.address();
    Client::connect(&format!("amqp://admin:admin@{address}/{virtual_host}"))
}
