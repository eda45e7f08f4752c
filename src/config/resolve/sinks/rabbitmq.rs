//! Resolves the RabbitMQ sink, from outboxd's options or from those of Debezium Server's
//! `RabbitMqStreamChangeConsumer`.

mod connection;
mod tls;

use std::time::Duration;

use crate::config::dialect::KeyConvention;
use crate::config::reader::ConfigReader;
use crate::config::reload::ReloadableConfig;
use crate::config::resolve::sink_type::{ResolvedSink, SinkType, dead_letter_topic};
use crate::model::{Naming, Renewal, SourceKind, TopicName};
use crate::router::{MessageOptions, RoutingKey};
use crate::sink::rabbitmq::{
    CAPABILITIES, DebeziumFormat, DeclaredQueue, Format, RabbitMq, RabbitMqOptions, Unroutable,
};

const PREFIXES: &[&str] = &["outboxd.rabbitmq.", "debezium.sink.rabbitmq."];
const TIMEOUT: &str = "outboxd.rabbitmq.timeout.ms";
const UNROUTABLE: &str = "outboxd.rabbitmq.unroutable";
const SERVER_EXCHANGE: &str = "debezium.sink.rabbitmq.exchange";
const SERVER_KEY: &str = "debezium.sink.rabbitmq.routingKey";
const SERVER_KEY_SOURCE: &str = "debezium.sink.rabbitmq.routingKey.source";
const SERVER_TIMEOUT: &str = "debezium.sink.rabbitmq.ackTimeout";
const AUTO_CREATE: &str = "debezium.sink.rabbitmq.autoCreateRoutingKey";
const DELIVERY_MODE: &str = "debezium.sink.rabbitmq.deliveryMode";

pub(super) const SINK: SinkType = SinkType {
    prefixes: PREFIXES,
    topic_option: MessageOptions::EXCHANGE,
    default_routing_key: Some(|reader| server_routing_key(reader)),
    ..SinkType::new("rabbitmq", &CAPABILITIES, resolve)
};

fn resolve(reader: &mut ConfigReader<'_>, topic_prefix: Option<&str>) -> Option<ResolvedSink> {
    let connection = connection::resolve(reader);
    let (timeout, format) = (timeout(reader), format(reader));
    let (unroutable, exchange) = (unroutable(reader, topic_prefix), server_exchange(reader));
    let declarations = [("none", Ok(false)), ("exchanges", Ok(true))];
    let declares_exchanges = reader.choice("outboxd.rabbitmq.declare", &declarations);
    check_server_key(reader);
    let (connection, exchange) = (connection?, exchange?);
    let is_own = |key: &str| PREFIXES.iter().any(|prefix| key.starts_with(prefix));
    let snapshot = ReloadableConfig::new(reader.raw(), is_own);
    let can_change = snapshot.can_change();
    let tls_renewal = connection.tls.is_some().then(|| {
        let snapshot = snapshot.clone();
        Renewal::new(move |_| snapshot.read(|reader| connection::resolve(reader)?.tls))
    });

    let options = RabbitMqOptions {
        hosts: connection.hosts,
        virtual_host: connection.virtual_host,
        tls: connection.tls,
        login: connection.login,
        renewal: can_change.then(|| Renewal::new(move |_| snapshot.read(connection::login))),
        tls_renewal,
        timeout: timeout?,
        unroutable: unroutable?,
        declares_exchanges: declares_exchanges?,
        exchange: exchange.as_ref().map(|it| it.as_str().to_owned()),
        format: format?,
    };
    Some(ResolvedSink {
        ignores_routed_names: exchange.is_some(),
        fixed_topic: exchange,
        ..ResolvedSink::new(RabbitMq(options))
    })
}

fn timeout(reader: &mut ConfigReader<'_>) -> Option<Duration> {
    let is_set = |key| {
        reader
            .configured_value(key)
            .is_some_and(|it| !it.is_empty())
    };
    match (is_set(SERVER_TIMEOUT), is_set(TIMEOUT)) {
        // For the Java client, 0 means no limit. A request without one would hide a dead connection.
        (true, false) if reader.text(SERVER_TIMEOUT) != Some("0") => {
            reader.milliseconds(SERVER_TIMEOUT, 1)
        }
        _ => reader.milliseconds(TIMEOUT, 100),
    }
}

fn unroutable(reader: &mut ConfigReader<'_>, topic_prefix: Option<&str>) -> Option<Unroutable> {
    if reader
        .configured_value(UNROUTABLE)
        .is_none_or(str::is_empty)
    {
        let consequence = match reader.raw().source() {
            SourceKind::PostgresLog => {
                "delivery soon stops behind it, and the database retains WAL"
            }
            SourceKind::SqlServerCdc | SourceKind::MySqlBinlog => {
                "delivery soon stops behind it, and changes can expire"
            }
            _ => "its row and the later rows with its key stay pending",
        };
        let message = format!(
            "an event that no queue receives waits for a binding, whereas Debezium Server drops it; \
             meanwhile, {consequence}"
        );
        let fix = format!(
            "set {UNROUTABLE}=wait to accept that, or {UNROUTABLE}=drop or {UNROUTABLE}=dead-letter \
             if some events have no subscriber"
        );
        reader.warning(UNROUTABLE, message, fix);
    }
    let policies = ["wait", "dead-letter", "drop"].map(|name| (name, Ok(name)));
    match reader.choice(UNROUTABLE, &policies)? {
        "wait" => Some(Unroutable::Wait),
        "drop" => Some(Unroutable::Drop),
        _ => dead_letter_topic(reader, Naming::RabbitMq, topic_prefix).map(Unroutable::DeadLetter),
    }
}

/// Resolves Debezium's fixed exchange. Returns `None` on error and `Some(None)` if there is none.
fn server_exchange(reader: &mut ConfigReader<'_>) -> Option<Option<TopicName>> {
    if reader.text(SERVER_EXCHANGE).is_none()
        || is_overridden(reader, SERVER_EXCHANGE, MessageOptions::EXCHANGE)
    {
        return Some(None);
    }
    let parse = |name| Naming::RabbitMq.topic(name);
    let exchange = reader.parse_with(SERVER_EXCHANGE, "specify the name of an exchange", parse);
    exchange.map(Some)
}

/// Returns whether outboxd's own option is set, and warns if Debezium's is set too.
fn is_overridden(reader: &mut ConfigReader<'_>, server_option: &str, own_option: &str) -> bool {
    let is_overridden = reader.configured_value(own_option).is_some();
    if is_overridden && reader.configured_value(server_option).is_some() {
        let message = format!("has no effect because {own_option} is set");
        reader.warning(server_option, message, "remove this option");
    }
    is_overridden
}

/// Returns the routing key that Debezium's options select. Without them, it is empty.
fn server_routing_key(reader: &ConfigReader<'_>) -> RoutingKey {
    let constant = reader.text(SERVER_KEY).unwrap_or_default();
    match reader.text(SERVER_KEY_SOURCE).unwrap_or_default() {
        "static" => RoutingKey::Constant(constant.to_owned()),
        "topic" => RoutingKey::Topic,
        "key" => RoutingKey::RecordKey,
        _ => RoutingKey::Constant(String::new()),
    }
}

fn check_server_key(reader: &mut ConfigReader<'_>) {
    let options = [SERVER_KEY, SERVER_KEY_SOURCE];
    let overridden = options.map(|it| is_overridden(reader, it, MessageOptions::ROUTING_KEY));
    let source = reader.text(SERVER_KEY_SOURCE);
    if !overridden.contains(&true) && !matches!(source, None | Some("static" | "topic" | "key")) {
        let message = "as in Debezium Server, an unknown source gives an empty routing key";
        reader.warning(SERVER_KEY_SOURCE, message, "use static, topic or key");
    }
}

fn format(reader: &mut ConfigReader<'_>) -> Option<Format> {
    if reader.raw().dialect() != KeyConvention::Server {
        return Some(Format::Plain);
    }
    let delivery_mode = reader.choice(DELIVERY_MODE, &[("1", Ok(1)), ("2", Ok(2))]);
    if delivery_mode == Some(1) {
        let message = "RabbitMQ confirms transient messages, but can lose them when it restarts";
        reader.warning(DELIVERY_MODE, message, "remove this option");
    }
    let null_value = reader.untrimmed("debezium.sink.rabbitmq.null.value");
    let declared_queue = declared_queue(reader);
    Some(Format::Debezium(DebeziumFormat {
        null_value: null_value.unwrap_or("default").to_owned(),
        delivery_mode: delivery_mode?,
        declared_queue: declared_queue?,
    }))
}

/// Resolves `autoCreateRoutingKey`. Returns `None` on error and `Some(None)` if it has no effect.
fn declared_queue(reader: &mut ConfigReader<'_>) -> Option<Option<DeclaredQueue>> {
    let is_durable = reader.boolean("debezium.sink.rabbitmq.routingKeyDurable");
    if !reader.boolean(AUTO_CREATE)? {
        return Some(None);
    }
    let reason = match server_routing_key(reader) {
        RoutingKey::RecordKey => "the routing key is the record key",
        RoutingKey::Constant(key) if key.is_empty() => "the routing key is empty",
        _ => return is_durable.map(|is_durable| Some(DeclaredQueue { is_durable })),
    };
    let message = format!("has no effect because {reason}");
    reader.warning(
        AUTO_CREATE,
        message,
        "remove this option, and declare the queue yourself",
    );
    Some(None)
}
