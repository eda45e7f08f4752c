//! Tests of reading several topics together, on librdkafka's mock cluster.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use rdkafka::mocking::MockCluster;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};

use super::error::ReadError;
use super::fetch::fetch;
use super::lookup::Operation;
use crate::sink::kafka::access::KafkaClientSettings;
use crate::sink::kafka::admin::AdminConnection;
use crate::sink::{ConsumedRecord, KafkaOptions, RecordRange, TimeWindow};

const TEST_TIMEOUT: Duration = Duration::from_secs(60);

#[test]
fn topics_with_same_partition_numbers_are_read_completely() {
    let cluster = MockCluster::new(1).unwrap();
    let settings = KafkaClientSettings::load(&KafkaOptions {
        bootstrap_servers: cluster.bootstrap_servers(),
        properties: Default::default(),
        creation: None,
        tokens: None,
        placement: None,
        renewal: None,
    });
    let producer: BaseProducer = settings.config.create().unwrap();
    let topics = [("a", 1), ("b", 3), ("c", 50)];
    for (topic, count) in topics {
        cluster.create_topic(topic, 1, 1).unwrap();
        for _ in 0..count {
            let record = BaseRecord::<(), str>::to(topic).payload("value");
            producer.send(record).unwrap();
        }
    }
    producer.flush(TEST_TIMEOUT).unwrap();
    let connection = AdminConnection::open(&settings).unwrap();
    let operation = Operation {
        connection: &connection,
        transaction_timeout: TEST_TIMEOUT,
        timeout: TEST_TIMEOUT,
        is_cancelled: &AtomicBool::new(false),
    };
    let spans =
        topics.map(|(topic, _)| (topic.to_owned(), RecordRange::Time(TimeWindow::default())));
    let spans = BTreeMap::from(spans);
    // Ranges that extend past the last record end like those whose last offsets are empty.
    for empty_offsets in [0, 2, 0] {
        let mut cursors = operation.plan(&spans).unwrap();
        for cursor in &mut cursors {
            cursor.unread.end += empty_offsets;
        }
        let mut offsets = BTreeMap::<String, Vec<i64>>::new();
        let mut visit = |record: &ConsumedRecord<'_>| {
            let topic = offsets.entry(record.topic().to_owned());
            topic.or_default().push(record.offset());
            ControlFlow::Continue(())
        };
        fetch(&operation, &mut cursors, &mut visit).unwrap();
        let expected = topics.map(|(topic, count)| (topic.to_owned(), (0..count).collect()));
        assert_eq!(offsets, BTreeMap::from(expected));
        for cursor in cursors {
            assert_eq!(cursor.state.has_holes, empty_offsets > 0, "{cursor:?}");
        }
    }

    let mut cursors = operation.plan(&spans).unwrap();
    let cancelled = Operation {
        is_cancelled: &AtomicBool::new(true),
        ..operation
    };
    let result = fetch(&cancelled, &mut cursors, &mut |_| ControlFlow::Continue(()));
    assert!(matches!(result, Err(ReadError::Cancelled)), "{result:?}");
}
