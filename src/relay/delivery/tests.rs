//! Tests of what a producer inherits from the one that it replaces, and of its limits.

use std::sync::Arc;
use std::time::Duration;

use super::*;
use crate::model::{Begin, Cause, Lsn, Problem, Record, Timestamp, Xid};
use crate::ops::{ConnectorInfo, Monitor};
use crate::relay::error::Failure;
use crate::sink::{DeliveryReport, KafkaOptions, Reports, SinkDriver};
use crate::source::postgres::SystemIdentity;

pub(super) const LIMITS: DeliveryOptions = DeliveryOptions {
    max_queue_size: 10,
    max_queue_bytes: 1000,
    resume_transactions: 10,
    shutdown_timeout: Duration::from_secs(1),
    server_shutdown_grace: Duration::from_secs(1),
    ready_max_unacknowledged: Duration::from_secs(1),
};

const RECORD: Record<'static> = Record {
    topic: "t",
    key: Some(b"k"),
    value: Some(b"v"),
    ..Record::EMPTY
};

/// Returns options for an unreachable broker, so that only the test can acknowledge records.
fn options() -> Arc<dyn SinkDriver> {
    Arc::new(KafkaOptions {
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
    Delivery::open(&options(), &LIMITS, status).await.unwrap()
}

/// Puts one event in flight, in a transaction that ends at `end`.
fn with_one_event(mut delivery: Delivery, end: u64) -> Delivery {
    let begin = Begin {
        final_lsn: Lsn::new(end - 1),
        commit_time: Timestamp(0),
        xid: Xid(1),
    };
    delivery.begin(begin.into()).unwrap();
    assert!(delivery.try_enqueue(RECORD.size(), &RECORD).unwrap());
    delivery.mark_handled();
    delivery.commit(Checkpoint::Wal(Lsn::new(end))).unwrap();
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

    next.connection
        .reports
        .put(DeliveryReport::delivered(Sequence(0)));
    next.collect().unwrap();
    assert_eq!(next.in_flight(), 0);
    assert_eq!(next.confirmed().lsn(), Lsn::new(200));
    next.close().await;
}

#[tokio::test]
async fn late_report_from_closed_producer_is_ignored() {
    let discarded = with_one_event(open_delivery().await, 100);
    let late_reports = Arc::clone(&discarded.connection.reports);
    discarded.close().await;
    assert_only_own_reports_count(&late_reports, with_one_event(open_delivery().await, 200)).await;
}

#[tokio::test]
async fn late_report_from_replaced_producer_is_ignored() {
    let mut rejected = with_one_event(open_delivery().await, 100);
    let late_reports = Arc::clone(&rejected.connection.reports);
    let reason = Problem::new(Cause::EventRejected, "refused");
    rejected.reopen(reason).await.unwrap();
    assert_only_own_reports_count(&late_reports, with_one_event(rejected, 200)).await;
}

/// Reads a transaction of four rows, and returns the rows that were sent.
fn send_transaction(delivery: &mut Delivery) -> Vec<u64> {
    let begin = Begin {
        final_lsn: Lsn::new(99),
        commit_time: Timestamp(0),
        xid: Xid(1),
    };
    delivery.begin(begin.into()).unwrap();
    let mut sent = Vec::new();
    for row in 0..4 {
        if !delivery.is_handled() {
            assert!(delivery.try_enqueue(RECORD.size(), &RECORD).unwrap());
            sent.push(row);
        }
        delivery.mark_handled();
    }
    delivery.commit(Checkpoint::Wal(Lsn::new(100))).unwrap();
    sent
}

fn acknowledge(delivery: &mut Delivery, sequence: u64) -> Result<(), Failure> {
    let report = DeliveryReport::delivered(Sequence(sequence));
    delivery.connection.reports.put(report);
    delivery.collect()
}

#[tokio::test]
async fn held_changes_share_the_limit_with_the_events_in_flight() {
    let mut delivery = with_one_event(open_delivery().await, 100);
    let room = LIMITS.max_queue_bytes - RECORD.size();
    assert!(delivery.can_hold(room));
    assert!(!delivery.can_hold(room + 1));

    // No wait could free anything more.
    acknowledge(&mut delivery, 0).unwrap();
    assert!(delivery.can_hold(LIMITS.max_queue_bytes + 1));
    delivery.close().await;
}

#[tokio::test]
async fn positions_of_an_earlier_timeline_are_not_confirmed() {
    let on_timeline = |timeline| SystemIdentity {
        system_id: "7".to_owned(),
        timeline,
        wal_end: Lsn::new(1000),
    };
    let mut delivery = open_delivery().await;
    delivery.on_connected(on_timeline(1));
    let mut delivery = with_one_event(delivery, 100);

    delivery.on_disconnected();
    delivery.on_connected(on_timeline(2));
    acknowledge(&mut delivery, 0).unwrap();

    assert_eq!(delivery.confirmed(), ConfirmedLsn::NONE);
    delivery.close().await;
}

/// Its rejection would end the producer, and with it the earlier records.
#[tokio::test]
async fn suspect_is_not_sent_while_earlier_records_are_in_flight() {
    struct GiveUp;

    impl WaitStrategy for GiveUp {
        async fn wait(&mut self, _: &mut Delivery) -> Result<(), Failure> {
            Err(Failure::Overdue)
        }
    }

    let mut delivery = with_one_event(open_delivery().await, 100);
    delivery.begin_rows(Timestamp(0)).unwrap();
    delivery.isolate_next(1);

    let outcome = delivery.send(&RECORD, &mut GiveUp).await;

    assert!(matches!(outcome, Err(Failure::Overdue)));
    assert_eq!(delivery.in_flight(), 1);
    delivery.close().await;
}

#[tokio::test]
async fn next_producer_continues_after_the_acknowledged_prefix() {
    let status = Monitor::new("2").connector(ConnectorInfo::named("test"));
    let mut producer = Producer::new(&options());
    let delivery = producer.open(&LIMITS, &status).await.unwrap();
    assert_eq!(send_transaction(delivery), [0, 1, 2, 3]);
    acknowledge(delivery, 0).unwrap();
    acknowledge(delivery, 2).unwrap();
    let (first, last) = delivery.suspects().unwrap();
    assert_eq!((first.row, last.row), (1, 3));
    producer.close().await;

    let delivery = producer.open(&LIMITS, &status).await.unwrap();
    assert_eq!(send_transaction(delivery), [1, 2, 3]);
    acknowledge(delivery, 0).unwrap();
    assert_eq!(delivery.confirmed(), ConfirmedLsn::NONE);
    producer.reset().await;

    let delivery = producer.open(&LIMITS, &status).await.unwrap();
    assert_eq!(send_transaction(delivery), [0, 1, 2, 3]);
    // A second report for the same record puts the first one in doubt.
    acknowledge(delivery, 0).unwrap();
    acknowledge(delivery, 0).unwrap_err();
    producer.close().await;

    let delivery = producer.open(&LIMITS, &status).await.unwrap();
    assert_eq!(send_transaction(delivery), [0, 1, 2, 3]);
    producer.close().await;
}

#[tokio::test]
async fn assigned_limits_apply_to_a_running_delivery() {
    let mut delivery = open_delivery().await;
    delivery.begin_rows(Timestamp(0)).unwrap();
    let fill = |delivery: &mut Delivery, events, bytes| {
        delivery.status.assign_limits(events, bytes);
        delivery.tick();
        while delivery.try_enqueue(100, &RECORD).unwrap() {
            delivery.mark_handled();
        }
        delivery.in_flight()
    };

    // The limits can exceed those with which the delivery was opened.
    assert_eq!(fill(&mut delivery, 12, 5000), 12);

    // After they have shrunk, nothing is withdrawn, and acknowledgements first remove the excess.
    assert_eq!(fill(&mut delivery, 4, 5000), 12);
    for number in 0..10 {
        let report = DeliveryReport::delivered(Sequence(number));
        delivery.connection.reports.put(report);
    }
    delivery.collect().unwrap();
    assert_eq!(fill(&mut delivery, 4, 300), 3);
    assert_eq!(fill(&mut delivery, 4, 5000), 4);
    assert_eq!(delivery.capacity_for(1), 0);
}
