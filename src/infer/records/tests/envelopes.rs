//! Tests for values.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use super::{Derived, Event, assert_derived};
use crate::infer::dialect::SqlFlavour;

#[test]
fn value_is_a_column_in_the_closest_spelling() {
    assert_derived(
        "value",
        Event::value,
        r#"
        3 ; <payload> ; payload
        3 ; <compact> ; payload|compact
        3 ; <body> ; body
        3 ; "{\"n\":<n>}" ; to_json(body)
        3 ; <event_type>|<body> ; '{event_type}|{body}'
    "#,
    );
    let encoded = Derived::of(3, |event| {
        event.value("bytes <n>");
        let text = STANDARD.encode(event.record.value.as_ref().unwrap());
        *event.cell("body") = Some(text);
    });
    assert_eq!(encoded.get("value"), "body|base64");
    let field = Derived::of(3, |event| {
        event.value("[<n>]");
        let text = event.fill(r#"{"Value":[<n>]}"#);
        *event.cell("body") = Some(text);
    });
    assert_eq!(field.get("value"), "body->Value");
}

#[test]
fn rewritten_json_is_accepted_with_a_remark() {
    let derived = Derived::of(3, |event| {
        let text = event.fill("<compact>");
        event.value(&text.replace(".50", ".5").replace('+', "\\u002B"));
    });
    assert!(derived.get("value").starts_with("payload"));
    derived.assert_says("Equal as JSON in 24 of 24");
}

#[test]
fn envelope_keeps_the_workers_text() {
    assert_derived(
        "value",
        Event::value,
        r#"
        3 ; {"eventId":"<id>","at":"<time>.120Z","data":<compact>} ; {"eventId":{id},"at":{created_at|iso3},"data":{payload|compact}}
        3 ; {"type": "<event_type>", "at": "<time>.120000+00:00", "data": <payload>} ; {"type": {event_type}, "at": {created_at|iso-python|offset}, "data": {payload}}
        3 ; {"specversion":"1.0","source":"/shop/<aggregate_type>","data":<body>} ; {"specversion":"1.0","source":"/shop/{aggregate_type}","data":{body|json}}
        3 ; {"aggregate":{"type":"<aggregate_type>","id":"<aggregate_id>"},"payload":"{\"n\":<n>}"} ; {"aggregate":{"type":{aggregate_type},"id":{aggregate_id}},"payload":{body}}
        3 ; {"messageType":["urn:<event_type>"],"headers":{},"seq":"<number>","message":<body>} ; {"messageType":["urn:{event_type}"],"headers":{},"seq":{number|string},"message":{body|json}}
        3 ; {"tenant":"<tenant>","data":<body>} ; {"tenant":"{tenant}","data":{body|json}}
        3 ; {"id":"<id>","status":"NEW","published_at":null,"body":<body>} ; {"id":{id},"status":"NEW","published_at":null,"body":{body|json}}
        1 ; {"type":"OrderPlaced","version":1,"correlationId":null,"data":<body>} ; {"type":{event_type},"version":1,"correlationId":{correlation_id},"data":{body|json}}
    "#,
    );
}

#[test]
fn member_that_is_not_in_the_row_is_a_question_unless_it_is_the_time_of_sending() {
    assert_derived(
        "value",
        Event::value,
        r#"
        3 ; {"sentAt":"2026-01-02T04:00:00.190Z","data":<body>} ; {"sentAt":{now()|iso3},"data":{body|json}} ?
        3 ; {"paidAt":1767320000,"data":<body>} ; ask {"paidAt":{now()|seconds},"data":{body|json}}
        3 ; {"customerId":"ffffffff-0000-4000-8000-<random>","data":<body>} ; ask {"customerId":{uuid()},"data":{body|json}}
        3 ; {"id":"<id>","nonce":9<n>,"data":<body>} ; ask {"id":{id},"nonce":null,"data":{body|json}}
        3 ; {"a":8<n>,"b":9<n>} ;
        3 ; {"a":1} ;
    "#,
    );
}

#[test]
fn members_added_to_the_payload_keep_its_unseen_members() {
    let worker = |event: &mut Event| event.value(r#"{"n":<n>,"eventId":"<id>","v":2}"#);
    assert_eq!(
        Derived::of(3, worker).get("value"),
        "((body::text)::jsonb || jsonb_build_object('eventId', id, 'v', '2'::jsonb))"
    );
    assert_eq!(
        Derived::in_dialect(SqlFlavour::SqlServer, 3, worker).get("value"),
        r#"{"n":{body->n},"eventId":{id},"v":2}"#
    );
}

#[test]
fn omitted_members_and_other_time_formats_need_sql() {
    let derived = Derived::of(3, |event| {
        let tenant = event
            .cell("tenant")
            .as_ref()
            .map_or("", |_| r#""tenant":"<tenant>","#);
        let time = format!("2026-01-02 03:04:{:02}", event.index);
        event.value(&format!(r#"{{{tenant}"at":"{time}","data":<payload>}}"#));
    });
    assert_eq!(
        derived.get("value"),
        "(jsonb_build_object('at', to_char(created_at, 'YYYY-MM-DD HH24:MI:SS'), 'data', payload) \
         || jsonb_strip_nulls(jsonb_build_object('tenant', tenant)))"
    );
}
