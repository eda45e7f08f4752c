//! Finds and deletes a connector's records in Kafka Connect's offsets topics.

use std::sync::Arc;
use std::time::Duration;

use serde_json::Value;
use tokio::time::timeout;

use crate::config::{OffsetStore, Settings};
use crate::model::own_offset::is_own_text;
use crate::relay::delivery::exactly_once::{Guarantee, is_exactly_once_position};
use crate::relay::offsets::{self, StoredOffsets};
use crate::sink::{OffsetTopic, PositionTopic, TransactionSetupError};

/// The time allowed for a topic that is not the connector's store. There may be no broker at all.
const OPTIONAL_TIMEOUT: Duration = Duration::from_secs(10);

/// What the offsets topics have of a connector.
#[derive(Default)]
pub(crate) struct TopicSearch {
    pub(crate) found: Vec<OwnRecords>,
    pub(crate) offsets: Vec<SharedOffset>,
    pub(crate) unread: Vec<UnreadTopic>,
    /// Whether the brokers were asked, and have answered everything.
    pub(crate) is_complete: bool,
}

/// The records in one topic that only outboxd has written, and only for this connector.
pub(crate) struct OwnRecords {
    pub(crate) topic: String,
    records: Vec<Arc<dyn OffsetTopic>>,
}

/// A record under the key that the connector shares with Debezium, which is not simply deleted.
pub(crate) struct SharedOffset {
    pub(crate) topic: String,
    /// Whether the topic still shows that Debezium has written under this key.
    pub(crate) is_debeziums: bool,
    /// Whether outboxd has written none since.
    pub(crate) is_debeziums_latest: bool,
    /// The record, if it is the connector's own trace of a slot, which must stay as long as that slot.
    pub(crate) trace_of_slot: Option<OwnRecords>,
}

pub(crate) struct UnreadTopic {
    pub(crate) topic: String,
    pub(crate) reason: String,
    /// Whether the connector keeps its state there.
    pub(crate) is_store: bool,
}

/// What a search looks for.
pub(in crate::relay) struct RecordQuery<'w> {
    /// Whether the configured topic is the connector's store.
    pub(in crate::relay) is_store: bool,
    /// The keys that reveal the connector's other topics.
    pub(in crate::relay) revealing_keys: Vec<Value>,
    /// The source partition of Debezium's offsets for the slot, which another connector name does not change.
    pub(in crate::relay) partition: Option<Value>,
    /// The keys that Debezium would use too.
    pub(in crate::relay) offset_keys: Vec<Vec<u8>>,
    /// Returns whether such an offset is the connector's own trace of a slot.
    pub(in crate::relay) is_trace_of_slot: &'w dyn Fn(&[u8]) -> bool,
    /// Returns the connector's keys among a topic's latest values, in the order of their deletion.
    pub(in crate::relay) select: &'w dyn Fn(&StoredOffsets) -> Vec<Vec<u8>>,
}

impl OwnRecords {
    /// Returns `None` if there are no keys.
    fn open(settings: &Settings, topic: &str, keys: Vec<Vec<u8>>) -> Option<Self> {
        let open = |key| {
            let name = topic.to_owned();
            let client = settings.offsets_client(topic);
            client.offset_topic(PositionTopic { name, key })
        };
        let records = Vec::from_iter(keys.into_iter().filter_map(open));

        (!records.is_empty()).then(|| Self {
            topic: topic.to_owned(),
            records,
        })
    }

    pub(crate) async fn delete(self) -> Result<(), TransactionSetupError> {
        for record in &self.records {
            record.delete().await?;
        }
        Ok(())
    }
}

impl TopicSearch {
    /// Searches for the position of exactly-once delivery, for a connector that stores nothing else.
    pub(crate) async fn for_guarantee(settings: &Settings, guarantee: &Guarantee) -> Self {
        let select = |values: &StoredOffsets| Vec::from_iter(own_position(guarantee, values));
        let wanted = RecordQuery {
            is_store: false,
            revealing_keys: Vec::new(),
            partition: None,
            offset_keys: vec![guarantee.topic.key.clone()],
            is_trace_of_slot: &|_| false,
            select: &select,
        };
        Self::run(settings, &wanted).await
    }

    /// Searches the topics in which a first start would look.
    pub(in crate::relay) async fn run(settings: &Settings, wanted: &RecordQuery<'_>) -> Self {
        let own = settings.offsets.position_topic();
        let mut search = Self::default();
        Box::pin(search.add_topic(settings, own, wanted.is_store, wanted)).await;
        if !search.unread.is_empty() {
            return search;
        }

        let mut formers = Vec::new();
        if let OffsetStore::Topic(name) = &settings.worker_offsets {
            formers.push(name.clone());
        }
        let mut has_searched = true;
        if !wanted.revealing_keys.is_empty() {
            let keys = wanted.revealing_keys.clone();
            let is_wanted = move |key: &[u8]| {
                let key: Value = serde_json::from_slice(key).unwrap_or_default();
                let has_same = |wanted: &Value, part: usize| wanted.get(part) == key.get(part);
                keys.iter()
                    .any(|wanted| has_same(wanted, 0) || has_same(wanted, 1))
            };
            match Box::pin(offsets::search_other_topics(settings, is_wanted)).await {
                Ok(found) => {
                    formers.extend(found.into_iter().map(|(topic, _)| topic));
                    has_searched = matches!(offsets::has_denied_topic(settings).await, Ok(false));
                }
                Err(error) => {
                    tracing::warn!("Cannot search the other offsets topics: {error}");
                    has_searched = false;
                }
            }
        }

        formers.sort_unstable();
        formers.dedup();
        for topic in formers.iter().filter(|topic| topic.as_str() != own) {
            Box::pin(search.add_topic(settings, topic, false, wanted)).await;
        }
        search.is_complete = has_searched && search.unread.is_empty();
        search
    }

    async fn add_topic(
        &mut self,
        settings: &Settings,
        topic: &str,
        is_store: bool,
        wanted: &RecordQuery<'_>,
    ) {
        let read = Box::pin(read_topic(settings, topic, wanted));
        let content = if is_store {
            read.await
        } else {
            let content = timeout(OPTIONAL_TIMEOUT, read).await;
            content.unwrap_or_else(|_| Err("the brokers do not answer".to_owned()))
        };

        let (keys, offset) = match content {
            Ok(content) => content,
            Err(reason) => {
                let topic = topic.to_owned();
                self.unread.push(UnreadTopic {
                    topic,
                    reason,
                    is_store,
                });
                return;
            }
        };
        self.offsets.extend(offset);
        self.found.extend(OwnRecords::open(settings, topic, keys));
    }

    /// Adds the offsets to the records to delete that only show a slot, which will be gone by then.
    pub(crate) fn release_traces_of_slot(&mut self) {
        let traces = self
            .offsets
            .extract_if(.., |offset| offset.trace_of_slot.is_some());
        for trace in traces.filter_map(|offset| offset.trace_of_slot) {
            match self.found.iter_mut().find(|it| it.topic == trace.topic) {
                Some(found) => found.records.extend(trace.records),
                None => self.found.push(trace),
            }
        }
    }
}

/// Returns the keys to delete, and the offset that stays.
async fn read_topic(
    settings: &Settings,
    topic: &str,
    wanted: &RecordQuery<'_>,
) -> Result<(Vec<Vec<u8>>, Option<SharedOffset>), String> {
    let records = offsets::latest_records(settings, topic).await?;
    let values = records.clone().into_values();
    let mut keys = (wanted.select)(&values);

    let is_offset = |(key, value): &(&Vec<u8>, &Vec<u8>)| {
        let parsed: Value = serde_json::from_slice(key).unwrap_or_default();
        let has_partition = wanted.partition.iter().any(|it| parsed.get(1) == Some(it));
        wanted.offset_keys.contains(key) || has_partition && !is_own_text(value)
    };
    let present = Vec::from_iter(values.iter().filter(is_offset).map(|(key, _)| key));
    if present.is_empty() {
        return Ok((keys, None));
    }

    // outboxd replaces Debezium's offset with one that Debezium can still resume from.
    let of_debezium = records.into_foreign_values();
    let is_debeziums = present.iter().any(|key| of_debezium.contains_key(*key));
    let mut latest = present.iter().filter_map(|key| values.get(*key));
    let is_debeziums_latest = latest.any(|value| !is_own_text(value));
    if is_debeziums {
        keys.retain(|key| !present.contains(&key));
    }

    let staying = Vec::from_iter(present.into_iter().filter(|key| !keys.contains(key)));
    let is_trace = |key: &&&Vec<u8>| {
        let mut value = values.get(**key).into_iter();
        value.any(|value| (wanted.is_trace_of_slot)(value))
    };
    let traces = Vec::from_iter(staying.iter().filter(is_trace).map(|key| key.to_vec()));

    let offset = (!staying.is_empty()).then(|| SharedOffset {
        topic: topic.to_owned(),
        is_debeziums,
        is_debeziums_latest,
        trace_of_slot: OwnRecords::open(settings, topic, traces),
    });
    Ok((keys, offset))
}

/// Returns the key of the exactly-once position, if this connector has written the latest one.
pub(in crate::relay) fn own_position(
    guarantee: &Guarantee,
    values: &StoredOffsets,
) -> Option<Vec<u8>> {
    let key = &guarantee.topic.key;
    let value = values.get(key)?;
    (is_exactly_once_position(value) && !guarantee.writer.is_foreign(value)).then(|| key.clone())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn records_in(topic: &str) -> OwnRecords {
        OwnRecords {
            topic: topic.to_owned(),
            records: Vec::new(),
        }
    }

    #[test]
    fn traces_of_a_slot_join_the_other_records_of_their_topic() {
        let trace_in = |topic: &str| SharedOffset {
            topic: topic.to_owned(),
            is_debeziums: false,
            is_debeziums_latest: false,
            trace_of_slot: Some(records_in(topic)),
        };
        let mut search = TopicSearch {
            found: vec![records_in("store")],
            offsets: vec![trace_in("store"), trace_in("former")],
            ..TopicSearch::default()
        };

        search.release_traces_of_slot();
        let topics = Vec::from_iter(search.found.iter().map(|found| found.topic.as_str()));
        assert_eq!(topics, ["store", "former"]);
        assert!(search.offsets.is_empty());
    }
}
