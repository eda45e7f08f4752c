//! Static information about a connector.

use std::collections::BTreeMap;
use std::time::Duration;

use super::RunbookVariables;

/// Static information about a connector. It is exposed over HTTP, so it must not contain secrets.
#[derive(Debug, Clone)]
pub struct ConnectorInfo {
    pub name: String,
    /// The source's logical name (`topic.prefix`).
    pub topic_prefix: String,
    /// Human-readable description of the source.
    pub source: String,
    /// Human-readable description of the destination.
    pub target: String,
    /// The replication slot name, or an empty string if the source has no slot.
    pub slot: String,
    /// The configuration as Kafka Connect would display it, with secrets masked.
    pub settings: BTreeMap<String, String>,
    /// Values for the variables in runbook commands.
    pub names: RunbookVariables,
    /// Maximum number of events in flight.
    pub max_events: usize,
    /// Maximum number of bytes in flight.
    pub max_bytes: usize,
    /// The connector is not ready while an event has been unacknowledged for longer than this.
    pub max_unacknowledged: Duration,
}

impl ConnectorInfo {
    /// Creates a placeholder that has only a name.
    pub fn named(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            topic_prefix: name.to_owned(),
            source: String::new(),
            target: String::new(),
            slot: String::new(),
            settings: BTreeMap::new(),
            names: RunbookVariables::new(),
            max_events: 0,
            max_bytes: 0,
            max_unacknowledged: Duration::from_secs(10),
        }
    }
}
