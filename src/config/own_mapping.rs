//! Tells whether a file describes its records with outboxd's own options.

use super::options::names::MODE;
use super::reader::ConfigReader;
use crate::router::MessageOptions;

/// Returns whether the file configures records with outboxd's own options, so that the event router
/// is optional.
pub(super) fn is_router_optional(reader: &ConfigReader<'_>) -> bool {
    reader.configured_value(MODE).is_some() || has_message_options(reader)
}

/// Returns whether records have the true values, where Debezium's would have others. A Debezium file
/// stays one if it only adds a topic or headers, so that its keys do not move.
pub(super) fn is_own_mapping(reader: &ConfigReader<'_>) -> bool {
    let mut event_options = [MessageOptions::KEY, MessageOptions::VALUE].into_iter();
    event_options.any(|option| reader.text(option).is_some())
        || is_router_optional(reader) && !lists_router(reader)
}

pub(super) fn lists_router(reader: &ConfigReader<'_>) -> bool {
    let aliases = reader.text("transforms").unwrap_or_default().split(',');
    let mut classes = aliases
        .filter_map(|alias| reader.configured_value(&format!("transforms.{}.type", alias.trim())));
    classes.any(|class| class.ends_with("EventRouter"))
}

pub(super) fn has_message_options(reader: &ConfigReader<'_>) -> bool {
    let names = reader.raw().iter().map(|(name, _)| name);
    let mut names = names.filter(|name| MessageOptions::is_option(name));
    reader.configured_value(MessageOptions::EXCHANGE).is_some()
        || names.any(|name| reader.text(name).is_some())
}
