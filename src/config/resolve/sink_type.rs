//! A row of the table of sinks, and the result of its resolver.

use std::sync::Arc;

use crate::config::options::names::SINK_TYPE;
use crate::config::reader::ConfigReader;
use crate::model::{Naming, TopicName};
use crate::router::{MessageId, MessageOptions, RoutingKey};
use crate::sink::{Capabilities, SinkDriver};

/// A function that reads options, and returns `None` if it has reported a problem.
type Resolver<T> = fn(&mut ConfigReader<'_>) -> Option<T>;

/// The resolver of a sink, which also receives the value of `topic.prefix`.
type SinkResolver = fn(&mut ConfigReader<'_>, Option<&str>) -> Option<ResolvedSink>;

/// A value of `outboxd.sink.type`.
pub(super) struct SinkType {
    pub(super) name: &'static str,
    pub(super) capabilities: &'static Capabilities,
    pub(super) resolve: SinkResolver,
    /// The prefixes of the options that have no effect with another sink.
    pub(super) prefixes: &'static [&'static str],
    /// The spelling of `outboxd.sink.type` in the warning about those options.
    pub(super) type_option: &'static str,
    /// Resolves the source of message IDs, if messages have them.
    pub(super) message_id: Resolver<Option<MessageId>>,
    /// The option that, if present, replaces `outboxd.message.topic`.
    pub(super) topic_option: &'static str,
    /// Resolves the routing key, if messages have one, for when no option states its expression.
    pub(super) default_routing_key: Option<fn(&mut ConfigReader<'_>) -> RoutingKey>,
    /// Tells whether a Debezium Server sink honours a record's partition.
    pub(super) routes_by_partition_id: fn(&mut ConfigReader<'_>) -> bool,
}

impl SinkType {
    pub(super) const fn new(
        name: &'static str,
        capabilities: &'static Capabilities,
        resolve: SinkResolver,
    ) -> Self {
        Self {
            name,
            capabilities,
            resolve,
            prefixes: &[],
            type_option: SINK_TYPE,
            message_id: |_| Some(None),
            topic_option: MessageOptions::TOPIC,
            default_routing_key: None,
            routes_by_partition_id: |_| false,
        }
    }

    pub(super) fn warn_unused_keys(&self, reader: &mut ConfigReader<'_>) {
        let keys = reader.raw().iter().map(|(key, _)| key);
        let keys = keys.filter(|key| self.prefixes.iter().any(|it| key.starts_with(it)));
        let (option, name) = (self.type_option, self.name);
        for key in keys.cloned().collect::<Vec<_>>() {
            let message = format!("this option has no effect because {option} is not {name}");
            reader.warning(&key, message, "remove it");
        }
    }
}

/// Resolves `outboxd.poison.topic`.
pub(super) fn dead_letter_topic(
    reader: &mut ConfigReader<'_>,
    naming: Naming,
    topic_prefix: Option<&str>,
) -> Option<TopicName> {
    const TOPIC: &str = "outboxd.poison.topic";
    let name = match reader.text(TOPIC) {
        Some(name) if !name.is_empty() => name.to_owned(),
        _ => format!("{}.dead-letter", topic_prefix?),
    };
    let topic = naming.topic(name);
    let report = |error| reader.report_invalid(TOPIC, &error, "specify a valid topic name");
    topic.map_err(report).ok()
}

/// The sink and its constraints on records.
pub(super) struct ResolvedSink {
    pub(super) driver: Arc<dyn SinkDriver>,
    /// The single topic for all records, if the sink has one.
    pub(super) fixed_topic: Option<TopicName>,
    /// Whether a routed name need not be valid, because the fixed topic replaces it.
    pub(super) ignores_routed_names: bool,
    /// Whether records with a null value are sent.
    pub(super) null_values: bool,
}

impl ResolvedSink {
    pub(super) fn new(driver: impl SinkDriver) -> Self {
        Self {
            driver: Arc::new(driver),
            fixed_topic: None,
            ignores_routed_names: false,
            null_values: true,
        }
    }
}
