//! The consumers of these tests tell committed, aborted and open transactions apart.

use rdkafka::ClientConfig;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};

use super::fixture::{Outbox, Source};
use crate::support::services::Services;
use crate::support::topic::isolation::{Isolation, read_committed, read_visible};
use crate::support::topic::{self, Record};
use crate::support::{WAIT_TIMEOUT, exactly_once};

#[tokio::test(flavor = "multi_thread")]
async fn test_consumer_skips_aborted_and_awaits_open_transactions() {
    let outbox = Outbox::create(Source::Wal, Services::shared()).await;
    let (kafka, topic) = (outbox.kafka(), &outbox.topic("claim"));
    outbox.create_topic("claim").await;
    let id = exactly_once::transactional_id(&outbox.database);
    let producer: BaseProducer = ClientConfig::new()
        .set("bootstrap.servers", kafka)
        .set("transactional.id", id)
        .create()
        .unwrap();
    producer.init_transactions(WAIT_TIMEOUT).unwrap();
    let begin_with = |value: &str| {
        producer.begin_transaction().unwrap();
        let record = BaseRecord::<(), str>::to(topic).partition(0).payload(value);
        producer.send(record).unwrap();
        producer.flush(WAIT_TIMEOUT).unwrap();
    };
    let values = |records: Vec<Record>| records.iter().map(Record::value_text).collect::<Vec<_>>();

    begin_with("aborted");
    producer.abort_transaction(WAIT_TIMEOUT).unwrap();
    begin_with("first");
    producer.commit_transaction(WAIT_TIMEOUT).unwrap();
    begin_with("open");
    let later = BaseRecord::<(), str>::to(topic).partition(0);
    topic::write_record(kafka, later.payload("later"));

    let visible = |isolation| values(read_visible(kafka, topic, isolation));
    assert_eq!(visible(Isolation::ReadCommitted), ["first"]);
    assert_eq!(
        visible(Isolation::ReadUncommitted),
        ["aborted", "first", "open", "later"]
    );
    std::thread::scope(|scope| {
        let reader = scope.spawn(|| read_committed(kafka, topic));
        // The reader has reached the open transaction by the time that this one has.
        assert_eq!(visible(Isolation::ReadCommitted), ["first"]);
        producer.commit_transaction(WAIT_TIMEOUT).unwrap();
        assert_eq!(values(reader.join().unwrap()), ["first", "open", "later"]);
    });
}
