//! Tests that a discarded producer's reports do not affect its replacement.

use super::*;
use crate::model::{OutgoingRecord, Timestamp, Xid};
use crate::ops::{ConnectorInfo, Monitor};
use crate::sink::KafkaOptions;

const LIMITS: DeliveryOptions = DeliveryOptions {
    max_queue_size: 10,
    max_queue_bytes: 1000,
    resume_transactions: 10,
    shutdown_timeout: Duration::from_secs(1),
    server_shutdown_grace: Duration::from_secs(1),
    ready_max_unacknowledged: Duration::from_secs(1),
};

/// Returns options for an unreachable broker, so that only the test can acknowledge records.
fn options() -> SinkOptions {
    SinkOptions::Kafka(KafkaOptions {
        bootstrap_servers: "127.0.0.1:1".to_owned(),
        properties: Vec::new(),
        creation: None,
        tokens: None,
        placement: None,
        renewal: None,
    })
}

async fn open_delivery() -> Delivery {
    let status = Monitor::new("2").connector(ConnectorInfo::named("test"));
    Delivery::open(&options(), &LIMITS, status, None, None)
        .await
        .unwrap()
}

/// Puts one event in flight, in a transaction that ends at `end`.
fn with_one_event(mut delivery: Delivery, end: u64) -> Delivery {
    let begin = Begin {
        final_lsn: Lsn::new(end - 1),
        commit_time: Timestamp(0),
        xid: Xid(1),
    };
    let record = OutgoingRecord {
        topic: "t",
        partition: None,
        timestamp: None,
        key: Some(b"k"),
        value: Some(b"v"),
        headers: &[],
    };
    delivery.begin(begin).unwrap();
    assert!(delivery.try_enqueue(record.size(), &record).unwrap());
    delivery.mark_handled();
    delivery.commit(Lsn::new(end)).unwrap();
    delivery
}

/// Asserts that `next` ignores a late report from the producer that it replaced, but accepts its
/// own reports.
async fn assert_only_own_reports_count(late_reports: &Reports, mut next: Delivery) {
    // Both producers number their events from 0.
    late_reports.put(DeliveryReport::delivered(Sequence(0)));
    next.collect().unwrap();
    assert_eq!(next.in_flight(), 1, "another producer's report was counted");
    assert_eq!(next.confirmed(), ConfirmedLsn::NONE);

    next.reports.put(DeliveryReport::delivered(Sequence(0)));
    next.collect().unwrap();
    assert_eq!(next.in_flight(), 0);
    assert_eq!(next.confirmed().lsn(), Lsn::new(200));
    next.close().await;
}

#[tokio::test]
async fn late_report_from_closed_producer_is_ignored() {
    let discarded = with_one_event(open_delivery().await, 100);
    let late_reports = Arc::clone(&discarded.reports);
    discarded.close().await;
    assert_only_own_reports_count(&late_reports, with_one_event(open_delivery().await, 200)).await;
}

#[tokio::test]
async fn late_report_from_replaced_producer_is_ignored() {
    let mut rejected = with_one_event(open_delivery().await, 100);
    let late_reports = Arc::clone(&rejected.reports);
    rejected.reopen("refused".to_owned()).await.unwrap();
    assert_only_own_reports_count(&late_reports, with_one_event(rejected, 200)).await;
}
