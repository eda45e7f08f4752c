//! Determines where Debezium stores its offsets.

use std::path::PathBuf;

use super::ConfigReader;
use crate::config::OffsetStore;

/// Returns Debezium's offset store for this connector, and that of its worker.
pub(super) fn stores(reader: &ConfigReader<'_>, is_server: bool) -> (OffsetStore, OffsetStore) {
    let worker = worker_store(reader, is_server);
    // As in Kafka Connect, a connector's own topic takes precedence over the worker's store.
    let topic = reader.configured_value("offsets.storage.topic");
    let own = topic.filter(|it| !it.is_empty()).map(str::to_owned);
    (
        own.map_or_else(|| worker.clone(), OffsetStore::Topic),
        worker,
    )
}

pub(super) fn is_named_topic(reader: &ConfigReader<'_>, store: &OffsetStore) -> bool {
    let is_set = |key| {
        reader
            .configured_value(key)
            .is_some_and(|name| !name.is_empty())
    };
    matches!(store, OffsetStore::Topic(_))
        && (is_set("offsets.storage.topic") || is_set("offset.storage.topic"))
}

/// Returns the worker's offset store, based on the `offset.storage` class or
/// inferred from the other settings (`StandaloneConfig`, `DistributedConfig`, `DebeziumServer`).
fn worker_store(reader: &ConfigReader<'_>, is_server: bool) -> OffsetStore {
    let configured = |key| reader.configured_value(key).filter(|text| !text.is_empty());
    let class = configured("offset.storage").map(|class| class.rsplit('.').next().unwrap_or(class));
    let file = configured("offset.storage.file.filename");
    let topic = configured("offset.storage.topic");
    match (class, file) {
        (Some("FileOffsetBackingStore") | None, Some(file)) => {
            OffsetStore::File(PathBuf::from(file))
        }
        (Some("KafkaOffsetBackingStore"), _) => {
            OffsetStore::Topic(topic.unwrap_or(OffsetStore::DEFAULT_TOPIC).to_owned())
        }
        (None, None) if !is_server => {
            OffsetStore::Topic(topic.unwrap_or(OffsetStore::DEFAULT_TOPIC).to_owned())
        }
        (Some(class), _) => OffsetStore::Elsewhere(class.to_owned()),
        (None, None) => OffsetStore::Elsewhere("an unspecified store".to_owned()),
    }
}
