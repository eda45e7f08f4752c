//! Hashes of a connector's settings, which show later that the settings have changed.

use crate::config::{PoisonPolicy, PostgresSettings, Settings};
use crate::model::{TableSelection, short_digest};

/// The routing hash for events that were sent with several settings.
pub(crate) const MIXED_ROUTING: u32 = 0;
/// The prefixes of the options that select a record's topic, id, key and bytes.
const RECORD_OPTIONS: [&str; 3] = ["transforms", "predicates", "outboxd.message."];

/// Returns a hash of the configured servers and database.
pub(crate) fn address_hash(config: &PostgresSettings) -> u32 {
    let address = format!("{}/{}", config.source.servers, config.source.database);
    u32::from_be_bytes(short_digest(&address))
}

/// Returns a hash of everything that decides which tables are outboxes. Without an include list, that
/// depends on the columns from which events are built.
pub(crate) fn selection_hash(config: &Settings, tables: &TableSelection) -> u32 {
    let lists = tables.signature();
    let mut parts = vec![lists.as_str()];

    if !tables.has_include_list() {
        parts.extend(config.router.part_columns().iter().map(|(name, _)| name));
    }
    u32::from_be_bytes(short_digest(&parts.join("\n")))
}

/// Returns a hash of everything that decides whether and where a row is sent, and how its
/// record is recognised.
pub(crate) fn routing_hash(config: &Settings, tables: &TableSelection) -> u32 {
    let dead_letters = match &config.poison {
        PoisonPolicy::DeadLetter(topic) => topic.as_str(),
        PoisonPolicy::Stop => "",
    };
    let tables = tables.signature();
    let destination = config.destination_signature();
    let formats = format!("{} {}", config.converters(), config.null_values);
    // Predicates before the router see the prefix.
    let mut parts: Vec<&str> = vec![
        &tables,
        &destination,
        &config.topic_prefix,
        dead_letters,
        &formats,
    ];
    for (key, value) in &config.settings {
        if RECORD_OPTIONS.iter().any(|prefix| key.starts_with(prefix)) {
            parts.extend([key.as_str(), value.as_str()]);
        }
    }
    u32::from_be_bytes(short_digest(&parts.join("\n")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{Environment, PostgresSettings, load_connector};

    const SETTINGS: &str = "
connector.class=io.debezium.connector.postgresql.PostgresConnector
database.hostname=unused
database.user=unused
database.dbname=unused
bootstrap.servers=kafka:9092
topic.prefix=test
transforms=outbox
transforms.outbox.type=io.debezium.transforms.outbox.EventRouter
key.converter=org.apache.kafka.connect.storage.StringConverter
value.converter=org.apache.kafka.connect.storage.StringConverter
";

    fn load_with(line: &str) -> PostgresSettings {
        let file = tempfile::NamedTempFile::with_suffix(".properties").unwrap();
        std::fs::write(file.path(), [SETTINGS, line].concat()).unwrap();
        let loaded = load_connector(file.path(), None, &[], &Environment::default());
        loaded.unwrap().config.into_postgres().unwrap()
    }

    /// With other hashes, an upgrade would look like a change of the settings.
    #[test]
    fn settings_keep_the_hashes_of_format_5() {
        let listed = load_with("table.include.list=public.outbox");
        assert_eq!(selection_hash(&listed, &listed.source.tables), 103_139_765);
        assert_eq!(routing_hash(&listed, &listed.source.tables), 4_237_829_389);

        let unlisted = load_with("");
        assert_eq!(
            selection_hash(&unlisted, &unlisted.source.tables),
            1_338_746_181
        );
    }
}
