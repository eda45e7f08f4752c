//! Determines the version of Debezium that a connector replaces.

use super::own_mapping::{is_router_optional, lists_router};
use super::reader::ConfigReader;
use crate::model::DebeziumVersion;

/// Returns the version whose records are sent. An invalid value is reported elsewhere.
pub(super) fn read(reader: &ConfigReader<'_>) -> DebeziumVersion {
    find(reader).unwrap_or_default()
}

/// Returns whether the file states or implies the version.
pub(super) fn is_known(reader: &ConfigReader<'_>) -> bool {
    find(reader).is_some()
}

fn find(reader: &ConfigReader<'_>) -> Option<DebeziumVersion> {
    if let Some(text) = reader.text(DebeziumVersion::OPTION) {
        return text.parse().ok();
    }

    // Only the option changes the records of a connector with the event router, or with outboxd's own mapping.
    let has_router = is_router_optional(reader) || lists_router(reader);
    (has_version_1_names(reader) && !has_router).then_some(DebeziumVersion::OLDEST)
}

/// Returns whether the file has `database.server.name` for `topic.prefix`, which Debezium 2 requires.
pub(super) fn has_version_1_names(reader: &ConfigReader<'_>) -> bool {
    let key = reader.raw().display_key("topic.prefix");
    key.to_ascii_lowercase().ends_with("name")
}
