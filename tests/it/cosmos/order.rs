//! Per-key ordering and coverage of all partition key ranges.

use serde_json::{Value, json};

use crate::support::cosmos::{MockCosmos, event_document};
use crate::support::outboxd::Outboxd;
use crate::support::service_bus::MockServiceBus;
use crate::support::{deduplicate, eventually};

fn start_delivery(cosmos: &MockCosmos) -> (MockServiceBus, Outboxd) {
    let bus = MockServiceBus::start(&["--queue", "orders"]);
    let mut setup = cosmos.connector_setup();
    bus.configure_sink(&mut setup);
    (bus, setup.spawn())
}

fn events(count: usize, order: impl Fn(usize) -> String) -> Vec<Value> {
    (0..count)
        .map(|number| event_document(&order(number), "OrderChanged", "{}"))
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn equal_timestamps_are_sent_and_marked_in_write_order() {
    let cosmos = MockCosmos::start(1, &[]);
    // Enough documents to go past the first `_rid` that contains a `-`.
    let mut written = events(70, |_| "ORD-1".to_owned());
    for event in &mut written {
        event["CreatedAt"] = json!("2026-12-17T10:00:00Z");
    }
    cosmos.insert_documents(&written).await;
    let forbidden =
        json!({"verb": "PATCH", "part": written[60]["id"], "status": 403, "count": 1_000_000});
    cosmos.send_control("faults", forbidden).await;
    let (bus, outboxd) = start_delivery(&cosmos);
    outboxd
        .wait_for_problem("other", "denied access while marking an event")
        .await;
    assert_eq!(
        cosmos.pending_count().await,
        10,
        "later events should not be marked"
    );
    cosmos.clear_faults().await;
    cosmos.wait_until_published().await;
    let received = deduplicate(bus.accepted().into_iter().map(|item| item.id));
    let written: Vec<&str> = written
        .iter()
        .filter_map(|item| item["id"].as_str())
        .collect();
    assert_eq!(received, written);
}

#[tokio::test(flavor = "multi_thread")]
async fn events_on_later_pages_do_not_overtake_rejected_event() {
    let cosmos = MockCosmos::start(1, &[]);
    let mut written = events(200, |number| format!("ORD-{}", number % 150));
    // The ids exceed the message id limit. The first event's backoff expires while the second
    // rejection is being recorded.
    for (event, letter) in written.iter_mut().zip(["a", "b"]) {
        event["id"] = json!(letter.repeat(130));
    }
    cosmos.insert_documents(&written).await;
    cosmos.send_control("clock", json!({"advance": 2})).await;
    let throttling =
        json!({"verb": "PATCH", "part": written[1]["id"], "status": 429, "retry_after_ms": 1200});
    cosmos.send_control("faults", throttling).await;
    let (bus, _outboxd) = start_delivery(&cosmos);
    eventually("the other orders' events arrive", async || {
        (bus.accepted_count() >= 196).then_some(())
    })
    .await;
    assert!(
        bus.accepted()
            .iter()
            .all(|item| item.key != "ORD-0" && item.key != "ORD-1")
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn all_ranges_are_read_when_range_list_is_paginated() {
    let cosmos = MockCosmos::start(120, &[]);
    cosmos
        .insert_documents(&events(100, |number| format!("ORD-{number}")))
        .await;
    let (bus, _outboxd) = start_delivery(&cosmos);
    cosmos.wait_until_published().await;
    assert_eq!(bus.accepted_count(), 100);
}
