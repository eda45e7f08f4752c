//! Keeps Debezium's offsets current, so that Kafka Connect can take the connectors back.
//!
//! Debezium refuses to start from an offset whose WAL is gone. outboxd itself resumes from the slot,
//! so a failure here never affects delivery. It reads the offset only to notice a slot that was lost
//! together with its state.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

use crate::config::{Connector, OffsetStore};
use crate::model::{Lsn, scale_interval};
use crate::relay::worker_offset;
use crate::sink::{ConfigRecord, ConfigTopic};

const INTERVAL: Duration = Duration::from_secs(5);
/// The interval after a failure, during which the worker does not read its config topic.
const RETRY_INTERVAL: Duration = Duration::from_secs(60);

/// The topic and the key of a connector's offset, and the source that the offset names.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct OffsetKey {
    topic: String,
    key: String,
    database: String,
    slot: String,
}

impl OffsetKey {
    /// Returns `None` unless the connector reads the WAL and its offset belongs in the worker's topic.
    /// Exactly-once delivery stores its own position there.
    pub(super) fn of(connector: &Connector) -> Option<Self> {
        let config = connector.wal().filter(|it| it.transactions.is_none())?;
        let OffsetStore::Topic(topic) = &config.offsets else {
            return None;
        };
        (!config.is_set("offsets.storage.topic")).then(|| Self {
            topic: topic.clone(),
            key: config.offset_key("server"),
            database: config.source.database.clone(),
            slot: config.source.slot.to_string(),
        })
    }

    fn to_record(&self, confirmed: Lsn) -> ConfigRecord {
        let offset = worker_offset(confirmed, &self.database, &self.slot);
        ConfigRecord {
            key: self.key.clone(),
            value: Some(offset.to_string().into_bytes()),
        }
    }
}

#[derive(Default)]
pub(super) struct Offsets {
    /// The topic, which all connectors share, and the latest record of each key.
    topic: String,
    pending: BTreeMap<String, ConfigRecord>,
    next_write: Option<Instant>,
    has_failed: bool,
}

impl Offsets {
    pub(super) fn add(&mut self, key: &OffsetKey, confirmed: Lsn) {
        self.topic.clone_from(&key.topic);
        self.pending
            .insert(key.key.clone(), key.to_record(confirmed));
    }

    /// Makes the next write due, so that it does not replace a later offset from another replica.
    pub(super) fn on_handover(&mut self) {
        if !self.has_failed {
            self.next_write = None;
        }
    }

    pub(super) async fn write_if_due(&mut self, client: &dyn ConfigTopic) {
        if self.next_write.is_none_or(|at| at <= Instant::now()) {
            self.write(client).await;
        }
    }

    pub(super) async fn write(&mut self, client: &dyn ConfigTopic) {
        if self.pending.is_empty() {
            return;
        }

        let topic = &self.topic;
        let records = self.pending.values().cloned().collect();
        let result = client.store_offsets(topic, records).await;
        if let Some(error) = result.as_ref().err().filter(|_| !self.has_failed) {
            tracing::warn!(
                "Cannot store Debezium's offsets in topic {topic}: {error}. Delivery is not affected, \
                 but a return to Kafka Connect needs the steps that `outboxd adopt` prints."
            );
        }
        self.has_failed = result.is_err();
        let interval = if self.has_failed {
            RETRY_INTERVAL
        } else {
            INTERVAL
        };
        self.next_write = Some(Instant::now() + scale_interval(interval));
        if !self.has_failed {
            self.pending.clear();
        }
    }
}
