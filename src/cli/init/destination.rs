//! The broker that `--brokers` names, and the options that connect to it.

use secrecy::ExposeSecret;

use super::rabbitmq::{PASSWORD_VARIABLE, RabbitMqConnection};
use crate::infer::Addressing;
use crate::infer::setting::Setting;
use crate::model::split_scheme;

/// The environment variable from which a drafted file takes the connection string.
const CONNECTION_VARIABLE: &str = "SERVICEBUS_CONNECTION";

/// The value of `--brokers`. It has no `Debug`, because a connection string holds a key.
pub(super) enum Destination<'a> {
    Kafka(&'a str),
    /// The host of a Service Bus namespace, which is reached with an Azure identity.
    Namespace(&'a str),
    /// A Service Bus connection string.
    ConnectionString(&'a str),
    RabbitMq(RabbitMqConnection),
    /// A URL that cannot be used, with the reason.
    Invalid(&'static str),
}

/// A secret of `--brokers`, which a drafted file takes from an environment variable.
pub(super) struct BrokerSecret<'a> {
    pub(super) variable: &'static str,
    /// What it is, as a noun.
    pub(super) description: &'static str,
    pub(super) value: &'a str,
}

/// Returns a part of a connection string.
fn find_part<'t>(text: &'t str, name: &str) -> Option<&'t str> {
    let mut parts = text.split(';').filter_map(|part| part.split_once('='));
    let part = parts.find(|(key, _)| key.trim().eq_ignore_ascii_case(name));
    part.map(|(_, value)| value.trim())
}

impl<'a> Destination<'a> {
    pub(super) fn of(brokers: &'a str) -> Self {
        let (scheme, rest) = split_scheme(brokers.trim());
        match scheme.map(str::to_ascii_lowercase).as_deref() {
            Some("amqp" | "amqps" | "rabbitmq" | "rabbitmqs") => {
                let password = std::env::var(PASSWORD_VARIABLE).ok();
                let password = password.filter(|it| !it.is_empty());
                RabbitMqConnection::parse(brokers, password)
                    .map_or_else(Self::Invalid, Self::RabbitMq)
            }
            // No list of hosts has this sign, and a mistyped string must not be written either.
            _ if brokers.contains('=') => Self::ConnectionString(brokers),
            Some("sb") => Self::Namespace(rest.trim_end_matches('/')),
            _ => Self::Kafka(brokers),
        }
    }

    /// Returns why no file can be drafted for this destination and `--topic`, without quoting them.
    pub(super) fn refusal(&self, topic: Option<&str>) -> Option<&'static str> {
        match (self, self.entity().zip(topic)) {
            (Self::Invalid(reason), _) => Some(*reason),
            _ if topic.is_some_and(|topic| topic.contains("${routedByValue}")) => Some(
                "--topic names a column in braces, such as 'outbox.event.{aggregatetype}'; use that instead of ${routedByValue}",
            ),
            (_, Some((entity, topic))) if entity != topic => Some(
                "--topic differs from the EntityPath in the connection string; remove it, or use the namespace's connection string",
            ),
            _ => None,
        }
    }

    /// Returns the secret that the file refers to, if any.
    pub(super) fn secret(&self) -> Option<BrokerSecret<'_>> {
        let (variable, description, value) = match self {
            Self::ConnectionString(text) => (CONNECTION_VARIABLE, "connection string", *text),
            Self::RabbitMq(connection) => {
                let password = connection.password()?.expose_secret();
                (PASSWORD_VARIABLE, "RabbitMQ password", password)
            }
            _ => return None,
        };
        Some(BrokerSecret {
            variable,
            description,
            value,
        })
    }

    /// Returns the only queue or topic that the connection string gives access to.
    pub(super) fn entity(&self) -> Option<&'a str> {
        let Self::ConnectionString(text) = *self else {
            return None;
        };
        find_part(text, "EntityPath").filter(|entity| !entity.is_empty())
    }

    pub(super) const fn addressing(&self) -> Addressing {
        match self {
            Self::RabbitMq(_) => Addressing::Exchange,
            _ => Addressing::Topic,
        }
    }

    pub(super) fn settings(&self) -> Vec<Setting> {
        let service_bus = |option: &str, value: &str| {
            let sink = Setting::new("outboxd.sink.type", "servicebus");
            let connection = Setting::new(&format!("outboxd.servicebus.{option}"), value);
            vec![sink.explain("Service Bus connection."), connection]
        };
        match self {
            Self::Kafka(brokers) => {
                vec![Setting::new("bootstrap.servers", *brokers).explain("Kafka connection.")]
            }
            Self::Namespace(host) => service_bus("namespace", host),
            Self::ConnectionString(_) => service_bus(
                "connection.string",
                &format!("${{env:{CONNECTION_VARIABLE}}}"),
            ),
            Self::RabbitMq(connection) => connection.settings(),
            Self::Invalid(_) => Vec::new(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STRING: &str = "Endpoint=sb://shop.example/;SharedAccessKey=S3cr3t=;EntityPath=orders";

    #[test]
    fn topic_with_debeziums_placeholder_is_refused() {
        let refusal = |topic| Destination::of("a:9092").refusal(Some(topic));
        assert!(refusal("outbox.event.${routedByValue}").is_some());
        assert_eq!(refusal("outbox.event.{aggregatetype}"), None);
    }

    #[test]
    fn each_form_gets_its_options_and_no_secret() {
        let reference = "${env:SERVICEBUS_CONNECTION}";
        for (brokers, expected) in [
            ("a:9092,b:9092", "a:9092,b:9092"),
            (
                "shop.servicebus.windows.net:9093",
                "shop.servicebus.windows.net:9093",
            ),
            ("sb://shop.example/", "servicebus shop.example"),
            (
                "AMQPS://app:S3cr3t@mq/shop",
                "rabbitmq amqps://mq/shop app ${env:RABBITMQ_PASSWORD} wait",
            ),
            (STRING, &format!("servicebus {reference}")),
            (
                "sb://shop/;SharedAccessKey=S3cr3t",
                &format!("servicebus {reference}"),
            ),
        ] {
            let settings = Destination::of(brokers).settings().into_iter();
            let values = Vec::from_iter(settings.filter_map(|setting| setting.value));
            assert_eq!(values.join(" "), expected);
        }
    }

    #[test]
    fn invalid_url_and_a_second_entity_are_refused() {
        let refusal = Destination::of("amqp://guest:S3cr3t").refusal(None);
        assert!(refusal.unwrap().starts_with("--brokers requires"));
        let scoped = Destination::of(STRING);
        assert_eq!(scoped.entity(), Some("orders"));
        assert_eq!(scoped.refusal(Some("orders")), None);
        assert!(scoped.refusal(Some("parcels")).is_some());
    }
}
