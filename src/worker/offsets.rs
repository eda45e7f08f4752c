//! Keeps Debezium's offsets current, so that Kafka Connect can take the connectors back.
//!
//! Debezium refuses to start from an offset whose WAL is gone. outboxd itself resumes from the slot,
//! so a failure here never affects delivery.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

use crate::config::{Connector, OffsetStore};
use crate::model::{Lsn, scale_interval};
use crate::relay::DebeziumOffset;
use crate::sink::{ConfigRecord, ConfigTopic};

const INTERVAL: Duration = Duration::from_secs(5);
/// The interval after a failure, during which the worker does not read its config topic.
const RETRY_INTERVAL: Duration = Duration::from_secs(60);

/// The topic and the key of a connector's offset.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct OffsetKey(String, String);

impl OffsetKey {
    /// Returns `None` unless the connector reads the WAL and its offset belongs in the worker's topic.
    /// Exactly-once delivery stores its own position there.
    pub(super) fn of(connector: &Connector) -> Option<Self> {
        let config = connector.wal().filter(|it| it.transactions.is_none())?;
        let OffsetStore::Topic(topic) = &config.offsets else {
            return None;
        };
        let key = config.offset_key("server");
        (!config.is_set("offsets.storage.topic")).then(|| Self(topic.clone(), key))
    }
}

#[derive(Default)]
pub(super) struct Offsets {
    pending: BTreeMap<OffsetKey, Lsn>,
    next_write: Option<Instant>,
    has_failed: bool,
}

impl Offsets {
    pub(super) fn add(&mut self, key: OffsetKey, confirmed: Lsn) {
        self.pending.insert(key, confirmed);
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
        // All connectors have the worker's topic.
        let Some(OffsetKey(topic, _)) = self.pending.keys().next() else {
            return;
        };
        let records = self
            .pending
            .iter()
            .map(|(OffsetKey(_, key), lsn)| ConfigRecord {
                key: key.clone(),
                value: Some(
                    DebeziumOffset::encode_confirmed(*lsn)
                        .to_string()
                        .into_bytes(),
                ),
            });
        let result = client.store_offsets(topic, records.collect()).await;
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
