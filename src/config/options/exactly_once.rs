//! The names of Kafka Connect's options for exactly-once delivery.

use super::lookup::{client_name, has_effect};
use crate::config::origin::Layer;

pub(in crate::config) const CONNECTOR_SWITCH: &str = "exactly.once.support";
pub(in crate::config) const WORKER_SWITCH: &str = "exactly.once.source.support";
pub(in crate::config) const BOUNDARY: &str = "transaction.boundary";
pub(in crate::config) const GROUP_ID: &str = "group.id";
/// The connector's option and the worker's, in order of precedence.
pub(in crate::config) const OFFSETS_TOPICS: [&str; 2] =
    ["offsets.storage.topic", "offset.storage.topic"];
/// A client option, without its prefix.
pub(in crate::config) const TIMEOUT: &str = "transaction.timeout.ms";

/// The values with which neither switch requests anything.
pub(in crate::config) const OFF_VALUES: [&str; 3] = ["requested", "disabled", "preparing"];

pub(in crate::config) fn is_switch(key: &str) -> bool {
    key == CONNECTOR_SWITCH || key == WORKER_SWITCH
}

/// Returns whether the key has an effect only while events are delivered exactly once.
pub(in crate::config) fn is_dependent(key: &str, layer: Layer) -> bool {
    key == GROUP_ID || OFFSETS_TOPICS.contains(&key) || client_name(key, layer) == Some(TIMEOUT)
}

/// Returns whether every connector needs the key's value to start. Only some use transactions, and
/// topics can be created with the producer's login.
pub(in crate::config) fn is_essential(key: &str, layer: Layer) -> bool {
    has_effect(key, layer)
        && !is_switch(key)
        && !is_dependent(key, layer)
        && !key.starts_with("admin.")
}
