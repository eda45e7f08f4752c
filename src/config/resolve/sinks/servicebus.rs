//! Resolves the Azure Service Bus sink: namespace, authentication and optional fixed entity.

use crate::config::reload::ReloadableConfig;
use crate::config::resolve::ConfigReader;
use crate::config::resolve::connection_string::NamespaceConnectionString;
use crate::config::resolve::sink_type::{ResolvedSink, SinkType};
use crate::config::resolve::tokens::{self, TokenTarget};
use crate::model::{HostPort, Naming, Renewal, TopicName, split_scheme};
use crate::router::MessageId;
use crate::sink::servicebus::CAPABILITIES;
use crate::sink::{ServiceBusCredential, ServiceBusOptions};
use crate::token::{Provider, Tokens};

const CONNECTION: &str = "outboxd.servicebus.connection.string";
/// The equivalent key in Debezium Server's naming scheme.
const SERVER_CONNECTION: &str = "debezium.sink.servicebus.connectionstring";
const NAMESPACE: &str = "outboxd.servicebus.namespace";
const ENTITY: &str = "outboxd.servicebus.entity";
const MANAGEMENT: &str = "outboxd.servicebus.management.port";
const LOGIN: &str = "outboxd.servicebus.login";
/// The Microsoft Entra token scope, which is the same for every namespace.
const SCOPE: &str = "https://servicebus.azure.net/.default";
const DOMAIN: &str = ".servicebus.windows.net";
const PORT: u16 = 5671;
const HTTPS_PORT: u16 = 443;
const EMULATOR_PORT: u16 = 5672;

/// The address of a namespace and its authentication method.
struct NamespaceSettings {
    host: String,
    port: u16,
    tls: bool,
    auth: ServiceBusAuth,
    /// The queue or topic to which the connection string is scoped.
    entity: Option<String>,
}

enum ServiceBusAuth {
    Key { policy: String, key: String },
    Tokens(Provider),
}

pub(super) const SINK: SinkType = SinkType {
    prefixes: &["outboxd.servicebus.", "debezium.sink.servicebus."],
    message_id: |reader| message_id(reader).map(Some),
    ..SinkType::new("servicebus", &CAPABILITIES, |reader, _| resolve(reader))
};

fn resolve(reader: &mut ConfigReader<'_>) -> Option<ResolvedSink> {
    let timeout = reader.milliseconds("outboxd.servicebus.timeout.ms", 100);
    let namespace = namespace(reader);
    let entity_path = namespace
        .as_ref()
        .and_then(|settings| settings.entity.as_deref());
    let entity = entity(reader, entity_path);
    let (namespace, entity) = (namespace?, entity?);
    let management_port = management_port(reader, &namespace)?;
    let snapshot = ReloadableConfig::new(reader.raw(), |key| !key.starts_with("database."));
    let credential = match namespace.auth {
        ServiceBusAuth::Key { policy, key } => ServiceBusCredential::Key {
            policy,
            key: key.into(),
        },
        ServiceBusAuth::Tokens(provider) => {
            let snapshot = snapshot.clone();
            let renewal = Renewal::new(move |_| match snapshot.read(self::namespace)?.auth {
                ServiceBusAuth::Tokens(provider) => Ok(provider),
                ServiceBusAuth::Key { .. } => {
                    Err("a token source is no longer configured".to_owned())
                }
            });
            ServiceBusCredential::Tokens(Tokens::new(provider, Some(renewal)))
        }
    };
    let renewal = Renewal::new(move |previous| match snapshot.read(self::namespace)?.auth {
        ServiceBusAuth::Key { policy, key } => Ok(ServiceBusCredential::Key {
            policy,
            key: key.into(),
        }),
        ServiceBusAuth::Tokens(_) => Ok(ServiceBusCredential::clone(previous)),
    });
    let options = ServiceBusOptions {
        host: namespace.host,
        port: namespace.port,
        management_port,
        tls: namespace.tls,
        credential,
        renewal: Some(renewal),
        entity: entity.as_ref().map(|entity| entity.as_str().to_owned()),
        timeout: timeout?,
    };
    Some(ResolvedSink {
        ignores_routed_names: entity.is_some(),
        fixed_topic: entity,
        ..ResolvedSink::new(options)
    })
}

/// Resolves the source of message IDs.
fn message_id(reader: &mut ConfigReader<'_>) -> Option<MessageId> {
    let configured = reader.configured_value(MessageId::OPTION);
    if configured.is_some_and(|text| !text.is_empty()) {
        let choices = [
            ("event", Ok(MessageId::Event)),
            ("digest", Ok(MessageId::Digest)),
        ];
        return reader.choice(MessageId::OPTION, &choices);
    }
    Some(MessageId::Default)
}

/// Resolves the management port. Returns `None` on error and `Some(None)` if it is unknown.
fn management_port(
    reader: &mut ConfigReader<'_>,
    namespace: &NamespaceSettings,
) -> Option<Option<u16>> {
    if reader
        .configured_value(MANAGEMENT)
        .is_some_and(|text| !text.is_empty())
    {
        let port = reader.number(MANAGEMENT, 1..=u16::MAX.into())?;
        return Some(u16::try_from(port).ok());
    }
    Some(match (namespace.tls, namespace.port) {
        (true, PORT) => Some(HTTPS_PORT),
        (false, EMULATOR_PORT) => Some(5300),
        _ => None,
    })
}

fn namespace(reader: &mut ConfigReader<'_>) -> Option<NamespaceSettings> {
    let is_set = |key| {
        reader
            .configured_value(key)
            .is_some_and(|text| !text.is_empty())
    };
    let key = match (is_set(CONNECTION), is_set(SERVER_CONNECTION)) {
        (false, true) => SERVER_CONNECTION,
        _ => CONNECTION,
    };
    if !is_set(key) && is_set(NAMESPACE) {
        return namespace_from_name(reader);
    }
    let fix = format!(
        "specify the namespace's connection string, including its SharedAccessKey, or set {NAMESPACE} \
         and authenticate with an identity"
    );
    let text = reader.required(key, &fix)?;
    let connection = NamespaceConnectionString::parse(text)
        .map_err(|reason| reader.problem(key, reason, fix))
        .ok()?;
    if connection.uses_web_sockets {
        let message = "TransportType=AmqpWebSockets is not supported: outboxd uses AMQP over TCP, without a proxy";
        let fix = format!("remove TransportType, and allow outgoing connections to port {PORT}");
        reader.warning(key, message, fix);
    }
    let port = connection.port.unwrap_or(match connection.is_emulator {
        true => EMULATOR_PORT,
        false => PORT,
    });
    Some(NamespaceSettings {
        port: amqp_port(text, &connection.host, port),
        host: connection.host,
        tls: !connection.is_emulator,
        auth: ServiceBusAuth::Key {
            policy: connection.policy,
            key: connection.key,
        },
        entity: connection.entity,
    })
}

/// Returns the AMQP port for a configured address. Azure prints a namespace's endpoint as
/// `https://HOST:443/`, but serves no AMQP on that port. Another host may forward it.
fn amqp_port(configured: &str, host: &str, port: u16) -> u16 {
    let is_https = configured.to_ascii_lowercase().contains("https://");
    let is_azure = host.to_ascii_lowercase().contains(".servicebus.");
    match port == HTTPS_PORT && (is_https || is_azure) {
        true => PORT,
        false => port,
    }
}

/// Resolves a namespace that uses token authentication. The name may omit the domain.
fn namespace_from_name(reader: &mut ConfigReader<'_>) -> Option<NamespaceSettings> {
    let configured = reader.configured_value(NAMESPACE)?;
    let address = HostPort::parse(split_scheme(configured).1.trim_end_matches('/'), PORT);
    let login = TokenTarget {
        key: LOGIN,
        azure_scope: Some(SCOPE.to_owned()),
        aws: None,
        aws_region: None,
    };
    let provider = match reader.text(LOGIN) {
        Some("aws") => {
            let message = "AWS does not issue tokens for Service Bus";
            reader.problem(LOGIN, message, "use azure, command or file");
            return None;
        }
        _ => tokens::provider(reader, &login),
    };
    let is_name_char = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '.');
    let is_name = |it: &HostPort| !it.host.is_empty() && it.host.chars().all(is_name_char);
    let Some(HostPort { host, port }) = address.ok().filter(is_name) else {
        let message = format!(
            "{} is not a valid namespace",
            reader.display_value(NAMESPACE)
        );
        let fix = format!("specify the namespace name, such as claims{DOMAIN}");
        reader.problem(NAMESPACE, message, fix);
        return None;
    };
    let host = match host.contains('.') || host == "localhost" {
        true => host,
        false => format!("{host}{DOMAIN}"),
    };
    let Some(provider) = provider? else {
        let message = "a namespace specified by name requires token authentication, but no token source \
            is configured";
        let fix = format!("set this option to azure, or set {CONNECTION}");
        reader.problem(LOGIN, message, fix);
        return None;
    };
    Some(NamespaceSettings {
        port: amqp_port(configured, &host, port),
        host,
        tls: true,
        auth: ServiceBusAuth::Tokens(provider),
        entity: None,
    })
}

/// Resolves the fixed entity. Returns `None` on error and `Some(None)` if events are routed.
fn entity(reader: &mut ConfigReader<'_>, entity_path: Option<&str>) -> Option<Option<TopicName>> {
    let configured = reader
        .configured_value(ENTITY)
        .filter(|text| !text.is_empty());
    let name = match (configured, entity_path) {
        (Some(name), Some(other)) if name != other => {
            let message = "the entity name does not match the EntityPath in the connection string";
            let fix = "specify the same queue or topic, or use the namespace's connection string";
            reader.problem(ENTITY, message, fix);
            return None;
        }
        (Some(name), _) | (None, Some(name)) => name,
        (None, None) => return Some(None),
    };
    match Naming::ServiceBus.topic(name) {
        Ok(entity) => Some(Some(entity)),
        Err(error) => {
            reader.report_invalid(ENTITY, &error, "specify the name of a queue or topic");
            None
        }
    }
}
