//! Tests of reading several topics together, and of sharing a client, on librdkafka's mock cluster.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use rdkafka::mocking::MockCluster;
use rdkafka::producer::{BaseProducer, BaseRecord, DefaultProducerContext, Producer};
use rdkafka::types::{RDKafkaApiKey, RDKafkaRespErr};

use super::error::ReadError;
use super::fetch::fetch;
use super::group::{GroupEvidence, GroupQuery};
use super::lookup::Operation;
use super::{Isolation, latest_value, shared};
use crate::sink::kafka::access::KafkaClientSettings;
use crate::sink::kafka::admin::{AdminConnection, FetchMode};
use crate::sink::{ConsumedRecord, KafkaOptions, RecordRange, TimeWindow};

pub(super) const TEST_TIMEOUT: Duration = Duration::from_secs(60);

/// Starts a cluster with these topics and numbers of records. Each value is its record's offset.
pub(super) fn cluster_with(
    topics: &[(&str, i64)],
) -> (
    MockCluster<'static, DefaultProducerContext>,
    KafkaClientSettings,
) {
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
    for &(topic, count) in topics {
        cluster.create_topic(topic, 1, 1).unwrap();
        for offset in 0..count {
            let value = offset.to_string();
            let record = BaseRecord::to(topic).key("key").payload(&value);
            producer.send(record).unwrap();
        }
    }
    producer.flush(TEST_TIMEOUT).unwrap();
    (cluster, settings)
}

#[test]
fn topics_with_same_partition_numbers_are_read_completely() {
    let topics = [("a", 1), ("b", 3), ("c", 50)];
    let (_cluster, settings) = cluster_with(&topics);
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

fn whole(topic: &str) -> BTreeMap<String, RecordRange> {
    BTreeMap::from([(topic.to_owned(), RecordRange::Time(TimeWindow::default()))])
}

async fn assert_latest(settings: &KafkaClientSettings, expected: &str) {
    let stored = latest_value(
        settings.clone(),
        "a",
        b"key",
        Isolation::Committed,
        TEST_TIMEOUT,
    );
    assert_eq!(stored.await.unwrap().unwrap().value, Some(expected.into()));
}

#[test]
fn interrupted_read_leaves_no_records_behind_and_can_be_continued() {
    let (_cluster, settings) = cluster_with(&[("a", 50)]);
    let connection = AdminConnection::open(&settings).unwrap();
    let operation = Operation {
        connection: &connection,
        timeout: TEST_TIMEOUT,
        transaction_timeout: TEST_TIMEOUT,
        is_cancelled: &AtomicBool::new(false),
    };

    let mut reads = [(); 2].map(|()| operation.plan(&whole("a")).unwrap());
    for (read, expected) in [(0, 0..10), (1, 0..30), (0, 10..50)] {
        let mut offsets = Vec::new();
        let mut visit = |record: &ConsumedRecord<'_>| {
            offsets.push(record.offset());
            if record.offset() + 1 == expected.end {
                return ControlFlow::Break(());
            }
            ControlFlow::Continue(())
        };
        fetch(&operation, &mut reads[read], &mut visit).unwrap();
        assert_eq!(offsets, Vec::from_iter(expected));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn long_read_does_not_hold_up_a_lookup() {
    let (_cluster, settings) = cluster_with(&[("a", 3)]);
    let (started, mut has_started) = tokio::sync::mpsc::channel(1);
    let (release, released) = std::sync::mpsc::channel();
    let long_read = shared::run(
        settings.clone(),
        FetchMode::default(),
        TEST_TIMEOUT,
        move |operation| {
            fetch(operation, &mut operation.plan(&whole("a"))?, &mut |_| {
                started.try_send(()).unwrap();
                released.recv_timeout(TEST_TIMEOUT).unwrap();
                ControlFlow::Break(())
            })
        },
    );
    let long_read = tokio::spawn(long_read);

    has_started.recv().await.unwrap();
    assert_latest(&settings, "2").await;
    release.send(()).unwrap();
    long_read.await.unwrap().unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn failure_of_a_reused_client_does_not_reach_the_caller() {
    let (cluster, settings) = cluster_with(&[("a", 3)]);
    let connect = shared::run(
        settings.clone(),
        FetchMode::default(),
        TEST_TIMEOUT,
        |operation| operation.plan(&whole("a")),
    );
    connect.await.unwrap();

    let error = RDKafkaRespErr::RD_KAFKA_RESP_ERR_INVALID_MSG;
    cluster.request_errors(RDKafkaApiKey::Fetch, &[error]);
    assert_latest(&settings, "2").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn coordinator_is_waited_for_if_no_broker_describes_the_group() {
    let (cluster, settings) = cluster_with(&[("a", 1)]);
    let error = RDKafkaRespErr::RD_KAFKA_RESP_ERR_NOT_COORDINATOR;
    cluster.request_errors(RDKafkaApiKey::OffsetFetch, &[error]);

    let query = GroupQuery {
        settings: settings.clone(),
        group: "connect".to_owned(),
        topic: "a".to_owned(),
        timeout: TEST_TIMEOUT,
    };
    let outcome = shared::run(
        settings,
        FetchMode::default(),
        TEST_TIMEOUT,
        move |operation| query.describe(operation, TEST_TIMEOUT),
    );
    assert_eq!(outcome.await.unwrap(), GroupEvidence::Listable);
}
