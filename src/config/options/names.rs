//! The names of options that several loading stages need.

/// The source mode option. Setting it marks the configuration as a native outboxd one, in which
/// columns and topics do not need a transform.
pub(in crate::config) const MODE: &str = "outboxd.source.mode";

pub(in crate::config) const BUDGET: &str = "outboxd.memory.budget.bytes";
