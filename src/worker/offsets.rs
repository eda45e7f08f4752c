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

/// Kafka Connect's default `offset.flush.interval.ms`.
const INTERVAL: Duration = Duration::from_secs(60);

/// The topic and the key of a connector's offset, and the source that the offset names.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct OffsetKey {
    connector: String,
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
            connector: connector.name.clone(),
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

/// A position that has not been stored.
struct PendingOffset {
    key: OffsetKey,
    confirmed: Lsn,
    /// Whether it is written without waiting for the interval.
    is_urgent: bool,
}

#[derive(Default)]
pub(super) struct Offsets {
    /// The latest position under each record key.
    pending: BTreeMap<String, PendingOffset>,
    next_write: Option<Instant>,
    /// Whether the last write has failed. Urgent offsets then wait too, because the worker does not
    /// read its config topic during a write.
    has_failed: bool,
}

impl Offsets {
    pub(super) fn add(&mut self, key: &OffsetKey, confirmed: Lsn) {
        let replaced = self.pending.get(&key.key);
        let offset = PendingOffset {
            key: key.clone(),
            confirmed,
            is_urgent: replaced.is_some_and(|offset| offset.is_urgent),
        };
        self.pending.insert(key.key.clone(), offset);
    }

    /// Has the pending position, if there is one, written without waiting for the interval.
    pub(super) fn expedite(&mut self, key: &OffsetKey) {
        if let Some(offset) = self.pending.get_mut(&key.key) {
            offset.is_urgent = true;
        }
    }

    /// Forgets the pending positions of all connectors but those whose names are accepted.
    pub(super) fn retain(&mut self, is_kept: impl Fn(&str) -> bool) {
        self.pending
            .retain(|_, offset| is_kept(&offset.key.connector));
    }

    pub(super) const fn has_failed(&self) -> bool {
        self.has_failed
    }

    pub(super) async fn write_if_due(&mut self, client: &dyn ConfigTopic) {
        if self.next_write.is_none_or(|at| at <= Instant::now()) {
            self.write_all(client).await;
        } else if !self.has_failed {
            self.write(client, |offset| offset.is_urgent).await;
        }
    }

    pub(super) async fn write_all(&mut self, client: &dyn ConfigTopic) {
        if !self.pending.is_empty() {
            self.write(client, |_| true).await;
            self.restart_interval();
        }
    }

    async fn write(&mut self, client: &dyn ConfigTopic, is_due: fn(&PendingOffset) -> bool) {
        let due = Vec::from_iter(self.pending.values().filter(|offset| is_due(offset)));
        // All connectors have the worker's topic.
        let Some(topic) = due.first().map(|offset| &offset.key.topic) else {
            return;
        };

        let records = due.iter().map(|it| it.key.to_record(it.confirmed));
        let records = Vec::from_iter(records);
        let result = client.store_offsets(topic, records).await;
        if let Some(error) = result.as_ref().err().filter(|_| !self.has_failed) {
            tracing::warn!(
                "Cannot store Debezium's offsets in topic {topic}: {error}. Delivery is not affected, \
                 but a return to Kafka Connect needs the steps that `outboxd adopt` prints."
            );
        }

        self.has_failed = result.is_err();
        if self.has_failed {
            self.restart_interval();
        } else {
            self.pending.retain(|_, offset| !is_due(offset));
        }
    }

    fn restart_interval(&mut self) {
        self.next_write = Some(Instant::now() + scale_interval(INTERVAL));
    }
}
