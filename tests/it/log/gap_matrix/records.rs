//! The topic of a case, and every record that outboxd has written to it.

use std::time::{Duration, Instant};

use rdkafka::ClientConfig;
use rdkafka::message::{Header, OwnedHeaders};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};

use super::case::{Case, Ids, Topic};
use super::outbox::Events;
use crate::support::WAIT_TIMEOUT;
use crate::support::database::TestDatabase;
use crate::support::topic::{self, TopicReader};

const CONNECTOR_HEADER: &str = "__debezium.context.connectorLogicalName";
/// A header that outboxd ignores, by which the test recognises the second connector's records.
const FOREIGN_HEADER: &str = "foreign";

pub(super) struct Records {
    kafka: String,
    topic: String,
    reader: TopicReader,
    next_offset: i64,
    /// The ids of outboxd's records in order, including those that have since expired.
    ids: Vec<String>,
}

impl Records {
    /// Creates the topic, with a single partition.
    pub(super) async fn create(database: &TestDatabase, case: Case) -> Self {
        let kafka = database.services.kafka.clone();
        let topic = format!("{}.claim.events", database.name);
        let policy = match case.topic {
            Topic::Compacted | Topic::Overwritten => "compact",
            _ => "delete",
        };
        // Only a size limit can remove records that are as young as these.
        let size_limit = match case.topic {
            Topic::Expired => "1073741824",
            _ => "-1",
        };
        let config = [("cleanup.policy", policy), ("retention.bytes", size_limit)];
        topic::create_with_config(&kafka, &topic, 1, &config).await;
        Self {
            reader: TopicReader::open(&kafka, &topic),
            kafka,
            topic,
            next_offset: 0,
            ids: Vec::new(),
        }
    }

    /// Reads to the end of the topic, and returns the ids of all of outboxd's records.
    pub(super) fn read_ids(&mut self) -> Vec<String> {
        let end = self.reader.end_offset_sum();
        let deadline = Instant::now() + WAIT_TIMEOUT;
        while self.next_offset < end {
            assert!(Instant::now() < deadline, "timed out reading the topic");
            if let Some(record) = self.reader.next(Duration::from_millis(200)) {
                self.next_offset = record.offset + 1;
                if record.header(FOREIGN_HEADER).is_none() {
                    self.ids.push(record.id());
                }
            }
        }
        self.ids.clone()
    }

    /// Removes the current records, as retention does.
    pub(super) async fn expire(&mut self) {
        self.read_ids();
        topic::delete_all_records(&self.kafka, &self.topic).await;
    }

    /// Writes the second connector's records, if the topic is shared. They have the same ids unless
    /// those are UUIDs. If they name their connector, they also have the same keys and values.
    pub(super) fn write_foreign(&mut self, case: Case, events: &Events) {
        let is_named = match case.topic {
            Topic::SharedNamed => true,
            Topic::SharedUnnamed => false,
            _ => return,
        };
        let mut config = ClientConfig::new();
        config.set("bootstrap.servers", &self.kafka);
        let producer: BaseProducer = config.create().expect("create a producer");
        for event in events.all() {
            let id = match case.ids {
                Ids::Uuid => uuid::Uuid::new_v4().to_string(),
                Ids::Serial | Ids::Text => event.id.clone(),
            };
            let connector = is_named.then_some((CONNECTOR_HEADER, "second"));
            let headers = [("id", id.as_str()), (FOREIGN_HEADER, "")];
            let headers = headers.into_iter().chain(connector);
            let headers = headers.fold(OwnedHeaders::new(), |headers, (key, value)| {
                let value = Some(value);
                headers.insert(Header { key, value })
            });
            let payload = if is_named {
                event.payload.as_str()
            } else {
                "{}"
            };
            let record = BaseRecord::to(&self.topic).key(&event.key).payload(payload);
            let sent = producer.send(record.headers(headers));
            sent.map_err(|(error, _)| error).expect("enqueue a record");
        }
        producer.flush(WAIT_TIMEOUT).expect("flush the producer");
    }
}
