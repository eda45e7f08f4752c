//! Tests of the Cosmos DB source without a relay.

use std::collections::BTreeMap;

use outboxd::internals::cosmos::{
    Account, Container, CosmosCredentials, EventBatch, EventTracker, KeyPaths, Lease, Outbox,
    OutboxOptions, Provider, Tokens,
};
use outboxd::internals::model::ErrorClass;
use outboxd::internals::poll::NumberedRow;
use serde_json::json;

use crate::support::cosmos::{MockCosmos, event_document};
use crate::support::eventually;
use crate::support::services::scratch_dir;

fn outbox(cosmos: &MockCosmos, login: &CosmosCredentials) -> Outbox {
    let account = Account::new(&cosmos.endpoint, login).expect("a key");
    let container = Container::new(account, "shop", "orders");
    let options = OutboxOptions {
        keep: Some(3600),
        ..OutboxOptions::default()
    };
    Outbox::new(
        container,
        KeyPaths::new(["/OrderId"]),
        vec!["EventType".to_owned()],
        options,
        EventTracker::default(),
    )
}

fn key(cosmos: &MockCosmos) -> CosmosCredentials {
    CosmosCredentials::Key(cosmos.key.as_str().into())
}

fn rows(batch: &EventBatch) -> Vec<NumberedRow> {
    let rows = batch.events.iter().map(|(number, event)| NumberedRow {
        number: *number,
        version: event.version(),
    });
    rows.collect()
}

/// Reads and marks all events in batches, and returns their ids grouped by order.
async fn drain(outbox: &Outbox, batch_size: usize) -> BTreeMap<String, Vec<String>> {
    let mut sequences = BTreeMap::<String, Vec<String>>::new();
    loop {
        let batch = outbox.take(batch_size).await.expect("events");
        let rows = rows(&batch);
        for (_, event) in batch.events {
            sequences
                .entry(event.key().to_owned())
                .or_default()
                .push(event.id);
        }
        outbox.mark(&rows).await.expect("the events are marked");
        if rows.is_empty() && !batch.is_full && outbox.backlog().await.unwrap().pending == 0 {
            return sequences;
        }
    }
}

fn group_by_order(written: Vec<(String, String)>) -> BTreeMap<String, Vec<String>> {
    let mut sequences = BTreeMap::<String, Vec<String>>::new();
    for (order, id) in written {
        sequences.entry(order).or_default().push(id);
    }
    sequences
}

/// The backlog exceeds the batch size, 10% of requests are throttled, and the ranges split between
/// reads.
#[tokio::test]
async fn large_backlog_is_read_in_key_order() {
    let cosmos = MockCosmos::start(2, &[]);
    let mut written = group_by_order(cosmos.write_orders(1, 40, 4));
    let outbox = outbox(&cosmos, &key(&cosmos));
    let throttling =
        json!({"status": 429, "substatus": 3200, "retry_after_ms": 5, "count": 1000, "share": 0.1});
    cosmos.send_control("faults", throttling).await;
    // Events written in the same second as the first poll are deferred, as some may be missing.
    let first = eventually("events are read", async || {
        let batch = outbox.take(30).await.expect("events");
        (!batch.events.is_empty()).then_some(batch)
    })
    .await;
    assert!(first.is_full && first.events.len() <= 30);
    assert_eq!(outbox.backlog().await.unwrap().pending, 160);
    cosmos.send_control("split", json!({})).await;
    let mut read = drain(&outbox, 30).await;
    // The first batch was not marked, so all of it is read again.
    assert_eq!(read, written);

    written = group_by_order(cosmos.write_orders(41, 3, 2));
    read = drain(&outbox, 100).await;
    assert_eq!(read, written);
    for event in cosmos.events().await {
        assert_eq!(
            (&event["Published"], &event["ttl"]),
            (&json!(true), &json!(3600)),
            "{event}"
        );
        assert!(
            event["PublishedAt"]
                .as_str()
                .is_some_and(|time| time.ends_with('Z')),
            "{event}"
        );
    }
}

/// .NET trims trailing zeros from timestamps, which changes how the server sorts them. In addition,
/// an order whose first event is dead has more events than fit in a batch.
#[tokio::test]
async fn trimmed_timestamps_and_blocked_key_do_not_affect_ordering() {
    let cosmos = MockCosmos::start(1, &[]);
    let mut documents = Vec::new();
    for number in 0..60 {
        let mut event = event_document("DEAD", "OrderChanged", "{}");
        event["Attempts"] = json!(10 * u8::from(number == 0));
        documents.push(event);
    }
    let mut written = Vec::new();
    for ticks in 1..=60 {
        let mut event = event_document("ORD-1", "OrderChanged", "{}");
        let digits = format!("{ticks:07}");
        event["CreatedAt"] = json!(format!(
            "2026-12-18T10:00:00.{}Z",
            digits.trim_end_matches('0')
        ));
        written.push(event["id"].as_str().expect("an id").to_owned());
        documents.push(event);
    }
    cosmos.insert_documents(&documents).await;
    // Events written in the same second as the first poll are deferred.
    cosmos.send_control("clock", json!({"advance": 2})).await;
    let outbox = outbox(&cosmos, &key(&cosmos));
    let (mut read, mut in_flight) = (Vec::new(), Vec::new());
    while read.len() < 30 {
        let batch = outbox.take(7).await.expect("events");
        in_flight.extend(rows(&batch));
        read.extend(batch.events.into_iter().map(|(_, event)| event.id));
    }
    // In-flight events that are marked during a rescan must not be returned again.
    outbox.restart().await;
    while outbox.take(7).await.expect("events").events.is_empty() {}
    outbox
        .mark(&in_flight)
        .await
        .expect("the events are marked");
    while read.len() < written.len() {
        let batch = outbox.take(7).await.expect("events");
        assert!(
            batch.is_full || read.len() + batch.events.len() == written.len(),
            "{read:?}"
        );
        let rows = rows(&batch);
        read.extend(batch.events.into_iter().map(|(_, event)| event.id));
        outbox.mark(&rows).await.expect("the events are marked");
    }
    assert_eq!(read, written);
    let backlog = outbox.backlog().await.expect("backlog counts");
    assert_eq!(
        (backlog.pending, backlog.dead),
        (119, 1),
        "counts should date from the start of the scan"
    );
}

/// The server applies the patch, but its response is lost.
#[tokio::test]
async fn own_mark_is_recognised_after_lost_response() {
    let cosmos = MockCosmos::start(1, &[]);
    cosmos.write_orders(1, 1, 1);
    let outbox = outbox(&cosmos, &key(&cosmos));
    let batch = outbox.take(10).await.expect("events");
    cosmos.inject_fault("PATCH", 503, 1, true).await;
    assert_eq!(outbox.mark(&rows(&batch)[..1]).await.expect("marked"), 1);
    let requests = cosmos.request_counts().await;
    assert_eq!(
        requests["PATCH docs 412"], 1,
        "the retry should find a different ETag: {requests}"
    );

    // Another instance marks the event first.
    cosmos.write_orders(2, 1, 1);
    let other = self::outbox(&cosmos, &key(&cosmos));
    let (own_batch, other_batch) = (
        outbox.take(10).await.unwrap(),
        other.take(10).await.unwrap(),
    );
    assert_eq!(
        other.mark(&rows(&other_batch)[..1]).await.expect("marked"),
        1
    );
    assert_eq!(
        outbox.mark(&rows(&own_batch)[..1]).await.expect("no error"),
        0
    );
}

#[tokio::test]
async fn rejected_event_counts_attempts_and_blocks_key_when_dead() {
    let cosmos = MockCosmos::start(1, &[]);
    cosmos.write_orders(1, 2, 2);
    let outbox = outbox(&cosmos, &key(&cosmos));
    for attempt in 1..=10 {
        let batch = outbox.take(10).await.expect("events");
        assert_eq!(batch.events.len(), 4);
        let (_, event) = &batch.events[0];
        assert_eq!((event.key(), event.attempts), ("ORD-001", attempt - 1));
        assert_eq!(
            outbox
                .record_rejection(rows(&batch)[0], "too large")
                .await
                .unwrap(),
            Some(attempt)
        );
    }
    let batch = outbox.take(10).await.expect("events");
    assert!(
        batch
            .events
            .iter()
            .all(|(_, event)| event.key() == "ORD-002")
    );
    assert_eq!(
        (batch.events.len(), outbox.backlog().await.unwrap().dead),
        (2, 1)
    );
    let events = cosmos.events().await;
    let dead = events
        .iter()
        .find(|event| event["Attempts"] == 10)
        .expect("a dead event");
    assert_eq!(
        (&dead["LastError"], &dead["Published"]),
        (&json!("too large"), &json!(false))
    );
}

#[tokio::test]
async fn token_authenticates_and_wrong_key_error_names_setting() {
    let token = scratch_dir("cosmos").join("token");
    std::fs::write(&token, "a.b+c/d==").unwrap();
    let cosmos = MockCosmos::start(1, &["--token", "a.b+c/d=="]);
    cosmos.write_orders(1, 1, 1);
    let login = CosmosCredentials::Tokens(Tokens::new(Provider::File(token), None));
    assert_eq!(drain(&outbox(&cosmos, &login), 10).await.len(), 1);
    let wrong = outbox(&cosmos, &CosmosCredentials::Key("d3Jvbmc=".into()));
    let error = wrong.take(10).await.expect_err("a wrong key");
    assert_eq!(error.class(), ErrorClass::Fatal);
    assert!(
        error.to_string().contains("azure.cosmos.account.key"),
        "{error}"
    );
}

#[tokio::test]
async fn lease_is_exclusive_until_released_or_expired() {
    let cosmos = MockCosmos::start(1, &[]);
    let account = Account::new(&cosmos.endpoint, &key(&cosmos)).expect("a key");
    let container = Container::new(account, "shop", "orders");
    let key = KeyPaths::new(["/OrderId"]);
    let lease = |holder| Lease::new(container.clone(), &key, "OutboxEvent", holder);
    let (mut first, mut second) = (lease("a"), lease("b"));
    assert!(first.try_acquire().await.unwrap() && !second.try_acquire().await.unwrap());
    first.release().await.unwrap();
    let mut second = lease("b");
    assert!(second.try_acquire().await.unwrap());
    assert!(!lease("a").try_acquire().await.unwrap());
    cosmos.send_control("clock", json!({"advance": 31})).await;
    assert!(
        lease("a").try_acquire().await.unwrap(),
        "the lease should have expired"
    );
    let renewal_error = eventually("the lease renewal fails", async || {
        second.try_acquire().await.err()
    });
    let error = renewal_error.await;
    assert_eq!(error.class(), ErrorClass::Retry, "{error}");
    assert!(
        !second.try_acquire().await.unwrap(),
        "another instance should hold the lease"
    );
}
