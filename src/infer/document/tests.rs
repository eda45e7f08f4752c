//! Tests of the inference on documents.

use serde_json::{Value, json};

use super::{DocumentSelection, Events, outline};
use crate::infer::Addressing;
use crate::infer::setting::Setting;
use crate::model::{DocumentCondition, PropertyAssignment, TableName};
use crate::source::cosmos::KeyPaths;

const T1: &str = "2026-01-01T10:00:00Z";
const T2: &str = "2026-01-01T11:00:00.5Z";

/// Infers the options for three copies of each document, in which `#` is the copy's number. The
/// partition key is `pk` or `tenantId`. Every value and choice must parse.
fn infer(documents: &Value) -> Result<Vec<Setting>, String> {
    let copies = documents.as_array().unwrap().iter().flat_map(|it| [it; 3]);
    let copies = copies.enumerate().map(|(index, document)| {
        serde_json::from_str(&document.to_string().replace('#', &index.to_string())).unwrap()
    });
    let mut documents: Vec<Value> = copies.map(outline).collect();
    for (index, document) in documents.iter_mut().enumerate() {
        document["id"] = json!(format!("id-{index}"));
    }
    let name = TableName {
        schema: "shop".to_owned(),
        name: "orders".to_owned(),
    };
    let selection = DocumentSelection::infer(&documents, &name.name);
    documents.retain(|it| selection.condition.matches(it));
    let events = Events::new(&documents, &selection.condition, &name);
    let mut settings = events.state_settings()?;
    let has_tenant = documents.iter().any(|it| it.get("tenantId").is_some());
    let key = KeyPaths::new([if has_tenant { "/tenantId" } else { "/pk" }]);
    settings.extend(
        events
            .message_mapping("shop", Addressing::Topic, &key)
            .settings,
    );
    settings.push(selection.setting);
    for setting in &settings {
        for sql in setting.value.iter().chain(&setting.choices) {
            match setting.key.strip_prefix("outboxd.poll.") {
                Some("pending" | "due" | "delivered") => {
                    drop(DocumentCondition::parse(sql).expect(sql))
                }
                Some("on.delivered") => drop(PropertyAssignment::parse_list(sql).expect(sql)),
                _ => {}
            }
        }
    }
    Ok(settings)
}

/// Compares options, each given by the end of its name. `?` is a question; there must be no other.
#[track_caller]
fn assert_inferred(documents: Value, expected: &[(&str, &str)]) {
    let settings = infer(&documents).unwrap();
    let value = |setting: &Setting| setting.value.clone().unwrap_or("?".to_owned());
    for (key, expected) in expected {
        let setting = settings.iter().find(|it| it.key.ends_with(key));
        assert_eq!(
            setting.map(value).as_deref(),
            Some(*expected),
            "{key}: {settings:#?}"
        );
    }
    let questions = settings.iter().filter(|it| it.value.is_none()).count();
    let expected_questions = expected.iter().filter(|(_, value)| *value == "?").count();
    assert_eq!(questions, expected_questions, "{settings:#?}");
}

#[test]
fn conventional_events_are_told_from_orders() {
    assert_inferred(
        json!([{"Type": "Order", "Status": "Pending", "Total": 5},
            {"Type": "OutboxEvent", "EventType": "Paid", "Payload": "{}", "Published": false, "CreatedAt": T1, "PublishedAt": null}]),
        &[
            ("cosmos.events", "Type=OutboxEvent"),
            ("pending", "c.Published = false"),
            (
                "on.delivered",
                "c.Published = true, c.PublishedAt = GetCurrentDateTime()",
            ),
            ("created", "CreatedAt"),
            ("event.type", "EventType"),
            ("payload", "Payload"),
        ],
    );
}

#[test]
fn flag_may_be_the_only_envelope_and_may_be_omitted() {
    for (pending, expected) in [
        (json!({"Done": false, "sum": 5}), "c.Done = false"),
        (json!({"sum": 5}), "(c.Done IS NULL OR c.Done = false)"),
    ] {
        assert_inferred(
            json!([{"Done": true, "sum": 4}, pending]),
            &[
                ("cosmos.events", "*"),
                ("pending", expected),
                ("on.delivered", "c.Done = true"),
                ("created", "_ts"),
                ("event.type", "none"),
                ("payload", "_document"),
            ],
        );
    }
}

#[test]
fn status_of_the_application_does_not_compete_with_a_flag() {
    assert_inferred(
        json!([{"Done": true, "status": "paid"}, {"Done": false, "status": "created"}]),
        &[
            ("pending", "c.Done = false"),
            ("on.delivered", "c.Done = true"),
        ],
    );
}

#[test]
fn unknown_codes_are_questions() {
    let event = |state: u8| json!({"type": "Outbox", "state": state});
    assert_inferred(
        json!([event(1), event(0)]),
        &[
            ("pending", "c.state = 0"),
            ("on.delivered", "c.state = 1"),
            ("event.type", "none"),
        ],
    );
    assert_inferred(
        json!([event(0)]),
        &[("pending", "?"), ("on.delivered", "?")],
    );
    assert_inferred(
        json!([{"status": "PENDING", "processedAt": null}]),
        &[("pending", "c.status = 'PENDING'"), ("on.delivered", "?")],
    );
}

#[test]
fn expired_claims_are_pending_and_two_marks_are_questions() {
    assert_inferred(
        json!([{"status": "SENT", "updatedAt": T1}, {"status": "NEW", "updatedAt": T1}, {"status": "SENDING", "updatedAt": T2}]),
        &[("pending", "c.status IN ('NEW', 'SENDING')")],
    );
    assert_inferred(
        json!([{"status": "SENT"}, {"status": "NEW", "lockedUntil": T1}]),
        &[("on.delivered", "c.status = 'SENT'")],
    );
    assert_inferred(
        json!([{"sentAt": T1, "kafkaSentAt": T1}, {"sentAt": null, "kafkaSentAt": null}]),
        &[("pending", "?"), ("on.delivered", "?")],
    );
}

#[test]
fn future_time_of_a_pending_event_is_a_question() {
    assert_inferred(
        json!([{"status": "SENT"}, {"status": "NEW", "releaseAt": "2999-01-01T00:00:00Z"}]),
        &[("due", "?")],
    );
}

#[test]
fn times_keep_their_form() {
    assert_inferred(
        json!([{"status": "SENT", "processedAt": T2, "createdAt": T1, "nextAttemptAt": null},
            {"status": "PENDING", "createdAt": T2, "nextAttemptAt": T2}]),
        &[
            (
                "on.delivered",
                "c.status = 'SENT', c.processedAt = GetCurrentDateTime()",
            ),
            (
                "due",
                "(c.nextAttemptAt IS NULL OR c.nextAttemptAt <= GetCurrentDateTime())",
            ),
        ],
    );
    assert_inferred(
        json!([{"sent_at": null, "created_at": 1_767_268_800}]),
        &[
            ("pending", "c.sent_at IS NULL"),
            ("on.delivered", "c.sent_at = GetCurrentTimestamp() / 1000"),
            ("created", "created_at"),
        ],
    );
}

#[test]
fn nested_state_is_used_but_not_that_of_the_payload() {
    assert_inferred(
        json!([{"meta": {"kind": "event", "sent at": null}, "shipment": {"sentAt": null},
            "data": {"action": "Paid", "createdAt": T1, "status": "NEW"}}]),
        &[
            ("cosmos.events", "meta->kind=event"),
            ("pending", "c.meta['sent at'] IS NULL"),
            ("on.delivered", "c.meta['sent at'] = GetCurrentDateTime()"),
            ("created", "data->createdAt"),
            ("event.type", "data->action"),
            ("payload", "data"),
        ],
    );
    assert_inferred(json!([{"data": {"published": false}}]), &[("pending", "?")]);
}

#[test]
fn application_documents_are_not_taken_for_events() {
    let order = json!({"type": "Order", "status": "pending", "total": 5});
    for (event, expected) in [
        (
            json!({"type": "Notice", "sent": false, "payload": {}}),
            "IS_DEFINED(c.payload)",
        ),
        (
            json!({"eventType": "Paid", "sent": false}),
            "IS_DEFINED(c.eventType)",
        ),
        (json!({"type": "Paid", "sent": false, "sum": 5}), "?"),
        (json!({"type": "Paid", "status": "sent", "sum": 5}), "?"),
        (
            json!({"$type": "Shop.OutboxItem, Shop", "sent": false}),
            r"c['\u0024type'] IN ('Shop.OutboxItem, Shop')",
        ),
    ] {
        assert_inferred(json!([order, event]), &[("cosmos.events", expected)]);
    }
}

#[test]
fn unsupported_documents_are_refused_by_name() {
    for (document, expected) in [
        (
            json!({"type": "domainEvent", "data": {"action": "Paid", "createdAt": T1}, "ttl": 60}),
            "change feed",
        ),
        (
            json!({"docType": "event", "eventType": "Paid", "sum": 5}),
            "change feed",
        ),
        (json!({"destination": "q", "event": {}}), "change feed"),
        (
            json!({"Type": "Paid", "Payload": {"status": "NEW", "sentAt": null}}),
            "change feed",
        ),
        (
            json!({"Dispatched": false, "TransportOperations": [{}]}),
            "NServiceBus",
        ),
    ] {
        let error = infer(&json!([document])).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
    assert!(infer(&json!([])).unwrap_err().contains("no documents"));
}

#[test]
fn trace_context_is_found_at_any_depth_outside_the_payload() {
    const PARENT: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
    assert_inferred(
        json!([{"Payload": {"traceparent": PARENT}, "Published": false, "Diagnostic-Id": PARENT}]),
        &[("tracing.context", "Diagnostic-Id")],
    );
    let trace = json!({"traceparent": PARENT, "tracestate": "a=b"});
    assert_inferred(
        json!([{"Payload": "{}", "Published": false, "traceContext": trace}]),
        &[
            ("tracing.context", "traceContext->traceparent"),
            ("tracing.state", "traceContext->tracestate"),
        ],
    );
}

/// Returns the value of an option for pending events with these additional properties.
fn message_option(name: &str, variants: Value) -> Option<String> {
    let mut documents = variants;
    for document in documents.as_array_mut().unwrap() {
        document["Published"] = json!(false);
    }
    let settings = infer(&documents).unwrap();
    Setting::find(&settings, &format!("outboxd.message.{name}")).map(str::to_owned)
}

#[test]
fn aggregate_is_the_key_if_it_shares_its_partition() {
    for (document, expected) in [
        (json!({"pk": "outbox", "aggregateId": "a#"}), "aggregateId"),
        (
            json!({"pk": "outbox", "meta": {"streamId": "a#"}}),
            "meta->streamId",
        ),
        (
            json!({"tenantId": "t#", "aggregateId": "a#"}),
            "aggregateId",
        ),
        (
            json!({"pk": "order-#", "aggregateId": "a#"}),
            "_partitionKey",
        ),
        (json!({"pk": "#", "aggregateId": "a"}), "_partitionKey"),
        (
            json!({"pk": "outbox", "aggregateId": null}),
            "_partitionKey",
        ),
    ] {
        let key = message_option("key", json!([document]));
        assert_eq!(key.as_deref(), Some(expected), "{document}");
    }
}

#[test]
fn own_ids_are_sent_unless_the_event_id_repeats() {
    const CORRELATION: &str = "correlation.id";
    for (option, documents, expected) in [
        ("id", json!([{"eventId": "E#"}]), Some("eventId")),
        ("id", json!([{"eventId": "E"}]), None),
        ("id", json!([{"eventId": "id-#"}]), None),
        ("id", json!([{"eventId": "E#"}, {"eventId": null}]), None),
        (
            CORRELATION,
            json!([{"CorrelationId": "c"}, {"CorrelationId": null}]),
            Some("CorrelationId"),
        ),
        (
            CORRELATION,
            json!([{"correlationId": "c"}, {}]),
            Some("_document->correlationId"),
        ),
        (
            CORRELATION,
            json!([{"headers": {"correlation-id": "c"}}]),
            Some("headers->correlation-id"),
        ),
        (
            CORRELATION,
            json!([{"payload": {"correlationId": "c"}}]),
            None,
        ),
    ] {
        let value = message_option(option, documents.clone());
        assert_eq!(value.as_deref(), expected, "{documents}");
    }
}

#[test]
fn json_in_base64_is_decoded() {
    // Longer than a sampled value.
    let long = format!("eyJuIjoi{}In0=", "eHh4".repeat(50));
    for (documents, expected) in [
        (
            json!([{"payload": "eyJuIjogMjB9"}, {"payload": long}]),
            Some("payload|base64"),
        ),
        (json!([{"body": "W3t9XQ=="}]), Some("body|base64")),
        (
            json!([{"payload": "eyJuIjogMjB9"}, {"payload": "{}"}]),
            None,
        ),
        (json!([{"payload": "Paid"}]), None),
    ] {
        let value = message_option("value", documents.clone());
        assert_eq!(value.as_deref(), expected, "{documents}");
    }
}

#[test]
fn exchange_and_routing_key_come_from_properties() {
    let documents = [outline(json!({
        "id": "1", "pk": "a", "sent": false, "payload": {"n": 1},
        "exchange": "orders", "routingKey": "order.paid",
    }))];
    let name = TableName {
        schema: "shop".to_owned(),
        name: "outbox".to_owned(),
    };
    let events = Events::new(&documents, &DocumentCondition::ALWAYS, &name);
    let mapping = events.message_mapping("shop", Addressing::Exchange, &KeyPaths::new(["/pk"]));
    let route = mapping.settings[..2].iter().map(|it| it.value.as_deref());
    let expected = [Some("{exchange}"), Some("{routingKey}")];
    assert_eq!(Vec::from_iter(route), expected);
    assert!(mapping.notes.is_empty(), "{:?}", mapping.notes);

    let by_id = events.message_mapping("shop", Addressing::Exchange, &KeyPaths::new(["/id"]));
    assert!(by_id.notes.concat().contains("out of order"));
}
