//! Tells whether a file describes its records with outboxd's own options.

use super::options::names::MODE;
use super::reader::ConfigReader;
use crate::router::MessageOptions;

/// Returns whether the file configures records with outboxd's own options, so that the event router
/// is optional.
pub(super) fn is_router_optional(reader: &ConfigReader<'_>) -> bool {
    reader.configured_value(MODE).is_some() || has_message_options(reader)
}

pub(super) fn has_message_options(reader: &ConfigReader<'_>) -> bool {
    let names = reader.raw().iter().map(|(name, _)| name);
    let mut names = names.filter(|name| MessageOptions::is_option(name));
    reader.configured_value(MessageOptions::EXCHANGE).is_some()
        || names.any(|name| reader.text(name).is_some())
}
