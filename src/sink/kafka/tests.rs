//! Tests that use librdkafka's mock cluster to inject error codes and fatal producer errors.

use std::sync::Arc;
use std::time::Duration;

use rdkafka::ClientConfig;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::message::{Headers, Message, OwnedMessage};
use rdkafka::mocking::MockCluster;
use rdkafka::producer::{BaseRecord, DefaultProducerContext};
use rdkafka::topic_partition_list::{Offset, TopicPartitionList};
use rdkafka::types::{RDKafkaApiKey, RDKafkaRespErr};

use super::client::{KafkaClient, RecordClient};
use super::transactions::KafkaTransactions;
use super::*;
use crate::model::{ErrorClass, Header, Record, Sequence};
use crate::sink::{
    DeliveryFailure, DeliveryReport, PositionTopic, Reports, RetryDelay, SinkDriver, SinkError,
    SinkProducer, TransactionControl, TransactionOptions,
};

const TEST_TIMEOUT: Duration = Duration::from_secs(60);

const RECORD: Record<'static> = Record {
    topic: "t",
    key: Some(b"k"),
    ..Record::EMPTY
};

struct Fixture {
    cluster: MockCluster<'static, DefaultProducerContext>,
    options: KafkaOptions,
    reports: Arc<Reports>,
    sink: OrderedProducer<Librdkafka>,
    reported: Vec<DeliveryReport>,
}

impl Fixture {
    /// Starts a single-broker cluster with topic `t` and runs `prepare` before the producer starts.
    fn new(prepare: impl FnOnce(&MockCluster<'static, DefaultProducerContext>)) -> Self {
        Self::with_properties(&[], prepare)
    }

    fn with_properties(
        properties: &[(&str, &str)],
        prepare: impl FnOnce(&MockCluster<'static, DefaultProducerContext>),
    ) -> Self {
        let cluster = MockCluster::new(1).unwrap();
        cluster.create_topic("t", 1, 1).unwrap();
        prepare(&cluster);
        let reports = Arc::new(Reports::default());
        let options = KafkaOptions {
            bootstrap_servers: cluster.bootstrap_servers(),
            properties: properties
                .iter()
                .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
                .collect(),
            creation: None,
            tokens: None,
            placement: None,
            renewal: None,
        };
        let sink = OrderedProducer::open(&options, None, Arc::clone(&reports)).unwrap();
        Self {
            cluster,
            options,
            reports,
            sink,
            reported: Vec::new(),
        }
    }

    fn enqueue(&mut self, sequence: u64) -> Result<(), SinkError> {
        self.enqueue_value(sequence, b"v")
    }

    fn enqueue_value(&mut self, sequence: u64, value: &[u8]) -> Result<(), SinkError> {
        let value = Some(value);
        self.sink
            .enqueue(Sequence(sequence), &Record { value, ..RECORD })
    }

    async fn wait_for_failure(&mut self) -> DeliveryFailure {
        let wait = async {
            loop {
                if let Some(failure) = self.sink.terminal_failure() {
                    return failure;
                }
                self.collect_reports().await;
            }
        };
        tokio::time::timeout(TEST_TIMEOUT, wait)
            .await
            .expect("the producer should fail")
    }

    /// Waits for `count` delivery reports.
    async fn reported(&mut self, count: usize) {
        let wait = async {
            while self.reported.len() < count {
                self.collect_reports().await;
            }
        };
        tokio::time::timeout(TEST_TIMEOUT, wait)
            .await
            .expect("delivery reports should arrive");
    }

    /// Returns the records in a partition.
    fn read(&self, topic: &str, partition: i32) -> Vec<OwnedMessage> {
        let consumer: BaseConsumer = ClientConfig::new()
            .set("bootstrap.servers", self.cluster.bootstrap_servers())
            .set("group.id", "reader")
            .create()
            .unwrap();
        let mut assignment = TopicPartitionList::new();
        assignment
            .add_partition_offset(topic, partition, Offset::Beginning)
            .unwrap();
        consumer.assign(&assignment).unwrap();

        let (_, end) = consumer
            .fetch_watermarks(topic, partition, TEST_TIMEOUT)
            .unwrap();
        let next = |_| {
            consumer
                .poll(TEST_TIMEOUT)
                .expect("a record")
                .unwrap()
                .detach()
        };
        (0..end).map(next).collect()
    }

    /// Commits the open transaction, and returns whether that is reported as a success.
    async fn commit(&mut self, transactions: &mut KafkaTransactions) -> bool {
        transactions.start_commit();
        while !self.reports.is_finished() {
            if transactions.poll_commit() {
                return true;
            }
            self.collect_reports().await;
        }
        transactions.poll_commit()
    }

    async fn collect_reports(&mut self) {
        tokio::time::sleep(Duration::from_millis(1)).await;
        self.sink.poll();
        let mut batch = Vec::new();
        self.reports.take(&mut batch);
        self.reported.append(&mut batch);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn fatal_error_is_detected_with_no_records_in_flight() {
    let mut fixture = Fixture::new(|cluster| {
        cluster.request_errors(
            RDKafkaApiKey::InitProducerId,
            &[RDKafkaRespErr::RD_KAFKA_RESP_ERR_CLUSTER_AUTHORIZATION_FAILED; 8],
        );
    });
    let failure = fixture.wait_for_failure().await;
    assert_eq!(failure.class(), ErrorClass::Rewind);
    assert_eq!(failure.pause(), RetryDelay::Long);
    assert!(failure.to_string().contains("IdempotentWrite"), "{failure}");
    assert!(matches!(fixture.enqueue(1), Err(SinkError::Full)));
}

#[tokio::test(flavor = "multi_thread")]
async fn rejected_record_is_reported_as_the_root_cause() {
    let mut fixture = Fixture::new(|cluster| {
        cluster.request_errors(
            RDKafkaApiKey::Produce,
            &[
                RDKafkaRespErr::RD_KAFKA_RESP_ERR_NO_ERROR,
                RDKafkaRespErr::RD_KAFKA_RESP_ERR_INVALID_TIMESTAMP,
            ],
        );
    });
    for sequence in 0..=3 {
        fixture.enqueue(sequence).unwrap();
    }
    // The rejection is also a fatal client error, which the error callback reports as well.
    let failure = fixture.wait_for_failure().await;
    assert_eq!(failure.class(), ErrorClass::Poison, "{failure}");
}

#[tokio::test(flavor = "multi_thread")]
async fn large_record_does_not_overtake_gathered_ones() {
    let mut fixture = Fixture::new(|_| {});
    fixture.enqueue(0).unwrap();
    fixture.reported(1).await;
    fixture.sink.gather();
    fixture.enqueue(1).unwrap();
    fixture.enqueue_value(2, &[0; 100_000]).unwrap();
    fixture.enqueue(3).unwrap();
    fixture.reported(3).await;
    assert_eq!(fixture.reported.len(), 3, "the last record is kept");
    fixture.sink.send_gathered();
    fixture.reported(4).await;
    let reports = fixture.reported.iter();
    let delivered = reports
        .filter(|it| it.outcome.is_ok())
        .map(|it| it.sequence.0);
    assert_eq!(Vec::from_iter(delivered), [0, 1, 2, 3]);
}

#[tokio::test(flavor = "multi_thread")]
async fn gathered_records_are_not_sent_after_a_failure() {
    let mut fixture = Fixture::new(|_| {});
    fixture.sink.gather();
    fixture.enqueue(0).unwrap();
    let failure = DeliveryFailure::from_deleted_topic("t");
    fixture.reports.fail_producer(failure);
    fixture.sink.send_gathered();
    assert!(matches!(fixture.enqueue(1), Err(SinkError::Full)));

    // A purge would report any record that the client has.
    fixture.sink.client().purge();
    fixture.sink.poll();
    assert_eq!(fixture.reports.pending_count(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn queued_record_that_the_client_refuses_is_reported_as_failed() {
    let mut fixture = Fixture::new(|_| {});
    let misplaced = Record {
        partition: Some(5),
        ..RECORD
    };

    fixture.enqueue(0).unwrap();
    fixture.sink.enqueue(Sequence(1), &misplaced).unwrap();
    fixture.reported(2).await;

    let failed = fixture
        .reported
        .iter()
        .find(|report| report.outcome.is_err());
    assert_eq!(failed.map(|report| report.sequence), Some(Sequence(1)));
}

#[tokio::test(flavor = "multi_thread")]
async fn dropped_producer_gives_up_its_records_although_the_client_lives_on() {
    let mut fixture = Fixture::new(|cluster| cluster.broker_down(1).unwrap());
    fixture.enqueue(0).unwrap();
    let client = Arc::clone(&fixture.sink.client().producer);

    drop(fixture.sink);

    rdkafka::producer::Producer::flush(&*client, Duration::from_secs(10)).unwrap();
    assert!(fixture.reports.is_finished());
}

/// The second record of each partition is queued while the first is in flight.
#[tokio::test(flavor = "multi_thread")]
async fn record_keeps_its_parts_and_its_own_partition_overrides_the_fixed_one() {
    let mut fixture = Fixture::new(|cluster| cluster.create_topic("wide", 9, 1).unwrap());
    fixture.options.placement = Some(FixedPartition::Partition(1));
    let reports = Arc::clone(&fixture.reports);
    fixture.sink = OrderedProducer::open(&fixture.options, None, reports).unwrap();

    for (sequence, partition) in (0..).zip([None, None, Some(2), Some(2)]) {
        let record = Record {
            topic: "wide",
            partition,
            timestamp: Some(5),
            key: Some(b"key"),
            value: None,
            headers: &[Header {
                name: "id",
                value: Some(b"7"),
            }],
            ..Record::EMPTY
        };
        fixture.sink.enqueue(Sequence(sequence), &record).unwrap();
    }
    fixture.reported(4).await;

    for partition in [1, 2] {
        let stored = fixture.read("wide", partition);
        assert_eq!(stored.len(), 2);
        for record in stored {
            let header = record.headers().unwrap().get(0);
            assert_eq!((header.key, header.value), ("id", Some(&b"7"[..])));
            assert_eq!((record.key(), record.payload()), (Some(&b"key"[..]), None));
            assert_eq!(record.timestamp().to_millis(), Some(5));
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn first_record_without_a_key_reveals_the_partitions_to_the_next_ones() {
    let mut fixture = Fixture::new(|cluster| cluster.create_topic("wide", 9, 1).unwrap());
    let record = Record {
        topic: "wide",
        ..Record::EMPTY
    };
    fixture.sink.enqueue(Sequence(0), &record).unwrap();
    fixture.reported(1).await;

    let partitions = &fixture.sink.client().context().partitions;
    let route = partitions.admit("wide", None, None).unwrap();
    assert!(route.partition.is_some());
}

#[tokio::test(flavor = "multi_thread")]
async fn commit_succeeds_only_once_the_coordinator_has_confirmed_it() {
    use RDKafkaRespErr::*;
    let mut fixture = Fixture::new(|_| {});
    let options = TransactionOptions::new("relay".to_owned());
    let reports = Arc::clone(&fixture.reports);
    let (sink, mut transactions) =
        KafkaTransactions::open(&fixture.options, &options, reports).unwrap();
    fixture.sink = sink;
    transactions.fence().await.unwrap();

    // The first commit outlasts one blocking call.
    for (sequence, errors, expected) in [
        (
            0,
            &[RD_KAFKA_RESP_ERR_COORDINATOR_LOAD_IN_PROGRESS; 3][..],
            true,
        ),
        (1, &[RD_KAFKA_RESP_ERR_INVALID_PRODUCER_EPOCH], false),
    ] {
        fixture.enqueue(sequence).unwrap();
        fixture.reported(sequence as usize + 1).await;
        fixture
            .cluster
            .request_errors(RDKafkaApiKey::EndTxn, errors);

        let commit = tokio::time::timeout(TEST_TIMEOUT, fixture.commit(&mut transactions));
        assert_eq!(commit.await, Ok(expected));
        assert_eq!(fixture.reports.is_finished(), !expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn position_is_the_latest_value_of_its_key_and_an_error_is_not_its_absence() {
    const DENIED: RDKafkaRespErr = RDKafkaRespErr::RD_KAFKA_RESP_ERR_TOPIC_AUTHORIZATION_FAILED;
    let fixture = Fixture::new(|_| {});
    let [own, other] = ["own", "other"].map(|key| {
        let topic = PositionTopic {
            name: "t".to_owned(),
            key: key.into(),
        };
        fixture.options.offset_topic(topic).unwrap()
    });

    for value in ["old", "new"] {
        own.write(value.into()).await.unwrap();

        // The second of these reads reuses the consumer.
        let stored = own.read_uncommitted().await.unwrap().unwrap();
        assert_eq!(stored.value, Some(value.into()));
    }
    // These fill the first range that is searched.
    for _ in 0..20 {
        other.write("foreign".into()).await.unwrap();
    }
    let stored = own.read().await.unwrap().unwrap();
    assert_eq!(stored.value, Some("new".into()));

    fixture
        .cluster
        .request_errors(RDKafkaApiKey::Produce, &[DENIED]);
    assert!(own.write("refused".into()).await.is_err());
    fixture.cluster.topic_error("t", DENIED).unwrap();
    assert!(own.read().await.is_err());
    assert!(own.read_uncommitted().await.is_err());
}

#[tokio::test(flavor = "multi_thread")]
async fn throttled_producer_backs_off() {
    let mut fixture = Fixture::new(|cluster| {
        cluster.request_errors(
            RDKafkaApiKey::Produce,
            &[RDKafkaRespErr::RD_KAFKA_RESP_ERR_POLICY_VIOLATION],
        );
    });
    fixture.enqueue(1).unwrap();
    let failure = fixture.wait_for_failure().await;
    assert_eq!(
        (failure.class(), failure.pause()),
        (ErrorClass::Rewind, RetryDelay::Long)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn out_of_order_sequence_replaces_the_producer() {
    let mut fixture = Fixture::new(|cluster| {
        cluster.request_errors(
            RDKafkaApiKey::Produce,
            &[RDKafkaRespErr::RD_KAFKA_RESP_ERR_OUT_OF_ORDER_SEQUENCE_NUMBER],
        );
    });
    fixture.enqueue(1).unwrap();
    let failure = fixture.wait_for_failure().await;
    assert_eq!(failure.class(), ErrorClass::Rewind, "{failure}");
}

#[tokio::test(flavor = "multi_thread")]
async fn leader_changes_are_retried_by_the_client() {
    let mut fixture = Fixture::new(|cluster| {
        cluster.request_errors(
            RDKafkaApiKey::Produce,
            &[
                RDKafkaRespErr::RD_KAFKA_RESP_ERR_NOT_LEADER_FOR_PARTITION,
                RDKafkaRespErr::RD_KAFKA_RESP_ERR_NOT_ENOUGH_REPLICAS,
                RDKafkaRespErr::RD_KAFKA_RESP_ERR_REQUEST_TIMED_OUT,
            ],
        );
    });
    fixture.enqueue(1).unwrap();
    fixture.reported(1).await;
    assert!(fixture.reported[0].outcome.is_ok());
    assert_eq!(fixture.sink.terminal_failure(), None);
}

/// Retried records must not be reordered with later records after transient failures (rule R3).
#[tokio::test(flavor = "multi_thread")]
async fn retries_preserve_order_without_duplicates() {
    use RDKafkaRespErr::*;
    let responses = [
        RD_KAFKA_RESP_ERR_NO_ERROR,
        RD_KAFKA_RESP_ERR_REQUEST_TIMED_OUT,
        RD_KAFKA_RESP_ERR_NO_ERROR,
        RD_KAFKA_RESP_ERR_NO_ERROR,
        RD_KAFKA_RESP_ERR_NOT_LEADER_FOR_PARTITION,
        RD_KAFKA_RESP_ERR_NOT_LEADER_FOR_PARTITION,
    ];
    assert!(assert_delivered_in_order("10", &responses).await > 0);
}

/// A broker accepts any batch from an unknown producer, even after a sequence gap (KAFKA-15591).
/// The client sends the next batch as long as few records are in flight.
#[tokio::test(flavor = "multi_thread")]
async fn retried_first_request_is_not_lost_or_reordered() {
    let responses = [RDKafkaRespErr::RD_KAFKA_RESP_ERR_NOT_LEADER_FOR_PARTITION];
    assert_eq!(
        assert_delivered_in_order("1", &responses).await as u64,
        RECORD_COUNT
    );
}

const RECORD_COUNT: u64 = 1000;

/// Sends records in batches of `batch` to a broker that returns the given codes for the first
/// requests. Returns the number of records delivered before the first failure.
async fn assert_delivered_in_order(batch: &str, responses: &[RDKafkaRespErr]) -> usize {
    let mut fixture = Fixture::with_properties(
        &[("batch.num.messages", batch), ("retry.backoff.ms", "10")],
        |cluster| cluster.request_errors(RDKafkaApiKey::Produce, responses),
    );
    for sequence in 0..RECORD_COUNT {
        fixture
            .enqueue_value(sequence, &sequence.to_be_bytes())
            .unwrap();
    }
    fixture.reported(1000).await;
    let outcomes = || fixture.reported.iter().map(|report| &report.outcome);
    let delivered_count = outcomes().take_while(|outcome| outcome.is_ok()).count();
    if let Some(Err(failure)) = outcomes().nth(delivered_count) {
        // Unlike a real broker, the mock accepts records after a gap, so the client infers that the
        // missing record was delivered. The sink detects this so that all records from the gap
        // onwards are resent.
        let message = "no broker has acknowledged";
        assert!(failure.to_string().contains(message), "{failure}");
    }
    let stored = fixture.read("t", 0);
    let values = Vec::from_iter(
        stored
            .iter()
            .map(|record| record.payload().unwrap().to_vec()),
    );
    let expected: Vec<Vec<u8>> = (0..RECORD_COUNT)
        .map(|n| n.to_be_bytes().to_vec())
        .collect();
    assert!(
        values.starts_with(&expected[..delivered_count]),
        "{delivered_count}"
    );
    assert!(values.len() <= expected.len(), "{} records", values.len());
    delivered_count
}

/// In librdkafka before 2.12, errors that the relay can encounter leave the producer unusable or
/// abort the process. Before 2.14.2, a group's member can crash if it closes without a coordinator.
#[test]
fn librdkafka_version_is_at_least_2_14_2() {
    let (number, text) = rdkafka::util::get_rdkafka_version();
    assert!(number >= 0x020e_0200, "{text}");
}

#[tokio::test(flavor = "multi_thread")]
async fn probe_detects_outage_and_recovery_while_idle() {
    let fixture = Fixture::new(|_| {});
    let probe = fixture.sink.blocking_probe();
    let check = |timeout| {
        let probe = probe.clone();
        tokio::task::spawn_blocking(move || probe.check(timeout))
    };
    assert_eq!(check(TEST_TIMEOUT).await.unwrap(), Ok(()));
    fixture.cluster.broker_down(1).unwrap();
    let message = check(Duration::from_secs(2))
        .await
        .unwrap()
        .unwrap_err()
        .detail;
    assert!(message.contains("no broker responded"), "{message}");
    fixture.cluster.broker_up(1).unwrap();
    assert_eq!(check(TEST_TIMEOUT).await.unwrap(), Ok(()));
    assert_eq!(fixture.reports.connection_error(), None);
}

#[tokio::test(flavor = "multi_thread")]
async fn producer_recovers_from_a_total_outage_without_its_bootstrap_server() {
    let mut fixture = Fixture::new(|_| {});
    let cluster = MockCluster::new(2).unwrap();
    cluster.create_topic("t", 1, 1).unwrap();
    cluster.partition_leader("t", 0, Some(2)).unwrap();
    let servers = cluster.bootstrap_servers();
    fixture.options.bootstrap_servers = servers.split_once(',').unwrap().0.to_owned();
    fixture.reports = Arc::default();
    let reports = Arc::clone(&fixture.reports);
    fixture.sink = OrderedProducer::open(&fixture.options, None, reports).unwrap();
    fixture.enqueue(0).unwrap();
    fixture.reported(1).await;

    for broker in [1, 2] {
        cluster.broker_down(broker).unwrap();
    }
    let probe = fixture.sink.blocking_probe();
    let notice_outage = move || while probe.check(Duration::from_secs(2)).is_ok() {};
    tokio::task::spawn_blocking(notice_outage).await.unwrap();

    cluster.broker_up(2).unwrap();
    fixture.enqueue(1).unwrap();
    fixture.reported(2).await;
    assert!(fixture.reported.iter().all(|it| it.outcome.is_ok()));
}

/// Requesting all topics is expensive on a large cluster.
#[tokio::test(flavor = "multi_thread")]
async fn large_cluster_probe_requests_one_known_topic() {
    let mut fixture = Fixture::new(|cluster| cluster.create_topic("many", 2000, 1).unwrap());
    let probe = fixture.sink.blocking_probe();
    let check = || {
        let probe = probe.clone();
        tokio::task::spawn_blocking(move || probe.check(TEST_TIMEOUT))
    };
    assert!(!probe.is_costly());
    assert_eq!(check().await.unwrap(), Ok(()));
    assert!(probe.is_costly());
    fixture.enqueue(1).unwrap();
    fixture.reported(1).await;
    assert!(!probe.is_costly());
    // The delivery satisfies the first check.
    for _ in 0..2 {
        assert_eq!(check().await.unwrap(), Ok(()));
        assert!(!probe.is_costly());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn delivery_satisfies_exactly_one_probe() {
    let mut fixture = Fixture::new(|_| {});
    fixture.enqueue(1).unwrap();
    fixture.reported(1).await;
    fixture.cluster.broker_down(1).unwrap();
    let probe = fixture.sink.blocking_probe();
    let check = || {
        let probe = probe.clone();
        tokio::task::spawn_blocking(move || probe.check(Duration::from_secs(2)))
    };
    assert_eq!(check().await.unwrap(), Ok(()));
    assert!(check().await.unwrap().is_err());
}

#[tokio::test(flavor = "multi_thread")]
async fn delivery_during_a_failing_probe_satisfies_only_that_probe() {
    let fixture = Fixture::new(|_| {});
    let probe = fixture.sink.blocking_probe();
    let timed_out = || KafkaError::MetadataFetch(RDKafkaErrorCode::OperationTimedOut);
    let with_delivery = probe.check_with(TEST_TIMEOUT, |_| {
        fixture.reports.put(DeliveryReport::delivered(Sequence(0)));
        Err(timed_out())
    });
    assert_eq!(with_delivery, Ok(()));
    let next = probe.check_with(TEST_TIMEOUT, |_| Err(timed_out()));
    assert!(next.is_err());
}

#[tokio::test(flavor = "multi_thread")]
async fn new_producer_could_deliver_only_if_every_leader_responds() {
    let cluster = MockCluster::new(2).unwrap();
    cluster.create_topic("t", 2, 2).unwrap();
    cluster.partition_leader("t", 0, Some(1)).unwrap();
    let options = KafkaOptions {
        bootstrap_servers: cluster.bootstrap_servers(),
        ..Fixture::new(|_| {}).options.clone()
    };
    let settings = KafkaClientSettings::load(&options);
    let run = async |timeout| trial::run(&settings, Some("t"), timeout).await;

    cluster.partition_leader("t", 1, Some(2)).unwrap();
    assert_eq!(run(TEST_TIMEOUT).await, Ok(trial::TopicState::Reachable));

    cluster.partition_leader("t", 1, None).unwrap();
    assert!(run(TEST_TIMEOUT).await.unwrap_err().contains("no leader"));

    cluster.partition_leader("t", 1, Some(2)).unwrap();
    cluster.broker_down(2).unwrap();
    assert!(run(Duration::from_secs(2)).await.is_err());
}

#[tokio::test(flavor = "multi_thread")]
async fn closing_waits_for_a_probe_that_uses_the_client() {
    let fixture = Fixture::new(|_| {});
    let in_use = Arc::clone(&fixture.sink.client().producer);
    let client = Arc::downgrade(&in_use);

    let mut closing = Box::new(fixture.sink).close();
    let early = tokio::time::timeout(Duration::from_millis(100), &mut closing).await;
    assert!(early.is_err());

    drop(in_use);
    closing.await;
    assert_eq!(client.strong_count(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn probe_fails_after_producer_is_dropped() {
    let fixture = Fixture::new(|_| {});
    let probe = fixture.sink.blocking_probe();
    drop(fixture.sink);
    assert!(probe.check(TEST_TIMEOUT).is_err());
}

/// The client only logs this error and keeps retrying.
#[tokio::test(flavor = "multi_thread")]
async fn producer_id_failure_is_diagnosed() {
    let mut fixture = Fixture::new(|cluster| {
        cluster.request_errors(
            RDKafkaApiKey::InitProducerId,
            &[RDKafkaRespErr::RD_KAFKA_RESP_ERR_COORDINATOR_LOAD_IN_PROGRESS; 1000],
        );
    });
    let since = std::time::Instant::now();
    let probe = fixture.sink.blocking_probe();
    let diagnosis = async {
        loop {
            match crate::sink::SinkProbe::diagnose_delay(&probe, "t", since, TEST_TIMEOUT).await {
                Some(problem) => return problem.detail,
                None => fixture.collect_reports().await,
            }
        }
    };
    let message = tokio::time::timeout(TEST_TIMEOUT, diagnosis).await.unwrap();
    assert!(
        message.contains("Coordinator load in progress"),
        "{message}"
    );
}

/// The reference is a producer that uses librdkafka's own partitioners.
#[tokio::test(flavor = "multi_thread")]
async fn keys_go_to_the_partitions_that_librdkafka_selects() {
    const PARTITIONS: i32 = 7;
    let keys = Vec::from_iter((0..100).map(|number| format!("größe-{}", number * number)));
    for partitioner in crate::model::Partitioner::ALL {
        let property = ("partitioner", partitioner.property());
        let mut fixture = Fixture::with_properties(&[property], |cluster| {
            for topic in ["ours", "theirs"] {
                cluster.create_topic(topic, PARTITIONS, 1).unwrap();
            }
        });
        let mut config = ClientConfig::new();
        config.set("bootstrap.servers", fixture.cluster.bootstrap_servers());
        let reference: BaseProducer = (config.clone().set(property.0, property.1))
            .create()
            .unwrap();
        for (sequence, key) in (0..).zip(&keys) {
            let record = Record {
                topic: "ours",
                key: Some(key.as_bytes()),
                ..Record::EMPTY
            };
            while fixture.sink.enqueue(Sequence(sequence), &record).is_err() {
                fixture.collect_reports().await;
            }
            let record = BaseRecord::<str, ()>::to("theirs").key(key.as_str());
            assert!(reference.send(record).is_ok());
        }
        fixture.reported(keys.len()).await;
        rdkafka::producer::Producer::flush(&reference, TEST_TIMEOUT).unwrap();

        config.set("group.id", "reader");
        let consumer: BaseConsumer = config.set("fetch.wait.max.ms", "10").create().unwrap();
        let mut assignment = TopicPartitionList::new();
        for topic in ["ours", "theirs"] {
            assignment.add_partition_range(topic, 0, PARTITIONS - 1);
        }
        assignment.set_all_offsets(Offset::Beginning).unwrap();
        consumer.assign(&assignment).unwrap();
        for _ in 0..2 * keys.len() {
            let message = consumer.poll(TEST_TIMEOUT).expect("a record").unwrap();
            assert_eq!(
                partitioner.partition_of(message.key().unwrap(), PARTITIONS.unsigned_abs()),
                Some(message.partition().unsigned_abs()),
                "{partitioner:?} in {}",
                message.topic()
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn trust_store_leaves_no_error_for_the_threads_other_tls_connections() {
    let authorities = &std::fs::read_to_string("tests/data/config/stores/authorities.pem").unwrap();
    let properties = [
        ("security.protocol", "SSL"),
        ("ssl.ca.pem", authorities.as_str()),
    ];
    let _fixture = Fixture::with_properties(&properties, |_| {});
    assert!(openssl::error::ErrorStack::get().errors().is_empty());
}
