//! Determines where Debezium stores its offsets.

use std::path::PathBuf;

use super::ConfigReader;
use crate::config::OffsetStore;

/// Returns Debezium's offset store for this configuration, based on the `offset.storage` class or
/// inferred from the other settings (`StandaloneConfig`, `DistributedConfig`, `DebeziumServer`).
pub(super) fn store(reader: &ConfigReader<'_>, is_server: bool) -> OffsetStore {
    let configured = |key| reader.configured_value(key).filter(|text| !text.is_empty());
    let class = configured("offset.storage").map(|class| class.rsplit('.').next().unwrap_or(class));
    let file = configured("offset.storage.file.filename");
    // As in Kafka Connect, a connector's own topic takes precedence over the worker's store.
    if let Some(topic) = configured("offsets.storage.topic") {
        return OffsetStore::Topic(topic.to_owned());
    }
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
