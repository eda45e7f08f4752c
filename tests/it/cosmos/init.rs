//! `outboxd init` for a container, followed by `run`.

use std::path::PathBuf;
use std::process::Command;

use serde_json::{Value, json};

use super::mapping::wait_for_document;
use crate::support::cosmos::MockCosmos;
use crate::support::outboxd::{CommandOutput, Setup};
use crate::support::service_bus::MockServiceBus;
use crate::support::services::{Services, scratch_dir};
use crate::support::topic;

fn init(cosmos: &MockCosmos) -> (CommandOutput, PathBuf) {
    let file = scratch_dir("init").join("orders.properties");
    let mut command = Command::new(env!("CARGO_BIN_EXE_outboxd"));
    command
        .arg("init")
        .arg(&file)
        .env("COSMOS_KEY", &cosmos.key);
    command.arg(format!(
        "--database={}{}",
        cosmos.endpoint,
        MockCosmos::CONTAINER
    ));
    command.args(["--brokers", &Services::shared().kafka]);
    (CommandOutput::from_output(command.output().unwrap()), file)
}

fn setup_with_file(cosmos: &MockCosmos, file: PathBuf) -> Setup {
    let mut setup = cosmos.connector_setup();
    setup.file = Some(file);
    setup.arguments.push("--set=outboxd.http.port=0".to_owned());
    setup
        .environment
        .push(("COSMOS_KEY".to_owned(), cosmos.key.clone()));
    setup
}

/// Returns a document of the order A with these additional properties.
fn document(id: &str, properties: &Value) -> Value {
    let mut document = json!({"id": id, "OrderId": "A"});
    let members = properties.as_object().unwrap().clone();
    document.as_object_mut().unwrap().extend(members);
    document
}

/// Runs `init` and `run` on three pending events that follow the `others`. `answers` are the lines
/// that `init` must ask for. Returns the output of `init`, the first record's value, and its event.
async fn deliver(
    others: &[Value],
    pending: Value,
    answers: &[(&str, &str)],
) -> (String, Value, Value) {
    let cosmos = MockCosmos::start(2, &[]);
    let others = others
        .iter()
        .enumerate()
        .map(|(n, it)| document(&format!("other-{n}"), it));
    let others: Vec<Value> = others.collect();
    let ids = ["z", "y", "x"];
    // The events are in the middle, where a sample of either end does not reach.
    let (before, after) = others.split_at(others.len() / 2);
    cosmos.insert_documents(before).await;
    cosmos
        .insert_documents(&ids.map(|id| document(id, &pending)))
        .await;
    cosmos.insert_documents(after).await;
    let original = cosmos.documents().await;

    let (output, file) = init(&cosmos);
    output.assert_exit(
        if answers.is_empty() { 0 } else { 3 },
        &["polls container shop/orders"],
    );
    assert_eq!(cosmos.documents().await, original);
    let mut text = std::fs::read_to_string(&file).unwrap();
    assert!(!text.contains(&cosmos.key), "{text}");
    for (key, answer) in answers {
        let question = format!("{key}=<set this line>");
        assert!(
            text.contains(&question) && output.stderr.contains(key),
            "{text}"
        );
        text = text.replace(&question, &format!("{key}={answer}"));
    }
    let name = format!("orders-{}", uuid::Uuid::new_v4());
    std::fs::write(&file, text.replace("=shop.events", &format!("={name}"))).unwrap();
    let mut outboxd = setup_with_file(&cosmos, file).spawn();
    let is_changed = |it: &Value| !original.contains(it);
    wait_for_document(&cosmos, "x", is_changed).await;
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());

    let records = topic::read_all(&Services::shared().kafka, &name);
    let sent: Vec<_> = records.iter().map(|it| (it.id(), it.key_text())).collect();
    assert_eq!(sent, ids.map(|id| (id.to_owned(), "A".to_owned())));
    let mut changed = cosmos.documents().await;
    changed.retain(|it| it["OrderId"] == "A" && is_changed(it));
    assert_eq!(
        Vec::from_iter(changed.iter().map(|it| it["id"].clone())),
        ids
    );
    assert!(changed.iter().all(|it| it.get("ttl").is_none()));
    let value = serde_json::from_str(&records[0].value_text()).unwrap();
    (output.stdout, value, changed.remove(0))
}

#[tokio::test(flavor = "multi_thread")]
async fn container_of_flagged_documents_needs_no_edit() {
    let done = [json!({"Done": true, "sum": 4})];
    let (output, value, stored) = deliver(&done, json!({"Done": false, "sum": 5}), &[]).await;
    for line in ["pending          3", "delivered        1", "First message"] {
        assert!(output.contains(line), "{output}");
    }
    assert_eq!(value, json!({"id": "z", "OrderId": "A", "sum": 5}));
    assert_eq!(stored["Done"], true);
}

#[tokio::test(flavor = "multi_thread")]
async fn rare_events_with_numeric_state_need_two_answers() {
    let orders = vec![json!({"type": "Order", "state": 0}); 1100];
    let answers = [
        ("outboxd.poll.pending", "c.state = 0"),
        ("outboxd.poll.on.delivered", "c.state = 2"),
    ];
    let pending = json!({"type": "Outbox", "state": 0, "payload": {"sum": 5}});
    let (_, value, stored) = deliver(&orders, pending, &answers).await;
    assert_eq!((value, &stored["state"]), (json!({"sum": 5}), &json!(2)));
}

#[tokio::test(flavor = "multi_thread")]
async fn container_is_drafted_for_a_service_bus_queue() {
    let cosmos = MockCosmos::start(1, &[]);
    let bus = crate::support::service_bus::MockServiceBus::start(&["--queue", "paid"]);
    let event = document("1", &json!({"Done": false, "sum": 5}));
    cosmos.insert_documents(&[event]).await;
    let file = scratch_dir("init").join("orders.properties");
    let database = format!("--database={}{}", cosmos.endpoint, MockCosmos::CONTAINER);
    let mut command = Command::new(env!("CARGO_BIN_EXE_outboxd"));
    command.args(["init", &database, "--topic=paid"]).arg(&file);
    command.args(["--brokers", &bus.connection_string]);
    let output = command.env("COSMOS_KEY", &cosmos.key).output().unwrap();
    let lines = ["topic  chosen    paid", "topic       paid"];
    CommandOutput::from_output(output).assert_exit(0, &lines);
    let text = std::fs::read_to_string(&file).unwrap();
    assert!(text.contains("=${env:SERVICEBUS_CONNECTION}"), "{text}");
}

#[tokio::test(flavor = "multi_thread")]
async fn text_state_with_delivery_time_needs_no_edit() {
    let others = [
        json!({"status": "FAILED", "processedAt": null}),
        json!({"status": "SENT", "processedAt": "2026-01-01T10:00:00Z"}),
    ];
    let (output, _, stored) = deliver(
        &others,
        json!({"status": "PENDING", "processedAt": null}),
        &[],
    )
    .await;
    assert!(output.contains("ignored          1"), "{output}");
    assert!(
        stored["status"] == "SENT" && stored["processedAt"].is_string(),
        "{stored}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn own_ids_aggregate_and_decoded_payload_reach_service_bus() {
    let cosmos = MockCosmos::start(1, &[]);
    let event = |n: u8| {
        let properties = json!({"eventId": format!("E{n}"), "aggregateId": format!("CLM-{n}"),
            "payload": "eyJuIjogMjB9", "published": false});
        document(&format!("outbox-{n}"), &properties)
    };
    let mut events = [1, 2].map(event);
    events[0]["correlationId"] = json!("c1");
    cosmos.insert_documents(&events).await;
    let (output, file) = init(&cosmos);
    output.assert_exit(0, &[]);
    let bus = MockServiceBus::start(&["--queue", "shop.events"]);
    let text = std::fs::read_to_string(&file).unwrap();
    let text = text.replace("bootstrap.servers=", "#");
    let sink = "outboxd.sink.type=servicebus\noutboxd.servicebus.message.id=event\n\
                outboxd.servicebus.connection.string";
    std::fs::write(&file, format!("{text}\n{sink}={}\n", bus.connection_string)).unwrap();
    let mut outboxd = setup_with_file(&cosmos, file).spawn();
    wait_for_document(&cosmos, "outbox-2", |it| it["published"] == true).await;
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());

    assert!(bus.accepted().iter().all(|it| it.body == json!({"n": 20})));
    let messages = bus.receive("shop.events", 2, &[]).into_iter();
    let ids = messages.map(|it| json!([it["message_id"], it["session_id"], it["correlation_id"]]));
    let expected = [json!(["E1", "CLM-1", "c1"]), json!(["E2", "CLM-2", null])];
    assert_eq!(Vec::from_iter(ids), expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn unsupported_container_is_refused_without_a_file() {
    let cosmos = MockCosmos::start(1, &[]);
    for (properties, expected) in [
        (None, "has no documents"),
        (
            Some(json!({"Type": "Paid", "Payload": {}})),
            "need the change feed",
        ),
        (
            Some(json!({"Dispatched": false, "TransportOperations": []})),
            "NServiceBus",
        ),
    ] {
        let documents = Vec::from_iter(properties.map(|it| document("1", &it)));
        cosmos.insert_documents(&documents).await;
        let (output, file) = init(&cosmos);
        assert!(
            output.code == 2 && output.stderr.contains(expected) && !file.exists(),
            "{output}"
        );
    }
}
