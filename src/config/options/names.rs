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
