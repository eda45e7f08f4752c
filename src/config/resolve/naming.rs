//! Selects the rules for topic names.

use super::servicebus;
use crate::config::reader::ConfigReader;
use crate::model::Naming;

/// Returns the sink's rules for topic names.
pub(super) fn naming(reader: &ConfigReader<'_>) -> Naming {
    match servicebus::is_selected(reader) {
        true => Naming::ServiceBus,
        false => Naming::Kafka,
    }
}
