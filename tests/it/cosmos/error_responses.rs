//! Handling of Cosmos DB error responses.

use serde_json::{Value, json};
use time::OffsetDateTime;

use crate::support::cosmos::{MockCosmos, event_document, format_time};
use crate::support::eventually;
use crate::support::outboxd::Outboxd;
use crate::support::service_bus::MockServiceBus;

/// A transient error: the request's verb and resource type, the status and substatus, whether the
/// request was executed despite the error, and the expected follow-up request.
type TransientError = (&'static str, &'static str, u16, u32, bool, &'static str);

const TRANSIENT_ERRORS: [TransientError; 23] = [
    // The signature or token has expired.
    ("PATCH", "docs", 401, 0, false, "PATCH docs 200"),
    // The write region has changed.
    ("PATCH", "docs", 403, 3, false, "GET  200"),
    // The region was removed from the account.
    ("PATCH", "docs", 403, 1008, false, "GET  200"),
    // No replica has the latest write.
    ("PATCH", "docs", 404, 1002, false, "PATCH docs 200"),
    ("POST", "docs", 404, 1002, false, "POST docs 200"),
    ("PATCH", "docs", 408, 0, false, "PATCH docs 200"),
    // The patch was applied, which reading the document confirms.
    ("PATCH", "docs", 408, 0, true, "GET docs 200"),
    ("PATCH", "docs", 500, 0, true, "GET docs 200"),
    ("PATCH", "docs", 0, 0, true, "GET docs 200"),
    // Another client changed the document.
    ("PATCH", "docs", 412, 0, false, "GET docs 200"),
    // The document is close to the size limit, so it is marked without setting a TTL.
    ("PATCH", "docs", 413, 0, false, "PATCH docs 200"),
    ("PATCH", "docs", 429, 3200, false, "PATCH docs 200"),
    ("POST", "docs", 429, 3200, false, "POST docs 200"),
    ("PATCH", "docs", 449, 0, false, "PATCH docs 200"),
    ("PATCH", "docs", 503, 0, false, "PATCH docs 200"),
    ("POST", "docs", 503, 0, false, "POST docs 200"),
    ("POST", "docs", 0, 0, false, "POST docs 200"),
    // The partition key ranges have changed.
    ("POST", "docs", 410, 1000, false, "GET pkranges 200"),
    ("POST", "docs", 410, 1002, false, "GET pkranges 200"),
    ("POST", "docs", 410, 1007, false, "GET pkranges 200"),
    ("POST", "docs", 410, 1008, false, "GET pkranges 200"),
    ("GET", "pkranges", 429, 3200, false, "GET pkranges 200"),
    ("PATCH", "docs", 410, 1002, false, "PATCH docs 200"),
];

#[tokio::test(flavor = "multi_thread")]
async fn transient_errors_do_not_lose_or_duplicate_events() {
    let cosmos = MockCosmos::start(1, &[]);
    let mut setup = cosmos.connector_setup();
    setup.set("outboxd.sink.type", "stdout");
    setup.set("outboxd.poll.interval.ms", "50");
    let mut outboxd = setup.spawn();
    outboxd.wait_until_publishing().await;
    let mut ids = Vec::new();
    for (verb, kind, status, substatus, is_executed, follow_up) in TRANSIENT_ERRORS {
        let mut event = event_document("ORD-1", "OrderPlaced", "{}");
        // An old event would cause a warning that it is late.
        event["CreatedAt"] = format_time(OffsetDateTime::now_utc(), 0);
        let mut fault = json!({"verb": verb, "kind": kind, "status": status, "substatus": substatus, "after": is_executed,
                               "retry_after_ms": 5});
        if verb == "PATCH" {
            // Fail requests for the event only, not for the lease.
            fault["part"] = event["id"].clone();
        }
        let before = cosmos.request_counts().await;
        cosmos.send_control("faults", fault).await;
        if kind == "pkranges" {
            // Ranges are only fetched again after they change.
            cosmos.send_control("split", json!({})).await;
        }
        cosmos.insert_documents(std::slice::from_ref(&event)).await;
        cosmos.wait_until_published().await;
        cosmos.wait_until_faults_triggered().await;
        let count = |requests: &Value| requests[follow_up].as_u64().unwrap_or_default();
        let description = format!("{follow_up} after {verb} {kind} {status}/{substatus}");
        eventually(&description, async || {
            (count(&cosmos.request_counts().await) > count(&before)).then_some(())
        })
        .await;
        ids.push(event["id"].as_str().expect("an id").to_owned());
    }
    assert_eq!(outboxd.stop().await, 0);
    let sent = outboxd.stdout();
    let position = ids.iter().map(|id| {
        let found: Vec<usize> = sent
            .match_indices(id.as_str())
            .map(|(position, _)| position)
            .collect();
        assert_eq!(found.len(), 1, "{id} should be sent once: {sent}");
        found[0]
    });
    assert!(position.is_sorted(), "events should be in order: {sent}");
    assert_only_warns_of_empty_container(&outboxd);
}

/// `check` suggests a fix for each error that requires operator action.
#[tokio::test(flavor = "multi_thread")]
async fn check_reports_permanent_errors_with_fix() {
    let cosmos = MockCosmos::start(1, &[]);
    cosmos
        .insert_documents(&[event_document("ORD-1", "OrderPlaced", "{}")])
        .await;
    let mut setup = cosmos.connector_setup();
    setup.set("outboxd.sink.type", "stdout");
    setup.set("outboxd.poll.keep.days", "forever");
    for (verb, kind, status, substatus, expected) in [
        ("GET", "colls", 401, 0, "check azure.cosmos.account.key"),
        (
            "GET",
            "colls",
            404,
            0,
            "check azure.cosmos.source.database.name",
        ),
        (
            "GET",
            "pkranges",
            404,
            1003,
            "azure.cosmos.source.containers.includedList",
        ),
        (
            "GET",
            "colls",
            403,
            5300,
            "the Cosmos DB Built-in Data Contributor role",
        ),
        ("POST", "docs", 207, 0, "status 207/0"),
        ("POST", "docs", 400, 1001, "status 400/1001"),
        ("POST", "docs", 400, 1004, "status 400/1004"),
    ] {
        let fault = json!({"verb": verb, "kind": kind, "status": status, "substatus": substatus, "count": 2});
        cosmos.send_control("faults", fault).await;
        let output = setup.run_command("check", &[]);
        output.assert_exit(3, &[expected]);
        cosmos.clear_faults().await;
    }
    cosmos
        .send_control("indexing", json!({"excluded": ["/CreatedAt"]}))
        .await;
    // One of the warnings is about the stdout sink.
    let index_warning = ["cannot be sorted by CreatedAt", "warnings: 3"];
    setup
        .run_command("check", &[])
        .assert_exit(0, &index_warning);
    cosmos.send_control("indexing", json!({})).await;
    setup
        .run_command("check", &[])
        .assert_exit(0, &["is late", "errors: 0, waiting: 0, warnings: 2"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn lease_is_kept_when_renewal_response_is_lost() {
    let cosmos = MockCosmos::start(1, &[]);
    let mut setup = cosmos.connector_setup();
    setup.set("outboxd.sink.type", "stdout");
    let mut outboxd = setup.spawn();
    outboxd.wait_until_publishing().await;
    cosmos.inject_fault("PATCH", 0, 1, true).await;
    eventually("the lease is written again", async || {
        let requests = cosmos.request_counts().await;
        requests["PATCH docs 412"]
            .as_u64()
            .and(requests["PATCH docs 200"].as_u64())
    })
    .await;
    assert_eq!(outboxd.stop().await, 0);
    assert_only_warns_of_empty_container(&outboxd);
}

#[tokio::test(flavor = "multi_thread")]
async fn repeated_range_moves_fail_readiness_but_missing_type_does_not() {
    let cosmos = MockCosmos::start(1, &[]);
    let mut events = ["OrderPlaced", "OrderPaid"].map(|kind| event_document("ORD-1", kind, "{}"));
    events[0]
        .as_object_mut()
        .expect("a document")
        .remove("EventType");
    cosmos.insert_documents(&events).await;
    let mut setup = cosmos.connector_setup();
    setup.set("outboxd.sink.type", "stdout");
    let outboxd = setup.spawn();
    outboxd.wait_until_publishing().await;
    cosmos.wait_until_published().await;
    let range_moved = json!({"verb": "POST", "status": 410, "substatus": 1007, "count": 1_000_000});
    cosmos.send_control("faults", range_moved).await;
    assert!(
        outboxd
            .wait_for_ready_status(503)
            .await
            .contains("ranges changed")
    );
    cosmos.clear_faults().await;
    outboxd.wait_for_ready_status(200).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn event_that_marks_cannot_find_stops_delivery() {
    let cosmos = MockCosmos::start(1, &[]);
    let event = event_document("ORD-1", "OrderPlaced", "{}");
    let fault = json!({"verb": "PATCH", "part": event["id"], "status": 404, "count": 1_000_000});
    cosmos.send_control("faults", fault).await;
    cosmos.insert_documents(&[event]).await;
    let mut setup = cosmos.connector_setup();
    setup.set("outboxd.sink.type", "stdout");
    setup.set("outboxd.on.fatal", "exit");
    let mut outboxd = setup.spawn();
    assert_ne!(outboxd.wait_for_exit().await, 0);
    assert!(outboxd.log().contains("was sent but cannot be marked"));
    assert_eq!(outboxd.stdout().lines().count(), 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn rejected_event_without_space_for_the_reason_becomes_dead() {
    let cosmos = MockCosmos::start(1, &[]);
    let event = event_document("ORD-1", "OrderPlaced", &"x".repeat(300_000));
    let bus = MockServiceBus::start(&["--queue", "orders"]);
    let mut setup = cosmos.connector_setup();
    bus.configure_sink(&mut setup);
    setup.set("outboxd.poll.max.attempts", "1");
    let fault = json!({"verb": "PATCH", "part": event["id"], "status": 413});
    cosmos.send_control("faults", fault).await;
    cosmos.insert_documents(&[event]).await;
    let _outboxd = setup.spawn();
    let event = eventually("the attempt is counted", async || {
        cosmos.events().await.pop().filter(|it| it["Attempts"] == 1)
    })
    .await;
    assert_eq!(event.get("LastError"), None);
}

/// Asserts that the only warning besides the sink's is that the container had no events at startup.
#[track_caller]
fn assert_only_warns_of_empty_container(outboxd: &Outboxd) {
    let mut warnings = outboxd.warnings_and_errors();
    warnings.retain(|warning| !warning.contains("consumes events"));
    let is_expected = matches!(&warnings[..], [warning] if warning.contains("has no events"));
    assert!(is_expected, "{warnings:?}");
}
