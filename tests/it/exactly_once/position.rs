//! The position in Kafka: who may write it, and what happens if it is lost or wrong.

use rdkafka::ClientConfig;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};

use super::fixture::{Outbox, Source, crash_after_commit, wait_for_transactions};
use crate::support::WAIT_TIMEOUT;
use crate::support::exactly_once::{position_topic, transactional_id};
use crate::support::services::Services;
use crate::support::topic::{self, Record, isolation};

fn last_position(outbox: &Outbox) -> Record {
    let positions = isolation::read_committed(outbox.kafka(), &position_topic(&outbox.database));
    positions.into_iter().last().expect("a position")
}

fn store(outbox: &Outbox, key: &str, value: &str) {
    let topic = position_topic(&outbox.database);
    topic::write_record(
        outbox.kafka(),
        BaseRecord::to(&topic).key(key).payload(value),
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn standby_never_fences_and_fenced_instance_resumes_without_duplicates() {
    for source in [Source::Wal, Source::Polling] {
        let outbox = Outbox::create(source, Services::shared()).await;
        let setup = outbox.setup();
        let mut active = setup.spawn();
        wait_for_transactions(&active).await;
        let mut standby = setup.spawn();
        standby.wait_for_cause("standby").await;
        outbox.insert("claim", 20).await;
        outbox.wait_until_delivered().await;
        assert!(!active.log().contains("Interrupted"), "{}", active.log());
        assert_eq!(active.metric("outboxd_exactly_once").await, Some(1.0));
        assert_eq!(standby.metric("outboxd_exactly_once").await, Some(0.0));
        assert_eq!(standby.stop().await, 0);

        let rival: BaseProducer = ClientConfig::new()
            .set("bootstrap.servers", outbox.kafka())
            .set("transactional.id", transactional_id(&outbox.database))
            .create()
            .unwrap();
        rival.init_transactions(WAIT_TIMEOUT).unwrap();
        outbox.insert("claim", 20).await;
        outbox.assert_delivered_once("claim").await;
        active.wait_for_log("another producer has taken over").await;
        assert_eq!(active.stop().await, 0, "{}", active.log());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn position_is_found_behind_those_of_other_connectors() {
    let outbox = Outbox::create(Source::Wal, Services::shared()).await;
    let positions = position_topic(&outbox.database);
    topic::create(outbox.kafka(), &positions, 3).await;
    outbox.create_topic("claim").await;
    let mut setup = outbox.setup();
    outbox.insert("claim", 20).await;
    crash_after_commit(&mut setup).await;
    let producer: BaseProducer = (ClientConfig::new().set("bootstrap.servers", outbox.kafka()))
        .create()
        .unwrap();
    for number in 0..1500 {
        let record = BaseRecord::to(&positions).key("other").payload("{}");
        producer.send(record.partition(number % 3)).unwrap();
    }
    producer.flush(WAIT_TIMEOUT).unwrap();
    let outboxd = setup.spawn();
    outbox.assert_delivered_once("claim").await;
    assert_eq!(outboxd.warnings_except_timeouts(), [""; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn stale_or_deleted_position_loses_no_event() {
    let outbox = Outbox::create(Source::Wal, Services::shared()).await;
    outbox.create_topic("claim").await;
    let mut setup = outbox.setup();
    let mut outboxd = setup.spawn();
    outbox.insert("claim", 10).await;
    outbox.wait_until_delivered().await;
    let stale = last_position(&outbox);
    outbox.insert("claim", 10).await;
    outbox.wait_until_delivered().await;
    assert_eq!(outboxd.stop().await, 0);

    store(&outbox, &stale.key_text(), &stale.value_text());
    outbox.insert("claim", 10).await;
    crash_after_commit(&mut setup).await;
    last_position(&outbox);
    topic::delete(outbox.kafka(), &position_topic(&outbox.database)).await;
    outbox.insert("claim", 10).await;
    let outboxd = setup.spawn();
    let (rows, anomalies) = outbox.verify("claim").await;
    assert_eq!((rows, anomalies.missing), (40, 0));
    // Only the transaction that the source had not been told about is repeated.
    assert!((1..=10).contains(&anomalies.duplicates), "{anomalies:?}");
    outboxd.wait_for_log("Created topic").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn position_of_a_newer_format_is_refused_until_another_topic_is_set() {
    let outbox = Outbox::create(Source::Wal, Services::shared()).await;
    outbox.create_topic("claim").await;
    let mut setup = outbox.setup();
    outbox.insert("claim", 1).await;
    crash_after_commit(&mut setup).await;
    let key = last_position(&outbox).key_text();
    store(&outbox, &key, r#"{"outboxd_format":2}"#);
    let (code, log) = setup.run_until_exit();
    assert!(
        code != 0 && log.contains("newer version of outboxd"),
        "{log}"
    );
    setup.set("offsets.storage.topic", &outbox.topic("new-offsets"));
    let _outboxd = setup.spawn();
    assert_eq!(outbox.verify("claim").await.1.missing, 0);
}
