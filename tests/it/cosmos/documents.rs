//! Supported document shapes and partition keys.

use serde_json::{Value, json};

use crate::support::cosmos::{MockCosmos, event_document};
use crate::support::service_bus::MockServiceBus;

/// Returns the key and body of each message that Service Bus received.
fn received_messages(bus: &MockServiceBus) -> Vec<(String, Value)> {
    let messages = bus.accepted().into_iter();
    messages
        .map(|message| (message.key, message.body))
        .collect()
}

/// Covers a non-string payload, a numeric timestamp, a missing partition key and a lone surrogate.
#[tokio::test(flavor = "multi_thread")]
async fn unusual_documents_are_delivered() {
    let cosmos = MockCosmos::start_with("ttl=3600", &[]);
    let bus = MockServiceBus::start(&["--queue", "orders"]);
    let mut setup = cosmos.connector_setup();
    bus.configure_sink(&mut setup);
    let mut object = event_document("ORD-1", "OrderPlaced", "");
    object["Payload"] = json!({"orderId": "ORD-1", "sum": 1.5, "by": "Zoë"});
    object["CreatedAt"] = json!(1_766_000_000_000_u64);
    let mut keyless = event_document("", "OrderPlaced", r#"{"n": 1}"#);
    keyless
        .as_object_mut()
        .expect("an object")
        .remove("OrderId");
    keyless["EventType"] = Value::Null;
    let truncated = event_document("ORD-2", "OrderPlaced", "cut");
    let truncated = truncated.to_string().replace("\"cut\"", r#""cut \ud83d""#);
    cosmos.insert_documents(&[object, keyless]).await;
    cosmos.insert_json_lines(&truncated).await;
    let ttl_warning = ["will be lost if they are not published within 3600 s"];
    setup.run_command("check", &[]).assert_exit(0, &ttl_warning);
    let mut outboxd = setup.spawn();
    cosmos.wait_until_published().await;
    assert_eq!(
        received_messages(&bus),
        [
            (
                "ORD-1".to_owned(),
                json!({"orderId": "ORD-1", "sum": 1.5, "by": "Zoë"})
            ),
            (String::new(), json!({"n": 1})),
            ("ORD-2".to_owned(), json!("cut \u{fffd}")),
        ]
    );
    assert_eq!(outboxd.stop().await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn hierarchical_partition_key_with_nested_path_is_supported() {
    let cosmos = MockCosmos::start_with("key=/tenant/id+/OrderId,ranges=2", &[]);
    let bus = MockServiceBus::start(&["--queue", "orders"]);
    let mut setup = cosmos.connector_setup();
    bus.configure_sink(&mut setup);
    setup.set("outboxd.poll.keep.days", "7");
    let documents = ["a", "b"].map(|tenant| {
        let mut event = event_document("ORD-1", "OrderPlaced", "{}");
        // An id only needs to be unique within its partition key.
        event["id"] = json!("1");
        event["tenant"] = json!({"id": tenant});
        event
    });
    cosmos.insert_documents(&documents).await;
    setup.run_command("check", &[]).assert_exit(
        0,
        &[
            "the partition key is tenant/id, OrderId",
            "kept indefinitely",
        ],
    );
    let mut outboxd = setup.spawn();
    cosmos.wait_until_published().await;
    let mut keys: Vec<String> = received_messages(&bus)
        .into_iter()
        .map(|(key, _)| key)
        .collect();
    keys.sort();
    assert_eq!(keys, [r#"["a","ORD-1"]"#, r#"["b","ORD-1"]"#]);
    assert_eq!(outboxd.stop().await, 0);
}
