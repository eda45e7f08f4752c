//! The names of options that several loading stages need.

/// The source mode option. Setting it marks the configuration as a native outboxd one, in which
/// columns and topics do not need a transform.
pub(in crate::config) const MODE: &str = "outboxd.source.mode";

pub(in crate::config) const BUDGET: &str = "outboxd.memory.budget.bytes";

pub(in crate::config) const SINK_TYPE: &str = "outboxd.sink.type";

/// Returns whether this value of [`SINK_TYPE`] sends to a Kafka Connect worker's brokers. Layering
/// needs to know that before any sink is resolved.
pub(in crate::config) fn uses_worker_brokers(sink_type: &str) -> bool {
    sink_type.trim() == "kafka"
}

/// Returns the start of a fix for a message template whose `${name}` may be meant as a column. It
/// is empty for any other value.
pub(in crate::config) fn column_advice(key: &str, text: &str) -> String {
    let name = text.split_once("${").and_then(|it| it.1.split_once('}'));
    let is_column = |name: &&str| name.chars().all(|c| c.is_alphanumeric() || c == '_');
    match name.map(|it| it.0).filter(is_column) {
        Some(name) if crate::router::MessageOptions::is_option(key) => {
            format!("to insert a column, write {{{name}}} without the dollar sign; otherwise, ")
        }
        _ => String::new(),
    }
}

/// The worker's topic for connector configurations, which identifies a distributed worker.
pub(in crate::config) const CONFIG_TOPIC: &str = "config.storage.topic";
