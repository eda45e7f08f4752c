//! Documents that do not fit the configuration are refused or reported, at any time.

use serde_json::{Value, json};

use super::mapping::wait_for_document;
use crate::support::cosmos::{MockCosmos, event_document};
use crate::support::outboxd::Setup;

fn setup(cosmos: &MockCosmos) -> Setup {
    let mut setup = cosmos.connector_setup();
    setup.set("outboxd.sink.type", "stdout");
    setup
}

/// Returns a conventional event with one property renamed or removed.
fn event_with(name: &str, replacement: Option<(&str, Value)>) -> Value {
    let mut event = event_document("ORD-1", "OrderPlaced", "{}");
    let members = event.as_object_mut().unwrap();
    members.remove(name);
    members.extend(replacement.map(|(name, value)| (name.to_owned(), value)));
    event
}

fn published_event() -> Value {
    event_with("Published", Some(("Published", json!(true))))
}

#[tokio::test(flavor = "multi_thread")]
async fn event_without_payload_property_is_rejected() {
    let cosmos = MockCosmos::start(1, &[]);
    let mut outboxd = setup(&cosmos).spawn();
    outboxd.wait_until_publishing().await;
    let null = event_with("Payload", Some(("Payload", Value::Null)));
    let wrong = event_with("Payload", Some(("Data", json!("{}"))));
    let [null_id, wrong_id] = [&null, &wrong].map(|it| it["id"].as_str().unwrap().to_owned());
    cosmos.insert_documents(&[null, wrong]).await;
    wait_for_document(&cosmos, &null_id, |it| it["Published"] == true).await;
    let is_handled = |it: &Value| it["Published"] == true || it["LastError"].is_string();
    let stored = wait_for_document(&cosmos, &wrong_id, is_handled).await;
    assert_eq!(
        (&stored["Published"], stored.get("ttl")),
        (&json!(false), None)
    );
    assert!(
        stored["LastError"]
            .to_string()
            .contains("no property 'Payload'")
    );
    assert_eq!(outboxd.stop().await, 0);
    assert!(!outboxd.stdout().contains(&wrong_id));
}

#[tokio::test(flavor = "multi_thread")]
async fn running_connector_notices_misspelled_events_among_other_documents() {
    let cosmos = MockCosmos::start(1, &[]);
    let outboxd = setup(&cosmos).spawn();
    outboxd.wait_until_publishing().await;
    let orders = |name: &str| {
        Vec::from_iter((0..150).map(|n| json!({"id": format!("{name}{n}"), "OrderId": "O"})))
    };
    let event = json!({"id": "e", "OrderId": "O", "type": "OutboxEvent", "eventType": "Paid",
        "payload": "{}", "published": false, "createdAt": "2026-12-17T10:00:00Z"});
    cosmos
        .insert_documents(&[orders("a"), vec![event], orders("b")].concat())
        .await;
    let reason = outboxd.wait_for_ready_status(503).await;
    assert!(reason.contains("use 'type'"), "{reason}");
    let fixes = [
        r#"set "outboxd.cosmos.events": "type=OutboxEvent""#,
        r#"set "outboxd.cosmos.payload": "payload""#,
    ];
    setup(&cosmos)
        .run_command("check", &[])
        .assert_exit(3, &fixes);
}

#[tokio::test(flavor = "multi_thread")]
async fn state_of_another_type_is_refused() {
    let cosmos = MockCosmos::start(1, &[]);
    for (index, (flag, value, expected)) in [
        ("Status", Some(json!("Pending")), "Status is a string"),
        ("state", Some(json!(0)), "state is a number"),
        ("SentAt", Some(Value::Null), "SentAt is null"),
        ("Published", None, "need the change feed"),
        ("Dispatched", Some(json!(false)), "NServiceBus"),
    ]
    .into_iter()
    .enumerate()
    {
        let mut event = event_with("Published", value.map(|value| (flag, value)));
        event["Type"] = json!(format!("Case{index}"));
        event["TransportOperations"] = json!([]);
        cosmos.insert_documents(&[event]).await;
        let mut setup = setup(&cosmos);
        setup.set("outboxd.cosmos.events", &format!("Type=Case{index}"));
        setup.set("outboxd.poll.column.processed", flag);
        setup.run_command("check", &[]).assert_exit(3, &[expected]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn omitted_flag_is_refused_with_a_fix_that_sends_the_events() {
    let cosmos = MockCosmos::start(1, &[]);
    let (older, omitted) = (published_event(), event_with("Published", None));
    let id = omitted["id"].as_str().unwrap().to_owned();
    cosmos.insert_documents(&[older, omitted]).await;
    let mut setup = setup(&cosmos);
    let pending = r#"c["Published"] IS NULL OR c["Published"] = false"#;
    let mark = r#"c["Published"] = true"#;
    let fix = format!("set outboxd.poll.pending={pending} and outboxd.poll.on.delivered={mark}");
    setup.run_command("check", &[]).assert_exit(3, &[&fix]);
    let (_, error) = setup.run_until_exit();
    assert!(error.contains("Published is missing"), "{error}");

    // One such event among many later ones does not stop the connector.
    let later: Vec<Value> = (0..150).map(|_| published_event()).collect();
    cosmos.send_control("clock", json!({"advance": 2})).await;
    cosmos.insert_documents(&later).await;
    setup.run_command("check", &[]).assert_exit(0, &[&id, &fix]);

    setup.set("outboxd.poll.pending", pending);
    setup.set("outboxd.poll.on.delivered", mark);
    let mut outboxd = setup.spawn();
    wait_for_document(&cosmos, &id, |it| it["Published"] == true).await;
    assert_eq!(outboxd.stop().await, 0);
    assert_eq!(outboxd.stdout().lines().count(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn misspelled_delivery_time_does_not_make_delivered_events_pending() {
    let cosmos = MockCosmos::start(1, &[]);
    let delivered = event_with(
        "PublishedAt",
        Some(("PublishedAt", json!("2026-12-17T10:00:00Z"))),
    );
    cosmos
        .insert_documents(&[delivered, event_with("PublishedAt", None)])
        .await;
    let mut setup = setup(&cosmos);
    setup.set("outboxd.poll.pending", "c.publishedAt IS NULL");
    setup.set("outboxd.poll.on.delivered", "c.publishedAt = now()");
    setup
        .run_command("check", &[])
        .assert_exit(3, &["use 'PublishedAt'"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn stranded_events_are_reported_unless_they_are_ignored() {
    let cosmos = MockCosmos::start(1, &[]);
    let states = ["sending", "sent"].into_iter().chain(["void"; 120]);
    let events = states.map(|state| event_with("Published", Some(("Status", json!(state)))));
    cosmos.insert_documents(&Vec::from_iter(events)).await;
    let mut setup = setup(&cosmos);
    setup.set("outboxd.poll.pending", "c.Status = 'new'");
    setup.set("outboxd.poll.on.delivered", "c.Status = 'sent'");
    setup
        .run_command("check", &[])
        .assert_exit(0, &["100 rows in a partial search"]);
    setup.set("outboxd.poll.ignored", "c.Status = 'void'");
    setup
        .run_command("status", &[])
        .assert_exit(1, &["1 row (Status 'sending': 1)"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn null_state_under_inequality_is_refused_with_a_fix() {
    let cosmos = MockCosmos::start(1, &[]);
    let event = event_with("Published", Some(("status", Value::Null)));
    cosmos.insert_documents(&[event]).await;
    let (mut setup, addition) = (setup(&cosmos), r#"OR c["status"] IS NULL"#);
    setup.set("outboxd.poll.on.delivered", "c.status = 'SENT'");
    setup.set("outboxd.poll.pending", "c.status != 'SENT'");
    setup.run_command("check", &[]).assert_exit(3, &[addition]);
    setup.set(
        "outboxd.poll.pending",
        &format!("c.status != 'SENT' {addition}"),
    );
    setup
        .run_command("check", &[])
        .assert_exit(0, &["1 pending"]);
}
