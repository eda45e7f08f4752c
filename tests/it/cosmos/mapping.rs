//! Delivery and commands with a mapping that is not the conventional one.

use serde_json::{Value, json};

use crate::support::cosmos::{MockCosmos, event_document};
use crate::support::eventually;
use crate::support::services::Services;
use crate::support::topic::{self, Record};

/// Waits until the document with this id satisfies a condition, and returns it.
pub(super) async fn wait_for_document(
    cosmos: &MockCosmos,
    id: &str,
    test: impl Fn(&Value) -> bool,
) -> Value {
    eventually(&format!("document {id} has changed"), async || {
        let mut documents = cosmos.documents().await.into_iter();
        documents.find(|it| it["id"] == id).filter(&test)
    })
    .await
}

/// All documents are events, without a creation time. The state is nested, and missing at first.
#[tokio::test(flavor = "multi_thread")]
async fn commands_work_with_whole_documents_and_nested_state() {
    let cosmos = MockCosmos::start(1, &[]);
    let name = format!("orders-{}", uuid::Uuid::new_v4());
    let records = || topic::read_all(&Services::shared().kafka, &name);
    let mut setup = cosmos.connector_setup();
    for (key, value) in [
        (
            "azure.cosmos.source.containers.topicMap",
            &*format!("{name}#orders"),
        ),
        ("outboxd.cosmos.events", "*"),
        (
            "outboxd.poll.pending",
            "c.outbox.sentAt IS NULL AND c.cancelled IS NULL",
        ),
        (
            "outboxd.poll.on.delivered",
            "c.outbox.sentAt = GetCurrentTimestamp()",
        ),
        (
            "outboxd.poll.due",
            "c.notBefore IS NULL OR c.notBefore <= now()",
        ),
        ("outboxd.poll.column.created", "_ts"),
        ("outboxd.poll.max.attempts", "1"),
        ("outboxd.cosmos.event.type", "data->action"),
        ("outboxd.cosmos.payload", "_document"),
        ("outboxd.message.headers", "headers"),
    ] {
        setup.set(key, value);
    }
    let event = |id: &str, order: &str| json!({"id": id, "OrderId": order, "data": {"action": "Paid"}, "headers": null});
    let mut events =
        ["first", "cancelled", "later", "rejected", "blocked"].map(|id| event(id, "A"));
    events[1]["cancelled"] = json!(true);
    events[2]["notBefore"] = json!("2999-01-01T00:00:00Z");
    events[3]["headers"] = json!("not an object");
    cosmos.insert_documents(&events).await;
    setup
        .run_command("status", &[])
        .assert_exit(0, &["pending         3 "]);
    setup
        .run_command("peek", &[])
        .assert_exit(0, &["first", "Paid"]);

    let mut outboxd = setup.spawn();
    outboxd.wait_for_cause("rows_dead").await;
    outboxd.wait_for_log("was marked as dead").await;
    let is_marked = |it: &Value| it["outbox"]["sentAt"].is_i64();
    let first = wait_for_document(&cosmos, "first", is_marked).await;
    assert_eq!(first.get("ttl"), None);
    setup
        .run_subcommand(&["dead", "list"], &[])
        .assert_exit(0, &["rejected"]);
    // The corrected event is now the newest, but keeps its place.
    cosmos.send_control("clock", json!({"advance": 2})).await;
    let mut corrected = event("rejected", "A");
    corrected["Attempts"] = json!(1);
    cosmos.insert_documents(&[corrected]).await;
    setup
        .run_subcommand(&["dead", "retry"], &["--all"])
        .assert_exit(0, &[]);
    wait_for_document(&cosmos, "blocked", is_marked).await;
    assert_eq!(outboxd.stop().await, 0);
    let sent = ["first", "rejected", "blocked"];
    let values = |records: &[Record]| Vec::from_iter(records.iter().map(Record::value_text));
    let expected = sent.map(|id| event(id, "A").to_string());
    assert_eq!(values(&records()), expected);
    assert_eq!(records()[0].header("eventType").as_deref(), Some("Paid"));

    let counts = "delivered      3\npending        0\nmissing        0\n";
    setup
        .run_command("audit", &["--all"])
        .assert_exit(0, &[counts]);
    setup
        .run_command("find", &["rejected"])
        .assert_exit(0, &["offset 1"]);
    setup
        .run_command("replay", &["--aggregate", "A", "--apply"])
        .assert_exit(0, &[]);
    assert_eq!(values(&records()[3..]), expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn own_time_to_live_is_kept_and_reported() {
    let cosmos = MockCosmos::start(1, &[]);
    let mut setup = cosmos.connector_setup();
    setup.set("outboxd.sink.type", "stdout");
    setup.set("outboxd.poll.keep.days", "7");
    let mut outboxd = setup.spawn();
    outboxd.wait_until_publishing().await;
    let event = |ttl: Option<i64>| {
        let mut event = event_document("ORD-1", "OrderPlaced", "{}");
        event
            .as_object_mut()
            .unwrap()
            .extend(ttl.map(|ttl| ("ttl".to_owned(), json!(ttl))));
        event
    };
    let events = [Some(-1), Some(3600), None].map(event);
    cosmos.insert_documents(&events).await;
    let warning = "a pending event has its own time to live of 3600 s";
    outboxd.wait_for_log(warning).await;
    for (event, expected) in events.iter().zip([-1, 3600, 7 * 24 * 3600]) {
        let marked = wait_for_document(&cosmos, event["id"].as_str().unwrap(), |it| {
            it["Published"] == true
        })
        .await;
        assert_eq!(marked["ttl"], expected);
    }
    assert_eq!(outboxd.stop().await, 0);
    cosmos
        .insert_documents(&[Some(3600), Some(-1)].map(event))
        .await;
    let kept = "despite outboxd.poll.keep.days";
    setup
        .run_command("check", &[])
        .assert_exit(0, &[warning, kept]);
    setup.set("outboxd.poll.keep.days", "forever");
    let check = setup.run_command("check", &[]);
    assert!(check.code == 0 && !check.stdout.contains(kept), "{check}");
}

#[tokio::test(flavor = "multi_thread")]
async fn adopt_compares_the_mark_the_schedule_and_the_pending_types() {
    let cosmos = MockCosmos::start(1, &[]);
    let event =
        |id: &str, state: &str| json!({"id": id, "OrderId": "A", "kind": id, "state": state});
    let mut events = [event("Paid", "SENT"), event("Mailed", "NEW")];
    events[1]["releaseAt"] = json!("2999-01-01T00:00:00Z");
    cosmos.insert_documents(&events).await;
    let mut setup = cosmos.connector_setup();
    for (key, value) in [
        ("outboxd.sink.type", "null"),
        ("outboxd.cosmos.events", "*"),
        ("outboxd.cosmos.event.type", "kind"),
        ("outboxd.cosmos.payload", "_document"),
        ("outboxd.poll.column.created", "_ts"),
        ("outboxd.poll.pending", "c.state = 'NEW'"),
        ("outboxd.poll.due", "c.notBefore IS NULL"),
        ("outboxd.poll.delivered", "c.state IN ('SENT', 'DONE')"),
    ] {
        setup.set(key, value);
    }

    for (mark, is_wrong) in [("c.state = 'SENT'", false), ("c.state = 'DONE'", true)] {
        setup.set("outboxd.poll.on.delivered", mark);
        let output = setup.run_command("adopt", &[]);
        output.assert_exit(1, &[r#"= "Mailed""#, "until their releaseAt"]);
        assert_eq!(output.stdout.contains("NOT safe"), is_wrong, "{output}");
    }
}
