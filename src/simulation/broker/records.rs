//! The topics as cleanup reads them, with records that resemble those of undelivered events.
//!
//! Every record is old enough, and each read returns all of them.

use std::collections::BTreeMap;
use std::time::Duration;

use async_trait::async_trait;

use super::{Broker, BrokerAccess};
use crate::config::OffsetStore;
use crate::simulation::oracle::Row;
use crate::simulation::world::World;
use crate::sink::{
    BrokerError, ConsumedRecord, ReadLimits, RecordRange, RecordSource, RecordStore, StoredRecord,
    TopicReader, TopicState, Visitor,
};

const SENDER_HEADER: &str = "__debezium.context.connectorLogicalName";
const DEAD_LETTER_HEADER: &str = "__outboxd.error.event.id";

struct TopicRecord {
    topic: String,
    key: Vec<u8>,
    value: Vec<u8>,
    headers: Vec<(&'static str, String)>,
}

impl TopicRecord {
    fn of_row(row: &Row) -> Self {
        Self {
            topic: row.route.clone(),
            key: row.key.clone().into_bytes(),
            value: row.payload.clone().into_bytes(),
            headers: vec![("id", row.id.clone())],
        }
    }

    fn with_header(mut self, name: &'static str, value: &str) -> Self {
        self.headers.push((name, value.to_owned()));
        self
    }
}

/// Returns records that have the row's ID, but do not prove its delivery.
fn lookalikes(row: &Row, world: &World) -> Vec<TopicRecord> {
    let record = || TopicRecord::of_row(row);
    let mut records = vec![
        TopicRecord {
            value: "another payload".into(),
            ..record()
        },
        TopicRecord {
            key: "another key".into(),
            ..record()
        },
        record().with_header(DEAD_LETTER_HEADER, &row.id),
    ];
    // No other event has the same UUID.
    if !world.options.has_uuids {
        records.push(record().with_header(SENDER_HEADER, "another connector"));
    }
    records
}

fn read_all(broker: &mut Broker, world: &World) -> Vec<TopicRecord> {
    let oracle = world.oracle();
    let mut records = Vec::new();
    for number in 0..oracle.event_count() {
        let is_stored = broker
            .stored
            .iter()
            .any(|(event, record)| *event == number && !record.is_dead_letter);
        if is_stored {
            records.push(TopicRecord::of_row(oracle.row(number)));
        } else {
            records.extend(lookalikes(oracle.row(number), world));
        }
    }
    records
}

fn read_offsets(broker: &mut Broker, world: &World) -> Option<Vec<TopicRecord>> {
    let values = broker
        .offset_record
        .iter()
        .filter(|_| !broker.hides_offsets)
        .flat_map(|records| records.searchable());
    let records = values.map(|(key, value)| TopicRecord {
        topic: OffsetStore::DEFAULT_TOPIC.to_owned(),
        key,
        value,
        headers: Vec::new(),
    });
    broker.serves_offsets(world).then(|| records.collect())
}

#[async_trait]
impl RecordStore for BrokerAccess {
    async fn open_reader(
        &self,
        _: Duration,
        limits: Option<ReadLimits>,
    ) -> Result<TopicReader, BrokerError> {
        Ok(TopicReader::new(self.clone(), limits))
    }

    async fn partition_counts(&self, _: Duration) -> Result<BTreeMap<String, usize>, BrokerError> {
        // Only the search for other offsets topics asks, and there are none.
        Ok(BTreeMap::new())
    }
}

#[async_trait]
impl RecordSource for BrokerAccess {
    async fn read(
        &self,
        spans: Vec<(String, RecordRange)>,
        mut visit: Visitor,
    ) -> Result<BTreeMap<String, TopicState>, BrokerError> {
        let records = if spans
            .iter()
            .any(|(topic, _)| topic == OffsetStore::DEFAULT_TOPIC)
        {
            self.exchange(read_offsets).await.flatten()
        } else {
            self.exchange(read_all).await
        };
        let records = records.ok_or_else(|| BrokerError::refusal("no response"))?;

        let topics = spans
            .into_iter()
            .map(|(topic, _)| (topic, TopicState::default()));
        let topics = BTreeMap::from_iter(topics);
        let _ = records
            .iter()
            .filter(|record| topics.contains_key(&record.topic))
            .try_for_each(|record| visit(&ConsumedRecord(record)));
        Ok(topics)
    }
}

impl StoredRecord for TopicRecord {
    fn topic(&self) -> &str {
        &self.topic
    }

    fn partition(&self) -> i32 {
        0
    }

    fn offset(&self) -> i64 {
        0
    }

    fn timestamp(&self) -> Option<i64> {
        None
    }

    fn key(&self) -> Option<&[u8]> {
        Some(&self.key)
    }

    fn value(&self) -> Option<&[u8]> {
        Some(&self.value)
    }

    fn header_at(&self, index: usize) -> Option<(&str, Option<&[u8]>)> {
        let (name, value) = self.headers.get(index)?;
        Some((name, Some(value.as_bytes())))
    }
}
