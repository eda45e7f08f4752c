//! Kafka helpers that read, write and administer topics independently of outboxd.

pub mod isolation;
mod record;

use std::collections::HashSet;
use std::time::{Duration, Instant};

use rdkafka::ClientConfig;
use rdkafka::admin::{
    AdminClient, AdminOptions, AlterConfig, NewPartitions, NewTopic, ResourceSpecifier,
    TopicReplication,
};
use rdkafka::client::DefaultClientContext;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::message::{Headers, Message, ToBytes};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use rdkafka::topic_partition_list::{Offset, TopicPartitionList};

pub use self::record::Record;
use super::{POLL_INTERVAL, WAIT_TIMEOUT};

/// Reads a topic from the beginning until `is_done` returns true.
pub fn read_until(
    kafka: &str,
    topic: &str,
    mut is_done: impl FnMut(&[Record]) -> bool,
) -> Vec<Record> {
    let mut reader = TopicReader::open(kafka, topic);
    let deadline = Instant::now() + WAIT_TIMEOUT;
    let mut records = Vec::new();
    while !is_done(&records) {
        assert!(
            Instant::now() < deadline,
            "read {} records of {topic}, then timed out after {WAIT_TIMEOUT:?}",
            records.len()
        );
        records.extend(reader.next(Duration::from_millis(200)));
    }
    records
}

/// Reads all records currently in a topic that has no transactions; see [`isolation`] otherwise.
pub fn read_all(kafka: &str, topic: &str) -> Vec<Record> {
    let mut reader = TopicReader::open(kafka, topic);
    let total = usize::try_from(reader.end_offset_sum()).unwrap();
    let mut records = Vec::with_capacity(total);
    let deadline = Instant::now() + WAIT_TIMEOUT;
    while records.len() < total {
        assert!(
            Instant::now() < deadline,
            "read {} of {total} records of {topic}",
            records.len()
        );
        records.extend(reader.next(Duration::from_millis(200)));
    }
    records
}

/// Returns the IDs that no `id` header contains, in the topics whose names start with `prefix`.
pub fn find_missing_ids(kafka: &str, prefix: &str, mut ids: Vec<String>) -> Vec<String> {
    if ids.is_empty() {
        return ids;
    }
    let mut topics = list(kafka);
    topics.retain(|topic| topic.starts_with(prefix));
    // The usual topic comes first, because the others can be large.
    topics.sort_by_key(|topic| !topic.ends_with(".claim.events"));
    for topic in topics {
        for record in isolation::read_visible(kafka, &topic, isolation::Isolation::ReadUncommitted)
        {
            // A header converter can add quotes or a schema.
            let header = record.header("id").unwrap_or_default();
            ids.retain(|id| !header.contains(id));
        }
        if ids.is_empty() {
            break;
        }
    }
    ids
}

/// Returns the number of records in the topic.
pub fn count(kafka: &str, topic: &str) -> i64 {
    TopicReader::open(kafka, topic).end_offset_sum()
}

/// Returns the number of partitions of the topic.
pub fn partitions(kafka: &str, topic: &str) -> usize {
    TopicReader::open(kafka, topic).partitions.len()
}

/// A consumer that reads all partitions of one topic from the beginning.
pub struct TopicReader {
    pub topic: String,
    consumer: BaseConsumer,
    partitions: Vec<i32>,
    /// The partitions whose end was reached, if the consumer reports that.
    ended: HashSet<i32>,
}

impl TopicReader {
    /// Creates a reader, waiting until the topic exists.
    pub fn open(kafka: &str, topic: &str) -> Self {
        let reader = Self::connect(kafka, topic, &mut ClientConfig::new());
        reader.assign_all();
        reader
    }

    fn connect(kafka: &str, topic: &str, config: &mut ClientConfig) -> Self {
        let consumer: BaseConsumer = config
            .set("bootstrap.servers", kafka)
            .set("group.id", "outboxd-tests")
            .set("enable.auto.commit", "false")
            .set("auto.offset.reset", "earliest")
            .set("allow.auto.create.topics", "false")
            .set("fetch.wait.max.ms", "50")
            .create()
            .expect("create a consumer");
        let deadline = Instant::now() + WAIT_TIMEOUT;
        let partitions = loop {
            let partitions = fetch_partitions(&consumer, topic);
            if !partitions.is_empty() {
                break partitions;
            }
            assert!(
                Instant::now() < deadline,
                "timed out waiting for topic {topic} to exist"
            );
            std::thread::park_timeout(POLL_INTERVAL);
        };
        Self {
            topic: topic.to_owned(),
            consumer,
            partitions,
            ended: HashSet::new(),
        }
    }

    fn assign_all(&self) {
        let assignment = self.beginnings_of(&self.partitions);
        self.consumer.assign(&assignment).expect("assign");
    }

    /// Also reads the partitions that the topic has gained since it was opened.
    pub fn assign_added_partitions(&mut self) {
        let mut added = fetch_partitions(&self.consumer, &self.topic);
        added.retain(|partition| !self.partitions.contains(partition));

        let assignment = self.beginnings_of(&added);
        self.consumer
            .incremental_assign(&assignment)
            .expect("assign");
        self.partitions.extend(added);
    }

    fn beginnings_of(&self, partitions: &[i32]) -> TopicPartitionList {
        let mut assignment = TopicPartitionList::new();
        for partition in partitions {
            assignment
                .add_partition_offset(&self.topic, *partition, Offset::Beginning)
                .unwrap();
        }
        assignment
    }

    /// Returns the sum of the partitions' end offsets.
    pub fn end_offset_sum(&self) -> i64 {
        self.end_offsets().iter().sum()
    }

    /// Returns the partitions' end offsets. Retries while a partition's leader is unknown, as
    /// happens just after a broker outage.
    fn end_offsets(&self) -> Vec<i64> {
        let deadline = Instant::now() + WAIT_TIMEOUT;
        let end_offset = |partition: &i32| loop {
            match self
                .consumer
                .fetch_watermarks(&self.topic, *partition, Duration::from_secs(5))
            {
                Ok((_, end)) => return end,
                Err(error) => assert!(Instant::now() < deadline, "{}: {error}", self.topic),
            }
            std::thread::park_timeout(POLL_INTERVAL);
        };
        self.partitions.iter().map(end_offset).collect()
    }

    /// Returns the next record, or `None` if none arrives within `timeout`.
    pub fn next(&mut self, timeout: Duration) -> Option<Record> {
        let message = match self.consumer.poll(timeout)? {
            Ok(message) => message,
            Err(KafkaError::PartitionEOF(partition)) => {
                self.ended.insert(partition);
                return None;
            }
            // These occur just after a broker outage; the client reconnects automatically.
            Err(KafkaError::MessageConsumption(
                RDKafkaErrorCode::AllBrokersDown | RDKafkaErrorCode::BrokerTransportFailure,
            )) => return None,
            Err(error) => panic!("{}: {error}", self.topic),
        };
        let headers = message.headers().map_or_else(Vec::new, |headers| {
            headers
                .iter()
                .map(|header| (header.key.to_owned(), header.value.map(<[u8]>::to_vec)))
                .collect()
        });
        Some(Record {
            topic: message.topic().to_owned(),
            partition: message.partition(),
            offset: message.offset(),
            key: message.key().map(<[u8]>::to_vec),
            value: message.payload().map(<[u8]>::to_vec),
            headers,
            timestamp: message.timestamp().to_millis(),
        })
    }
}

fn fetch_partitions(consumer: &BaseConsumer, topic: &str) -> Vec<i32> {
    let metadata = consumer.fetch_metadata(Some(topic), WAIT_TIMEOUT);
    let metadata = metadata.expect("fetch metadata");
    let partitions = metadata.topics()[0].partitions();
    partitions.iter().map(|partition| partition.id()).collect()
}

fn admin(kafka: &str) -> AdminClient<DefaultClientContext> {
    ClientConfig::new()
        .set("bootstrap.servers", kafka)
        .create()
        .expect("create an admin client")
}

/// Creates a topic with the given number of partitions.
pub async fn create(kafka: &str, topic: &str, partitions: i32) {
    create_replicated(kafka, topic, partitions, 1).await;
}

/// Creates a topic with the given number of partitions and replication factor.
pub async fn create_replicated(kafka: &str, topic: &str, partitions: i32, replication_factor: i32) {
    let replication = TopicReplication::Fixed(replication_factor);
    create_topic(kafka, NewTopic::new(topic, partitions, replication)).await;
}

/// Adds partitions to a topic, so that it has this many.
pub async fn set_partitions(kafka: &str, topic: &str, count: i32) {
    let partitions = NewPartitions::new(topic, usize::try_from(count).unwrap());
    let results = admin(kafka)
        .create_partitions(&[partitions], &AdminOptions::new())
        .await;
    for result in results.expect("admin request should succeed") {
        result.expect("add partitions");
    }
}

/// Deletes a topic, and creates it with this many partitions.
pub async fn recreate(kafka: &str, topic: &str, partitions: i32) {
    delete(kafka, topic).await;
    create(kafka, topic, partitions).await;
}

/// Writes a record with an idempotent producer. A broker that has just started briefly cannot
/// assign producer IDs.
pub fn write(kafka: &str, topic: &str, value: &str) {
    write_record(kafka, BaseRecord::<(), str>::to(topic).payload(value));
}

/// Writes a record in a transaction that outlasts any test, unless the producer ends it.
pub fn open_transaction(kafka: &str, topic: &str, key: &str) -> BaseProducer {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", kafka);
    config.set("transactional.id", topic);
    config.set("transaction.timeout.ms", "900000");
    let producer: BaseProducer = config.create().expect("create a producer");
    producer.init_transactions(WAIT_TIMEOUT).unwrap();

    producer.begin_transaction().unwrap();
    producer
        .send(BaseRecord::to(topic).key(key).payload("{}"))
        .unwrap();
    producer.flush(WAIT_TIMEOUT).unwrap();
    producer
}

/// Like [`write()`], but writes the given record.
pub fn write_record<K: ToBytes + ?Sized>(kafka: &str, record: BaseRecord<'_, K, str>) {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", kafka);
    config.set("enable.idempotence", "true");
    let producer: BaseProducer = config.create().expect("create a producer");
    let sent = producer.send(record).map_err(|(error, _)| error);
    sent.expect("enqueue the record");
    producer.flush(WAIT_TIMEOUT).expect("flush the producer");
}

/// Creates a single-partition topic with the given `max.message.bytes`.
pub async fn create_with_max_message_bytes(kafka: &str, topic: &str, max_message_bytes: &str) {
    create_with_config(kafka, topic, 1, &[("max.message.bytes", max_message_bytes)]).await;
}

/// Creates a single-partition topic with the given replication factor and settings.
pub async fn create_with_config(
    kafka: &str,
    topic: &str,
    replication_factor: i32,
    settings: &[(&str, &str)],
) {
    let mut topic = NewTopic::new(topic, 1, TopicReplication::Fixed(replication_factor));
    for (name, value) in settings {
        topic = topic.set(name, value);
    }
    create_topic(kafka, topic).await;
}

/// Changes a topic setting and waits until the broker reports it, which happens some time after the
/// controller accepts it.
pub async fn set_config(kafka: &str, topic: &str, name: &str, value: &str) {
    set_configs(kafka, topic, &[(name, value)]).await;
}

/// Like [`set_config`], for several settings. All others return to their defaults.
pub async fn set_configs(kafka: &str, topic: &str, settings: &[(&str, &str)]) {
    let admin = admin(kafka);
    let specifier = ResourceSpecifier::Topic(topic);
    let mut change = AlterConfig::new(specifier);
    for (name, value) in settings {
        change = change.set(name, value);
    }
    let results = admin
        .alter_configs(&[change], &AdminOptions::new())
        .await
        .expect("admin request should succeed");
    for result in results {
        result.expect("alter the topic");
    }
    // Avoid an async closure here, because the future must be `Send` for every lifetime.
    let deadline = Instant::now() + WAIT_TIMEOUT;
    loop {
        let described = admin.describe_configs([&specifier], &AdminOptions::new());
        let described = described
            .await
            .expect("admin request should succeed")
            .remove(0);
        let resource = described.expect("describe the topic");
        let current = |name| resource.get(name).and_then(|entry| entry.value.as_deref());
        if settings
            .iter()
            .all(|&(name, value)| current(name) == Some(value))
        {
            break;
        }
        assert!(
            Instant::now() < deadline,
            "{settings:?} did not take effect"
        );
        super::sleep_poll_interval().await;
    }
}

pub(super) async fn create_topic(kafka: &str, topic: NewTopic<'_>) {
    let results = admin(kafka)
        .create_topics(&[topic], &AdminOptions::new())
        .await
        .expect("admin request should succeed");
    for result in results {
        result.expect("create the topic");
    }
}

/// Removes all records of the first partition, as retention does.
pub async fn delete_all_records(kafka: &str, topic: &str) {
    let mut ends = rdkafka::TopicPartitionList::new();
    ends.add_partition_offset(topic, 0, rdkafka::Offset::End)
        .expect("add the partition");
    let admin = admin(kafka);
    admin
        .delete_records(&ends, &AdminOptions::new())
        .await
        .expect("admin request should succeed");
}

pub async fn delete(kafka: &str, topic: &str) {
    let results = admin(kafka)
        .delete_topics(&[topic], &AdminOptions::new())
        .await
        .expect("admin request should succeed");
    for result in results {
        result.expect("delete the topic");
    }
}

/// Deletes the topics whose names start with `prefix`.
pub async fn delete_with_prefix(kafka: &str, prefix: &str) {
    let admin = admin(kafka);
    let metadata = admin.inner().fetch_metadata(None, WAIT_TIMEOUT);
    let metadata = metadata.expect("fetch metadata");
    let names = metadata.topics().iter().map(|topic| topic.name());
    let names: Vec<&str> = names.filter(|name| name.starts_with(prefix)).collect();
    if !names.is_empty() {
        let options = AdminOptions::new();
        let deleted = admin.delete_topics(&names, &options).await;
        deleted.expect("admin request should succeed");
    }
}

/// Returns whether the topic exists, without triggering automatic creation.
pub fn exists(kafka: &str, topic: &str) -> bool {
    list(kafka).iter().any(|name| name == topic)
}

/// Returns the names of all topics.
pub fn list(kafka: &str) -> Vec<String> {
    let consumer: BaseConsumer = ClientConfig::new()
        .set("bootstrap.servers", kafka)
        .create()
        .expect("create a consumer");
    let metadata = consumer
        .fetch_metadata(None, WAIT_TIMEOUT)
        .expect("fetch metadata");
    let names = metadata
        .topics()
        .iter()
        .map(|topic| topic.name().to_owned());
    names.collect()
}
