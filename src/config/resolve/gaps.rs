//! Resolves the settings for auditing gaps.

use std::hash::BuildHasher;

use foldhash::quality::FixedState;

use super::ConfigReader;
use crate::model::GapAuditOptions;

/// The prefixes of the keys that decide whether a row is sent, and to which topic.
const ROUTING_KEYS: [&str; 14] = [
    "outboxd.message.topic",
    "outboxd.poison.topic",
    "outboxd.servicebus.entity",
    "outboxd.tables.",
    "outboxd.topic.map",
    "predicates",
    "schema.exclude.list",
    "schema.include.list",
    "table.exclude.list",
    "table.include.list",
    "topic.delimiter",
    "topic.naming.strategy",
    "topic.prefix",
    "transforms",
];

/// Resolves the settings. An invalid value is reported and left out.
pub(super) fn audit_options(reader: &mut ConfigReader<'_>) -> GapAuditOptions {
    let mut options = GapAuditOptions::default();
    let key = GapAuditOptions::MAX_BYTES;
    if reader.is_applicable(key) {
        options.max_bytes = reader
            .number(key, 0..=u64::MAX)
            .unwrap_or(options.max_bytes);
        let settings = reader.raw().iter();
        options.routing = hash_routing(settings.map(|(key, entry)| (key.as_str(), entry.text())));
    }
    options
}

fn hash_routing<'s>(settings: impl Iterator<Item = (&'s str, &'s str)>) -> u32 {
    // The value of an inserted header can be a secret, or change with each deployment.
    let is_routing = |key: &str| {
        ROUTING_KEYS.iter().any(|prefix| key.starts_with(prefix))
            && !key.ends_with(".value.literal")
    };
    let settings: Vec<_> = settings.filter(|(key, _)| is_routing(key)).collect();
    FixedState::default().hash_one(settings) as u32
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hash_covers_only_settings_that_select_or_route_rows() {
        for (key, is_covered) in [
            ("transforms.rename.replacement", true),
            ("transforms.outbox.route.by.field", true),
            ("predicates.internal.pattern", true),
            ("outboxd.topic.map", true),
            ("table.include.list", true),
            ("transforms.version.value.literal", false),
            ("database.password", false),
            (GapAuditOptions::MAX_BYTES, false),
        ] {
            let [old, new] = ["a", "b"].map(|value| hash_routing([(key, value)].into_iter()));
            assert_eq!(old != new, is_covered, "{key}");
        }
    }
}
