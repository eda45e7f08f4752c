//! The options of the RabbitMQ sink.

use std::time::Duration;

use secrecy::{ExposeSecret, SecretString};

use crate::model::{Renewal, TopicName};
use crate::tls::ClientTlsOptions;

/// The options for publishing to one virtual host of a RabbitMQ node or cluster.
#[derive(Debug, Clone)]
pub(crate) struct RabbitMqOptions {
    /// The host and port of each node, which are tried in turn. An IPv6 address has no brackets.
    pub(crate) hosts: Vec<(String, u16)>,
    pub(crate) virtual_host: String,
    pub(crate) tls: Option<ClientTlsOptions>,
    pub(crate) login: Login,
    /// A callback that reloads the login from its files.
    pub(crate) renewal: Option<Renewal<Login>>,
    /// Likewise for Java's stores and the password of a key. PEM files are always read again.
    pub(crate) tls_renewal: Option<Renewal<ClientTlsOptions>>,
    /// The time limit of each request.
    pub(crate) timeout: Duration,
    pub(crate) unroutable: Unroutable,
    /// Whether to declare a missing exchange, as a durable topic exchange.
    pub(crate) declares_exchanges: bool,
    /// The exchange, if it is the same for all events.
    pub(crate) exchange: Option<String>,
    pub(crate) format: Format,
}

impl RabbitMqOptions {
    /// Reads the certificates again. What cannot be read is kept, because a file can be missing
    /// while it is replaced, and its previous content may still be valid.
    pub(crate) fn reload_certificates(&mut self) {
        if let (Some(renewal), Some(tls)) = (&self.tls_renewal, &mut self.tls)
            && let Ok(current) = renewal.read(tls)
        {
            *tls = current;
        }
    }

    /// Returns the login that its files have now, if it has any.
    pub(super) fn read_login(&self) -> Option<Login> {
        self.renewal.as_ref()?.read(&self.login).ok()
    }
}

/// How the client proves who it is.
#[derive(Debug, Clone)]
pub(crate) enum Login {
    /// The `PLAIN` mechanism.
    Password {
        username: String,
        password: SecretString,
    },
    /// The `EXTERNAL` mechanism: the client certificate names the user.
    Certificate,
}

impl Login {
    pub(super) fn user_and_password(&self) -> Option<(&str, &str)> {
        match self {
            Self::Password { username, password } => Some((username, password.expose_secret())),
            Self::Certificate => None,
        }
    }
}

/// What happens to an event that no queue receives.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) enum Unroutable {
    /// It is resent until a binding matches, and holds back the later events of its key.
    #[default]
    Wait,
    /// It is sent to this exchange instead, with the same routing key.
    DeadLetter(TopicName),
    Drop,
    /// It is dropped even if its exchange is missing or forbidden. Only for heartbeats.
    Ignore,
}

/// How a record becomes a message.
#[derive(Debug, Clone, Default)]
pub(crate) enum Format {
    /// As an application would send it: with properties, and headers in plain text.
    #[default]
    Plain,
    /// As Debezium Server sends it: without properties, and headers as their converter wrote them.
    Debezium(DebeziumFormat),
}

/// The options `debezium.sink.rabbitmq.*` that shape a message.
#[derive(Debug, Clone)]
pub(crate) struct DebeziumFormat {
    /// The body for a null value.
    pub(crate) null_value: String,
    /// 1 for transient messages, 2 for persistent ones.
    pub(crate) delivery_mode: u8,
    /// The queue to declare for each routing key, if any. It is not bound.
    pub(crate) declared_queue: Option<DeclaredQueue>,
}

/// The kind of queue that `autoCreateRoutingKey` declares.
#[derive(Debug, Clone, Copy)]
pub(crate) struct DeclaredQueue {
    pub(crate) is_durable: bool,
}
