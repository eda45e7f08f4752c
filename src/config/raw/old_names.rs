//! Support for the old names of renamed options.
//!
//! Debezium 2 renamed some options and ignores their old names, as does outboxd. However, Debezium
//! 2 requires `topic.prefix`, so a file that has only that option's old name must have been written
//! for Debezium 1. In such a file, all old names are honoured. Microsoft's Cosmos DB connector has
//! two generations of option names, and both are honoured.

use super::RawConfig;
use crate::config::options::names::MODE;
use crate::config::options::{OPTIONS, Status};
use crate::config::report::ConfigReport;
use crate::model::{ConnectorClass, DebeziumVersion, SourceKind};

const TOPIC_PREFIX_KEY: &str = "topic.prefix";
const LEGACY_TOPIC_PREFIX_KEY: &str = "database.server.name";

/// Keys of the V1 Cosmos DB connector, paired with their V2 equivalents.
pub(in crate::config) const COSMOS_V1_KEYS: [(&str, &str); 5] = [
    (
        "connect.cosmos.connection.endpoint",
        "azure.cosmos.account.endpoint",
    ),
    ("connect.cosmos.master.key", "azure.cosmos.account.key"),
    (
        "connect.cosmos.databasename",
        "azure.cosmos.source.database.name",
    ),
    (
        "connect.cosmos.containers.topicmap",
        "azure.cosmos.source.containers.topicMap",
    ),
    (
        "connect.cosmos.task.poll.interval",
        "outboxd.poll.interval.ms",
    ),
];

/// Maps old names to new ones if the file is for Debezium 1.
pub(super) fn apply_debezium_aliases(raw: &mut RawConfig, report: &mut ConfigReport) {
    if raw.get(TOPIC_PREFIX_KEY).is_some() || raw.get(LEGACY_TOPIC_PREFIX_KEY).is_none() {
        return;
    }
    // Debezium 1 sends no context headers. A file has always had them in outboxd, and keeps its bytes.
    if let Some(entry) = raw
        .get(LEGACY_TOPIC_PREFIX_KEY)
        .filter(|it| it.is_submitted)
    {
        let disabled = entry.clone_without_template().with_text("false");
        raw.insert_implied("extended.headers.enabled", disabled);
    }
    for option in OPTIONS {
        let Status::Renamed(name) = option.status else {
            continue;
        };
        let display_key = raw.display_key(option.key);
        if let Some(entry) = raw.rename(option.key, name) {
            let origin = entry.origin().clone();
            let message = format!(
                "this option was renamed to {name} in Debezium 2 and is treated as an alias"
            );
            let remedy = match name {
                TOPIC_PREFIX_KEY => format!(
                    "use {name}; without the event router, also set {}={}, which the old name implies",
                    DebeziumVersion::OPTION,
                    DebeziumVersion::OLDEST
                ),
                _ => format!("use {name}"),
            };
            report.warning(&origin, &display_key, message, remedy);
        }
    }
}

/// Maps first-generation Cosmos DB option names to the current ones. Also enables polling, which
/// is implied by the connector class and makes the router and converters optional.
pub(super) fn apply_cosmos_aliases(raw: &mut RawConfig) {
    let class = raw.get(ConnectorClass::KEY);
    let Some(class) = class.filter(|_| raw.source() == SourceKind::Cosmos) else {
        return;
    };
    let poll_mode = class.clone_without_template().with_text("poll");
    raw.insert_implied(MODE, poll_mode);
    for (old_key, new_key) in COSMOS_V1_KEYS {
        raw.rename(old_key, new_key);
    }
}
